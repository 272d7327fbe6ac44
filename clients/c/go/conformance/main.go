// Command conformance runs the cases with the C library; one line of JSON for each case. See clients/conformance/README.md.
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

type words = map[string]any

var harness = bufio.NewReader(os.Stdin)

var statuses = map[string]edgegateway.Status{
	"invalid": 1, "not_found": 2, "changed": 3, "denied": 4, "full": 5, "unavailable": 6, "unknown": 7, "compacted": 8,
}

// testCase has its keys under a name of its own, and steps can use what others gave.
type testCase struct {
	client  *edgegateway.Client
	options words
	base    string
	kept    words
}

func main() {
	options := words{}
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

func run(options words, list string, rounds int) error {
	text, err := os.ReadFile(list)
	if err != nil {
		return err
	}
	var file struct {
		Cases []struct {
			Name  string
			Steps []words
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
	faults := 0
	for range rounds {
		for _, one := range file.Cases {
			running := testCase{client, options, "conformance/" + rand.Text(), words{}}
			fault := running.run(one.Steps)
			if running.client != client {
				running.client.Close()
			}
			line, err := json.Marshal(words{"case": one.Name, "fault": fault})
			if err != nil {
				return err
			}
			fmt.Println(string(line))
			faults += min(1, len(fault))
		}
	}
	if faults > 0 {
		return fmt.Errorf("%d cases failed", faults)
	}
	return nil
}

// run says what went wrong.
func (one *testCase) run(steps []words) string {
	for at, step := range steps {
		if fault := one.step(one.filled(step).(words)); fault != "" {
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
	case words:
		if text, isInteger := part["integer"].(string); isInteger {
			return json.Number(text)
		}
		found := words{}
		for name, inner := range part {
			found[name] = one.filled(inner)
		}
		return found
	}
	return part
}

func (one *testCase) step(step words) string {
	with, _ := step["with"].(words)
	found, err := one.execute(step["do"].(string), with)
	wanted, mustFail := step["fails"].(string)
	var failed *edgegateway.Error
	switch {
	case errors.As(err, &failed) && mustFail && failed.Status == statuses[wanted]:
		if field, isNamed := step["field"]; isNamed && field != failed.Field {
			return fmt.Sprintf("field: found %s, expected %s", failed.Field, field)
		}
		return ""
	case err != nil:
		return err.Error()
	case mustFail:
		return fmt.Sprintf("found %v, expected it to fail with %s", found, wanted)
	}
	if name, isKept := step["keep"].(string); isKept {
		one.kept[name] = found
	}
	if gives, isSaid := step["gives"]; isSaid {
		return difference(found, gives, "answer")
	}
	return ""
}

// difference says what is not as the case wants it. It may have more than that.
func difference(found, wanted any, place string) string {
	fields, isMap := wanted.(words)
	there, hasFields := found.(words)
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
	if asJSON(found) == asJSON(wanted) {
		return ""
	}
	return fmt.Sprintf("%s: found %.200v, expected %.200v", place, found, wanted)
}

// asJSON makes numbers of any type comparable without rounding them.
func asJSON(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return string(text)
}

func (one *testCase) call(name string, with words) (found any, err error) {
	err = one.client.Call(name, with, &found)
	return found, err
}
