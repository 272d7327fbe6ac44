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

const attemptTimeout = 5 * time.Second // until another gateway is asked

// method is one of the schema that answers once, such as (*gateway).Read.
type method[Request proto.Message, Answer any] func(*gateway, context.Context, Request, ...grpc.CallOption) (Answer, error)

// calls: reads are repeated at will, writes under an identity that every gateway remembers.
type calls struct {
	site    *gateways
	timeout time.Duration

	opening turn

	lock       sync.Mutex
	session    string
	serial     int64
	unanswered []int64 // in order
}

// read retries until a gateway answers or the call times out.
func read[Request proto.Message, Answer any](
	ctx context.Context, client *calls, ask method[Request, Answer], request Request,
) (Answer, error) {
	return readSince(ctx, client, ask, request, time.Now())
}

// readSince is as read, for one of several requests that share the timeout from began.
func readSince[Request proto.Message, Answer any](
	ctx context.Context, client *calls, ask method[Request, Answer], request Request, began time.Time,
) (none Answer, _ error) {
	if err := checkRequest(request); err != nil {
		return none, err
	}
	return repeat(ctx, newAttempts(client.site, client.timeout, false).since(began, 0), ask, request)
}

// change is as read, but is applied once however often it is retried.
func change[Request proto.Message, Answer any](
	ctx context.Context, client *calls, ask method[Request, Answer], request Request,
) (Answer, error) {
	return changeSince(ctx, client, ask, request, time.Now(), 0)
}

// changeSince is as change, with the timeout counted from began and extended by work.
func changeSince[Request proto.Message, Answer any](
	ctx context.Context, client *calls, ask method[Request, Answer], request Request, began time.Time, work time.Duration,
) (none Answer, _ error) {
	if err := checkRequest(request); err != nil {
		return none, err
	}
	for {
		session, err := client.open(ctx, "", began)
		if err != nil {
			return none, err
		}
		serial, settled := client.begin()
		identify(request, &schema.WriteIdentity{Session: &session, Serial: &serial, Settled: &settled})
		tried := newAttempts(client.site, client.timeout, true).since(began, work)
		answer, err := repeat(ctx, tried, ask, request)
		client.end(serial)
		var failed *Error
		if !errors.As(err, &failed) || failed.Field != "identity.session" {
			return answer, err
		}
		if tried.mayHaveHappened { // and nobody remembers it
			return answer, failure(Unknown, "%s", failed.Text)
		}
		if _, err := client.open(ctx, session, began); err != nil {
			return answer, err
		}
	}
}

// open returns a session other than the one that has ended.
func (client *calls) open(ctx context.Context, ended string, began time.Time) (string, error) {
	if session := client.sessionOtherThan(ended); session != "" {
		return session, nil
	}
	waiting, cancel := context.WithTimeout(ctx, newAttempts(client.site, client.timeout, false).since(began, 0).left())
	defer cancel()
	if client.opening.take(waiting) != nil {
		failed := failure(Unavailable, "nothing was sent: no gateway opened a session in time")
		failed.cause = ctx.Err()
		return "", failed
	}
	defer client.opening.pass()
	if session := client.sessionOtherThan(ended); session != "" {
		return session, nil
	}
	answer, err := readSince(ctx, client, (*gateway).OpenSession, &schema.OpenSessionRequest{}, began)
	client.lock.Lock()
	defer client.lock.Unlock()
	client.session = answer.GetSession()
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
	client.unanswered = append(client.unanswered, client.serial)
	return client.serial, client.unanswered[0] - 1
}

func (client *calls) end(serial int64) {
	client.lock.Lock()
	defer client.lock.Unlock()
	at, _ := slices.BinarySearch(client.unanswered, serial)
	client.unanswered = slices.Delete(client.unanswered, at, at+1)
}

func identify(request proto.Message, identity *schema.WriteIdentity) {
	message := request.ProtoReflect()
	message.Set(message.Descriptor().Fields().ByName("identity"), protoreflect.ValueOfMessage(identity.ProtoReflect()))
}

func repeat[Request proto.Message, Answer any](
	ctx context.Context, tried *attempts, ask method[Request, Answer], request Request,
) (Answer, error) {
	for {
		var answer Answer
		asked, authorized, err := tried.begin(ctx)
		if err != nil {
			return answer, err
		}
		within, cancel := context.WithTimeout(authorized, tried.patience(attemptTimeout))
		answer, err = ask(asked, within, request)
		cancel()
		if err == nil {
			return answer, nil
		}
		if err := tried.failed(ctx, err, true); err != nil {
			return answer, err
		}
	}
}

// command is sent once: nobody but the gateway that has got it knows whether it was carried out.
func command(
	ctx context.Context, client *calls, request *schema.CommandRequest, within time.Duration,
) (*schema.CommandResponse, error) {
	if err := checkRequest(request); err != nil {
		return nil, err
	}
	tried := newAttempts(client.site, client.timeout, true)
	for {
		asked, authorized, err := tried.begin(ctx)
		if err != nil {
			return nil, err
		}
		limited, cancel := context.WithTimeout(authorized, within+min(attemptTimeout, tried.left()))
		answer, err := asked.Command(limited, request)
		cancel()
		if err == nil {
			return answer, nil
		}
		if failed := errorOf(err); !failed.isNotAuthenticated {
			return nil, failed
		}
		if err := tried.failed(ctx, err, true); err != nil {
			return nil, err
		}
	}
}
