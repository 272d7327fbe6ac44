package edgegateway

import (
	"context"
	"errors"
	"time"
)

const (
	silencesMax = 3           // times that the wait for a response is doubled
	grace       = time.Second // for the last response, without which a write's outcome is unknown

	keepaliveWithin = 20 * time.Second // keep-alives have ended the connection to a frozen gateway by then
)

// attempts tries one gateway after another until a call is answered or times out.
type attempts struct {
	site     *gateways
	within   time.Duration
	work     time.Duration
	isChange bool // whether the caller must know that the request may have been applied

	mayHaveHappened bool
	end, waitEnds   time.Time
	failures        int
	silences        int
	hasNewToken     bool
	gateway         *gateway
	token           string
}

func newAttempts(site *gateways, within time.Duration, isChange bool) *attempts {
	tried := &attempts{site: site, within: within, isChange: isChange}
	tried.restart(0)
	return tried
}

// since counts the timeout from began, and adds the time that a healthy gateway needs for its work.
func (tried *attempts) since(began time.Time, work time.Duration) *attempts {
	tried.end, tried.work = began.Add(tried.within).Add(work), work
	return tried
}

// restart restarts the timeout, because a stream made progress. A healthy stream may now be quiet for idle.
func (tried *attempts) restart(idle time.Duration) {
	tried.end = time.Now().Add(tried.within).Add(idle)
	tried.failures, tried.hasNewToken = 0, false
}

// left is the longest that an attempt may still take.
func (tried *attempts) left() time.Duration {
	left := time.Until(tried.end)
	return max(0, left, min(grace, tried.within)+min(0, left))
}

// limited shortens a wait to what is left, and leaves time for another gateway.
func (tried *attempts) limited(wait time.Duration) time.Duration {
	if len(tried.site.all) > 1 {
		wait = min(wait, tried.within/2)
	}
	return min(wait, tried.left())
}

// patience starts the wait for a response. It doubles after each silence, because the line may be slow.
func (tried *attempts) patience(first time.Duration) time.Duration {
	return tried.expect(min(tried.limited(first<<tried.silences)+tried.work, tried.left()))
}

// transfer starts the wait for a chunk, whose progress gRPC does not show. If keep-alives would detect a frozen gateway
// sooner, each attempt gets the whole timeout, unless the gateways keep failing.
func (tried *attempts) transfer() time.Duration {
	if tried.within >= keepaliveWithin && tried.failures <= len(tried.site.all) {
		return tried.expect(tried.within)
	}
	return tried.expect(tried.left())
}

// needsProbe says whether keep-alives would detect a frozen gateway too late to try another.
func (tried *attempts) needsProbe() bool {
	return len(tried.site.all) > 1 && tried.within < keepaliveWithin
}

// expect starts a wait of this length.
func (tried *attempts) expect(wait time.Duration) time.Duration {
	tried.waitEnds = time.Now().Add(wait - wait/100) // the gateway's deadline can come a little earlier
	return wait
}

// isSilent says whether the current wait has run out.
func (tried *attempts) isSilent() bool {
	return !tried.waitEnds.IsZero() && !time.Now().Before(tried.waitEnds)
}

// begin connects and logs in, and returns the context for the request. It fails on a timeout or a refusal.
func (tried *attempts) begin(ctx context.Context) (*gateway, context.Context, error) {
	tried.waitEnds = time.Time{}
	for {
		tried.gateway = tried.site.current()
		err := tried.gateway.connect(ctx, tried.limited(connectTimeout))
		if err == nil {
			tried.token, err = tried.site.tokens.get(ctx, tried.gateway, tried.limited(connectTimeout))
		}
		if err == nil && tried.left() == 0 {
			err = failure(Unavailable, "%s was ready too late", tried.gateway.address)
		}
		if err == nil {
			return tried.gateway, withToken(ctx, tried.token), nil
		}
		if err := tried.failed(ctx, err, false); err != nil {
			return nil, nil, err
		}
	}
}

// failed returns nil when the next attempt is due, and an error if there will be none.
func (tried *attempts) failed(ctx context.Context, err error, wasSent bool) error {
	failed := errorOf(err)
	if failed.isNotAuthenticated && wasSent && !tried.hasNewToken {
		tried.hasNewToken = true
		tried.site.tokens.forget(tried.token)
		return nil
	}
	if !errors.Is(failed, Unavailable) && !errors.Is(failed, Unknown) || failed.Field == "identity.session" {
		return failed
	}
	tried.mayHaveHappened = tried.mayHaveHappened || wasSent && errors.Is(failed, Unknown)
	if ctx.Err() != nil {
		over := failure(tried.kind(), "%s; the last gateway: %s", ctx.Err(), failed)
		over.cause = ctx.Err()
		return over
	}
	if tried.isSilent() {
		tried.silences = min(tried.silences+1, silencesMax)
	}
	tried.site.leave(tried.gateway)
	if time.Now().After(tried.end) {
		return failure(tried.kind(), "no gateway answered within %s; the last one: %s", tried.within, failed)
	}
	tried.failures++
	if tried.failures%len(tried.site.all) == 0 { // all of them, in a row
		pause := min(time.Second, time.Duration(tried.failures)*50*time.Millisecond, time.Until(tried.end))
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
	return nil
}

// kind of the error at the end.
func (tried *attempts) kind() Kind {
	if tried.isChange && tried.mayHaveHappened {
		return Unknown
	}
	return Unavailable
}
