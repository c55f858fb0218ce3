package store

// Freeing disk space needs space: for commitlog/first, and for the owner's records and files that release messages.
// The file "reserve" holds it. Only commitlog/first may use its own part, so a deletion needs no free byte.
// The other part serves requests that give up a backlog and their replication, the release of POP's pin, small steps
// of Store.Carry, a slave's tables, and the closing of an expired last file.

const (
	reserveName = "reserve"
	// reserveWork is the part for Store.WithReserve, in addition to the size of the owner's files.
	reserveWork = 128 << 10
	// reserveSlack covers the rounding of commitlog/first to blocks, and queues that are added later.
	reserveSlack = 16 << 10
)

// WithReserve runs f, which must lead to the deletion of records. If the disk has almost no free
// byte, f can use space that the store has held back: 128 KiB and the size of the directory "config".
// That suffices to replace the owner's files and for small appends with AppendOptions.Frees, which
// also repair a store that a full disk has fenced. It returns the error of f. Calls may overlap.
func (s *Store) WithReserve(f func() error) error { return s.guard.withReserve(f) }

func (g *diskGuard) withReserve(f func() error) error {
	free, simulated := g.log.Faults.Free()
	var err error
	if !simulated {
		free, err = freeBytes(g.cfg.Dir)
	}
	if known := g.free.Load(); known > 0 && (err != nil || known < free) {
		free, err = known, nil
	}
	if err == nil && free < reserveWork+g.configBytes.Load() {
		defer g.reserve.Lend(g.markBytes())()
	}
	return f()
}

// markBytes returns an upper bound of the space that the next commitlog/first takes.
func (g *diskGuard) markBytes() int64 {
	bytes := int64(reserveSlack)
	for _, q := range g.queues.All() {
		bytes += int64(4 + len(q.Key.Topic) + 8 + 8)
	}
	return bytes
}

// keepReserve refills the reserve, and adjusts its size when the log has another file or measure
// is set. After Open it is a job of the janitor.
func (g *diskGuard) keepReserve(measure bool) {
	if g.health.readOnly != nil {
		return
	}
	if files := g.log.Files(); !g.cfg.Throwaway && (measure || files[len(files)-1].Base != g.reservedAt) {
		g.reservedAt = files[len(files)-1].Base
		g.sizeReserve()
	}
	size := g.wantedReserve
	least := roundUpReserve(g.metadataBytes - g.configBytes.Load() + reserveWork)
	if present := max(g.reserve.Size(), least); size > present && g.cfg.keeps() && g.active() {
		size = present + g.ledger.growReserve(size-present) // like a message, the part for the owner's files must leave the shares
	}
	g.reserve.Resize(size)
}

// sizeReserve measures the owner's files, and sets wantedReserve.
func (g *diskGuard) sizeReserve() {
	config := g.readConfigState().bytes
	g.configBytes.Store(config)
	g.metadataBytes = config + g.markBytes()
	g.wantedReserve = roundUpReserve(g.metadataBytes + reserveWork)
	if g.tight.Load() {
		g.reserve.Shrink(g.wantedReserve)
	}
}

func roundUpReserve(bytes int64) int64 {
	return (bytes + reserveSlack - 1) / reserveSlack * reserveSlack
}
