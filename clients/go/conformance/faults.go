package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"time"

	"edgegateway"
)

var harness = bufio.NewReader(os.Stdin)

func init() { maps.Copy(steps, faultSteps) }

// faultSteps cause faults, and check limits and leases.
var faultSteps = map[string]action{
	"client": func(running *testCase, ctx context.Context, words arguments) (any, error) {
		options := running.options
		options.Timeout = words.seconds("timeout_s")
		client, err := edgegateway.NewClient(options, running.addresses[:words.number("gateways")]...)
		if err == nil {
			running.client = client
			context.AfterFunc(ctx, func() { client.Close() })
		}
		return nil, err
	},
	"fault": func(_ *testCase, _ context.Context, words arguments) (any, error) {
		if err := json.NewEncoder(os.Stdout).Encode(map[string]any{"request": words}); err != nil {
			return nil, err
		}
		return harness.ReadString('\n')
	},
	"sleep": func(_ *testCase, _ context.Context, words arguments) (any, error) {
		time.Sleep(words.seconds("seconds"))
		return nil, nil
	},
	"write_large": func(running *testCase, ctx context.Context, words arguments) (any, error) {
		return running.client.Write(ctx, edgegateway.Write{Key: words.text("key"), Value: make([]byte, words.number("size"))})
	},
	"check_lease": func(running *testCase, _ context.Context, _ arguments) (any, error) {
		return true, running.lease.Check()
	},
	"await_lost": func(running *testCase, _ context.Context, _ arguments) (any, error) {
		select {
		case <-running.lost:
			return true, nil
		case <-time.After(time.Minute):
			return nil, errors.New("the loss was not notified")
		}
	},
}

func (words arguments) seconds(name string) time.Duration {
	return time.Duration(words[name].(float64) * float64(time.Second))
}
