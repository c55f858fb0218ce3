package vfs

// Space is the size of a disk in bytes. Free is what an ordinary user may write. Blocks that are
// reserved for the system are neither Used nor Free.
type Space struct{ Total, Used, Free int64 }

// Ratio returns the used share as df computes it, or -1 for an unknown disk.
func (s Space) Ratio() float64 {
	if s.Used+s.Free <= 0 {
		return -1
	}
	return float64(s.Used) / float64(s.Used+s.Free)
}
