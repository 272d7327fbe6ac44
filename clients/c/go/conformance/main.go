// Command conformance runs the cases with the C library and prints one line of JSON per case. See
// clients/conformance/README.md.
package main

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"

	edgegateway "edgegatewayc"
)

type object = map[string]any

var harness = bufio.NewReader(os.Stdin)

var statuses = map[string]edgegateway.Status{
	"invalid": 1, "not_found": 2, "changed": 3, "denied": 4, "full": 5, "unavailable": 6, "unknown": 7, "compacted": 8,
}

// testCase is a running case. Its keys have a unique prefix, and steps can use the results of earlier steps.
type testCase struct {
	client  *edgegateway.Client
	options object
	base    string
	saved   object
}

func main() {
	options := object{}
	for _, name := range []string{"application", "secret", "authority"} {
		flag.Func(name, "", func(value string) error { options[name] = value; return nil })
	}
	list := flag.String("list", "", "the file with the cases")
	rounds := flag.Int("rounds", 1, "")
	flag.Parse()
	options["addresses"] = flag.Args()
	if err := run(options, *list, *rounds); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(options object, list string, rounds int) error {
	text, err := os.ReadFile(list)
	if err != nil {
		return err
	}
	var file struct {
		Cases []struct {
			Name  string
			Steps []object
		}
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return err
	}
	client, err := edgegateway.Open(options)
	if err != nil {
		return err
	}
	defer client.Close()
	failures := 0
	for range rounds {
		for _, spec := range file.Cases {
			test := testCase{client, options, "conformance/" + rand.Text(), object{}}
			failure := test.run(spec.Steps)
			if test.client != client {
				test.client.Close()
			}
			line, err := json.Marshal(object{"case": spec.Name, "fault": failure})
			if err != nil {
				return err
			}
			fmt.Println(string(line))
			failures += min(1, len(failure))
		}
	}
	if failures > 0 {
		return fmt.Errorf("%d cases failed", failures)
	}
	return nil
}

// run executes the steps and describes the first failure, or returns an empty string.
func (test *testCase) run(steps []object) string {
	for index, step := range steps {
		if failure := test.step(test.substitute(step).(object)); failure != "" {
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
	case object:
		if text, isInteger := part["integer"].(string); isInteger {
			return json.Number(text)
		}
		result := object{}
		for name, inner := range part {
			result[name] = test.substitute(inner)
		}
		return result
	}
	return part
}

func (test *testCase) step(step object) string {
	args, _ := step["with"].(object)
	result, err := test.execute(step["do"].(string), args)
	expected, mustFail := step["fails"].(string)
	var callErr *edgegateway.Error
	switch {
	case errors.As(err, &callErr) && mustFail && callErr.Status == statuses[expected]:
		if field, hasField := step["field"]; hasField && field != callErr.Field {
			return fmt.Sprintf("field: found %s, expected %s", callErr.Field, field)
		}
		return ""
	case err != nil:
		return err.Error()
	case mustFail:
		return fmt.Sprintf("found %v, expected it to fail with %s", result, expected)
	}
	if name, isSaved := step["keep"].(string); isSaved {
		test.saved[name] = result
	}
	if gives, hasExpected := step["gives"]; hasExpected {
		return difference(result, gives, "answer")
	}
	return ""
}

// difference describes the first mismatch, or returns an empty string. The actual value may have additional fields.
func difference(actual, expected any, path string) string {
	fields, isMap := expected.(object)
	actualFields, hasFields := actual.(object)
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
	if asJSON(actual) == asJSON(expected) {
		return ""
	}
	return fmt.Sprintf("%s: found %.200v, expected %.200v", path, actual, expected)
}

// asJSON makes numbers of any type comparable without rounding them.
func asJSON(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return string(text)
}

func (test *testCase) call(name string, args object) (result any, err error) {
	err = test.client.Call(name, args, &result)
	return result, err
}
