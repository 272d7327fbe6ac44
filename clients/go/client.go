// Package edgegateway gives programs the store that the gateways of a site share: values, objects of any size, and what
// changes. They also read the gateway's tags and send commands.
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

// Options of a client.
type Options struct {
	// Application and Secret are as `gateway app add` printed them.
	Application, Secret string
	// Authority is the file authority.pem of the site, by which the gateways are known. Without it, those on this machine
	// are asked without TLS, others with the authorities that the machine knows.
	Authority string
	// Timeout of each call, including connecting, logging in and retries: 30 s. For lists, streams, uploads and downloads,
	// it is the longest time without progress. The context of a call can end it earlier.
	Timeout time.Duration
}

// Client asks the first of its gateways that answers. Reads and writes are repeated, elsewhere too, until somebody
// answers or the time is over; each write is done once. What fails is an *Error. Any number of goroutines can use it.
type Client struct{ calls *calls }

// NewClient connects when it is asked for the first time. Addresses are such as "10.0.0.11:7410"; 7410 can be left out.
func NewClient(options Options, addresses ...string) (*Client, error) {
	site, err := newGateways(addresses, options)
	if err != nil {
		return nil, err
	}
	if options.Timeout == 0 {
		options.Timeout = 30 * time.Second
	}
	return &Client{&calls{site: site, timeout: options.Timeout, opening: make(turn, 1)}}, nil
}

// Close ends what is under way.
func (client *Client) Close() error { return client.calls.site.close() }

// ReadOption of a call that reads.
type ReadOption int

// MayBeOld allows an answer that is as a rule less than 2 s old, and there without a majority of the gateways too.
const MayBeOld ReadOption = 1

func freshness(options []ReadOption) *schema.Freshness {
	found := schema.Freshness_FRESHNESS_NEWEST
	for _, option := range options {
		if option == MayBeOld {
			found = schema.Freshness_FRESHNESS_MAY_BE_OLD
		}
	}
	return &found
}

// Read fails with NotFound where the key is not there.
func (client *Client) Read(ctx context.Context, key string, options ...ReadOption) (Entry, error) {
	answer, err := read(ctx, client.calls, (*gateway).Read, &schema.ReadRequest{Key: &key, Freshness: freshness(options)})
	if err != nil {
		return Entry{}, err
	}
	return entryOf(answer.Entry), nil
}

// ReadMany gives entries in the order of the keys; nil for one that is not there. Entries that exceed one response
// (4 MiB) are read in several requests, and can then be of several revisions.
func (client *Client) ReadMany(ctx context.Context, keys []string, options ...ReadOption) ([]*Entry, error) {
	request := &schema.ReadManyRequest{Keys: keys, Freshness: freshness(options)}
	answer, err := read(ctx, client.calls, (*gateway).ReadMany, request)
	failed, _ := errors.AsType[*Error](err)
	if failed != nil && len(keys) > 1 && failed.Field == "keys" && failed.Expected == "fewer keys in one call" {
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
	found := make([]*Entry, len(answer.Entries))
	for at, message := range answer.Entries {
		if message.GetAddress().Revision != nil {
			entry := entryOf(message)
			found[at] = &entry
		}
	}
	return found, nil
}

// Watch tells what changes from now on under keys that begin so; without prefixes, everywhere. It ends with the context.
// It fails with Unavailable after Options.Timeout without any gateway.
func (client *Client) Watch(ctx context.Context, prefixes ...string) (*Watch, error) {
	return openWatch(ctx, client.calls, nil, prefixes)
}

// WatchFrom begins at a revision. It fails with Compacted where that is too far back.
func (client *Client) WatchFrom(ctx context.Context, revision int64, prefixes ...string) (*Watch, error) {
	return openWatch(ctx, client.calls, &revision, prefixes)
}

// Write returns the revision. A value above 256 KiB is Invalid: upload it as an object.
func (client *Client) Write(ctx context.Context, write Write) (int64, error) {
	message, err := write.message("write")
	if err != nil {
		return 0, err
	}
	answer, err := change(ctx, client.calls, (*gateway).writeShared, &schema.WriteRequest{Write: message})
	return answer.GetRevision(), err
}

// WriteMany writes all or none, at one revision.
func (client *Client) WriteMany(ctx context.Context, writes ...Write) (int64, error) {
	request := &schema.WriteManyRequest{}
	for at, write := range writes {
		message, err := write.message(fmt.Sprintf("writes[%d]", at))
		if err != nil {
			return 0, err
		}
		request.Writes = append(request.Writes, message)
	}
	answer, err := change(ctx, client.calls, (*gateway).WriteMany, request)
	return answer.GetRevision(), err
}

// Delete says whether the key was there.
func (client *Client) Delete(ctx context.Context, key string) (bool, error) {
	return client.delete(ctx, &schema.DeleteRequest{Key: &key})
}

// DeleteIf fails with Changed where the key has another revision.
func (client *Client) DeleteIf(ctx context.Context, key string, revision int64) (bool, error) {
	return client.delete(ctx, &schema.DeleteRequest{Key: &key, IfRevision: &revision})
}

func (client *Client) delete(ctx context.Context, request *schema.DeleteRequest) (bool, error) {
	answer, err := change(ctx, client.calls, (*gateway).Delete, request)
	return answer.GetWasThere(), err
}

// DeleteMany deletes all at one revision, and says how many were there.
func (client *Client) DeleteMany(ctx context.Context, keys ...string) (int64, error) {
	answer, err := change(ctx, client.calls, (*gateway).DeleteMany, &schema.DeleteManyRequest{Keys: keys})
	return answer.GetCount(), err
}

// Transact says whether all conditions held: then `then` was done, else `otherwise`.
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
	answer, err := change(ctx, client.calls, (*gateway).Transact, request)
	return answer.GetHeld(), err
}

func operationsTo(operations []Operation, branch string) (found []*schema.Operation, err error) {
	for at, operation := range operations {
		message, err := operation.operation(fmt.Sprintf("%s[%d]", branch, at))
		if err != nil {
			return nil, err
		}
		found = append(found, message)
	}
	return found, nil
}

// Lease keeps keys for as long as the program lives, and up to `life` longer. Lease.Check and Lease.Lost report its loss.
func (client *Client) Lease(ctx context.Context, life time.Duration) (*Lease, error) {
	return openLease(ctx, client.calls, life)
}

// Upload an object of up to 16 GiB.
func (client *Client) Upload(ctx context.Context, object Object, source io.Reader) (Entry, error) {
	return upload(ctx, client.calls, object, source)
}

// UploadFile with this path.
func (client *Client) UploadFile(ctx context.Context, object Object, path string) (Entry, error) {
	file, err := os.Open(path)
	if err != nil {
		return Entry{}, err
	}
	defer file.Close()
	return upload(ctx, client.calls, object, file)
}

// Download an object or a value. Where it fails with Damaged, discard what was written.
func (client *Client) Download(ctx context.Context, key string, target io.Writer) (Entry, error) {
	return download(ctx, client.calls, key, nil, target)
}

// DownloadFile makes a file that is there as a whole at the end.
func (client *Client) DownloadFile(ctx context.Context, key, path string) (Entry, error) {
	return downloadFile(ctx, client.calls, key, nil, path)
}

// DownloadVersion is as DownloadFile, of an entry that Versions gave.
func (client *Client) DownloadVersion(ctx context.Context, version Entry, path string) (Entry, error) {
	return downloadFile(ctx, client.calls, version.Key, &version.Revision, path)
}

// Open an object for whatever reads files. It can be read until the context ends.
func (client *Client) Open(ctx context.Context, key string) (*File, error) {
	return openFile(ctx, client.calls, key, nil)
}

// Versions of an object, newest first.
func (client *Client) Versions(ctx context.Context, key string) ([]Entry, error) {
	answer, err := read(ctx, client.calls, (*gateway).ListVersions, &schema.ListVersionsRequest{Key: &key})
	if err != nil {
		return nil, err
	}
	found := make([]Entry, len(answer.Entries))
	for at, message := range answer.Entries {
		found[at] = entryOf(message)
	}
	return found, nil
}

// Tags that match, such as "press/*"; without a pattern, all that the application may see.
func (client *Client) Tags(ctx context.Context, match ...string) iter.Seq2[Tag, error] {
	return pages(tagOf, func(token string) ([]*schema.TagDescription, string, error) {
		request := &schema.ListTagsRequest{Match: match, PageToken: optional(token)}
		answer, err := read(ctx, client.calls, (*gateway).ListTags, request)
		return answer.GetTags(), answer.GetNextPageToken(), err
	})
}

// ReadTags gives readings in the order of the tags.
func (client *Client) ReadTags(ctx context.Context, tags ...string) ([]Reading, error) {
	answer, err := read(ctx, client.calls, (*gateway).ReadTags, &schema.ReadTagsRequest{Tags: tags})
	if err != nil {
		return nil, err
	}
	return readingsOf(answer.Readings)
}

// SubscribeTags tells all values first, then what changes, once a second at most.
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

// History tells what was, in order.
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

// Command sets a tag, once, and not later than within; 0: 10 s. It fails with Unknown where no answer came.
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
	answer, err := command(ctx, client.calls, request, within)
	return CommandResult{answer.GetId(), answer.GetState(), answer.GetReason()}, err
}
