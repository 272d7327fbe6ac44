package edgegateway

import (
	"context"
	"errors"
	"sync"
	"time"

	"edgegateway/schema"

	"google.golang.org/grpc/metadata"
)

const renewFraction = 0.8 // of a token's lifetime

// semaphore is a lock whose acquisition can be cancelled with a context.
type semaphore chan struct{}

func (sem semaphore) acquire(ctx context.Context) error {
	select {
	case sem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return newError(Unavailable, "nothing was sent: %s", ctx.Err())
	}
}

func (sem semaphore) release() { <-sem }

// tokenCache holds the current token and renews it before it expires.
type tokenCache struct {
	request *schema.GetTokenRequest

	lock               sync.Mutex
	token              string
	renewAt, expiresAt time.Time
}

func newTokenCache(application, secret string) tokenCache {
	if application == "" {
		return tokenCache{}
	}
	return tokenCache{request: &schema.GetTokenRequest{Id: &application, Secret: &secret}}
}

// current returns the token, or an empty string if it has expired, and whether it needs no renewal yet.
func (cache *tokenCache) current() (token string, isFresh bool) {
	cache.lock.Lock()
	defer cache.lock.Unlock()
	if now := time.Now(); now.Before(cache.expiresAt) {
		return cache.token, now.Before(cache.renewAt)
	}
	return "", false
}

// get returns the token for a call, or an empty string if the gateways need none. timeout limits the login.
func (cache *tokenCache) get(ctx context.Context, gw *gateway, timeout time.Duration) (string, error) {
	if cache.request == nil {
		return "", nil
	}
	token, isFresh := cache.current()
	if isFresh || token != "" && len(gw.login) > 0 { // another call is renewing it
		return token, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	token, err := cache.login(ctx, gw)
	if errors.Is(err, Unavailable) || errors.Is(err, Unknown) {
		if token, _ := cache.current(); token != "" {
			return token, nil // the old token has not expired yet
		}
	}
	return token, err
}

func (cache *tokenCache) login(ctx context.Context, gw *gateway) (string, error) {
	if err := gw.login.acquire(ctx); err != nil {
		return "", err
	}
	defer gw.login.release()
	if token, isFresh := cache.current(); isFresh {
		return token, nil
	}
	started := time.Now()
	response, err := gw.GetToken(ctx, cache.request)
	if err != nil {
		return "", errorOf(err)
	}
	lifetime := response.GetExpiresIn().AsDuration()
	cache.lock.Lock()
	defer cache.lock.Unlock()
	cache.token = response.GetToken()
	cache.renewAt, cache.expiresAt = started.Add(time.Duration(renewFraction*float64(lifetime))), started.Add(lifetime)
	return cache.token, nil
}

// invalidate discards a token that a gateway rejected.
func (cache *tokenCache) invalidate(token string) {
	cache.lock.Lock()
	defer cache.lock.Unlock()
	if token == cache.token {
		cache.renewAt, cache.expiresAt = time.Time{}, time.Time{}
	}
}

func withToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
}
