package messagepack

import (
	"errors"
	"fmt"
	"math"
	"unicode/utf8"

	"github.com/tinylib/msgp/msgp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const depthMax = 64 // maximum nesting of lists and maps

// Unmarshal resets the message and fills it from MessagePack data.
func Unmarshal(data []byte, message proto.Message) error {
	proto.Reset(message)
	parsed, err := parse(data)
	if err != nil {
		return err
	}
	return fill(message.ProtoReflect(), parsed)
}

func parse(data []byte) (any, error) {
	reader := reader{size: len(data), rest: data}
	parsed, err := reader.value(0)
	if err == nil && len(reader.rest) > 0 {
		err = fmt.Errorf("found %d bytes after the message, expected none", len(reader.rest))
	}
	return parsed, err
}

type (
	pair      struct{ key, value any }
	extension msgp.RawExtension
)

// reader returns nil, bool, int64, uint64 (beyond int64), float64, string, []byte, []any, []pair or extension.
// It is used instead of msgp.ReadIntfBytes, which only allows strings as keys.
type reader struct {
	size int // length of the entire input
	rest []byte
}

// read consumes one value or header using the msgp function next.
func read[T any](reader *reader, next func([]byte) (T, []byte, error)) (T, error) {
	value, rest, err := next(reader.rest)
	if errors.Is(err, msgp.ErrShortBytes) {
		err = fmt.Errorf("found %d bytes at the end, expected more", len(reader.rest))
	}
	reader.rest = rest
	return value, err
}

func (reader *reader) value(depth int) (any, error) {
	if depth > depthMax {
		return nil, fmt.Errorf("found more than %d levels of nested lists and maps", depthMax)
	}
	if len(reader.rest) == 0 {
		return nil, errors.New("found 0 bytes at the end, expected 1")
	}
	switch msgp.NextType(reader.rest) {
	case msgp.InvalidType:
		return nil, fmt.Errorf("found the byte 0xc1 at %d, which MessagePack does not use", reader.size-len(reader.rest))
	case msgp.NilType, msgp.BoolType, msgp.IntType:
		return read(reader, msgp.ReadIntfBytes)
	case msgp.UintType:
		number, err := read(reader, msgp.ReadUint64Bytes)
		if number > math.MaxInt64 {
			return number, err
		}
		return int64(number), err
	case msgp.Float32Type, msgp.Float64Type:
		return read(reader, msgp.ReadFloat64Bytes)
	case msgp.StrType:
		text, err := read(reader, msgp.ReadStringBytes)
		if err == nil && !utf8.ValidString(text) {
			err = fmt.Errorf("found a string at %d that is not UTF-8", reader.size-len(reader.rest)-len(text))
		}
		return text, err
	case msgp.BinType:
		return read(reader, msgp.ReadBytesZC)
	case msgp.ArrayType:
		return reader.items(depth)
	case msgp.MapType:
		return reader.pairs(depth)
	default: // including the extensions that msgp has its own types for
		return read(reader, readExtension)
	}
}

// readExtension reads an extension of any type. msgp reveals the type only in the error for a mismatch.
func readExtension(data []byte) (extension, []byte, error) {
	var raw msgp.RawExtension
	rest, err := msgp.ReadExtensionBytes(data, &raw)
	if mismatch, isMismatch := errors.AsType[msgp.ExtensionTypeError](err); isMismatch {
		raw.Type = mismatch.Got
		rest, err = msgp.ReadExtensionBytes(data, &raw)
	}
	return extension(raw), rest, err
}

func (reader *reader) items(depth int) (any, error) {
	count, err := read(reader, msgp.ReadArrayHeaderBytes)
	if err != nil {
		return nil, err
	}
	items := []any{}
	for range count {
		item, err := reader.value(depth + 1)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

func (reader *reader) pairs(depth int) (any, error) {
	count, err := read(reader, msgp.ReadMapHeaderBytes)
	if err != nil {
		return nil, err
	}
	pairs := []pair{}
	for range count {
		key, err := reader.value(depth + 1)
		if err != nil {
			return nil, err
		}
		value, err := reader.value(depth + 1)
		if err != nil {
			return nil, err
		}
		pairs = append(pairs, pair{key, value})
	}
	return pairs, nil
}

func fill(message protoreflect.Message, parsed any) error {
	descriptor := message.Descriptor()
	if packed, isPacked := parsed.(extension); isPacked && packed.Type == extensions[descriptor.FullName()] {
		var err error
		if parsed, err = parse(packed.Data); err != nil {
			return fmt.Errorf("%s: %w", descriptor.Name(), err)
		}
	}
	pairs, isMap := parsed.([]pair)
	if !isMap {
		return fmt.Errorf("%s: found %T, expected a map", descriptor.Name(), parsed)
	}
	for _, item := range pairs {
		number, isNumber := item.key.(int64)
		if !isNumber || item.value == nil || number < 1 || number > math.MaxInt32 {
			continue
		}
		field := descriptor.Fields().ByNumber(protoreflect.FieldNumber(number))
		if field == nil {
			continue
		}
		if err := set(message, field, item.value); err != nil {
			return fmt.Errorf("%s.%s: %w", descriptor.Name(), field.Name(), err)
		}
	}
	return nil
}

func set(message protoreflect.Message, field protoreflect.FieldDescriptor, parsed any) error {
	switch {
	case field.IsMap():
		pairs, isMap := parsed.([]pair)
		if !isMap {
			return fmt.Errorf("found %T, expected a map", parsed)
		}
		values := message.Mutable(field).Map()
		for _, item := range pairs {
			key, isText := item.key.(string)
			if !isText {
				return fmt.Errorf("found a key of type %T, expected a string", item.key)
			}
			value, err := valueOf(field.MapValue(), item.value, values.NewValue)
			if err != nil {
				return err
			}
			values.Set(protoreflect.ValueOfString(key).MapKey(), value)
		}
	case field.IsList():
		items, isList := parsed.([]any)
		if !isList {
			return fmt.Errorf("found %T, expected a list", parsed)
		}
		values := message.Mutable(field).List()
		for _, item := range items {
			value, err := valueOf(field, item, values.NewElement)
			if err != nil {
				return err
			}
			values.Append(value)
		}
	default:
		value, err := valueOf(field, parsed, func() protoreflect.Value { return message.NewField(field) })
		if err != nil {
			return err
		}
		message.Set(field, value)
	}
	return nil
}

// valueOf converts a parsed value to the field's type. newMessage creates an empty message of that type.
func valueOf(field protoreflect.FieldDescriptor, parsed any, newMessage func() protoreflect.Value) (protoreflect.Value, error) {
	mismatch := fmt.Errorf("found %T, expected %s", parsed, field.Kind())
	switch field.Kind() {
	case protoreflect.MessageKind:
		value := newMessage()
		return value, fill(value.Message(), parsed)
	case protoreflect.DoubleKind:
		switch number := parsed.(type) {
		case float64:
			return protoreflect.ValueOfFloat64(number), nil
		case int64:
			return protoreflect.ValueOfFloat64(float64(number)), nil
		case uint64:
			return protoreflect.ValueOfFloat64(float64(number)), nil
		}
	case protoreflect.Uint64Kind:
		switch number := parsed.(type) {
		case uint64:
			return protoreflect.ValueOfUint64(number), nil
		case int64:
			if number >= 0 {
				return protoreflect.ValueOfUint64(uint64(number)), nil
			}
		}
	case protoreflect.Int64Kind, protoreflect.Sint64Kind:
		if number, isNumber := parsed.(int64); isNumber {
			return protoreflect.ValueOfInt64(number), nil
		}
	case protoreflect.Int32Kind, protoreflect.EnumKind:
		number, isNumber := parsed.(int64)
		if isNumber && number == int64(int32(number)) {
			if field.Kind() == protoreflect.EnumKind {
				return protoreflect.ValueOfEnum(protoreflect.EnumNumber(number)), nil
			}
			return protoreflect.ValueOfInt32(int32(number)), nil
		}
	case protoreflect.BoolKind:
		if boolean, isBool := parsed.(bool); isBool {
			return protoreflect.ValueOfBool(boolean), nil
		}
	case protoreflect.StringKind:
		if text, isText := parsed.(string); isText {
			return protoreflect.ValueOfString(text), nil
		}
	case protoreflect.BytesKind:
		if data, isData := parsed.([]byte); isData {
			return protoreflect.ValueOfBytes(append([]byte{}, data...)), nil
		}
	default:
		mismatch = errors.New("unsupported field type")
	}
	return protoreflect.Value{}, mismatch
}
