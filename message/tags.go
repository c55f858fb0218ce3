package message

import "github.com/pocketmq/pocketmq/internal/rocketmq/javahash"

// TagHash returns the hash by which a broker filters tags. It is Java's String.hashCode:
// base 31 over UTF-16 code units, wrapping at 32 bits. The hash of "" is 0, which is also
// the code of a message without a tag. A byte of invalid UTF-8 counts as U+FFFD. TagHash
// does not allocate.
func TagHash(tag string) int32 { return int32(javahash.Extend(0, tag)) }
