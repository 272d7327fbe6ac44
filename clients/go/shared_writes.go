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
	batchDelayMax  = 20 * time.Millisecond // maximum time that writes wait for an earlier call's response
	batchWritesMax = 100                   // per call
	batchBytesMax  = 1 << 20
)

// sharedWrites batches concurrent writes into one call; each write gets its own result. A lone write is not delayed.
type sharedWrites struct {
	lock        sync.Mutex
	waiting     []*sharedWrite
	calls       int
	isScheduled bool        // a goroutine is about to send
	timer       *time.Timer // sends the waiting writes after batchDelayMax
}

type sharedWrite struct {
	ctx     context.Context
	request *schema.WriteRequest
	size    int
	result  chan writeResult
}

type writeResult struct {
	revision int64
	err      error
}

// writeShared is like Write, but may share a call with concurrent writes.
func (gw *gateway) writeShared(
	ctx context.Context, request *schema.WriteRequest, _ ...grpc.CallOption,
) (*schema.WriteResponse, error) {
	write := &sharedWrite{ctx, request, proto.Size(request), make(chan writeResult, 1)}
	gw.writes.add(write, gw)
	select {
	case result := <-write.result:
		if result.err != nil {
			return nil, result.err
		}
		return &schema.WriteResponse{Revision: &result.revision}, nil
	case <-ctx.Done():
		return nil, newError(Unknown, "no response from %s: %s", gw.address, ctx.Err())
	}
}

func (shared *sharedWrites) add(write *sharedWrite, gw *gateway) {
	shared.lock.Lock()
	defer shared.lock.Unlock()
	shared.waiting = append(shared.waiting, write)
	switch {
	case shared.isScheduled:
	case shared.calls == 0:
		shared.isScheduled = true
		go func() {
			runtime.Gosched() // let other goroutines add their writes
			shared.send(gw)
		}()
	case shared.timer == nil:
		shared.timer = time.AfterFunc(batchDelayMax, func() { shared.send(gw) })
	}
}

// send sends all waiting writes.
func (shared *sharedWrites) send(gw *gateway) {
	shared.lock.Lock()
	defer shared.lock.Unlock()
	if shared.timer != nil {
		shared.timer.Stop()
	}
	shared.isScheduled, shared.timer = false, nil
	for len(shared.waiting) > 0 {
		count, size := 0, 0
		for _, write := range shared.waiting[:min(len(shared.waiting), batchWritesMax)] {
			size += write.size
			if count > 0 && size > batchBytesMax {
				break
			}
			count++
		}
		batch := shared.waiting[:count:count]
		shared.waiting = shared.waiting[count:]
		shared.calls++
		go shared.sendBatch(gw, batch)
	}
}

func (shared *sharedWrites) sendBatch(gw *gateway, batch []*sharedWrite) {
	for index, result := range resultsOf(gw, batch) {
		batch[index].result <- result
	}
	shared.lock.Lock()
	shared.calls--
	isWaiting := len(shared.waiting) > 0 && !shared.isScheduled
	shared.lock.Unlock()
	if isWaiting {
		shared.send(gw)
	}
}

func resultsOf(gw *gateway, batch []*sharedWrite) []writeResult {
	results := make([]writeResult, len(batch))
	if len(batch) == 1 {
		response, err := gw.Write(batch[0].ctx, batch[0].request)
		results[0] = writeResult{response.GetRevision(), err}
		return results
	}
	// Cancelling one write must not cancel the call that it shares with the others.
	ctx, cancel := context.WithDeadline(context.Background(), latestDeadline(batch))
	defer cancel()
	if token, ok := metadata.FromOutgoingContext(batch[len(batch)-1].ctx); ok {
		ctx = metadata.NewOutgoingContext(ctx, token)
	}
	request := &schema.WriteEachRequest{}
	for _, write := range batch {
		request.Writes = append(request.Writes, write.request)
	}
	response, err := gw.WriteEach(ctx, request)
	if err == nil && len(response.GetResults()) != len(batch) {
		err = newError(Unknown, "found %d results, expected %d", len(response.GetResults()), len(batch))
	}
	for index := range batch {
		switch {
		case err != nil:
			results[index].err = err
		case response.Results[index].GetError() != nil:
			results[index].err = errorOfStatus(response.Results[index].GetError())
		default:
			results[index].revision = response.Results[index].GetRevision()
		}
	}
	return results
}

func latestDeadline(batch []*sharedWrite) time.Time {
	var latest time.Time
	for _, write := range batch {
		if deadline, isSet := write.ctx.Deadline(); isSet && deadline.After(latest) {
			latest = deadline
		}
	}
	return latest
}
