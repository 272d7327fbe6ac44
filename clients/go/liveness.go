package edgegateway

import (
	"context"
	"time"

	"google.golang.org/grpc/connectivity"
)

// On a slow line, a keepalive waits behind the chunk that is being uploaded. Uploads therefore have a connection whose
// keepalives may take long, and a new connection checks that the gateway responds.
const (
	probeInterval          = 5 * time.Second
	probeTimeout           = 10 * time.Second
	uploadKeepaliveTimeout = 120 * time.Second
)

// cancelIfFrozen cancels a stream if the gateway stops responding. The result ends the check.
func (gw *gateway) cancelIfFrozen(ctx context.Context, cancel context.CancelCauseFunc) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	go func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(probeInterval):
			}
			if gw.isFrozen(ctx) {
				frozenErr := newError(Unknown, "%s did not respond to a new connection within %s", gw.address, probeTimeout)
				frozenErr.isTimeout = true
				cancel(frozenErr)
				return
			}
		}
	}()
	return stop
}

// isFrozen reports whether the gateway neither accepts nor refuses a new connection within probeTimeout.
func (gw *gateway) isFrozen(ctx context.Context) bool {
	connection, err := dial(gw.address, gw.route, uploadKeepaliveTimeout, 2*probeTimeout)
	if err != nil {
		return false // impossible for an address that has connected; the chunk's timeout still applies
	}
	defer connection.Close()
	probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	connection.Connect()
	for {
		state := connection.GetState()
		if state == connectivity.Ready || state == connectivity.TransientFailure {
			return false
		}
		if !connection.WaitForStateChange(probeCtx, state) {
			return ctx.Err() == nil
		}
	}
}
