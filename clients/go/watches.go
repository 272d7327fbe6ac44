package edgegateway

import (
	"context"
	"time"

	"edgegateway/schema"
)

const (
	heartbeat    = 2 * time.Second // between two messages of an idle watch
	watchSilence = 6 * time.Second // until another gateway is asked
)

// Change of one key.
type Change struct {
	Key      string
	Revision int64
	// Entry is nil where the key was deleted.
	Entry *Entry
}

// Watch tells what changes. It goes on at another gateway where one fails, and misses nothing.
type Watch struct {
	ctx     context.Context
	cancel  context.CancelFunc
	tried   *attempts
	request *schema.WatchRequest
	heard   *stream[schema.WatchResponse] // nil while there is none
	parts   []*schema.Change              // of a revision with many changes: it is told whole
	waiting []Change
	told    int64
	reached int64
}

func openWatch(ctx context.Context, client *calls, revision *int64, prefixes []string) (*Watch, error) {
	if len(prefixes) == 0 {
		prefixes = []string{""}
	}
	watch := &Watch{tried: newAttempts(client.site, client.timeout, false), request: &schema.WatchRequest{FromRevision: revision}}
	watch.ctx, watch.cancel = context.WithCancel(ctx)
	for _, prefix := range prefixes {
		watch.request.Ranges = append(watch.request.Ranges, rangeOf(prefix))
	}
	if err := watch.hear(); err != nil {
		watch.Close()
		return nil, err
	}
	watch.told = watch.reached
	return watch, nil
}

// Next change; it waits for one. After an Unavailable it can be asked again, and still misses nothing.
func (watch *Watch) Next() (Change, error) {
	for len(watch.waiting) == 0 {
		watch.told = watch.reached
		if err := watch.hear(); err != nil {
			return Change{}, err
		}
	}
	change := watch.waiting[0]
	watch.waiting = watch.waiting[1:]
	return change, nil
}

// Revision up to which all changes were told: a program that starts again watches from the next one.
func (watch *Watch) Revision() int64 { return watch.told }

// Close it, also from elsewhere: then Next returns an error.
func (watch *Watch) Close() { watch.cancel() }

// hear waits for a whole revision or a heartbeat.
func (watch *Watch) hear() error {
	tried, isOpen := watch.tried, watch.heard != nil
	var idle time.Duration
	if isOpen {
		idle = heartbeat
	}
	tried.restart(idle) // the caller's time does not count
	// A gateway that has lost the store opens a watch and then fails it. Reopening is no progress then.
	for openingCounts := true; ; {
		if watch.heard == nil {
			asked, ctx, err := tried.begin(watch.ctx)
			if err != nil {
				return err
			}
			watch.heard = follow(ctx, asked, watch.request, (*gateway).Watch)
			watch.parts = nil
		}
		wait := tried.patience(watchSilence)
		if isOpen && wait < watchSilence {
			wait = tried.expect(min(watchSilence, max(wait, time.Second)+heartbeat))
		}
		response, err := watch.heard.next(wait)
		if err == nil {
			isProgress := isOpen || openingCounts || len(response.Changes) > 0
			isOpen = true
			watch.parts = append(watch.parts, response.Changes...)
			if response.GetIsPart() {
				tried.restart(heartbeat)
			} else if watch.keep(response.GetRevision()); isProgress {
				return nil
			}
			continue
		}
		isOpen, openingCounts = false, tried.isSilent()
		watch.heard.close()
		watch.heard = nil
		if err := tried.failed(watch.ctx, err, true); err != nil {
			return err
		}
	}
}

func (watch *Watch) keep(revision int64) {
	watch.reached = revision
	watch.request.FromRevision = Revision(watch.reached + 1)
	for _, one := range watch.parts {
		change := Change{Key: one.GetEntry().GetAddress().GetKey(), Revision: watch.reached}
		if !one.GetIsDeleted() {
			entry := entryOf(one.Entry)
			change.Entry = &entry
		}
		watch.waiting = append(watch.waiting, change)
	}
	watch.parts = nil
}
