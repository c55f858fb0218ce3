package clusterwait

import (
	"bytes"
	"runtime"
)

// InBubble reports whether the calling goroutine is in a testing/synctest bubble. Only the
// header of its stack says so: "goroutine 22 [running, synctest bubble 21]:".
func InBubble() bool {
	var buf [128]byte
	header, _, _ := bytes.Cut(buf[:runtime.Stack(buf[:], false)], []byte("\n"))
	return bytes.Contains(header, []byte("synctest bubble"))
}
