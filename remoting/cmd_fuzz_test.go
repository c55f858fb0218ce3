package remoting

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/pocketmq/pocketmq/protocol"
)

// FuzzRequests decodes the input with every command, then encodes and decodes each valid request
// again.
func FuzzRequests(f *testing.F) {
	fuzzCommands(f, func(e *example) func(*testing.T, *Frame) { return e.request })
}

// FuzzResponses is the same for responses.
func FuzzResponses(f *testing.F) {
	fuzzCommands(f, func(e *example) func(*testing.T, *Frame) { return e.response })
}

func fuzzCommands(f *testing.F, of func(*example) func(*testing.T, *Frame)) {
	examples := examplesOf()
	for i := range examples {
		for _, frame := range []*Frame{examples[i].frame, examples[i].reply} {
			for _, form := range []Serialize{JSON, Binary} {
				if form == Binary && !frame.fitsBinary() {
					continue
				}
				own := *frame
				own.Serialize = form
				b, err := own.Append(nil)
				if err != nil {
					f.Fatal(err)
				}
				f.Add(byte(i), b)
			}
		}
	}
	// Seeds: each frame from Java and Go for the command with its code, and each of their bodies
	// for every command.
	g := golden(f)
	wires := make([]string, 0, len(g.Java)+len(g.Go))
	for _, row := range g.Java {
		wires = append(wires, row.Frame)
	}
	for _, row := range g.Go {
		wires = append(wires, row.Frame)
	}
	for _, text := range wires {
		b, err := hex.DecodeString(text)
		if err != nil {
			f.Fatal(err)
		}
		frame, err := Read(bytes.NewReader(b))
		which := 0
		for i := range examples {
			if err == nil && examples[i].frame.Code == frame.Code {
				which = i
			}
		}
		f.Add(byte(which), b)
	}
	for i := range examples {
		for _, body := range g.Bodies {
			own := *examples[i].frame
			own.Body = []byte(body.JSON)
			b, err := own.Append(nil)
			if err != nil {
				f.Fatal(err)
			}
			f.Add(byte(i), b)
		}
	}
	f.Fuzz(func(t *testing.T, which byte, b []byte) {
		frame, err := Read(bytes.NewReader(b))
		if err != nil {
			return
		}
		of(&examples[int(which)%len(examples)])(t, frame)
	})
}

// FuzzRegistration reads compressed bodies of registrations.
func FuzzRegistration(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x02{}\x00\x00\x00\x01\x00\x00\x00\x0eT 1 2 6 SINGLE\x00\x00\x00\x02[]"), true)
	f.Add([]byte("x\x9c"), false)
	f.Fuzz(func(t *testing.T, b []byte, plain bool) {
		if plain {
			b = deflate(t, b)
		}
		_, _ = commandOf[*protocol.RegisterBrokerRequest]().decodeRequest(compressedRegistration(b))
	})
}
