"""The times for which a fault of the gateway must last before it raises a system alarm."""

from __future__ import annotations

from typing import Final

from gateway.core.clock import NS_PER_S

# delay before a fault is raised or cleared, so that flapping causes only one alarm
HOLD_NS: Final = 30 * NS_PER_S
CLOCK_ALARM_DELAY_NS: Final = 900 * NS_PER_S  # synchronising the clock takes a while after a start
# The longest delay of a connection alarm: the device is not retried, or several fail on an idle link.
EVIDENCE_WAIT_NS: Final = 900 * NS_PER_S
