package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"edgegateway"
)

var kinds = map[string]edgegateway.Kind{
	"not_found": edgegateway.NotFound, "changed": edgegateway.Changed, "denied": edgegateway.Denied,
	"full": edgegateway.Full, "invalid": edgegateway.Invalid, "unavailable": edgegateway.Unavailable,
	"unknown": edgegateway.Unknown, "compacted": edgegateway.Compacted,
}

func nameOf(err error) string {
	for name, kind := range kinds {
		if errors.Is(err, kind) {
			return name
		}
	}
	return err.Error()
}

// testCase is a running case. Its keys have a unique prefix, and steps can use the results of earlier steps.
type testCase struct {
	client    *edgegateway.Client
	options   edgegateway.Options
	addresses []string
	base      string
	saved     map[string]any
	lease     *edgegateway.Lease
	lost      <-chan struct{}
}

func newCase(client *edgegateway.Client, options edgegateway.Options, addresses []string) *testCase {
	return &testCase{client: client, options: options, addresses: addresses, base: "conformance/" + rand.Text(), saved: map[string]any{}}
}

// run executes the steps and describes the first failure, or returns an empty string.
func (test *testCase) run(ctx context.Context, steps []map[string]any) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes watches
	for index, step := range steps {
		if failure := test.step(ctx, test.substitute(step).(map[string]any)); failure != "" {
			return fmt.Sprintf("step %d, %s: %s", index+1, step["do"], failure)
		}
	}
	return ""
}

// substitute replaces BASE, KEPT and integers in text form with their values.
func (test *testCase) substitute(part any) any {
	switch part := part.(type) {
	case string:
		if name, isSaved := strings.CutPrefix(part, "KEPT "); isSaved {
			return test.saved[name]
		}
		return strings.ReplaceAll(part, "BASE", test.base)
	case []any:
		result := make([]any, len(part))
		for index, inner := range part {
			result[index] = test.substitute(inner)
		}
		return result
	case map[string]any:
		if text, isInteger := part["integer"].(string); isInteger {
			number, err := strconv.ParseInt(text, 10, 64)
			if err != nil {
				panic(err)
			}
			return number
		}
		result := map[string]any{}
		for name, inner := range part {
			result[name] = test.substitute(inner)
		}
		return result
	}
	return part
}

func (test *testCase) step(ctx context.Context, step map[string]any) string {
	do, isKnown := steps[step["do"].(string)]
	if !isKnown {
		return "this runner does not support the step"
	}
	args, _ := step["with"].(map[string]any)
	result, err := do(test, ctx, arguments(args))
	expected, mustFail := step["fails"].(string)
	if err != nil {
		var callErr *edgegateway.Error
		if !mustFail || !errors.Is(err, kinds[expected]) || !errors.As(err, &callErr) {
			return fmt.Sprintf("%T: %s", err, err)
		}
		if field, hasField := step["field"]; hasField && field != callErr.Field {
			return fmt.Sprintf("field: found %s, expected %s", callErr.Field, field)
		}
		return ""
	}
	if mustFail {
		return fmt.Sprintf("found %v, expected it to fail with %s", result, expected)
	}
	if name, isSaved := step["keep"].(string); isSaved {
		test.saved[name] = result
	}
	if gives, hasExpected := step["gives"]; hasExpected {
		return difference(asJSON(result), asJSON(gives), "answer")
	}
	return ""
}

// difference describes the first mismatch, or returns an empty string. The actual value may have additional fields.
func difference(actual, expected any, path string) string {
	fields, isMap := expected.(map[string]any)
	actualFields, hasFields := actual.(map[string]any)
	if isMap && hasFields && path != "answer.labels" {
		for name, item := range fields {
			if failure := difference(actualFields[name], item, path+"."+name); failure != "" {
				return failure
			}
		}
		return ""
	}
	items, isList := expected.([]any)
	actualItems, hasItems := actual.([]any)
	if isList && hasItems && len(items) == len(actualItems) {
		for index, item := range items {
			if failure := difference(actualItems[index], item, fmt.Sprintf("%s[%d]", path, index)); failure != "" {
				return failure
			}
		}
		return ""
	}
	if reflect.DeepEqual(actual, expected) {
		return ""
	}
	return fmt.Sprintf("%s: found %.200v, expected %.200v", path, actual, expected)
}

// asJSON normalises numbers and lists of any type by a round trip through JSON.
func asJSON(value any) (result any) {
	text, err := json.Marshal(value)
	if err == nil {
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber()
		err = decoder.Decode(&result)
	}
	if err != nil {
		panic(err)
	}
	return result
}
