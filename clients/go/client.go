// Package edgegateway gives programs access to the store that the gateways of a site share: values, objects of any
// size, and change notifications. It can also read the gateway's tags and send commands.
package edgegateway

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"time"

	"edgegateway/schema"

	"google.golang.org/protobuf/types/known/durationpb"
)

// Options configures a Client.
type Options struct {
	// Application and Secret are the credentials that `gateway app add` printed.
	Application, Secret string
	// Authority is the path of the site's CA certificate, authority.pem, which is used to verify the gateways. If it
	// is empty, the client connects to loopback addresses without TLS, and verifies other gateways with the system's
	// CAs.
	Authority string
	// Timeout limits each call, including connecting, logging in and retries. The default is 30 s. For lists, streams,
	// uploads and downloads, it is the longest time without progress. A call's context can cancel it earlier.
	Timeout time.Duration
	// Direct makes the client ignore the environment variable HTTPS_PROXY. Otherwise it connects through that proxy,
	// unless NO_PROXY lists the gateway.
	Direct bool
}

// Client sends requests to the first of its gateways that responds. It retries reads and writes, on other gateways
// too, until one responds or the call times out; each write is applied only once. A failed call returns an *Error. A
// Client is safe for concurrent use.
type Client struct{ calls *calls }

// NewClient returns a client that connects on its first call. An address has the form "10.0.0.11:7410"; the port
// defaults to 7410.
func NewClient(options Options, addresses ...string) (*Client, error) {
	site, err := newGateways(addresses, options)
	if err != nil {
		return nil, err
	}
	if options.Timeout == 0 {
		options.Timeout = 30 * time.Second
	}
	return &Client{&calls{site: site, timeout: options.Timeout, sessionLock: make(semaphore, 1)}}, nil
}

// Close closes the connections and cancels all calls in progress.
func (client *Client) Close() error { return client.calls.site.close() }

// ReadOption is an option for calls that read.
type ReadOption int

// MayBeOld allows a stale response, normally less than 2 s old. It also works without a majority of the gateways.
const MayBeOld ReadOption = 1

func freshness(options []ReadOption) *schema.Freshness {
	result := schema.Freshness_FRESHNESS_NEWEST
	for _, option := range options {
		if option == MayBeOld {
			result = schema.Freshness_FRESHNESS_MAY_BE_OLD
		}
	}
	return &result
}

// Read returns the entry for a key. It fails with NotFound if the key does not exist.
func (client *Client) Read(ctx context.Context, key string, options ...ReadOption) (Entry, error) {
	response, err := read(ctx, client.calls, (*gateway).Read, &schema.ReadRequest{Key: &key, Freshness: freshness(options)})
	if err != nil {
		return Entry{}, err
	}
	return entryOf(response.Entry), nil
}

// ReadMany returns the entries in the order of the keys, with nil for a missing key. Entries that exceed one response
// (4 MiB) are read in several requests, and can then come from different revisions.
func (client *Client) ReadMany(ctx context.Context, keys []string, options ...ReadOption) ([]*Entry, error) {
	request := &schema.ReadManyRequest{Keys: keys, Freshness: freshness(options)}
	response, err := read(ctx, client.calls, (*gateway).ReadMany, request)
	callErr, _ := errors.AsType[*Error](err)
	if callErr != nil && len(keys) > 1 && callErr.Field == "keys" && callErr.Expected == "fewer keys in one call" {
		first, err := client.ReadMany(ctx, keys[:len(keys)/2], options...)
		if err != nil {
			return nil, err
		}
		second, err := client.ReadMany(ctx, keys[len(keys)/2:], options...)
		if err != nil {
			return nil, err
		}
		return append(first, second...), nil
	}
	if err != nil {
		return nil, err
	}
	entries := make([]*Entry, len(response.Entries))
	for index, message := range response.Entries {
		if message.GetAddress().Revision != nil {
			entry := entryOf(message)
			entries[index] = &entry
		}
	}
	return entries, nil
}

// Watch reports changes from now on to keys with these prefixes, or to all keys if there are none. The watch ends with
// the context. It fails with Unavailable if no gateway is reachable for Options.Timeout.
func (client *Client) Watch(ctx context.Context, prefixes ...string) (*Watch, error) {
	return openWatch(ctx, client.calls, nil, prefixes)
}

// WatchFrom is like Watch, but starts at a revision. It fails with Compacted if that revision is no longer retained.
func (client *Client) WatchFrom(ctx context.Context, revision int64, prefixes ...string) (*Watch, error) {
	return openWatch(ctx, client.calls, &revision, prefixes)
}

// Write writes a key and returns the revision. A value above 256 KiB fails with Invalid: upload it as an object.
func (client *Client) Write(ctx context.Context, write Write) (int64, error) {
	message, err := write.message("write")
	if err != nil {
		return 0, err
	}
	response, err := mutate(ctx, client.calls, (*gateway).writeShared, &schema.WriteRequest{Write: message})
	return response.GetRevision(), err
}

// WriteMany writes the keys atomically and returns their common revision.
func (client *Client) WriteMany(ctx context.Context, writes ...Write) (int64, error) {
	request := &schema.WriteManyRequest{}
	for index, write := range writes {
		message, err := write.message(fmt.Sprintf("writes[%d]", index))
		if err != nil {
			return 0, err
		}
		request.Writes = append(request.Writes, message)
	}
	response, err := mutate(ctx, client.calls, (*gateway).WriteMany, request)
	return response.GetRevision(), err
}

// Delete deletes a key and reports whether it existed.
func (client *Client) Delete(ctx context.Context, key string) (bool, error) {
	return client.delete(ctx, &schema.DeleteRequest{Key: &key})
}

// DeleteIf is like Delete, but fails with Changed if the key has a different revision.
func (client *Client) DeleteIf(ctx context.Context, key string, revision int64) (bool, error) {
	return client.delete(ctx, &schema.DeleteRequest{Key: &key, IfRevision: &revision})
}

func (client *Client) delete(ctx context.Context, request *schema.DeleteRequest) (bool, error) {
	response, err := mutate(ctx, client.calls, (*gateway).Delete, request)
	return response.GetWasThere(), err
}

// DeleteMany deletes the keys at one revision, and returns how many of them existed.
func (client *Client) DeleteMany(ctx context.Context, keys ...string) (int64, error) {
	response, err := mutate(ctx, client.calls, (*gateway).DeleteMany, &schema.DeleteManyRequest{Keys: keys})
	return response.GetCount(), err
}

// Transact executes `then` if all conditions hold, or else `otherwise`, and reports whether they held.
func (client *Client) Transact(ctx context.Context, conditions []Condition, then, otherwise []Operation) (bool, error) {
	request := &schema.TransactRequest{}
	for _, condition := range conditions {
		request.Conditions = append(request.Conditions, condition.message)
	}
	var err error
	if request.Then, err = operationsTo(then, "then"); err != nil {
		return false, err
	}
	if request.Otherwise, err = operationsTo(otherwise, "otherwise"); err != nil {
		return false, err
	}
	response, err := mutate(ctx, client.calls, (*gateway).Transact, request)
	return response.GetHeld(), err
}

func operationsTo(operations []Operation, branch string) (converted []*schema.Operation, err error) {
	for index, operation := range operations {
		message, err := operation.operation(fmt.Sprintf("%s[%d]", branch, index))
		if err != nil {
			return nil, err
		}
		converted = append(converted, message)
	}
	return converted, nil
}

// Lease acquires a lease, whose keys exist while the program runs and for up to ttl afterwards. Lease.Check and
// Lease.Lost report its loss.
func (client *Client) Lease(ctx context.Context, ttl time.Duration) (*Lease, error) {
	return openLease(ctx, client.calls, ttl)
}

// Upload stores the content of source as an object of up to 16 GiB.
func (client *Client) Upload(ctx context.Context, object Object, source io.Reader) (Entry, error) {
	return upload(ctx, client.calls, object, source)
}

// UploadFile stores the file at path as an object.
func (client *Client) UploadFile(ctx context.Context, object Object, path string) (Entry, error) {
	file, err := os.Open(path)
	if err != nil {
		return Entry{}, err
	}
	defer file.Close()
	return upload(ctx, client.calls, object, file)
}

// Download writes an object or a value to target. If it fails with Damaged, discard the data written.
func (client *Client) Download(ctx context.Context, key string, target io.Writer) (Entry, error) {
	return download(ctx, client.calls, key, nil, target)
}

// DownloadFile downloads to a file, which appears at path only when it is complete.
func (client *Client) DownloadFile(ctx context.Context, key, path string) (Entry, error) {
	return downloadFile(ctx, client.calls, key, nil, path)
}

// DownloadVersion is like DownloadFile, for an entry that Versions returned.
func (client *Client) DownloadVersion(ctx context.Context, version Entry, path string) (Entry, error) {
	return downloadFile(ctx, client.calls, version.Key, &version.Revision, path)
}

// Open opens an object for reading like a file. It can be read until the context ends.
func (client *Client) Open(ctx context.Context, key string) (*File, error) {
	return openFile(ctx, client.calls, key, nil)
}

// Versions returns the versions of an object, newest first.
func (client *Client) Versions(ctx context.Context, key string) ([]Entry, error) {
	response, err := read(ctx, client.calls, (*gateway).ListVersions, &schema.ListVersionsRequest{Key: &key})
	if err != nil {
		return nil, err
	}
	entries := make([]Entry, len(response.Entries))
	for index, message := range response.Entries {
		entries[index] = entryOf(message)
	}
	return entries, nil
}

// Tags returns the tags that match a pattern such as "press/*", or without a pattern all that the application may see.
func (client *Client) Tags(ctx context.Context, match ...string) iter.Seq2[Tag, error] {
	return pages(tagOf, func(token string) ([]*schema.TagDescription, string, error) {
		request := &schema.ListTagsRequest{Match: match, PageToken: optional(token)}
		response, err := read(ctx, client.calls, (*gateway).ListTags, request)
		return response.GetTags(), response.GetNextPageToken(), err
	})
}

// ReadTags returns the current readings, in the order of the tags.
func (client *Client) ReadTags(ctx context.Context, tags ...string) ([]Reading, error) {
	response, err := read(ctx, client.calls, (*gateway).ReadTags, &schema.ReadTagsRequest{Tags: tags})
	if err != nil {
		return nil, err
	}
	return readingsOf(response.Readings)
}

// SubscribeTags yields all current values first, then the changes, at most once a second.
func (client *Client) SubscribeTags(ctx context.Context, match ...string) iter.Seq2[TagUpdate, error] {
	return func(yield func(TagUpdate, error) bool) {
		request := &schema.SubscribeTagsRequest{Match: match}
		for message, err := range messages(ctx, client.calls, forever, request, (*gateway).SubscribeTags) {
			var readings []Reading
			if err == nil {
				readings, err = readingsOf(message.Readings)
			}
			if !yield(TagUpdate{readings, message.GetIsLive()}, err) || err != nil {
				return
			}
		}
	}
}

// History yields recorded readings, in order.
func (client *Client) History(ctx context.Context, history History) iter.Seq2[Reading, error] {
	return func(yield func(Reading, error) bool) {
		request := &schema.ReadHistoryRequest{
			Tags: history.Tags, From: timeTo(history.Begin), To: timeTo(history.End),
			Every: durationTo(history.Every), Aggregate: optional(history.Aggregate),
		}
		for message, err := range messages(ctx, client.calls, client.calls.timeout, request, (*gateway).ReadHistory) {
			var readings []Reading
			if err == nil {
				readings, err = readingsOf(message.Readings)
			}
			if err != nil {
				yield(Reading{}, err)
				return
			}
			for _, reading := range readings {
				if !yield(reading, nil) {
					return
				}
			}
		}
	}
}

// Command writes a tag. The command is executed at most once, and only before within has elapsed (0 means 10 s). It
// fails with Unknown if no response arrives.
func (client *Client) Command(ctx context.Context, tag string, value any, within time.Duration) (CommandResult, error) {
	if within == 0 {
		within = 10 * time.Second
	}
	message, err := valueTo(value)
	if err != nil {
		return CommandResult{}, err
	}
	id := rand.Text()
	request := &schema.CommandRequest{Tag: &tag, Value: message, Id: &id, Within: durationpb.New(within)}
	response, err := command(ctx, client.calls, request, within)
	return CommandResult{response.GetId(), response.GetState(), response.GetReason()}, err
}
