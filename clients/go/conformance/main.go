// Command conformance runs the cases with the Go SDK and prints one line of JSON per case. See
// clients/conformance/README.md.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"

	"edgegateway"
)

func main() {
	var options edgegateway.Options
	flag.StringVar(&options.Application, "application", "", "")
	flag.StringVar(&options.Secret, "secret", "", "")
	flag.StringVar(&options.Authority, "authority", "", "")
	rounds := flag.Int("rounds", 1, "")
	list := flag.String("list", "../conformance/cases.json", "the file with the cases")
	flag.Parse()
	allPassed, err := run(options, flag.Args(), *list, *rounds)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	if err != nil || !allPassed {
		os.Exit(1)
	}
}

func run(options edgegateway.Options, addresses []string, list string, rounds int) (bool, error) {
	text, err := os.ReadFile(list)
	if err != nil {
		return false, err
	}
	var file struct {
		Cases []struct {
			Name  string
			Steps []map[string]any
		}
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return false, err
	}
	client, err := edgegateway.NewClient(options, addresses...)
	if err != nil {
		return false, err
	}
	defer client.Close()
	allPassed := true
	for range rounds {
		for _, test := range file.Cases {
			failure := newCase(client, options, addresses).run(context.Background(), test.Steps)
			allPassed = allPassed && failure == ""
			line, err := json.Marshal(map[string]string{"case": test.Name, "fault": failure})
			if err != nil {
				return false, err
			}
			fmt.Println(string(line))
		}
	}
	return allPassed, nil
}
