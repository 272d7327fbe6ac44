package edgegateway

import (
	"context"
	"errors"
	"time"
)

const (
	doublingsMax = 3           // maximum number of times that the response timeout is doubled
	grace        = time.Second // extra time for the last response, without which a write's outcome is unknown

	keepaliveTimeout = 20 * time.Second // keepalives, or the probes of an upload, detect a frozen gateway within this time
)

// attempts is the retry state of one call: it tries one gateway after another until it gets a response or times out.
type attempts struct {
	site    *gateways
	timeout time.Duration
	work    time.Duration
	isWrite bool // whether the caller must know that the request may have been applied

	mayBeApplied           bool
	deadline, waitDeadline time.Time
	failures               int
	timeouts               int
	hasNewToken            bool
	gateway                *gateway
	token                  string
}

func newAttempts(site *gateways, timeout time.Duration, isWrite bool) *attempts {
	retries := &attempts{site: site, timeout: timeout, isWrite: isWrite}
	retries.restart(0)
	return retries
}

// since counts the timeout from started, and adds the time that a healthy gateway needs to process the request.
func (retries *attempts) since(started time.Time, work time.Duration) *attempts {
	retries.deadline, retries.work = started.Add(retries.timeout).Add(work), work
	return retries
}

// restart restarts the timeout, because a stream made progress. idle is how long a healthy stream may now be idle.
func (retries *attempts) restart(idle time.Duration) {
	retries.deadline = time.Now().Add(retries.timeout).Add(idle)
	retries.failures, retries.hasNewToken = 0, false
}

// remaining returns the maximum time that the next attempt may take.
func (retries *attempts) remaining() time.Duration {
	remaining := time.Until(retries.deadline)
	return max(0, remaining, min(grace, retries.timeout)+min(0, remaining))
}

// limitWait caps a wait at the remaining time, and leaves time for another gateway.
func (retries *attempts) limitWait(wait time.Duration) time.Duration {
	if len(retries.site.all) > 1 {
		wait = min(wait, retries.timeout/2)
	}
	return min(wait, retries.remaining())
}

// responseTimeout starts the wait for a response and returns its length. The length doubles after each timeout,
// because the network may be slow.
func (retries *attempts) responseTimeout(first time.Duration) time.Duration {
	return retries.startWait(min(retries.limitWait(first<<retries.timeouts)+retries.work, retries.remaining()))
}

// transferTimeout starts the wait for a chunk, whose progress gRPC does not report, and returns its length. If
// keepalives would detect a frozen gateway sooner, each attempt gets the full timeout, unless the gateways keep
// failing.
func (retries *attempts) transferTimeout() time.Duration {
	if retries.timeout >= keepaliveTimeout && retries.failures <= len(retries.site.all) {
		return retries.startWait(retries.timeout)
	}
	return retries.startWait(retries.remaining())
}

// needsProbe reports whether keepalives would detect a frozen gateway too late to try another.
func (retries *attempts) needsProbe() bool {
	return len(retries.site.all) > 1 && retries.timeout < keepaliveTimeout
}

// startWait starts a wait of the given length and returns that length.
func (retries *attempts) startWait(wait time.Duration) time.Duration {
	retries.waitDeadline = time.Now().Add(wait - wait/100) // the gateway's deadline can expire slightly earlier
	return wait
}

// isTimeout reports whether the current wait has timed out.
func (retries *attempts) isTimeout() bool {
	return !retries.waitDeadline.IsZero() && !time.Now().Before(retries.waitDeadline)
}

// begin connects and logs in, and returns the gateway and the context for the request. It fails on a timeout or
// rejection.
func (retries *attempts) begin(ctx context.Context) (*gateway, context.Context, error) {
	retries.waitDeadline = time.Time{}
	for {
		retries.gateway = retries.site.current()
		err := retries.gateway.connect(ctx, retries.limitWait(connectTimeout))
		if err == nil {
			retries.token, err = retries.site.tokens.get(ctx, retries.gateway, retries.limitWait(connectTimeout))
		}
		if err == nil && retries.remaining() == 0 {
			err = newError(Unavailable, "%s became ready after the timeout", retries.gateway.address)
		}
		if err == nil {
			return retries.gateway, withToken(ctx, retries.token), nil
		}
		if err := retries.handleFailure(ctx, err, false); err != nil {
			return nil, nil, err
		}
	}
}

// handleFailure records a failed attempt and waits until the next one is due. It returns an error if there is no
// retry.
func (retries *attempts) handleFailure(ctx context.Context, err error, wasSent bool) error {
	callErr := errorOf(err)
	if callErr.isNotAuthenticated && wasSent && !retries.hasNewToken {
		retries.hasNewToken = true
		retries.site.tokens.invalidate(retries.token)
		return nil
	}
	if !errors.Is(callErr, Unavailable) && !errors.Is(callErr, Unknown) || callErr.Field == "identity.session" ||
		callErr.Field == "site" && !retries.mayBeApplied { // another site is down
		return callErr
	}
	retries.mayBeApplied = retries.mayBeApplied || wasSent && errors.Is(callErr, Unknown)
	if ctx.Err() != nil {
		ctxErr := newError(retries.kind(), "%s; last error: %s", ctx.Err(), callErr)
		ctxErr.cause = ctx.Err()
		return ctxErr
	}
	if retries.isTimeout() {
		retries.timeouts = min(retries.timeouts+1, doublingsMax)
	}
	retries.site.failOver(retries.gateway)
	if time.Now().After(retries.deadline) {
		return newError(retries.kind(), "no gateway responded within %s; last error: %s", retries.timeout, callErr)
	}
	retries.failures++
	if retries.failures%len(retries.site.all) == 0 { // every gateway has failed in turn
		pause := min(time.Second, time.Duration(retries.failures)*50*time.Millisecond, time.Until(retries.deadline))
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
	return nil
}

// kind returns the Kind of the error to report when there is no further retry.
func (retries *attempts) kind() Kind {
	if retries.isWrite && retries.mayBeApplied {
		return Unknown
	}
	return Unavailable
}
