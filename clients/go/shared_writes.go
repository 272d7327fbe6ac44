package edgegateway

import (
	"context"
	"runtime"
	"sync"
	"time"

	"edgegateway/schema"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

const (
	sharedGather    = 20 * time.Millisecond // that writes wait at most for the answer to others
	sharedWritesMax = 100                   // in a call
	sharedBytesMax  = 1 << 20
)

// sharedWrites lets writes that are on their way at the same time share a call, each with an answer of its own.
// Who writes alone waits for nobody.
type sharedWrites struct {
	lock    sync.Mutex
	waiting []*sharedWrite
	calls   int
	isDue   bool        // somebody is about to send
	timer   *time.Timer // for those who gather
}

type sharedWrite struct {
	ctx     context.Context
	request *schema.WriteRequest
	size    int
	answer  chan sharedAnswer
}

type sharedAnswer struct {
	revision int64
	err      error
}

// writeShared is as Write.
func (asked *gateway) writeShared(
	ctx context.Context, request *schema.WriteRequest, _ ...grpc.CallOption,
) (*schema.WriteResponse, error) {
	one := &sharedWrite{ctx, request, proto.Size(request), make(chan sharedAnswer, 1)}
	asked.writes.add(one, asked)
	select {
	case found := <-one.answer:
		if found.err != nil {
			return nil, found.err
		}
		return &schema.WriteResponse{Revision: &found.revision}, nil
	case <-ctx.Done():
		return nil, failure(Unknown, "%s said nothing: %s", asked.address, ctx.Err())
	}
}

func (shared *sharedWrites) add(one *sharedWrite, asked *gateway) {
	shared.lock.Lock()
	defer shared.lock.Unlock()
	shared.waiting = append(shared.waiting, one)
	switch {
	case shared.isDue:
	case shared.calls == 0:
		shared.isDue = true
		go func() {
			runtime.Gosched() // others are about to write too
			shared.send(asked)
		}()
	case shared.timer == nil:
		shared.timer = time.AfterFunc(sharedGather, func() { shared.send(asked) })
	}
}

// send all that are here.
func (shared *sharedWrites) send(asked *gateway) {
	shared.lock.Lock()
	defer shared.lock.Unlock()
	if shared.timer != nil {
		shared.timer.Stop()
	}
	shared.isDue, shared.timer = false, nil
	for len(shared.waiting) > 0 {
		count, size := 0, 0
		for _, one := range shared.waiting[:min(len(shared.waiting), sharedWritesMax)] {
			size += one.size
			if count > 0 && size > sharedBytesMax {
				break
			}
			count++
		}
		group := shared.waiting[:count:count]
		shared.waiting = shared.waiting[count:]
		shared.calls++
		go shared.ask(asked, group)
	}
}

func (shared *sharedWrites) ask(asked *gateway, group []*sharedWrite) {
	for at, found := range resultsOf(asked, group) {
		group[at].answer <- found
	}
	shared.lock.Lock()
	shared.calls--
	isWaiting := len(shared.waiting) > 0 && !shared.isDue
	shared.lock.Unlock()
	if isWaiting {
		shared.send(asked)
	}
}

func resultsOf(asked *gateway, group []*sharedWrite) []sharedAnswer {
	found := make([]sharedAnswer, len(group))
	if len(group) == 1 {
		answer, err := asked.Write(group[0].ctx, group[0].request)
		found[0] = sharedAnswer{answer.GetRevision(), err}
		return found
	}
	// Who gives up does not end the call of the others.
	ctx, cancel := context.WithDeadline(context.Background(), latest(group))
	defer cancel()
	if token, isThere := metadata.FromOutgoingContext(group[len(group)-1].ctx); isThere {
		ctx = metadata.NewOutgoingContext(ctx, token)
	}
	request := &schema.WriteEachRequest{}
	for _, one := range group {
		request.Writes = append(request.Writes, one.request)
	}
	answer, err := asked.WriteEach(ctx, request)
	if err == nil && len(answer.GetResults()) != len(group) {
		err = failure(Unknown, "found %d results, expected %d", len(answer.GetResults()), len(group))
	}
	for at := range group {
		switch {
		case err != nil:
			found[at].err = err
		case answer.Results[at].GetError() != nil:
			found[at].err = errorOfStatus(answer.Results[at].GetError())
		default:
			found[at].revision = answer.Results[at].GetRevision()
		}
	}
	return found
}

func latest(group []*sharedWrite) time.Time {
	var found time.Time
	for _, one := range group {
		if end, isSet := one.ctx.Deadline(); isSet && end.After(found) {
			found = end
		}
	}
	return found
}
