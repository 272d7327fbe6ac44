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

// testCase has its keys under a name of its own, and steps can use what others gave.
type testCase struct {
	client    *edgegateway.Client
	options   edgegateway.Options
	addresses []string
	base      string
	kept      map[string]any
	lease     *edgegateway.Lease
	lost      <-chan struct{}
}

func newCase(client *edgegateway.Client, options edgegateway.Options, addresses []string) *testCase {
	return &testCase{client: client, options: options, addresses: addresses, base: "conformance/" + rand.Text(), kept: map[string]any{}}
}

// run says what went wrong.
func (one *testCase) run(ctx context.Context, steps []map[string]any) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes watches
	for at, step := range steps {
		if fault := one.step(ctx, one.filled(step).(map[string]any)); fault != "" {
			return fmt.Sprintf("step %d, %s: %s", at+1, step["do"], fault)
		}
	}
	return ""
}

// filled has BASE, KEPT and integers in text form replaced.
func (one *testCase) filled(part any) any {
	switch part := part.(type) {
	case string:
		if name, isKept := strings.CutPrefix(part, "KEPT "); isKept {
			return one.kept[name]
		}
		return strings.ReplaceAll(part, "BASE", one.base)
	case []any:
		found := make([]any, len(part))
		for at, inner := range part {
			found[at] = one.filled(inner)
		}
		return found
	case map[string]any:
		if text, isInteger := part["integer"].(string); isInteger {
			number, err := strconv.ParseInt(text, 10, 64)
			if err != nil {
				panic(err)
			}
			return number
		}
		found := map[string]any{}
		for name, inner := range part {
			found[name] = one.filled(inner)
		}
		return found
	}
	return part
}

func (one *testCase) step(ctx context.Context, step map[string]any) string {
	do, isKnown := steps[step["do"].(string)]
	if !isKnown {
		return "this runner cannot do it"
	}
	words, _ := step["with"].(map[string]any)
	found, err := do(one, ctx, arguments(words))
	wanted, mustFail := step["fails"].(string)
	if err != nil {
		var failed *edgegateway.Error
		if !mustFail || !errors.Is(err, kinds[wanted]) || !errors.As(err, &failed) {
			return fmt.Sprintf("%T: %s", err, err)
		}
		if field, isNamed := step["field"]; isNamed && field != failed.Field {
			return fmt.Sprintf("field: found %s, expected %s", failed.Field, field)
		}
		return ""
	}
	if mustFail {
		return fmt.Sprintf("found %v, expected it to fail with %s", found, wanted)
	}
	if name, isKept := step["keep"].(string); isKept {
		one.kept[name] = found
	}
	if gives, isSaid := step["gives"]; isSaid {
		return difference(asJSON(found), asJSON(gives), "answer")
	}
	return ""
}

// difference says what is not as the case wants it. It may have more than that.
func difference(found, wanted any, place string) string {
	fields, isMap := wanted.(map[string]any)
	there, hasFields := found.(map[string]any)
	if isMap && hasFields && place != "answer.labels" {
		for name, one := range fields {
			if fault := difference(there[name], one, place+"."+name); fault != "" {
				return fault
			}
		}
		return ""
	}
	items, isList := wanted.([]any)
	others, hasItems := found.([]any)
	if isList && hasItems && len(items) == len(others) {
		for at, one := range items {
			if fault := difference(others[at], one, fmt.Sprintf("%s[%d]", place, at)); fault != "" {
				return fault
			}
		}
		return ""
	}
	if reflect.DeepEqual(found, wanted) {
		return ""
	}
	return fmt.Sprintf("%s: found %.200v, expected %.200v", place, found, wanted)
}

// asJSON makes numbers and lists of any type the same.
func asJSON(value any) (found any) {
	text, err := json.Marshal(value)
	if err == nil {
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber()
		err = decoder.Decode(&found)
	}
	if err != nil {
		panic(err)
	}
	return found
}
