package storeapi

import "context"

// Config is the type of store.Config.Internal. It holds the broker's hooks, each of which may be nil.
type Config struct {
	// Opened receives the methods of the store, just before store.Open returns it.
	Opened func(Methods)
}

// Methods are operations of one open store.
type Methods struct {
	// EachLightCopy calls visit for the records of a topic with a key that Store.Carry keeps only for
	// light queues, which Store.QueryKey omits. It may repeat a record. The records are shared, so visit must
	// not change them. The first call after a Carry reads the new copies, and keeps 32 bytes for each
	// of their keys. Errors: those of Store.Record, and that of ctx. It skips corrupt records.
	EachLightCopy func(ctx context.Context, topic, key string, visit func(record []byte)) error
}
