package edgegateway

import (
	"time"

	"golang.org/x/sys/unix"
)

// uptime returns a monotonic time that, unlike time.Now, includes the time during which the machine was suspended.
func uptime() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		panic(err) // every kernel that Go supports has this clock
	}
	return time.Duration(now.Nano())
}
