package edgegateway

import (
	"context"
	"errors"
	"io"
	"iter"
	"math"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

const forever time.Duration = math.MaxInt64

// stream holds the streamed responses of one gateway. The first call of next sends the request.
type stream[Message any] struct {
	open     func() (grpc.ServerStreamingClient[Message], error)
	messages grpc.ServerStreamingClient[Message]
	address  string
	ctx      context.Context
	cancel   context.CancelCauseFunc
}

func newStream[Request proto.Message, Message any](
	ctx context.Context, gw *gateway, request Request, open method[Request, grpc.ServerStreamingClient[Message]],
) *stream[Message] {
	ctx, cancel := context.WithCancelCause(ctx)
	return &stream[Message]{
		open:    func() (grpc.ServerStreamingClient[Message], error) { return open(gw, ctx, request) },
		address: gw.address, ctx: ctx, cancel: cancel,
	}
}

// next waits up to timeout for the next message. It returns io.EOF at the end of the stream.
func (responses *stream[Message]) next(timeout time.Duration) (message *Message, err error) {
	defer cancelAfter(timeout, responses.address, responses.cancel).Stop()
	if responses.messages == nil {
		responses.messages, err = responses.open()
	}
	if err == nil {
		message, err = responses.messages.Recv()
	}
	return message, withTimeoutCause(responses.ctx, err)
}

func (responses *stream[Message]) close() { responses.cancel(nil) }

// cancelAfter returns a timer that cancels a stream if its gateway sends nothing for the given time.
func cancelAfter(wait time.Duration, address string, cancel context.CancelCauseFunc) *time.Timer {
	return time.AfterFunc(wait, func() {
		timeoutErr := newError(Unknown, "no message from %s for %s", address, wait.Round(time.Millisecond))
		timeoutErr.isTimeout = true
		cancel(timeoutErr)
	})
}

// withTimeoutCause returns the timeout error instead of err if cancelAfter cancelled the stream.
func withTimeoutCause(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if timeoutErr, ok := errors.AsType[*Error](context.Cause(ctx)); ok && timeoutErr.isTimeout {
		return timeoutErr
	}
	return err
}

// messages yields the messages of a stream. The stream is not resumed on another gateway, which would have different
// tags. The first message must arrive within the client's timeout, and each later one within idleTimeout.
func messages[Request proto.Message, Message any](
	ctx context.Context, client *calls, idleTimeout time.Duration, request Request,
	open method[Request, grpc.ServerStreamingClient[Message]],
) iter.Seq2[*Message, error] {
	return func(yield func(*Message, error) bool) {
		retries := newAttempts(client.site, client.timeout, false)
		gw, authorized, err := retries.begin(ctx)
		if err != nil {
			yield(nil, err)
			return
		}
		responses := newStream(authorized, gw, request, open)
		defer responses.close()
		for wait := retries.remaining(); ; wait = idleTimeout {
			message, err := responses.next(wait)
			if err == io.EOF {
				return
			}
			if err != nil {
				callErr := errorOf(err)
				if callErr.isTimeout {
					callErr = newError(Unavailable, "%s", callErr)
				}
				yield(nil, callErr)
				return
			}
			if !yield(message, nil) {
				return
			}
		}
	}
}
