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

// faultSteps inject faults, and check limits and leases.
var faultSteps = map[string]action{
	"client": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		options := test.options
		options.Timeout = args.seconds("timeout_s")
		client, err := edgegateway.NewClient(options, test.addresses[:args.number("gateways")]...)
		if err == nil {
			test.client = client
			context.AfterFunc(ctx, func() { client.Close() })
		}
		return nil, err
	},
	"fault": func(_ *testCase, _ context.Context, args arguments) (any, error) {
		if err := json.NewEncoder(os.Stdout).Encode(map[string]any{"request": args}); err != nil {
			return nil, err
		}
		return harness.ReadString('\n')
	},
	"sleep": func(_ *testCase, _ context.Context, args arguments) (any, error) {
		time.Sleep(args.seconds("seconds"))
		return nil, nil
	},
	"write_large": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		return test.client.Write(ctx, edgegateway.Write{Key: args.text("key"), Value: make([]byte, args.number("size"))})
	},
	"check_lease": func(test *testCase, _ context.Context, _ arguments) (any, error) {
		return true, test.lease.Check()
	},
	"await_lost": func(test *testCase, _ context.Context, _ arguments) (any, error) {
		select {
		case <-test.lost:
			return true, nil
		case <-time.After(time.Minute):
			return nil, errors.New("the loss of the lease was not reported")
		}
	},
}

func (args arguments) seconds(name string) time.Duration {
	return time.Duration(args[name].(float64) * float64(time.Second))
}
