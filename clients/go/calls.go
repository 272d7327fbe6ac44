package edgegateway

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"edgegateway/schema"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const attemptTimeout = 5 * time.Second // before the client tries another gateway

// method is a gRPC method of the schema, such as (*gateway).Read.
type method[Request proto.Message, Response any] func(*gateway, context.Context, Request, ...grpc.CallOption) (Response, error)

// calls sends requests. Reads are retried freely; writes are retried with an identity that every gateway remembers.
type calls struct {
	site    *gateways
	timeout time.Duration

	sessionLock semaphore

	lock    sync.Mutex
	session string
	serial  int64
	pending []int64 // serials without a response, in ascending order
}

// read retries until a gateway responds or the call times out.
func read[Request proto.Message, Response any](
	ctx context.Context, client *calls, call method[Request, Response], request Request,
) (Response, error) {
	return readSince(ctx, client, call, request, time.Now())
}

// readSince is like read, for one of several requests that share a timeout counted from started.
func readSince[Request proto.Message, Response any](
	ctx context.Context, client *calls, call method[Request, Response], request Request, started time.Time,
) (zero Response, _ error) {
	if err := checkRequest(request); err != nil {
		return zero, err
	}
	return callWithRetries(ctx, newAttempts(client.site, client.timeout, false).since(started, 0), call, request)
}

// mutate is like read, but the request is applied only once, however often it is retried.
func mutate[Request proto.Message, Response any](
	ctx context.Context, client *calls, call method[Request, Response], request Request,
) (Response, error) {
	return mutateSince(ctx, client, call, request, time.Now(), 0)
}

// mutateSince is like mutate, with the timeout counted from started and extended by work.
func mutateSince[Request proto.Message, Response any](
	ctx context.Context, client *calls, call method[Request, Response], request Request, started time.Time, work time.Duration,
) (zero Response, _ error) {
	if err := checkRequest(request); err != nil {
		return zero, err
	}
	for {
		session, err := client.open(ctx, "", started)
		if err != nil {
			return zero, err
		}
		serial, settled := client.begin()
		setIdentity(request, &schema.WriteIdentity{Session: &session, Serial: &serial, Settled: &settled})
		retries := newAttempts(client.site, client.timeout, true).since(started, work)
		response, err := callWithRetries(ctx, retries, call, request)
		client.end(serial)
		callErr, ok := errors.AsType[*Error](err)
		if !ok || callErr.Field != "identity.session" {
			return response, err
		}
		if retries.mayBeApplied { // and no gateway remembers the outcome
			return response, newError(Unknown, "%s", callErr.Text)
		}
		if _, err := client.open(ctx, session, started); err != nil {
			return response, err
		}
	}
}

// open returns the current session, and opens a new one if there is none or it equals ended.
func (client *calls) open(ctx context.Context, ended string, started time.Time) (string, error) {
	if session := client.sessionOtherThan(ended); session != "" {
		return session, nil
	}
	waitCtx, cancel := context.WithTimeout(ctx, newAttempts(client.site, client.timeout, false).since(started, 0).remaining())
	defer cancel()
	if client.sessionLock.acquire(waitCtx) != nil {
		callErr := newError(Unavailable, "nothing was sent: no gateway opened a session in time")
		callErr.cause = ctx.Err()
		return "", callErr
	}
	defer client.sessionLock.release()
	if session := client.sessionOtherThan(ended); session != "" {
		return session, nil
	}
	response, err := readSince(ctx, client, (*gateway).OpenSession, &schema.OpenSessionRequest{}, started)
	client.lock.Lock()
	defer client.lock.Unlock()
	client.session = response.GetSession()
	return client.session, err
}

func (client *calls) sessionOtherThan(ended string) string {
	client.lock.Lock()
	defer client.lock.Unlock()
	if client.session == ended {
		client.session = ""
	}
	return client.session
}

func (client *calls) begin() (serial, settled int64) {
	client.lock.Lock()
	defer client.lock.Unlock()
	client.serial++
	client.pending = append(client.pending, client.serial)
	return client.serial, client.pending[0] - 1
}

func (client *calls) end(serial int64) {
	client.lock.Lock()
	defer client.lock.Unlock()
	index, _ := slices.BinarySearch(client.pending, serial)
	client.pending = slices.Delete(client.pending, index, index+1)
}

func setIdentity(request proto.Message, identity *schema.WriteIdentity) {
	message := request.ProtoReflect()
	message.Set(message.Descriptor().Fields().ByName("identity"), protoreflect.ValueOfMessage(identity.ProtoReflect()))
}

func callWithRetries[Request proto.Message, Response any](
	ctx context.Context, retries *attempts, call method[Request, Response], request Request,
) (Response, error) {
	for {
		var response Response
		gw, authorized, err := retries.begin(ctx)
		if err != nil {
			return response, err
		}
		attemptCtx, cancel := context.WithTimeout(authorized, retries.responseTimeout(attemptTimeout))
		response, err = call(gw, attemptCtx, request)
		cancel()
		if err == nil {
			return response, nil
		}
		if err := retries.handleFailure(ctx, err, true); err != nil {
			return response, err
		}
	}
}

// command sends a command without retrying, because only the gateway that received it knows whether it was executed.
func command(
	ctx context.Context, client *calls, request *schema.CommandRequest, within time.Duration,
) (*schema.CommandResponse, error) {
	if err := checkRequest(request); err != nil {
		return nil, err
	}
	retries := newAttempts(client.site, client.timeout, true)
	for {
		gw, authorized, err := retries.begin(ctx)
		if err != nil {
			return nil, err
		}
		attemptCtx, cancel := context.WithTimeout(authorized, within+min(attemptTimeout, retries.remaining()))
		response, err := gw.Command(attemptCtx, request)
		cancel()
		if err == nil {
			return response, nil
		}
		if callErr := errorOf(err); !callErr.isNotAuthenticated {
			return nil, callErr
		}
		if err := retries.handleFailure(ctx, err, true); err != nil {
			return nil, err
		}
	}
}
