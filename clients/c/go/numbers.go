package edgegateway

import (
	"encoding/json"
	"strconv"
	"strings"
)

// decode is json.Unmarshal, except that a *any, *[]any or *map[string]any gets integers beyond ±2⁵³ exactly.
func decode(text string, answer any) error {
	decoder := json.NewDecoder(strings.NewReader(text))
	var convert func() error
	switch answer := answer.(type) {
	case *any:
		convert = func() (err error) { *answer, err = exact(*answer); return err }
	case *[]any:
		convert = func() error { _, err := exact(*answer); return err }
	case *map[string]any:
		convert = func() error { _, err := exact(*answer); return err }
	default:
		return decoder.Decode(answer)
	}
	decoder.UseNumber()
	if err := decoder.Decode(answer); err != nil {
		return err
	}
	return convert()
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
