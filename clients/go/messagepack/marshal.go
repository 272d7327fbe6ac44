// Package messagepack encodes and decodes the schema's messages in the format that small devices send over HTTP.
//
// A message is a map from field numbers to values. Unset fields are omitted and unknown fields are skipped.
// StorageAddress and ObjectIdentity are extension types 1 and 2, whose data is their map.
package messagepack

import (
	"fmt"
	"math"
	"slices"

	"github.com/tinylib/msgp/msgp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

var extensions = map[protoreflect.FullName]int8{
	"edgegateway.v1.StorageAddress": 1,
	"edgegateway.v1.ObjectIdentity": 2,
}

// Marshal returns the message as MessagePack.
func Marshal(message proto.Message) []byte { return appendMessage(nil, message.ProtoReflect()) }

func appendMessage(data []byte, message protoreflect.Message) []byte {
	var fields []protoreflect.FieldDescriptor
	message.Range(func(field protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		fields = append(fields, field)
		return true
	})
	slices.SortFunc(fields, func(a, b protoreflect.FieldDescriptor) int { return int(a.Number() - b.Number()) })
	code, isExtension := extensions[message.Descriptor().FullName()]
	content := data
	if isExtension {
		content = nil
	}
	content = msgp.AppendMapHeader(content, uint32(len(fields)))
	for _, field := range fields {
		content = msgp.AppendUint64(content, uint64(field.Number()))
		content = appendField(content, field, message.Get(field))
	}
	if isExtension {
		return appendExtension(data, code, content)
	}
	return content
}

func appendField(data []byte, field protoreflect.FieldDescriptor, value protoreflect.Value) []byte {
	switch {
	case field.IsMap():
		var keys []string
		value.Map().Range(func(key protoreflect.MapKey, _ protoreflect.Value) bool {
			keys = append(keys, key.String())
			return true
		})
		slices.Sort(keys)
		data = msgp.AppendMapHeader(data, uint32(len(keys)))
		for _, key := range keys {
			data = msgp.AppendString(data, key)
			data = appendSingle(data, field.MapValue(), value.Map().Get(protoreflect.ValueOfString(key).MapKey()))
		}
	case field.IsList():
		data = msgp.AppendArrayHeader(data, uint32(value.List().Len()))
		for index := range value.List().Len() {
			data = appendSingle(data, field, value.List().Get(index))
		}
	default:
		data = appendSingle(data, field, value)
	}
	return data
}

func appendSingle(data []byte, field protoreflect.FieldDescriptor, value protoreflect.Value) []byte {
	switch typed := value.Interface().(type) {
	case protoreflect.Message:
		return appendMessage(data, typed)
	case protoreflect.EnumNumber:
		return appendSigned(data, int64(typed))
	case bool:
		return msgp.AppendBool(data, typed)
	case int32, int64:
		return appendSigned(data, value.Int())
	case uint32, uint64:
		return msgp.AppendUint64(data, value.Uint())
	case float32, float64:
		return msgp.AppendFloat64(data, value.Float())
	case string:
		return msgp.AppendString(data, typed)
	case []byte:
		return msgp.AppendBytes(data, typed)
	}
	panic(fmt.Sprintf("%s has an unsupported field type", field.FullName()))
}

// appendSigned writes a positive value in an unsigned format, which is the shortest.
func appendSigned(data []byte, value int64) []byte {
	if value >= 0 {
		return msgp.AppendUint64(data, uint64(value))
	}
	return msgp.AppendInt64(data, value)
}

func appendExtension(data []byte, code int8, content []byte) []byte {
	switch len(content) { // for these two sizes, msgp writes a longer header than the other SDKs
	case math.MaxUint8:
		return append(append(data, 0xc7, 0xff, byte(code)), content...)
	case math.MaxUint16:
		return append(append(data, 0xc8, 0xff, 0xff, byte(code)), content...)
	}
	data, err := msgp.AppendExtension(data, &msgp.RawExtension{Type: code, Data: content})
	if err != nil {
		panic(err) // a RawExtension only copies its bytes
	}
	return data
}
