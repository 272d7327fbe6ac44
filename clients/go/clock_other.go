//go:build !linux

package edgegateway

import (
	"sync"
	"time"
)

var clock = struct {
	sync.Mutex
	read    time.Time
	elapsed time.Duration
}{read: time.Now()}

// uptime is a monotonic time that includes the time during which the machine was suspended. Only the wall clock shows a
// suspend on every system, so it advances by whichever clock advanced more.
func uptime() time.Duration {
	clock.Lock()
	defer clock.Unlock()
	now := time.Now()
	clock.elapsed += max(now.Sub(clock.read), now.Round(0).Sub(clock.read.Round(0)))
	clock.read = now
	return clock.elapsed
}
