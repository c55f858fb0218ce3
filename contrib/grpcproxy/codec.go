package grpcproxy

import (
	"fmt"

	"google.golang.org/grpc/encoding"
	protocodec "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// maxFields limits the fields of a request at all depths. A field of 2 bytes can take 100 when
// it is decoded. 1,024 messages with 120 properties each fit.
const maxFields = 400_000

// limitedCodec is the protobuf codec with maxFields.
type limitedCodec struct{ encoding.CodecV2 }

func newCodec() limitedCodec { return limitedCodec{encoding.GetCodecV2(protocodec.Name)} }

// Unmarshal implements encoding.CodecV2.
func (c limitedCodec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(proto.Message)
	if !ok || data.Len() <= 2*maxFields {
		return c.CodecV2.Unmarshal(data, v)
	}
	whole := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer whole.Free()
	if countFields(whole.ReadOnlyData(), m.ProtoReflect().Descriptor()) > maxFields {
		return fmt.Errorf("the request has more than %d fields: split it", maxFields)
	}
	return proto.Unmarshal(whole.ReadOnlyData(), m)
}

// countFields stops at a malformed field, which decoding reports. No message of the API contains
// its own type, so the depth is limited.
func countFields(b []byte, message protoreflect.MessageDescriptor) (n int) {
	for len(b) > 0 && n <= maxFields {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			break
		}
		if field := message.Fields().ByNumber(number); field != nil && field.Message() != nil && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(b)
			nested, _ := protowire.ConsumeBytes(b[tag:])
			n += countFields(nested, field.Message())
		}
		b, n = b[size:], n+1
	}
	return n
}
