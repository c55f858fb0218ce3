package produce

import "golang.org/x/sync/semaphore"

// window limits the number and the bytes of asynchronous sends with one semaphore: each
// weighs its size, but at least an equal share of the total.
type window struct {
	*semaphore.Weighted
	share, total int64
}

func newWindow(sends int, bytes int64) window {
	share := max(bytes/int64(sends), 1)
	total := min(bytes, share*int64(sends))
	return window{semaphore.NewWeighted(total), share, total}
}

// weigh returns the weight of a body. One that exceeds the window is admitted alone.
func (w window) weigh(size int) int64 { return min(max(int64(size), w.share), w.total) }
