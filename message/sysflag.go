package message

// Bits of a record's system flag. Java: MessageSysFlag, CompressionType.
const (
	FlagCompressed          int32 = 0x1 // the body is compressed
	FlagMultiTags           int32 = 0x2 // set by a broker whose topic filters by several tags
	FlagTransactionPrepared int32 = 0x4 // a half message
	FlagTransactionCommit   int32 = 0x8
	FlagTransactionRollback int32 = 0xC
	FlagTransactionMask     int32 = 0xC  // selects the three above; 0 = no transaction
	FlagBornHostV6          int32 = 0x10 // BORNHOST takes 20 bytes; set at store time
	FlagStoreHostV6         int32 = 0x20 // STOREHOST takes 20 bytes; set at store time
	FlagNeedUnwrap          int32 = 0x40 // an inner batch that the client splits
	FlagInnerBatch          int32 = 0x80 // the body is a batch

	// FlagCompressionMask selects the compression algorithm: 0x300 is zlib, 0x100 is LZ4
	// and 0x200 is Zstandard. Old producers send 0, which also means zlib.
	FlagCompressionMask int32 = 0x700

	// PocketMQ's own bits, which only its brokers set. They also use 1 << 28.
	FlagLightQueues int32 = 1 << 29 // the record is also in the light queues that it lists
	FlagCompacted   int32 = 1 << 30 // the message was sent to a compacted topic
)
