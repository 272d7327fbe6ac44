package main

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	edgegateway "edgegatewayc"
)

// execute runs a step. Most steps are a single call.
func (test *testCase) execute(name string, args object) (any, error) {
	switch name {
	case "get_in":
		options := maps.Clone(test.options)
		options["secret"] = args["secret"]
		other, err := edgegateway.Open(options)
		if err != nil {
			return nil, err
		}
		defer other.Close()
		return nil, other.Call("read", object{"key": "any"}, new(any))
	case "client":
		options := maps.Clone(test.options)
		options["timeout_s"] = args["timeout_s"]
		options["addresses"] = options["addresses"].([]string)[:int(args["gateways"].(float64))]
		other, err := edgegateway.Open(options)
		if err == nil {
			test.client = other
		}
		return nil, err
	case "fault":
		fmt.Println(asJSON(object{"request": args}))
		return harness.ReadString('\n')
	case "sleep":
		time.Sleep(time.Duration(args["seconds"].(float64) * float64(time.Second)))
		return nil, nil
	case "lease":
		return test.call(name, object{"seconds": args["seconds"]})
	case "await_lost":
		for ; ; time.Sleep(20 * time.Millisecond) {
			var callErr *edgegateway.Error
			if _, err := test.call("check_lease", args); errors.As(err, &callErr) {
				return callErr.Status == statuses["not_found"], nil
			}
		}
	case "write_large":
		return test.call("write", object{"key": args["key"], "value": strings.Repeat("x", int(args["size"].(float64)))})
	case "list_all", "query_all":
		var listing struct {
			Entries  []any
			Revision int64
		}
		err := test.client.Call(name, args, &listing)
		return object{"count": len(listing.Entries), "revision": listing.Revision}, err
	case "watch_after":
		return test.call("watch", object{"prefix": args["prefix"], "from_revision": args["listing"].(object)["revision"].(int64) + 1})
	case "count":
		result, err := test.call("list", args)
		all, _ := result.([]any)
		return float64(len(all)), err
	case "write_each":
		return test.writeEach(args["writes"].([]any)), nil
	case "fill":
		return nil, test.fill(args["prefix"].(string), int(args["count"].(float64)))
	case "add":
		return test.add(args["key"].(string), int(args["times"].(float64)))
	case "next":
		result := []any{}
		for range int(args["count"].(float64)) {
			change, err := test.call("next", object{"watch": args["watch"]})
			if err != nil {
				return nil, err
			}
			fields := change.(object)
			if entry, ok := fields["entry"].(object); ok {
				fields["value"] = entry["value"]
			}
			result = append(result, fields)
		}
		return result, nil
	case "upload", "download":
		return test.copy(name, args)
	case "open_at":
		result, err := test.call("read_at", args)
		data, _ := result.(object)
		return data["hex"], err
	case "tags":
		return test.call(name, object{"match": []any{args["match"]}})
	case "await_tag":
		return test.awaitTag(args)
	case "await_history":
		return test.awaitHistory(args)
	}
	return test.call(name, args)
}

// writeEach runs the writes concurrently. It returns the error name of each, or an empty string on success.
func (test *testCase) writeEach(writes []any) any {
	result := make([]any, len(writes))
	var group sync.WaitGroup
	for index, write := range writes {
		group.Go(func() {
			result[index] = ""
			var callErr *edgegateway.Error
			if _, err := test.call("write", write.(object)); errors.As(err, &callErr) {
				for name, status := range statuses {
					if status == callErr.Status {
						result[index] = name
					}
				}
			}
		})
	}
	group.Wait()
	return result
}

func (test *testCase) fill(prefix string, count int) error {
	for begin := 0; begin < count; begin += 100 {
		writes := []any{}
		for number := begin; number < min(count, begin+100); number++ {
			writes = append(writes, object{"key": fmt.Sprintf("%s%06d", prefix, number), "value": "x"})
		}
		if _, err := test.call("write_many", object{"writes": writes}); err != nil {
			return err
		}
	}
	return nil
}

// add increments a counter by compare-and-set and returns its final value.
func (test *testCase) add(key string, times int) (any, error) {
	var callErr *edgegateway.Error
	for done := 0; ; {
		number, revision := 0, any(0)
		before, err := test.call("read", object{"key": key})
		if err == nil {
			revision = before.(object)["revision"]
			number, err = strconv.Atoi(before.(object)["value"].(string))
		} else if errors.As(err, &callErr) && callErr.Status == statuses["not_found"] {
			err = nil
		}
		if err != nil || done == times {
			return float64(number), err
		}
		_, err = test.call("write", object{"key": key, "value": strconv.Itoa(number + 1), "if_revision": revision})
		if err == nil {
			done++
		} else if !errors.As(err, &callErr) || callErr.Status != statuses["changed"] {
			return nil, err
		}
	}
}

// copy uploads or downloads a file.
func (test *testCase) copy(name string, args object) (any, error) {
	folder, err := os.MkdirTemp("", "conformance-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(folder)
	path := filepath.Join(folder, "file")
	args = maps.Clone(args)
	args["path"] = path
	if content, isUpload := args["content"].(object); isUpload {
		var data []byte
		size := int(content["size"].(float64))
		for number := uint32(content["begin"].(float64)); len(data) < size; number++ {
			data = binary.BigEndian.AppendUint32(data, number)
		}
		if err := os.WriteFile(path, data[:size], 0o600); err != nil {
			return nil, err
		}
		delete(args, "content")
		return test.call(name, args)
	}
	if _, err := test.call(name, args); err != nil {
		return nil, err
	}
	data, err := os.ReadFile(path)
	sum := sha256.Sum256(data)
	return object{"size": float64(len(data)), "sha256": hex.EncodeToString(sum[:])}, err
}

// awaitTag returns the first reading with the given value.
func (test *testCase) awaitTag(args object) (any, error) {
	subscription, err := test.call("subscribe", object{"match": []any{args["tag"]}})
	for err == nil {
		var update any
		if update, err = test.call("next_update", object{"subscription": subscription}); err == nil {
			for _, reading := range update.(object)["readings"].([]any) {
				if reading.(object)["value"] == args["value"] {
					return reading, nil
				}
			}
		}
	}
	return nil, err
}

// awaitHistory waits until the history has the given number of good values.
func (test *testCase) awaitHistory(args object) (any, error) {
	for {
		begin := time.Now().Add(-time.Hour).UTC().Format(time.RFC3339)
		readings, err := test.call("history", object{"tags": []any{args["tag"]}, "begin": begin})
		if err != nil {
			return nil, err
		}
		count := 0.0
		for _, reading := range readings.([]any) {
			if reading.(object)["quality"] == "good" {
				count++
			}
		}
		if count >= args["count"].(float64) {
			return true, nil
		}
		time.Sleep(200 * time.Millisecond)
	}
}
