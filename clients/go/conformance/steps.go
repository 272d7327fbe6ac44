package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"edgegateway"
)

// arguments are the arguments of a step, as parsed from JSON.
type arguments map[string]any

func (args arguments) text(name string) string {
	text, _ := args[name].(string)
	return text
}

func (args arguments) number(name string) int64 { return *args.optional(name) }

// optional returns a numeric argument, or nil if it is missing. Numbers from earlier results are integers.
func (args arguments) optional(name string) *int64 {
	switch number := args[name].(type) {
	case float64:
		return edgegateway.Revision(int64(number))
	case int64:
		return &number
	}
	return nil
}

func (args arguments) texts(name string) []string {
	var result []string
	for _, item := range args[name].([]any) {
		result = append(result, item.(string))
	}
	return result
}

// each returns the items of a list argument.
func (args arguments) each(name string) []arguments {
	var result []arguments
	for _, item := range args[name].([]any) {
		result = append(result, item.(map[string]any))
	}
	return result
}

type action func(*testCase, context.Context, arguments) (any, error)

var steps = map[string]action{
	"get_in": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		options := test.options
		options.Secret = args.text("secret")
		other, err := edgegateway.NewClient(options, test.addresses...)
		if err != nil {
			return nil, err
		}
		defer other.Close()
		return other.Read(ctx, "any")
	},
	"read": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		var options []edgegateway.ReadOption
		if args["may_be_old"] == true {
			options = append(options, edgegateway.MayBeOld)
		}
		entry, err := test.client.Read(ctx, args.text("key"), options...)
		return entryJSON(entry), err
	},
	"read_many": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		entries, err := test.client.ReadMany(ctx, args.texts("keys"))
		result := make([]any, len(entries))
		for index, entry := range entries {
			if entry != nil {
				result[index] = entryJSON(*entry)
			}
		}
		return result, err
	},
	"list": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		if args["keys_only"] == true {
			return collect(test.client.ListKeys(ctx, args.text("prefix")), entryJSON)
		}
		return collect(test.client.List(ctx, args.text("prefix")), entryJSON)
	},
	"count": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		entries, err := collect(test.client.List(ctx, args.text("prefix")), entryJSON)
		return len(entries), err
	},
	"query": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		return collect(test.client.Query(ctx, queryOf(args)), entryJSON)
	},
	"write": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		return test.client.Write(ctx, writeOf(args))
	},
	"write_many": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		var writes []edgegateway.Write
		for _, write := range args.each("writes") {
			writes = append(writes, writeOf(write))
		}
		return test.client.WriteMany(ctx, writes...)
	},
	"write_each": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		writes := args.each("writes")
		result := make([]any, len(writes))
		var group sync.WaitGroup
		for index, write := range writes {
			group.Go(func() {
				result[index] = ""
				if _, err := test.client.Write(ctx, writeOf(write)); err != nil {
					result[index] = nameOf(err)
				}
			})
		}
		group.Wait()
		return result, nil
	},
	"fill": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		var writes []edgegateway.Write
		count := args.number("count")
		for number := range count {
			key := fmt.Sprintf("%s%06d", args.text("prefix"), number)
			writes = append(writes, edgegateway.Write{Key: key, Value: []byte("x")})
			if len(writes) == 100 || number == count-1 {
				if _, err := test.client.WriteMany(ctx, writes...); err != nil {
					return nil, err
				}
				writes = nil
			}
		}
		return nil, nil
	},
	"delete": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		if revision := args.optional("if_revision"); revision != nil {
			return test.client.DeleteIf(ctx, args.text("key"), *revision)
		}
		return test.client.Delete(ctx, args.text("key"))
	},
	"delete_many": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		return test.client.DeleteMany(ctx, args.texts("keys")...)
	},
	"transact": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		var conditions []edgegateway.Condition
		for _, condition := range args.each("conditions") {
			if revision := condition.optional("revision"); revision != nil {
				conditions = append(conditions, edgegateway.HasRevision(condition.text("key"), *revision))
			} else {
				conditions = append(conditions, edgegateway.HasValue(condition.text("key"), []byte(condition.text("value"))))
			}
		}
		return test.client.Transact(ctx, conditions, operationsOf(args["then"]), operationsOf(args["otherwise"]))
	},
	"add": add,
	"watch": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		if revision := args.optional("from_revision"); revision != nil {
			return test.client.WatchFrom(ctx, *revision, args.text("prefix"))
		}
		return test.client.Watch(ctx, args.text("prefix"))
	},
	"next": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		var result []any
		for range args.number("count") {
			change, err := args["watch"].(*edgegateway.Watch).Next()
			if err != nil {
				return nil, err
			}
			fields := map[string]any{"key": change.Key, "revision": change.Revision, "value": nil}
			if change.Entry != nil {
				fields["value"] = string(change.Entry.Value)
			}
			result = append(result, fields)
		}
		return result, nil
	},
	"lease": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		lease, err := test.client.Lease(ctx, time.Duration(args.number("seconds"))*time.Second)
		if err != nil {
			return nil, err
		}
		test.lease = lease
		if args["notify"] == true {
			test.lost = lease.Lost()
		}
		return lease.ID, nil
	},
	"end_lease": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		return nil, test.lease.End(ctx)
	},
	"upload": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		write := writeOf(args)
		object := edgegateway.Object{Key: write.Key, ContentType: write.ContentType, Labels: write.Labels, IfRevision: write.IfRevision}
		entry, err := test.client.Upload(ctx, object, bytes.NewReader(contentOf(args["content"].(map[string]any))))
		return entryJSON(entry), err
	},
	"download": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		folder, err := os.MkdirTemp("", "conformance-")
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(folder)
		path := filepath.Join(folder, "file")
		if _, err := test.client.DownloadFile(ctx, args.text("key"), path); err != nil {
			return nil, err
		}
		data, err := os.ReadFile(path)
		sum := sha256.Sum256(data)
		return map[string]any{"size": len(data), "sha256": hex.EncodeToString(sum[:])}, err
	},
	"open_at": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		file, err := test.client.Open(ctx, args.text("key"))
		if err != nil {
			return nil, err
		}
		defer file.Close()
		if _, err := file.Seek(args.number("offset"), io.SeekStart); err != nil {
			return nil, err
		}
		data, err := io.ReadAll(io.LimitReader(file, args.number("size")))
		return hex.EncodeToString(data), err
	},
	"versions": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		entries, err := test.client.Versions(ctx, args.text("key"))
		result := make([]any, len(entries))
		for index, entry := range entries {
			result[index] = entryJSON(entry)
		}
		return result, err
	},
	"tags": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		return collect(test.client.Tags(ctx, args.text("match")), func(tag edgegateway.Tag) any {
			return map[string]any{"name": tag.Name, "unit": tag.Unit, "is_writable": tag.IsWritable}
		})
	},
	"read_tags": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		readings, err := test.client.ReadTags(ctx, args.texts("tags")...)
		result := make([]any, len(readings))
		for index, reading := range readings {
			result[index] = readingJSON(reading)
		}
		return result, err
	},
	"command": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		value := args["value"]
		if number, isNumber := value.(float64); isNumber && number == math.Trunc(number) {
			value = int64(number)
		}
		result, err := test.client.Command(ctx, args.text("tag"), value, 0)
		return map[string]any{"state": result.State, "reason": result.Reason}, err
	},
	"await_tag": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		for update, err := range test.client.SubscribeTags(ctx, args.text("tag")) {
			if err != nil {
				return nil, err
			}
			for _, reading := range update.Readings {
				if asJSON(reading.Value) == asJSON(args["value"]) {
					return readingJSON(reading), nil
				}
			}
		}
		return nil, errors.New("the subscription ended")
	},
	"await_history": func(test *testCase, ctx context.Context, args arguments) (any, error) {
		for {
			count := int64(0)
			history := edgegateway.History{Tags: []string{args.text("tag")}, Begin: time.Now().Add(-time.Hour)}
			for reading, err := range test.client.History(ctx, history) {
				if err != nil {
					return nil, err
				}
				if reading.IsGood() {
					count++
				}
			}
			if count >= args.number("count") {
				return true, nil
			}
			time.Sleep(200 * time.Millisecond)
		}
	},
}

// add increments a counter by compare-and-set and returns its final value.
func add(test *testCase, ctx context.Context, args arguments) (any, error) {
	key := args.text("key")
	for done := int64(0); done < args.number("times"); {
		before, err := test.client.Read(ctx, key)
		if errors.Is(err, edgegateway.NotFound) {
			before, err = edgegateway.Entry{Value: []byte("0")}, nil
		}
		if err != nil {
			return nil, err
		}
		number, err := strconv.Atoi(string(before.Value))
		if err != nil {
			return nil, err
		}
		_, err = test.client.Write(ctx, edgegateway.Write{Key: key, Value: []byte(strconv.Itoa(number + 1)), IfRevision: &before.Revision})
		if err == nil {
			done++
		} else if !errors.Is(err, edgegateway.Changed) {
			return nil, err
		}
	}
	last, err := test.client.Read(ctx, key)
	if err != nil {
		return nil, err
	}
	return strconv.Atoi(string(last.Value))
}

func collect[Item any](items iter.Seq2[Item, error], convert func(Item) any) ([]any, error) {
	result := []any{}
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		result = append(result, convert(item))
	}
	return result, nil
}

func entryJSON(entry edgegateway.Entry) any {
	labels := map[string]any{}
	for name, value := range entry.Labels {
		if timestamp, isTime := value.(time.Time); isTime {
			value = map[string]any{"time": timestamp.Format(time.RFC3339Nano)}
		}
		labels[name] = value
	}
	result := map[string]any{
		"key": entry.Key, "revision": entry.Revision, "created_revision": entry.CreatedRevision, "labels": labels, "value": nil,
		"lease": entry.Lease, "content_type": entry.ContentType, "is_object": entry.IsObject, "size": entry.Size, "sha256": hex.EncodeToString(entry.SHA256),
	}
	if entry.Value != nil {
		result["value"] = string(entry.Value)
	}
	return result
}

func readingJSON(reading edgegateway.Reading) any {
	return map[string]any{"tag": reading.Tag, "value": reading.Value, "quality": reading.Quality}
}

func labelOf(value any) any {
	switch value := value.(type) {
	case map[string]any:
		timestamp, err := time.Parse(time.RFC3339, value["time"].(string))
		if err != nil {
			panic(err)
		}
		return timestamp
	case float64:
		if value == math.Trunc(value) {
			return int64(value)
		}
	}
	return value
}

func writeOf(args arguments) edgegateway.Write {
	labels := edgegateway.Labels{}
	given, _ := args["labels"].(map[string]any)
	for name, value := range given {
		labels[name] = labelOf(value)
	}
	write := edgegateway.Write{
		Key: args.text("key"), Value: []byte(args.text("value")), Labels: labels,
		ContentType: args.text("content_type"), IfRevision: args.optional("if_revision"),
	}
	if lease := args.optional("lease"); lease != nil {
		write.Lease = *lease
	}
	return write
}

func operationsOf(list any) []edgegateway.Operation {
	var result []edgegateway.Operation
	for _, item := range list.([]any) {
		if key, isKey := item.(string); isKey {
			result = append(result, edgegateway.Delete(key))
		} else {
			result = append(result, writeOf(item.(map[string]any)))
		}
	}
	return result
}

func filterOf(where map[string]any) edgegateway.Filter {
	inner := func(list any) []edgegateway.Filter {
		var result []edgegateway.Filter
		for _, item := range list.([]any) {
			result = append(result, filterOf(item.(map[string]any)))
		}
		return result
	}
	if not, isNot := where["not"].(map[string]any); isNot {
		return edgegateway.Not(filterOf(not))
	}
	if where["all"] != nil {
		return edgegateway.All(inner(where["all"])...)
	}
	if where["any"] != nil {
		return edgegateway.Any(inner(where["any"])...)
	}
	label, value := edgegateway.Label(where["label"].(string)), labelOf(where["value"])
	switch where["is"] {
	case "=":
		return label.Is(value)
	case "<":
		return label.Below(value)
	case "<=":
		return label.AtMost(value)
	case ">":
		return label.Above(value)
	case ">=":
		return label.AtLeast(value)
	case "prefix":
		return label.BeginsWith(value.(string))
	case "exists":
		return label.Exists()
	}
	panic(fmt.Sprintf("this runner does not support the comparison %v", where["is"]))
}

// contentOf returns test content: consecutive 4-byte big-endian numbers.
func contentOf(args arguments) []byte {
	size := args.number("size")
	var result []byte
	for number := uint32(args.number("begin")); int64(len(result)) < size; number++ {
		result = binary.BigEndian.AppendUint32(result, number)
	}
	return result[:size]
}
