package edgegateway

import (
	"time"

	"golang.org/x/sys/unix"
)

// uptime is a monotonic time that includes the time during which the machine was suspended. That of time.Now does not.
func uptime() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		panic(err) // every kernel that Go supports has this clock
	}
	return time.Duration(now.Nano())
}
