package edgegateway

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"edgegateway/schema"

	"google.golang.org/protobuf/types/known/timestamppb"
)

// Tag is one of the gateway's, as DEVICE/TAG.
type Tag struct {
	Name, Unit, Description string
	// Type as in the device map, such as float32.
	Type       string
	IsWritable bool
}

// Reading is one value of a tag.
type Reading struct {
	// Tag is empty for a gap in a history: nothing is known of any tag until the next reading.
	Tag string
	// Value is bool, int64, uint64, float64, string, []byte, or a list or map of them; nil where there is none.
	// Numbers in a list or map are float64, except integers beyond ±2⁵³, which are int64 or uint64.
	Value any
	// Quality such as "good" or "bad/comm-lost".
	Quality string
	Time    time.Time
}

// IsGood says whether the value can be relied on.
func (reading Reading) IsGood() bool {
	first, _, _ := strings.Cut(reading.Quality, "/")
	return first == "good"
}

// TagUpdate is what a subscription tells.
type TagUpdate struct {
	Readings []Reading
	// IsLive says whether the gateway's values arrive. If not, none of those told before is live.
	IsLive bool
}

// History is what to read of the past.
type History struct {
	Tags  []string
	Begin time.Time
	// End is now where it is zero.
	End time.Time
	// Every such span gives one value, as Aggregate says: "mean", "min", "max" … 0: all values.
	Every     time.Duration
	Aggregate string
}

// CommandResult says what became of a command.
type CommandResult struct {
	ID string
	// State is "verified", "sent", "rejected", "expired" or "unknown".
	State, Reason string
}

func tagOf(tag *schema.TagDescription) Tag {
	return Tag{tag.GetTag(), tag.GetUnit(), tag.GetDescription(), tag.GetType(), tag.GetIsWritable()}
}

func readingsOf(messages []*schema.TagReading) ([]Reading, error) {
	found := make([]Reading, len(messages))
	for at, one := range messages {
		value, err := valueOf(one.Value)
		if err != nil {
			return nil, failure(Damaged, "%s: %s", one.GetTag(), err)
		}
		found[at] = Reading{one.GetTag(), value, one.GetQuality(), timeOf(one.Time)}
	}
	return found, nil
}

func valueOf(value *schema.ProcessValue) (found any, err error) {
	switch kind := value.GetKind().(type) {
	case *schema.ProcessValue_Truth:
		found = kind.Truth
	case *schema.ProcessValue_Integer:
		found = kind.Integer
	case *schema.ProcessValue_UnsignedInteger:
		found = kind.UnsignedInteger
	case *schema.ProcessValue_Number:
		found = kind.Number
	case *schema.ProcessValue_Text:
		found = kind.Text
	case *schema.ProcessValue_Data:
		found = kind.Data
	case *schema.ProcessValue_Json:
		decoder := json.NewDecoder(strings.NewReader(kind.Json))
		decoder.UseNumber()
		if err = decoder.Decode(&found); err == nil {
			found, err = exact(found)
		}
	}
	return found, err
}

// exact replaces each json.Number by a float64, or by an int64 or uint64 if it is an integer beyond ±2⁵³.
func exact(value any) (_ any, err error) {
	switch value := value.(type) {
	case json.Number:
		if signed, err := value.Int64(); err == nil && (signed > 1<<53 || signed < -1<<53) {
			return signed, nil
		}
		if unsigned, err := strconv.ParseUint(value.String(), 10, 64); err == nil && unsigned > 1<<53 {
			return unsigned, nil
		}
		return value.Float64()
	case []any:
		for at, item := range value {
			if value[at], err = exact(item); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for name, item := range value {
			if value[name], err = exact(item); err != nil {
				return nil, err
			}
		}
	}
	return value, nil
}

func valueTo(value any) (*schema.ProcessValue, error) {
	switch value := value.(type) {
	case bool:
		return &schema.ProcessValue{Kind: &schema.ProcessValue_Truth{Truth: value}}, nil
	case int:
		return &schema.ProcessValue{Kind: &schema.ProcessValue_Integer{Integer: int64(value)}}, nil
	case int64:
		return &schema.ProcessValue{Kind: &schema.ProcessValue_Integer{Integer: value}}, nil
	case uint64:
		return &schema.ProcessValue{Kind: &schema.ProcessValue_UnsignedInteger{UnsignedInteger: value}}, nil
	case float64:
		return &schema.ProcessValue{Kind: &schema.ProcessValue_Number{Number: value}}, nil
	case string:
		return &schema.ProcessValue{Kind: &schema.ProcessValue_Text{Text: value}}, nil
	case []byte:
		return &schema.ProcessValue{Kind: &schema.ProcessValue_Data{Data: value}}, nil
	}
	text, err := json.Marshal(value)
	if err != nil {
		return nil, failure(Invalid, "value: %s", err)
	}
	return &schema.ProcessValue{Kind: &schema.ProcessValue_Json{Json: string(text)}}, nil
}

func timeTo(moment time.Time) *timestamppb.Timestamp {
	if moment.IsZero() {
		return nil
	}
	return timestamppb.New(moment)
}
