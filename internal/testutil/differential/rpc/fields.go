package rpc

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// edit applies the arguments name=value and -name, each to the first target that has the field.
func edit(args []string, targets ...proto.Message) {
	for _, arg := range args {
		path, value, _ := strings.Cut(arg, "=")
		path, cleared := strings.CutPrefix(path, "-")
		m, field := resolve(path, targets)
		switch {
		case cleared:
			m.Clear(field)
		case field.IsList():
			m.Clear(field)
			list := m.Mutable(field).List()
			for item := range strings.SplitSeq(value, ",") {
				list.Append(valueOf(field, item))
			}
		default:
			m.Set(field, valueOf(field, value))
		}
	}
}

func resolve(path string, targets []proto.Message) (protoreflect.Message, protoreflect.FieldDescriptor) {
	name, rest, nested := strings.Cut(path, ".")
	for _, target := range targets {
		m := target.ProtoReflect()
		switch field := m.Descriptor().Fields().ByName(protoreflect.Name(name)); {
		case field == nil:
		case nested:
			return resolve(rest, []proto.Message{m.Mutable(field).Message().Interface()})
		default:
			return m, field
		}
	}
	panic(fmt.Sprintf("the request has no field %s", path))
}

func valueOf(field protoreflect.FieldDescriptor, text string) protoreflect.Value {
	switch field.Kind() {
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(text)
	case protoreflect.BytesKind:
		return protoreflect.ValueOfBytes([]byte(text))
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(must(strconv.ParseBool(text)))
	case protoreflect.Int32Kind:
		return protoreflect.ValueOfInt32(int32(must(strconv.ParseInt(text, 10, 32))))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(must(strconv.ParseInt(text, 10, 64)))
	case protoreflect.EnumKind:
		if v := field.Enum().Values().ByName(protoreflect.Name(text)); v != nil {
			return protoreflect.ValueOfEnum(v.Number())
		}
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(must(strconv.Atoi(text))))
	}
	var m proto.Message
	switch field.Message().Name() {
	case "Resource":
		m = &pb.Resource{Name: text}
	case "Duration":
		m = durationpb.New(must(time.ParseDuration(text)))
	case "Timestamp":
		m = timestamppb.New(time.Now().Add(must(time.ParseDuration(text))))
	case "SubscriptionEntry":
		m = &pb.SubscriptionEntry{Topic: &pb.Resource{Name: text}, Expression: &pb.FilterExpression{Type: pb.FilterType_TAG, Expression: "*"}}
	default:
		panic(fmt.Sprintf("field %s cannot be set from a text", field.Name()))
	}
	return protoreflect.ValueOfMessage(m.ProtoReflect())
}
