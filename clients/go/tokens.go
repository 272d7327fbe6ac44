package edgegateway

import (
	"context"
	"errors"
	"sync"
	"time"

	"edgegateway/schema"

	"google.golang.org/grpc/metadata"
)

const renewAt = 0.8 // of a token's life

// turn lets one in at a time; who waits can give up.
type turn chan struct{}

func (one turn) take(ctx context.Context) error {
	select {
	case one <- struct{}{}:
		return nil
	case <-ctx.Done():
		return failure(Unavailable, "nothing was sent: %s", ctx.Err())
	}
}

func (one turn) pass() { <-one }

// tokens has one at a time, renewed before it ends.
type tokens struct {
	request *schema.GetTokenRequest

	lock        sync.Mutex
	token       string
	renew, ends time.Time
}

func newTokens(application, secret string) tokens {
	if application == "" {
		return tokens{}
	}
	return tokens{request: &schema.GetTokenRequest{Id: &application, Secret: &secret}}
}

// current returns the token, or an empty text if it has expired, and whether it needs no renewal yet.
func (held *tokens) current() (token string, isFresh bool) {
	held.lock.Lock()
	defer held.lock.Unlock()
	if now := time.Now(); now.Before(held.ends) {
		return held.token, now.Before(held.renew)
	}
	return "", false
}

// get returns the token for a call; empty if the gateways need none. Logging in takes at most within.
func (held *tokens) get(ctx context.Context, asked *gateway, within time.Duration) (string, error) {
	if held.request == nil {
		return "", nil
	}
	token, isFresh := held.current()
	if isFresh || token != "" && len(asked.login) > 0 { // another call is renewing it
		return token, nil
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	token, err := held.login(ctx, asked)
	if errors.Is(err, Unavailable) || errors.Is(err, Unknown) {
		if token, _ := held.current(); token != "" {
			return token, nil // it is valid a little longer
		}
	}
	return token, err
}

func (held *tokens) login(ctx context.Context, asked *gateway) (string, error) {
	if err := asked.login.take(ctx); err != nil {
		return "", err
	}
	defer asked.login.pass()
	if token, isFresh := held.current(); isFresh {
		return token, nil
	}
	begun := time.Now()
	answer, err := asked.GetToken(ctx, held.request)
	if err != nil {
		return "", errorOf(err)
	}
	life := answer.GetExpiresIn().AsDuration()
	held.lock.Lock()
	defer held.lock.Unlock()
	held.token = answer.GetToken()
	held.renew, held.ends = begun.Add(time.Duration(renewAt*float64(life))), begun.Add(life)
	return held.token, nil
}

// forget drops a token that a gateway did not accept.
func (held *tokens) forget(token string) {
	held.lock.Lock()
	defer held.lock.Unlock()
	if token == held.token {
		held.renew, held.ends = time.Time{}, time.Time{}
	}
}

func withToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
}
