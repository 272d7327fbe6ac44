//go:build !linux

package edgegateway

import (
	"sync"
	"time"
)

var clock = struct {
	sync.Mutex
	lastRead time.Time
	elapsed  time.Duration
}{lastRead: time.Now()}

// uptime returns a monotonic time that includes the time during which the machine was suspended. Only the wall clock
// shows a suspend on every system, so the result advances by whichever clock advanced more.
func uptime() time.Duration {
	clock.Lock()
	defer clock.Unlock()
	now := time.Now()
	clock.elapsed += max(now.Sub(clock.lastRead), now.Round(0).Sub(clock.lastRead.Round(0)))
	clock.lastRead = now
	return clock.elapsed
}
