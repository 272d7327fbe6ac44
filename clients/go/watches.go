package edgegateway

import (
	"context"
	"time"

	"edgegateway/schema"
)

const (
	heartbeat        = 2 * time.Second // interval between the messages of an idle watch
	watchIdleTimeout = 6 * time.Second // before the client tries another gateway
)

// Change is a change to one key.
type Change struct {
	Key      string
	Revision int64
	// Entry is nil if the key was deleted.
	Entry *Entry
}

// Watch reports changes. If a gateway fails, it resumes on another without missing a change.
type Watch struct {
	ctx       context.Context
	cancel    context.CancelFunc
	retries   *attempts
	request   *schema.WatchRequest
	responses *stream[schema.WatchResponse] // nil while no stream is open
	parts     []*schema.Change              // changes of a large revision, buffered until it is complete
	queue     []Change
	delivered int64
	received  int64
}

func openWatch(ctx context.Context, client *calls, revision *int64, prefixes []string) (*Watch, error) {
	if len(prefixes) == 0 {
		prefixes = []string{""}
	}
	watch := &Watch{retries: newAttempts(client.site, client.timeout, false), request: &schema.WatchRequest{FromRevision: revision}}
	watch.ctx, watch.cancel = context.WithCancel(ctx)
	for _, prefix := range prefixes {
		watch.request.Ranges = append(watch.request.Ranges, rangeOf(prefix))
	}
	if err := watch.receive(); err != nil {
		watch.Close()
		return nil, err
	}
	watch.delivered = watch.received
	return watch, nil
}

// Next waits for the next change and returns it. After Unavailable it can be called again without missing a change.
func (watch *Watch) Next() (Change, error) {
	for len(watch.queue) == 0 {
		watch.delivered = watch.received
		if err := watch.receive(); err != nil {
			return Change{}, err
		}
	}
	change := watch.queue[0]
	watch.queue = watch.queue[1:]
	return change, nil
}

// Revision returns the revision up to which all changes were delivered. After a restart, watch from the next revision.
func (watch *Watch) Revision() int64 { return watch.delivered }

// Close ends the watch. It may be called from another goroutine; Next then returns an error.
func (watch *Watch) Close() { watch.cancel() }

// receive waits for a complete revision or a heartbeat.
func (watch *Watch) receive() error {
	retries, isOpen := watch.retries, watch.responses != nil
	var idle time.Duration
	if isOpen {
		idle = heartbeat
	}
	retries.restart(idle) // time spent in the caller does not count
	// A gateway that has lost the store opens a watch and then fails it. In that case, reopening does not count as
	// progress.
	for openingCounts := true; ; {
		if watch.responses == nil {
			gw, ctx, err := retries.begin(watch.ctx)
			if err != nil {
				return err
			}
			watch.responses = newStream(ctx, gw, watch.request, (*gateway).Watch)
			watch.parts = nil
		}
		wait := retries.responseTimeout(watchIdleTimeout)
		if isOpen && wait < watchIdleTimeout {
			wait = retries.startWait(min(watchIdleTimeout, max(wait, time.Second)+heartbeat))
		}
		response, err := watch.responses.next(wait)
		if err == nil {
			isProgress := isOpen || openingCounts || len(response.Changes) > 0
			isOpen = true
			watch.parts = append(watch.parts, response.Changes...)
			if response.GetIsPart() {
				retries.restart(heartbeat)
			} else if watch.enqueue(response.GetRevision()); isProgress {
				return nil
			}
			continue
		}
		isOpen, openingCounts = false, retries.isTimeout()
		watch.responses.close()
		watch.responses = nil
		if err := retries.handleFailure(watch.ctx, err, true); err != nil {
			return err
		}
	}
}

func (watch *Watch) enqueue(revision int64) {
	watch.received = revision
	watch.request.FromRevision = Revision(watch.received + 1)
	for _, message := range watch.parts {
		change := Change{Key: message.GetEntry().GetAddress().GetKey(), Revision: watch.received}
		if !message.GetIsDeleted() {
			entry := entryOf(message.Entry)
			change.Entry = &entry
		}
		watch.queue = append(watch.queue, change)
	}
	watch.parts = nil
}
