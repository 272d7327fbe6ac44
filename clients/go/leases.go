package edgegateway

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"edgegateway/schema"

	"google.golang.org/protobuf/types/known/durationpb"
)

const (
	leaseRetryMin     = 100 * time.Millisecond
	leaseRetryMax     = 2 * time.Second
	leaseAttemptMax   = 10 * time.Second
	leaseTick         = time.Second // timers stop during a suspend, so the clock is read this often
	revokeLostTimeout = time.Second
	endedByProgram    = "was ended by this program"
)

// Lease is renewed in the background until it is ended; then its keys are deleted.
//
// A loss is final once Check or Lost has reported it. Until then renewals continue past the deadline, because a
// successful one proves that the lease never expired.
type Lease struct {
	// ID is the value to use for Write.Lease.
	ID int64

	client *calls
	ttl    time.Duration
	stop   context.CancelFunc
	lost   chan struct{}

	lock      sync.Mutex
	sent      time.Duration // the uptime at which the newest successful request was sent
	lastError string
	endReason string // why the lease is no longer valid; empty while it is
	isWatched bool   // Lost was called
}

// renewal is the result of one attempt.
type renewal struct {
	gateway       *gateway
	started, sent time.Duration
	hasEnded      bool
	err           error
}

func openLease(ctx context.Context, client *calls, ttl time.Duration) (*Lease, error) {
	lease := &Lease{client: client, ttl: ttl, lost: make(chan struct{}), lastError: "no response"}
	if err := lease.grant(ctx); err != nil {
		return nil, err
	}
	ctx, lease.stop = context.WithCancel(context.WithoutCancel(ctx))
	go lease.renewLoop(ctx)
	return lease, nil
}

func (lease *Lease) grant(ctx context.Context) error {
	for started := time.Now(); ; {
		lease.sent = uptime()
		request := &schema.GrantLeaseRequest{Ttl: durationpb.New(lease.ttl)}
		granted, err := mutateSince(ctx, lease.client, (*gateway).GrantLease, request, started, 0)
		lease.ID = granted.GetLease()
		if err != nil || uptime()-lease.sent <= lease.ttl/4 {
			return err
		}
		lease.sent = uptime() // the grant was slow, and the lease may have expired before it arrived
		renewed, err := readSince(ctx, lease.client, (*gateway).RenewLeases, lease.renewalRequest(), started)
		if err != nil || len(renewed.Ended) == 0 {
			return err
		}
	}
}

// Check fails with NotFound if the lease has ended or may have expired, or if the client is closed. It reads the clock
// and sends no request.
func (lease *Lease) Check() error {
	lease.lock.Lock()
	defer lease.lock.Unlock()
	if lease.updateLoss(); lease.endReason == "" {
		return nil
	}
	text := fmt.Sprintf("lease %d %s", lease.ID, lease.endReason)
	return &Error{Kind: NotFound, Text: text, Field: "lease", Found: fmt.Sprint(lease.ID)}
}

// Lost returns a channel that is closed when the lease is lost; Check then returns the reason. Ending a valid lease
// does not close it.
func (lease *Lease) Lost() <-chan struct{} {
	lease.lock.Lock()
	defer lease.lock.Unlock()
	lease.isWatched = true
	lease.updateLoss()
	return lease.lost
}

// End revokes the lease, which deletes its keys. For a lost lease it tries for at most a second; if that fails, the
// lease expires on its own.
func (lease *Lease) End(ctx context.Context) error {
	lease.lock.Lock()
	if lease.updateLoss(); lease.endReason == "" {
		lease.endReason = endedByProgram
	}
	wasLost := lease.endReason != endedByProgram
	lease.lock.Unlock()
	lease.stop()
	if wasLost {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, revokeLostTimeout)
		defer cancel()
	}
	_, err := read(ctx, lease.client, (*gateway).RevokeLeases, &schema.RevokeLeasesRequest{Leases: []int64{lease.ID}})
	if wasLost {
		return nil // whatever the result, it is no longer renewed
	}
	return err
}

// remaining returns the time until the deadline, which is 10 % early because clocks run at different rates. The caller
// must hold the lock.
func (lease *Lease) remaining() time.Duration { return lease.sent + lease.ttl/10*9 - uptime() }

// updateLoss marks the lease as lost if the client is closed or the deadline has passed. The caller must hold the
// lock.
func (lease *Lease) updateLoss() {
	if lease.client.site.isClosed.Load() {
		lease.markLost("is no longer renewed: the client is closed")
	} else if lease.remaining() <= 0 {
		lease.markLost(fmt.Sprintf("may have expired: it was not renewed in time (%s)", lease.lastError))
	}
}

// markLost marks the lease as lost. Only the first reason is kept. The caller must hold the lock.
func (lease *Lease) markLost(reason string) {
	if lease.endReason == "" {
		lease.endReason = reason
		close(lease.lost)
		lease.stop()
	}
}

// renewLoop starts renewals when they are due. Earlier ones keep running, because the network may be slow.
func (lease *Lease) renewLoop(ctx context.Context) {
	site, results := lease.client.site, make(chan renewal)
	lease.lock.Lock()
	defer lease.lock.Unlock()
	for due, tries := lease.sent+lease.ttl/4, 0; ; {
		if lease.isWatched || site.isClosed.Load() {
			lease.updateLoss()
		}
		if lease.endReason != "" {
			return
		}
		now, remaining := uptime(), lease.remaining()
		if remaining <= 0 {
			if lease.isWatched {
				continue
			}
			remaining = lease.ttl
		}
		if now >= due {
			go lease.attempt(ctx, site.afterCurrent(tries), results)
			tries++
			due = now + min(max(remaining/4, leaseRetryMin), leaseRetryMax)
		}
		var result renewal
		lease.lock.Unlock()
		select {
		case result = <-results:
		case <-time.After(min(due-now, remaining, leaseTick)):
		case <-ctx.Done():
		}
		lease.lock.Lock()
		switch {
		case result.gateway == nil || site.isClosed.Load():
		case errors.Is(result.err, Denied) || errors.Is(result.err, Invalid):
			lease.markLost(fmt.Sprintf("cannot be renewed: %s", result.err))
		case result.hasEnded:
			lease.markLost("has ended: it expired or was revoked")
		case result.err == nil && result.sent > lease.sent:
			lease.sent, lease.lastError = result.sent, "no response"
			due, tries = result.sent+lease.ttl/4, 0
			site.prefer(result.gateway)
		case result.err != nil && result.started > lease.sent:
			lease.lastError = result.err.Error()
			next := uptime()
			if tries%len(site.all) == 0 { // every gateway has failed in turn
				next += leaseRetryMin
			}
			due = min(due, next)
		}
	}
}

func (lease *Lease) attempt(ctx context.Context, gw *gateway, results chan<- renewal) {
	result := renewal{gateway: gw, started: uptime()}
	result.sent, result.hasEnded, result.err = lease.renew(ctx, gw)
	select {
	case results <- result:
	case <-ctx.Done():
	}
}

func (lease *Lease) renew(ctx context.Context, gw *gateway) (sent time.Duration, hasEnded bool, err error) {
	tokens, timeout := &lease.client.site.tokens, min(lease.ttl, leaseAttemptMax)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := gw.connect(ctx, timeout); err != nil {
		return 0, false, err
	}
	token, err := tokens.get(ctx, gw, timeout)
	if err != nil {
		return 0, false, err
	}
	sent = uptime()
	response, err := gw.RenewLeases(withToken(ctx, token), lease.renewalRequest())
	if err == nil {
		return sent, len(response.Ended) > 0, nil
	}
	callErr := errorOf(err)
	if callErr.isNotAuthenticated {
		tokens.invalidate(token) // the next attempt logs in again
		callErr = newError(Unavailable, "%s", callErr)
	}
	return 0, false, callErr
}

func (lease *Lease) renewalRequest() *schema.RenewLeasesRequest {
	return &schema.RenewLeasesRequest{Leases: []int64{lease.ID}}
}
