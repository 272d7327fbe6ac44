package edgegateway

import (
	"context"
	"errors"
	"time"
)

// attempts is one call, tried at one gateway after another until it is answered or its time is over.
type attempts struct {
	site     *gateways
	within   time.Duration
	isChange bool // whether it matters if it happened

	mayHaveHappened bool
	end             time.Time
	failures        int
	hasNewToken     bool
	gateway         *gateway
	token           string
}

func newAttempts(site *gateways, within time.Duration, isChange bool) *attempts {
	tried := &attempts{site: site, within: within, isChange: isChange}
	tried.succeeded()
	return tried
}

// succeeded: something of a stream came, and the time begins anew.
func (tried *attempts) succeeded() {
	tried.end = time.Now().Add(tried.within)
	tried.failures, tried.hasNewToken = 0, false
}

// left is for an attempt. The last one too gets time for its answer: else nobody knows if it happened.
func (tried *attempts) left() time.Duration {
	return max(min(time.Second, tried.within), time.Until(tried.end))
}

// begin says whom to ask, with the context for it. It fails at the end.
func (tried *attempts) begin(ctx context.Context) (*gateway, context.Context, error) {
	for {
		tried.gateway = tried.site.current()
		err := tried.gateway.connect(ctx)
		if err == nil {
			tried.token, err = tried.site.tokens.get(ctx, tried.gateway)
		}
		if err == nil {
			return tried.gateway, withToken(ctx, tried.token), nil
		}
		if err := tried.failed(ctx, err, false); err != nil {
			return nil, nil, err
		}
	}
}

// failed returns nil when it is time for the next attempt, and an error where that is of no use.
func (tried *attempts) failed(ctx context.Context, err error, wasSent bool) error {
	failed := errorOf(err)
	if failed.isNotAuthenticated && wasSent && !tried.hasNewToken {
		tried.hasNewToken = true
		tried.site.tokens.forget(ctx, tried.token)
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
