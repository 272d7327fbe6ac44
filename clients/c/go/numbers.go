package edgegateway

import (
	"encoding/json"
	"strconv"
	"strings"
)

// decode is like json.Unmarshal, but keeps integers beyond ±2⁵³ exact in a *any, *[]any or *map[string]any.
func decode(text string, result any) error {
	decoder := json.NewDecoder(strings.NewReader(text))
	var convert func() error
	switch result := result.(type) {
	case *any:
		convert = func() (err error) { *result, err = convertNumbers(*result); return err }
	case *[]any:
		convert = func() error { _, err := convertNumbers(*result); return err }
	case *map[string]any:
		convert = func() error { _, err := convertNumbers(*result); return err }
	default:
		return decoder.Decode(result)
	}
	decoder.UseNumber()
	if err := decoder.Decode(result); err != nil {
		return err
	}
	return convert()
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
