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

// stream has the responses of one gateway. The request is sent by the first call of next.
type stream[Message any] struct {
	open     func() (grpc.ServerStreamingClient[Message], error)
	messages grpc.ServerStreamingClient[Message]
	address  string
	ctx      context.Context
	cancel   context.CancelCauseFunc
}

func follow[Request proto.Message, Message any](
	ctx context.Context, asked *gateway, request Request, open method[Request, grpc.ServerStreamingClient[Message]],
) *stream[Message] {
	ctx, cancel := context.WithCancelCause(ctx)
	return &stream[Message]{
		open:    func() (grpc.ServerStreamingClient[Message], error) { return open(asked, ctx, request) },
		address: asked.address, ctx: ctx, cancel: cancel,
	}
}

// next waits at most this long. It returns io.EOF at the end.
func (responses *stream[Message]) next(within time.Duration) (message *Message, err error) {
	defer cancelAfter(within, responses.address, responses.cancel).Stop()
	if responses.messages == nil {
		responses.messages, err = responses.open()
	}
	if err == nil {
		message, err = responses.messages.Recv()
	}
	return message, explained(responses.ctx, err)
}

func (responses *stream[Message]) close() { responses.cancel(nil) }

// cancelAfter ends a stream whose gateway stays silent.
func cancelAfter(wait time.Duration, address string, cancel context.CancelCauseFunc) *time.Timer {
	return time.AfterFunc(wait, func() {
		silent := failure(Unknown, "%s said nothing for %s", address, wait.Round(time.Millisecond))
		silent.isSilent = true
		cancel(silent)
	})
}

// explained replaces the error of a stream that cancelAfter ended.
func explained(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if silent, isKnown := errors.AsType[*Error](context.Cause(ctx)); isKnown && silent.isSilent {
		return silent
	}
	return err
}

// messages of a stream that is not resumed at another gateway, because that has other tags. The first message has to
// arrive within the timeout, and each further one within later.
func messages[Request proto.Message, Message any](
	ctx context.Context, client *calls, later time.Duration, request Request,
	open method[Request, grpc.ServerStreamingClient[Message]],
) iter.Seq2[*Message, error] {
	return func(yield func(*Message, error) bool) {
		tried := newAttempts(client.site, client.timeout, false)
		asked, authorized, err := tried.begin(ctx)
		if err != nil {
			yield(nil, err)
			return
		}
		responses := follow(authorized, asked, request, open)
		defer responses.close()
		for wait := tried.left(); ; wait = later {
			message, err := responses.next(wait)
			if err == io.EOF {
				return
			}
			if err != nil {
				failed := errorOf(err)
				if failed.isSilent {
					failed = failure(Unavailable, "%s", failed)
				}
				yield(nil, failed)
				return
			}
			if !yield(message, nil) {
				return
			}
		}
	}
}
