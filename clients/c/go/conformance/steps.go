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

// execute a step; most are one call.
func (one *testCase) execute(name string, with words) (any, error) {
	switch name {
	case "get_in":
		options := maps.Clone(one.options)
		options["secret"] = with["secret"]
		other, err := edgegateway.Open(options)
		if err != nil {
			return nil, err
		}
		defer other.Close()
		return nil, other.Call("read", words{"key": "any"}, new(any))
	case "client":
		options := maps.Clone(one.options)
		options["timeout_s"] = with["timeout_s"]
		options["addresses"] = options["addresses"].([]string)[:int(with["gateways"].(float64))]
		other, err := edgegateway.Open(options)
		if err == nil {
			one.client = other
		}
		return nil, err
	case "fault":
		fmt.Println(asJSON(words{"request": with}))
		return harness.ReadString('\n')
	case "sleep":
		time.Sleep(time.Duration(with["seconds"].(float64) * float64(time.Second)))
		return nil, nil
	case "lease":
		return one.call(name, words{"seconds": with["seconds"]})
	case "await_lost":
		for ; ; time.Sleep(20 * time.Millisecond) {
			var failed *edgegateway.Error
			if _, err := one.call("check_lease", with); errors.As(err, &failed) {
				return failed.Status == statuses["not_found"], nil
			}
		}
	case "write_large":
		return one.call("write", words{"key": with["key"], "value": strings.Repeat("x", int(with["size"].(float64)))})
	case "list_all", "query_all":
		var listing struct {
			Entries  []any
			Revision int64
		}
		err := one.client.Call(name, with, &listing)
		return words{"count": len(listing.Entries), "revision": listing.Revision}, err
	case "watch_after":
		return one.call("watch", words{"prefix": with["prefix"], "from_revision": with["listing"].(words)["revision"].(int64) + 1})
	case "count":
		found, err := one.call("list", with)
		all, _ := found.([]any)
		return float64(len(all)), err
	case "write_each":
		return one.writeEach(with["writes"].([]any)), nil
	case "fill":
		return nil, one.fill(with["prefix"].(string), int(with["count"].(float64)))
	case "add":
		return one.add(with["key"].(string), int(with["times"].(float64)))
	case "next":
		found := []any{}
		for range int(with["count"].(float64)) {
			change, err := one.call("next", words{"watch": with["watch"]})
			if err != nil {
				return nil, err
			}
			fields := change.(words)
			if entry, isThere := fields["entry"].(words); isThere {
				fields["value"] = entry["value"]
			}
			found = append(found, fields)
		}
		return found, nil
	case "upload", "download":
		return one.copy(name, with)
	case "open_at":
		found, err := one.call("read_at", with)
		data, _ := found.(words)
		return data["hex"], err
	case "tags":
		return one.call(name, words{"match": []any{with["match"]}})
	case "await_tag":
		return one.awaitTag(with)
	case "await_history":
		return one.awaitHistory(with)
	}
	return one.call(name, with)
}

// writeEach writes all at the same time: for each the error, or an empty text.
func (one *testCase) writeEach(writes []any) any {
	found := make([]any, len(writes))
	var running sync.WaitGroup
	for at, write := range writes {
		running.Go(func() {
			found[at] = ""
			var failed *edgegateway.Error
			if _, err := one.call("write", write.(words)); errors.As(err, &failed) {
				for name, status := range statuses {
					if status == failed.Status {
						found[at] = name
					}
				}
			}
		})
	}
	running.Wait()
	return found
}

func (one *testCase) fill(prefix string, count int) error {
	for begin := 0; begin < count; begin += 100 {
		writes := []any{}
		for number := begin; number < min(count, begin+100); number++ {
			writes = append(writes, words{"key": fmt.Sprintf("%s%06d", prefix, number), "value": "x"})
		}
		if _, err := one.call("write_many", words{"writes": writes}); err != nil {
			return err
		}
	}
	return nil
}

// add counts up by compare-and-set; the last number.
func (one *testCase) add(key string, times int) (any, error) {
	var failed *edgegateway.Error
	for done := 0; ; {
		number, revision := 0, any(0)
		before, err := one.call("read", words{"key": key})
		if err == nil {
			revision = before.(words)["revision"]
			number, err = strconv.Atoi(before.(words)["value"].(string))
		} else if errors.As(err, &failed) && failed.Status == statuses["not_found"] {
			err = nil
		}
		if err != nil || done == times {
			return float64(number), err
		}
		_, err = one.call("write", words{"key": key, "value": strconv.Itoa(number + 1), "if_revision": revision})
		if err == nil {
			done++
		} else if !errors.As(err, &failed) || failed.Status != statuses["changed"] {
			return nil, err
		}
	}
}

// copy uploads or downloads a file.
func (one *testCase) copy(name string, with words) (any, error) {
	folder, err := os.MkdirTemp("", "conformance-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(folder)
	path := filepath.Join(folder, "file")
	with = maps.Clone(with)
	with["path"] = path
	if content, isUpload := with["content"].(words); isUpload {
		var data []byte
		size := int(content["size"].(float64))
		for number := uint32(content["begin"].(float64)); len(data) < size; number++ {
			data = binary.BigEndian.AppendUint32(data, number)
		}
		if err := os.WriteFile(path, data[:size], 0o600); err != nil {
			return nil, err
		}
		delete(with, "content")
		return one.call(name, with)
	}
	if _, err := one.call(name, with); err != nil {
		return nil, err
	}
	data, err := os.ReadFile(path)
	sum := sha256.Sum256(data)
	return words{"size": float64(len(data)), "sha256": hex.EncodeToString(sum[:])}, err
}

// awaitTag gives the first reading with this value.
func (one *testCase) awaitTag(with words) (any, error) {
	subscription, err := one.call("subscribe", words{"match": []any{with["tag"]}})
	for err == nil {
		var update any
		if update, err = one.call("next_update", words{"subscription": subscription}); err == nil {
			for _, reading := range update.(words)["readings"].([]any) {
				if reading.(words)["value"] == with["value"] {
					return reading, nil
				}
			}
		}
	}
	return nil, err
}

// awaitHistory returns once there are as many good values.
func (one *testCase) awaitHistory(with words) (any, error) {
	for {
		begin := time.Now().Add(-time.Hour).UTC().Format(time.RFC3339)
		readings, err := one.call("history", words{"tags": []any{with["tag"]}, "begin": begin})
		if err != nil {
			return nil, err
		}
		count := 0.0
		for _, reading := range readings.([]any) {
			if reading.(words)["quality"] == "good" {
				count++
			}
		}
		if count >= with["count"].(float64) {
			return true, nil
		}
		time.Sleep(200 * time.Millisecond)
	}
}
