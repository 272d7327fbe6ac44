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

// arguments of a step, as JSON has them.
type arguments map[string]any

func (words arguments) text(name string) string {
	text, _ := words[name].(string)
	return text
}

func (words arguments) number(name string) int64 { return *words.optional(name) }

// optional is nil where the argument is missing. Numbers of earlier answers are integers.
func (words arguments) optional(name string) *int64 {
	switch number := words[name].(type) {
	case float64:
		return edgegateway.Revision(int64(number))
	case int64:
		return &number
	}
	return nil
}

func (words arguments) texts(name string) []string {
	var found []string
	for _, one := range words[name].([]any) {
		found = append(found, one.(string))
	}
	return found
}

// each argument of a list.
func (words arguments) each(name string) []arguments {
	var found []arguments
	for _, one := range words[name].([]any) {
		found = append(found, one.(map[string]any))
	}
	return found
}

type action func(*testCase, context.Context, arguments) (any, error)

var steps = map[string]action{
	"get_in": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		options := one.options
		options.Secret = words.text("secret")
		other, err := edgegateway.NewClient(options, one.addresses...)
		if err != nil {
			return nil, err
		}
		defer other.Close()
		return other.Read(ctx, "any")
	},
	"read": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		var options []edgegateway.ReadOption
		if words["may_be_old"] == true {
			options = append(options, edgegateway.MayBeOld)
		}
		entry, err := one.client.Read(ctx, words.text("key"), options...)
		return shown(entry), err
	},
	"read_many": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		entries, err := one.client.ReadMany(ctx, words.texts("keys"))
		found := make([]any, len(entries))
		for at, entry := range entries {
			if entry != nil {
				found[at] = shown(*entry)
			}
		}
		return found, err
	},
	"list": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		if words["keys_only"] == true {
			return all(one.client.ListKeys(ctx, words.text("prefix")), shown)
		}
		return all(one.client.List(ctx, words.text("prefix")), shown)
	},
	"count": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		entries, err := all(one.client.List(ctx, words.text("prefix")), shown)
		return len(entries), err
	},
	"query": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		return all(one.client.Query(ctx, queryOf(words)), shown)
	},
	"write": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		return one.client.Write(ctx, writeOf(words))
	},
	"write_many": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		var writes []edgegateway.Write
		for _, write := range words.each("writes") {
			writes = append(writes, writeOf(write))
		}
		return one.client.WriteMany(ctx, writes...)
	},
	"write_each": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		writes := words.each("writes")
		found := make([]any, len(writes))
		var running sync.WaitGroup
		for at, write := range writes {
			running.Go(func() {
				found[at] = ""
				if _, err := one.client.Write(ctx, writeOf(write)); err != nil {
					found[at] = nameOf(err)
				}
			})
		}
		running.Wait()
		return found, nil
	},
	"fill": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		var writes []edgegateway.Write
		count := words.number("count")
		for number := range count {
			key := fmt.Sprintf("%s%06d", words.text("prefix"), number)
			writes = append(writes, edgegateway.Write{Key: key, Value: []byte("x")})
			if len(writes) == 100 || number == count-1 {
				if _, err := one.client.WriteMany(ctx, writes...); err != nil {
					return nil, err
				}
				writes = nil
			}
		}
		return nil, nil
	},
	"delete": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		if revision := words.optional("if_revision"); revision != nil {
			return one.client.DeleteIf(ctx, words.text("key"), *revision)
		}
		return one.client.Delete(ctx, words.text("key"))
	},
	"delete_many": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		return one.client.DeleteMany(ctx, words.texts("keys")...)
	},
	"transact": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		var conditions []edgegateway.Condition
		for _, condition := range words.each("conditions") {
			if revision := condition.optional("revision"); revision != nil {
				conditions = append(conditions, edgegateway.HasRevision(condition.text("key"), *revision))
			} else {
				conditions = append(conditions, edgegateway.HasValue(condition.text("key"), []byte(condition.text("value"))))
			}
		}
		return one.client.Transact(ctx, conditions, operationsOf(words["then"]), operationsOf(words["otherwise"]))
	},
	"add": add,
	"watch": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		if revision := words.optional("from_revision"); revision != nil {
			return one.client.WatchFrom(ctx, *revision, words.text("prefix"))
		}
		return one.client.Watch(ctx, words.text("prefix"))
	},
	"next": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		var found []any
		for range words.number("count") {
			change, err := words["watch"].(*edgegateway.Watch).Next()
			if err != nil {
				return nil, err
			}
			fields := map[string]any{"key": change.Key, "revision": change.Revision, "value": nil}
			if change.Entry != nil {
				fields["value"] = string(change.Entry.Value)
			}
			found = append(found, fields)
		}
		return found, nil
	},
	"lease": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		lease, err := one.client.Lease(ctx, time.Duration(words.number("seconds"))*time.Second)
		if err != nil {
			return nil, err
		}
		one.lease = lease
		if words["notify"] == true {
			one.lost = lease.Lost()
		}
		return lease.ID, nil
	},
	"end_lease": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		return nil, one.lease.End(ctx)
	},
	"upload": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		write := writeOf(words)
		object := edgegateway.Object{Key: write.Key, ContentType: write.ContentType, Labels: write.Labels, IfRevision: write.IfRevision}
		entry, err := one.client.Upload(ctx, object, bytes.NewReader(contentOf(words["content"].(map[string]any))))
		return shown(entry), err
	},
	"download": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		folder, err := os.MkdirTemp("", "conformance-")
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(folder)
		path := filepath.Join(folder, "file")
		if _, err := one.client.DownloadFile(ctx, words.text("key"), path); err != nil {
			return nil, err
		}
		data, err := os.ReadFile(path)
		sum := sha256.Sum256(data)
		return map[string]any{"size": len(data), "sha256": hex.EncodeToString(sum[:])}, err
	},
	"open_at": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		file, err := one.client.Open(ctx, words.text("key"))
		if err != nil {
			return nil, err
		}
		defer file.Close()
		if _, err := file.Seek(words.number("offset"), io.SeekStart); err != nil {
			return nil, err
		}
		data, err := io.ReadAll(io.LimitReader(file, words.number("size")))
		return hex.EncodeToString(data), err
	},
	"versions": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		entries, err := one.client.Versions(ctx, words.text("key"))
		found := make([]any, len(entries))
		for at, entry := range entries {
			found[at] = shown(entry)
		}
		return found, err
	},
	"tags": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		return all(one.client.Tags(ctx, words.text("match")), func(tag edgegateway.Tag) any {
			return map[string]any{"name": tag.Name, "unit": tag.Unit, "is_writable": tag.IsWritable}
		})
	},
	"read_tags": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		readings, err := one.client.ReadTags(ctx, words.texts("tags")...)
		found := make([]any, len(readings))
		for at, reading := range readings {
			found[at] = shownReading(reading)
		}
		return found, err
	},
	"command": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		value := words["value"]
		if number, isNumber := value.(float64); isNumber && number == math.Trunc(number) {
			value = int64(number)
		}
		result, err := one.client.Command(ctx, words.text("tag"), value, 0)
		return map[string]any{"state": result.State, "reason": result.Reason}, err
	},
	"await_tag": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		for update, err := range one.client.SubscribeTags(ctx, words.text("tag")) {
			if err != nil {
				return nil, err
			}
			for _, reading := range update.Readings {
				if asJSON(reading.Value) == asJSON(words["value"]) {
					return shownReading(reading), nil
				}
			}
		}
		return nil, errors.New("the subscription ended")
	},
	"await_history": func(one *testCase, ctx context.Context, words arguments) (any, error) {
		for {
			count := int64(0)
			history := edgegateway.History{Tags: []string{words.text("tag")}, Begin: time.Now().Add(-time.Hour)}
			for reading, err := range one.client.History(ctx, history) {
				if err != nil {
					return nil, err
				}
				if reading.IsGood() {
					count++
				}
			}
			if count >= words.number("count") {
				return true, nil
			}
			time.Sleep(200 * time.Millisecond)
		}
	},
}

// add counts up by compare-and-set; the last number.
func add(one *testCase, ctx context.Context, words arguments) (any, error) {
	key := words.text("key")
	for done := int64(0); done < words.number("times"); {
		before, err := one.client.Read(ctx, key)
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
		_, err = one.client.Write(ctx, edgegateway.Write{Key: key, Value: []byte(strconv.Itoa(number + 1)), IfRevision: &before.Revision})
		if err == nil {
			done++
		} else if !errors.Is(err, edgegateway.Changed) {
			return nil, err
		}
	}
	last, err := one.client.Read(ctx, key)
	if err != nil {
		return nil, err
	}
	return strconv.Atoi(string(last.Value))
}

func all[Item any](items iter.Seq2[Item, error], show func(Item) any) ([]any, error) {
	found := []any{}
	for item, err := range items {
		if err != nil {
			return nil, err
		}
		found = append(found, show(item))
	}
	return found, nil
}

func shown(entry edgegateway.Entry) any {
	labels := map[string]any{}
	for name, value := range entry.Labels {
		if moment, isTime := value.(time.Time); isTime {
			value = map[string]any{"time": moment.Format(time.RFC3339Nano)}
		}
		labels[name] = value
	}
	found := map[string]any{
		"key": entry.Key, "revision": entry.Revision, "created_revision": entry.CreatedRevision, "labels": labels, "value": nil,
		"lease": entry.Lease, "content_type": entry.ContentType, "is_object": entry.IsObject, "size": entry.Size, "sha256": hex.EncodeToString(entry.SHA256),
	}
	if entry.Value != nil {
		found["value"] = string(entry.Value)
	}
	return found
}

func shownReading(reading edgegateway.Reading) any {
	return map[string]any{"tag": reading.Tag, "value": reading.Value, "quality": reading.Quality}
}

func labelOf(value any) any {
	switch value := value.(type) {
	case map[string]any:
		moment, err := time.Parse(time.RFC3339, value["time"].(string))
		if err != nil {
			panic(err)
		}
		return moment
	case float64:
		if value == math.Trunc(value) {
			return int64(value)
		}
	}
	return value
}

func writeOf(words arguments) edgegateway.Write {
	labels := edgegateway.Labels{}
	given, _ := words["labels"].(map[string]any)
	for name, value := range given {
		labels[name] = labelOf(value)
	}
	write := edgegateway.Write{
		Key: words.text("key"), Value: []byte(words.text("value")), Labels: labels,
		ContentType: words.text("content_type"), IfRevision: words.optional("if_revision"),
	}
	if lease := words.optional("lease"); lease != nil {
		write.Lease = *lease
	}
	return write
}

func operationsOf(list any) []edgegateway.Operation {
	var found []edgegateway.Operation
	for _, one := range list.([]any) {
		if key, isKey := one.(string); isKey {
			found = append(found, edgegateway.Delete(key))
		} else {
			found = append(found, writeOf(one.(map[string]any)))
		}
	}
	return found
}

func filterOf(where map[string]any) edgegateway.Filter {
	inner := func(list any) []edgegateway.Filter {
		var found []edgegateway.Filter
		for _, one := range list.([]any) {
			found = append(found, filterOf(one.(map[string]any)))
		}
		return found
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
	panic(fmt.Sprintf("this runner does not know %v", where["is"]))
}

// contentOf has numbers of 4 bytes, the highest byte first, that count up.
func contentOf(words arguments) []byte {
	size := words.number("size")
	var found []byte
	for number := uint32(words.number("begin")); int64(len(found)) < size; number++ {
		found = binary.BigEndian.AppendUint32(found, number)
	}
	return found[:size]
}
