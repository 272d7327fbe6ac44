"""Schedule a gateway's next poll of its server. Pure; times are seconds on a monotonic clock."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from gateway.core.timing.backoff import backoff_delay

# maximum delay after a start, so that 1,000 gateways poll at about three per second
FIRST_S_MAX: Final = 300.0
HURRIED_FIRST_S_MAX: Final = 10.0  # the same during an update, or after joining
RETRY_S: Final = 15.0  # delay after the first failure; it doubles up to the normal interval
HURRIED_RETRY_S_MAX: Final = 120.0
GAP_S: Final = 0.5  # minimum interval between reports of changes
NOTIFIED_S_MAX: Final = 2.0  # maximum jitter, since all gateways receive a notification at the same moment
NOTIFICATION_S: Final = 20.0  # sustained rate: one poll per this interval is triggered by notifications
NOTIFICATIONS_IN_A_ROW: Final = 5
CONDITION_S: Final = 600.0  # a condition that keeps changing causes one extra report per this interval
CONDITIONS_IN_A_ROW: Final = 4


class PollSchedule:
    """The polling schedule. `due_s` is the time of the next poll."""

    def __init__(
        self, now_s: float, interval_s: float, first_s_max: float, uniform: Callable[[float, float], float]
    ) -> None:
        """Create the schedule.

        The first poll is due within `first_s_max` or the normal interval, whichever is shorter.
        """
        self._uniform: Final = uniform
        self._interval_s: Final = interval_s
        self._last_poll_s = -GAP_S
        self._failures = 0
        self._notified_s = float("-inf")  # rate limiter: when the notifications so far are used up
        self._is_notified = False  # since the last poll started
        self._condition_s = float("-inf")  # like `_notified_s`, for changes of the condition
        self._is_condition_new = False  # since the last poll started
        self.due_s = now_s + uniform(0, min(interval_s, first_s_max))

    def start_poll(self, now_s: float) -> None:
        """Record the start of a poll. Any trigger from now on needs another poll."""
        self._last_poll_s, self._is_notified, self.due_s = now_s, False, float("inf")
        self._is_condition_new = False

    def succeeded(self, now_s: float, again_s: float = 0) -> None:
        """Schedule the next poll after a response. `again_s` is `Orders.ask_again_s`."""
        self._failures = 0
        self._not_after(now_s + self._interval_s * self._uniform(0.75, 1.25))
        if again_s:
            self._not_after(now_s + again_s * self._uniform(0.75, 1))

    def on_failure(self, now_s: float, *, is_hurried: bool) -> None:
        """Schedule a retry with backoff.

        `is_hurried` means that the server has not received a change yet, or is waiting for this gateway.
        """
        longest_s = min(self._interval_s, HURRIED_RETRY_S_MAX) if is_hurried else self._interval_s
        delay_s = backoff_delay(RETRY_S, self._failures, limit=longest_s)
        self._not_after(now_s + delay_s * self._uniform(0.5, 1))
        self._failures += 1

    def on_change(self, now_s: float) -> None:
        """Schedule a report of a change. While the server is unreachable, it waits for the next retry."""
        self._not_after(now_s + HURRIED_RETRY_S_MAX if self._failures else self._last_poll_s + GAP_S)

    def condition_changed(self, now_s: float) -> None:
        """Schedule a report of a new or resolved problem. The rate is limited: a device may flap."""
        if not self._is_condition_new:
            self._is_condition_new = True
            self._condition_s = max(self._condition_s, now_s) + CONDITION_S
            allowed_s = self._condition_s - CONDITIONS_IN_A_ROW * CONDITION_S
            self._condition_s = min(
                self._condition_s, now_s + CONDITIONS_IN_A_ROW * CONDITION_S + CONDITION_S
            )
            if not self._failures:  # otherwise the next retry includes it
                self._not_after(max(allowed_s, self._last_poll_s + GAP_S))

    def on_notification(self, now_s: float) -> None:
        """Schedule a poll after a notification.

        Anyone can send notifications, so the rate is limited, but the last one is never lost.
        """
        if not self._is_notified:
            self._is_notified = True
            self._notified_s = max(self._notified_s, now_s) + NOTIFICATION_S
            allowed_s = self._notified_s - NOTIFICATIONS_IN_A_ROW * NOTIFICATION_S
            self._not_after(max(now_s, allowed_s) + self._uniform(0, NOTIFIED_S_MAX))

    def poll_now(self, now_s: float) -> None:
        """Make the poll due now, at an operator's request."""
        self._not_after(now_s)

    def _not_after(self, due_s: float) -> None:
        self.due_s = min(self.due_s, due_s)
