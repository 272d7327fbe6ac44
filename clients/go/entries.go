package edgegateway

import (
	"fmt"
	"time"

	"edgegateway/schema"

	"google.golang.org/protobuf/types/known/timestamppb"
)

// Labels are texts, numbers, true or false, or a time.Time. Those that come from the store are string, int64, float64,
// bool or time.Time.
type Labels map[string]any

// Entry is one key with what it holds: a value, or an object, which is read as a file.
type Entry struct {
	Key string
	// Revision of the last change.
	Revision int64
	// Value is nil for an object, and where only keys were asked for.
	Value    []byte
	IsObject bool
	// Size of an object or a value, in bytes.
	Size int64
	// SHA256 of an object's whole content.
	SHA256          []byte
	ContentType     string
	Labels          Labels
	CreatedRevision int64
	// WrittenAt is zero for what was written without this interface.
	WrittenAt time.Time
	// Lease is 0 where the key stays.
	Lease int64
}

// Write is one key to write.
type Write struct {
	Key string
	// Value has up to 256 KiB: upload what is larger.
	Value  []byte
	Labels Labels
	// ContentType such as image/png.
	ContentType string
	// IfRevision is set where it is only to be written if the key has this revision, else the call fails with Changed.
	// Revision(0): only if it is not there.
	IfRevision *int64
	// Lease with which the key goes.
	Lease int64
}

// Revision is for Write.IfRevision and its like.
func Revision(revision int64) *int64 { return &revision }

// Operation is part of a transaction: a Write or a Delete.
type Operation interface {
	operation(place string) (*schema.Operation, error)
}

// Delete is a key to delete in a transaction.
type Delete string

func (key Delete) operation(string) (*schema.Operation, error) {
	return &schema.Operation{Kind: &schema.Operation_Delete{Delete: string(key)}}, nil
}

func (write Write) operation(place string) (*schema.Operation, error) {
	message, err := write.message(place + ".write")
	return &schema.Operation{Kind: &schema.Operation_Write{Write: message}}, err
}

// Condition is made by HasRevision or HasValue.
type Condition struct{ message *schema.Condition }

// HasRevision: 0 where the key must not be there.
func HasRevision(key string, revision int64) Condition {
	return Condition{&schema.Condition{Key: &key, Expected: &schema.Condition_Revision{Revision: revision}}}
}

// HasValue is a condition of a transaction.
func HasValue(key string, value []byte) Condition {
	return Condition{&schema.Condition{Key: &key, Expected: &schema.Condition_Value{Value: value}}}
}

// message: place names the write in its request.
func (write Write) message(place string) (*schema.Write, error) {
	if err := checkValue(write.Value, place); err != nil {
		return nil, err
	}
	labels, err := labelsTo(write.Labels)
	message := &schema.Write{
		Key: &write.Key, Value: write.Value, Labels: labels, IfRevision: write.IfRevision,
		ContentType: optional(write.ContentType), Lease: optional(write.Lease),
	}
	if message.Value == nil {
		message.Value = []byte{} // else it would be unset
	}
	return message, err
}

func entryOf(message *schema.Entry) Entry {
	found := Entry{
		Key:             message.GetAddress().GetKey(),
		Revision:        message.GetAddress().GetRevision(),
		Value:           message.Value,
		IsObject:        message.Object != nil,
		Size:            int64(len(message.Value)),
		SHA256:          message.GetObject().GetSha256(),
		ContentType:     message.GetContentType(),
		Labels:          Labels{},
		CreatedRevision: message.GetCreatedRevision(),
		WrittenAt:       timeOf(message.WrittenAt),
		Lease:           message.GetLease(),
	}
	if found.IsObject {
		found.Size = message.Object.GetSize()
	}
	for name, value := range message.Labels {
		found.Labels[name] = labelOf(value)
	}
	return found
}

func labelOf(value *schema.LabelValue) any {
	switch kind := value.GetKind().(type) {
	case *schema.LabelValue_Text:
		return kind.Text
	case *schema.LabelValue_Integer:
		return kind.Integer
	case *schema.LabelValue_Number:
		return kind.Number
	case *schema.LabelValue_Truth:
		return kind.Truth
	case *schema.LabelValue_Time:
		return timeOf(kind.Time)
	}
	return nil // of a kind that a later gateway has
}

func labelTo(name string, value any) (*schema.LabelValue, error) {
	integer := func(value int64) (*schema.LabelValue, error) {
		return &schema.LabelValue{Kind: &schema.LabelValue_Integer{Integer: value}}, nil
	}
	switch value := value.(type) {
	case string:
		return &schema.LabelValue{Kind: &schema.LabelValue_Text{Text: value}}, nil
	case bool:
		return &schema.LabelValue{Kind: &schema.LabelValue_Truth{Truth: value}}, nil
	case int:
		return integer(int64(value))
	case int32:
		return integer(int64(value))
	case int64:
		return integer(value)
	case float64:
		return &schema.LabelValue{Kind: &schema.LabelValue_Number{Number: value}}, nil
	case time.Time:
		return &schema.LabelValue{Kind: &schema.LabelValue_Time{Time: timestamppb.New(value)}}, nil
	}
	failed := failure(Invalid, "label %s: found %T, expected string, int, int64, float64, bool or time.Time", name, value)
	failed.Field, failed.Found = fmt.Sprintf("labels[%s]", name), fmt.Sprintf("%T", value)
	failed.Expected = "string, int, int64, float64, bool or time.Time"
	return nil, failed
}

func labelsTo(labels Labels) (map[string]*schema.LabelValue, error) {
	found := make(map[string]*schema.LabelValue, len(labels))
	for name, value := range labels {
		message, err := labelTo(name, value)
		if err != nil {
			return nil, err
		}
		found[name] = message
	}
	return found, nil
}

// optional leaves out what is zero.
func optional[Value comparable](value Value) *Value {
	var zero Value
	if value == zero {
		return nil
	}
	return &value
}

func timeOf(stamp *timestamppb.Timestamp) time.Time {
	if stamp == nil {
		return time.Time{}
	}
	return stamp.AsTime()
}
