package edgegateway

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"edgegateway/schema"

	"google.golang.org/protobuf/types/known/timestamppb"
)

// Tag describes a tag of the gateway. Its name has the form DEVICE/TAG.
type Tag struct {
	Name, Unit, Description string
	// Type is the data type from the device map, such as float32.
	Type       string
	IsWritable bool
}

// Reading is one value of a tag.
type Reading struct {
	// Tag is empty for a gap in the history: there is no data for any tag until the next reading.
	Tag string
	// Value is bool, int64, uint64, float64, string, []byte, or a list or map of them; nil if there is no value.
	// Numbers in a list or map are float64, except integers beyond ±2⁵³, which are int64 or uint64.
	Value any
	// Quality is the quality of the value, such as "good" or "bad/comm-lost".
	Quality string
	Time    time.Time
}

// IsGood reports whether the quality is good.
func (reading Reading) IsGood() bool {
	first, _, _ := strings.Cut(reading.Quality, "/")
	return first == "good"
}

// TagUpdate is one message of a subscription.
type TagUpdate struct {
	Readings []Reading
	// IsLive reports whether the gateway's values are arriving. If not, none of the values reported earlier is live.
	IsLive bool
}

// History selects the recorded readings to return.
type History struct {
	Tags  []string
	Begin time.Time
	// End defaults to the current time.
	End time.Time
	// Every is the interval for which Aggregate ("mean", "min", "max" …) yields one value. 0 returns all values.
	Every     time.Duration
	Aggregate string
}

// CommandResult is the outcome of a command.
type CommandResult struct {
	ID string
	// State is "verified", "sent", "rejected", "expired" or "unknown".
	State, Reason string
}

func tagOf(tag *schema.TagDescription) Tag {
	return Tag{tag.GetTag(), tag.GetUnit(), tag.GetDescription(), tag.GetType(), tag.GetIsWritable()}
}

func readingsOf(messages []*schema.TagReading) ([]Reading, error) {
	readings := make([]Reading, len(messages))
	for index, message := range messages {
		value, err := valueOf(message.Value)
		if err != nil {
			return nil, newError(Damaged, "%s: %s", message.GetTag(), err)
		}
		readings[index] = Reading{message.GetTag(), value, message.GetQuality(), timeOf(message.Time)}
	}
	return readings, nil
}

func valueOf(value *schema.ProcessValue) (result any, err error) {
	switch kind := value.GetKind().(type) {
	case *schema.ProcessValue_Truth:
		result = kind.Truth
	case *schema.ProcessValue_Integer:
		result = kind.Integer
	case *schema.ProcessValue_UnsignedInteger:
		result = kind.UnsignedInteger
	case *schema.ProcessValue_Number:
		result = kind.Number
	case *schema.ProcessValue_Text:
		result = kind.Text
	case *schema.ProcessValue_Data:
		result = kind.Data
	case *schema.ProcessValue_Json:
		decoder := json.NewDecoder(strings.NewReader(kind.Json))
		decoder.UseNumber()
		if err = decoder.Decode(&result); err == nil {
			result, err = convertNumbers(result)
		}
	}
	return result, err
}

// convertNumbers replaces each json.Number with a float64, or with an int64 or uint64 if it is an integer beyond ±2⁵³.
func convertNumbers(value any) (_ any, err error) {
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
		for index, item := range value {
			if value[index], err = convertNumbers(item); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for name, item := range value {
			if value[name], err = convertNumbers(item); err != nil {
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
		return nil, newError(Invalid, "value: %s", err)
	}
	return &schema.ProcessValue{Kind: &schema.ProcessValue_Json{Json: string(text)}}, nil
}

func timeTo(timestamp time.Time) *timestamppb.Timestamp {
	if timestamp.IsZero() {
		return nil
	}
	return timestamppb.New(timestamp)
}
