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
	leaseRetryMin   = 100 * time.Millisecond
	leaseRetryMax   = 2 * time.Second
	leaseAttemptMax = 10 * time.Second
	leaseTick       = time.Second // timers stop during a suspend, so the clock is read this often
	revokeLost      = time.Second
	endedByProgram  = "was ended by this program"
)

// Lease is renewed in the background until it is ended; then its keys are deleted.
//
// A loss is final once Check or Lost has reported it. Until then renewals continue past the deadline, because a
// successful one proves that the lease never expired.
type Lease struct {
	// ID is for Write.Lease.
	ID int64

	client *calls
	life   time.Duration
	stop   context.CancelFunc
	lost   chan struct{}

	lock      sync.Mutex
	sent      time.Duration // the uptime at which the newest successful request was sent
	lastError string
	trouble   string // why it is no longer valid
	isWatched bool   // Lost was called
}

// renewal is the result of one attempt.
type renewal struct {
	gateway     *gateway
	began, sent time.Duration
	hasEnded    bool
	err         error
}

func openLease(ctx context.Context, client *calls, life time.Duration) (*Lease, error) {
	lease := &Lease{client: client, life: life, lost: make(chan struct{}), lastError: "no response"}
	if err := lease.grant(ctx); err != nil {
		return nil, err
	}
	ctx, lease.stop = context.WithCancel(context.WithoutCancel(ctx))
	go lease.keep(ctx)
	return lease, nil
}

func (lease *Lease) grant(ctx context.Context) error {
	for began := time.Now(); ; {
		lease.sent = uptime()
		request := &schema.GrantLeaseRequest{Ttl: durationpb.New(lease.life)}
		granted, err := changeSince(ctx, lease.client, (*gateway).GrantLease, request, began, 0)
		lease.ID = granted.GetLease()
		if err != nil || uptime()-lease.sent <= lease.life/4 {
			return err
		}
		lease.sent = uptime() // the grant was slow, and may have expired on its way
		renewed, err := readSince(ctx, lease.client, (*gateway).RenewLeases, lease.renewalRequest(), began)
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
	if lease.decide(); lease.trouble == "" {
		return nil
	}
	text := fmt.Sprintf("lease %d %s", lease.ID, lease.trouble)
	return &Error{Kind: NotFound, Text: text, Field: "lease", Found: fmt.Sprint(lease.ID)}
}

// Lost returns a channel that is closed when the lease is lost; Check then says why. Ending a valid lease does not
// close it.
func (lease *Lease) Lost() <-chan struct{} {
	lease.lock.Lock()
	defer lease.lock.Unlock()
	lease.isWatched = true
	lease.decide()
	return lease.lost
}

// End deletes its keys. For a lost lease this is tried for at most a second; otherwise it expires by itself.
func (lease *Lease) End(ctx context.Context) error {
	lease.lock.Lock()
	if lease.decide(); lease.trouble == "" {
		lease.trouble = endedByProgram
	}
	wasLost := lease.trouble != endedByProgram
	lease.lock.Unlock()
	lease.stop()
	if wasLost {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, revokeLost)
		defer cancel()
	}
	_, err := read(ctx, lease.client, (*gateway).RevokeLeases, &schema.RevokeLeasesRequest{Leases: []int64{lease.ID}})
	if wasLost {
		return nil // whatever the result, it is no longer renewed
	}
	return err
}

// left is the time until the deadline, which is 10 % early because clocks run at different rates. Hold the lock.
func (lease *Lease) left() time.Duration { return lease.sent + lease.life/10*9 - uptime() }

// decide makes a loss final. Hold the lock.
func (lease *Lease) decide() {
	if lease.client.site.isClosed.Load() {
		lease.lose("is no longer renewed: the client is closed")
	} else if lease.left() <= 0 {
		lease.lose(fmt.Sprintf("may have expired: it was not renewed in time (%s)", lease.lastError))
	}
}

// lose keeps the first reason. Hold the lock.
func (lease *Lease) lose(trouble string) {
	if lease.trouble == "" {
		lease.trouble = trouble
		close(lease.lost)
		lease.stop()
	}
}

// keep starts renewals when they are due. Earlier ones keep running, because the line may be slow.
func (lease *Lease) keep(ctx context.Context) {
	site, results := lease.client.site, make(chan renewal)
	lease.lock.Lock()
	defer lease.lock.Unlock()
	for due, tries := lease.sent+lease.life/4, 0; ; {
		if lease.isWatched || site.isClosed.Load() {
			lease.decide()
		}
		if lease.trouble != "" {
			return
		}
		now, left := uptime(), lease.left()
		if left <= 0 {
			if lease.isWatched {
				continue
			}
			left = lease.life
		}
		if now >= due {
			go lease.attempt(ctx, site.afterCurrent(tries), results)
			tries++
			due = now + min(max(left/4, leaseRetryMin), leaseRetryMax)
		}
		var result renewal
		lease.lock.Unlock()
		select {
		case result = <-results:
		case <-time.After(min(due-now, left, leaseTick)):
		case <-ctx.Done():
		}
		lease.lock.Lock()
		switch {
		case result.gateway == nil || site.isClosed.Load():
		case errors.Is(result.err, Denied) || errors.Is(result.err, Invalid):
			lease.lose(fmt.Sprintf("cannot be renewed: %s", result.err))
		case result.hasEnded:
			lease.lose("has ended: it expired or was revoked")
		case result.err == nil && result.sent > lease.sent:
			lease.sent, lease.lastError = result.sent, "no response"
			due, tries = result.sent+lease.life/4, 0
			site.prefer(result.gateway)
		case result.err != nil && result.began > lease.sent:
			lease.lastError = result.err.Error()
			next := uptime()
			if tries%len(site.all) == 0 { // all of them, in a row
				next += leaseRetryMin
			}
			due = min(due, next)
		}
	}
}

func (lease *Lease) attempt(ctx context.Context, asked *gateway, results chan<- renewal) {
	result := renewal{gateway: asked, began: uptime()}
	result.sent, result.hasEnded, result.err = lease.renew(ctx, asked)
	select {
	case results <- result:
	case <-ctx.Done():
	}
}

func (lease *Lease) renew(ctx context.Context, asked *gateway) (sent time.Duration, hasEnded bool, err error) {
	tokens, within := &lease.client.site.tokens, min(lease.life, leaseAttemptMax)
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	if err := asked.connect(ctx, within); err != nil {
		return 0, false, err
	}
	token, err := tokens.get(ctx, asked, within)
	if err != nil {
		return 0, false, err
	}
	sent = uptime()
	answer, err := asked.RenewLeases(withToken(ctx, token), lease.renewalRequest())
	if err == nil {
		return sent, len(answer.Ended) > 0, nil
	}
	failed := errorOf(err)
	if failed.isNotAuthenticated {
		tokens.forget(token) // the next attempt logs in again
		failed = failure(Unavailable, "%s", failed)
	}
	return 0, false, failed
}

func (lease *Lease) renewalRequest() *schema.RenewLeasesRequest {
	return &schema.RenewLeasesRequest{Leases: []int64{lease.ID}}
}
