"""When a gateway asks its server next. Pure: times are seconds of a monotonic clock."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from gateway.core.backoff import backoff_delay

FIRST_S_MAX: Final = 300.0  # after a start: 1,000 gateways come at about three a second
HURRIED_FIRST_S_MAX: Final = 10.0  # the same in the middle of an update, or after joining
RETRY_S: Final = 15.0  # after the first failure; it doubles up to the usual time
HURRIED_RETRY_S_MAX: Final = 120.0
GAP_S: Final = 0.5  # between two reports of changes
NOTIFIED_S_MAX: Final = 2.0  # all gateways hear a notification in the same moment
NOTIFICATION_S: Final = 20.0  # it follows one notification in this time
NOTIFICATIONS_IN_A_ROW: Final = 5
CONDITION_S: Final = 600.0  # a condition that keeps changing causes one extra report in this time
CONDITIONS_IN_A_ROW: Final = 4


class AskingTimes:
    """`due_s` is when the next question is due."""

    def __init__(
        self, now_s: float, usual_s: float, first_s_max: float, uniform: Callable[[float, float], float]
    ) -> None:
        """`first_s_max`: the first question comes within this time, or within the usual one."""
        self._uniform: Final = uniform
        self._usual_s: Final = usual_s
        self._asked_s = -GAP_S
        self._failures = 0
        self._notified_s = float("-inf")  # when all notifications so far have had their time
        self._is_notified = False  # since the last question began
        self._condition_s = float("-inf")  # as `_notified_s`, for changes of the condition
        self._is_condition_new = False  # since the last question began
        self.due_s = now_s + uniform(0, min(usual_s, first_s_max))

    def begin(self, now_s: float) -> None:
        """A question begins. What is asked for from now on needs another one."""
        self._asked_s, self._is_notified, self.due_s = now_s, False, float("inf")
        self._is_condition_new = False

    def answered(self, now_s: float, again_s: float = 0) -> None:
        """`again_s`: as `Orders.ask_again_s`."""
        self._failures = 0
        self._not_after(now_s + self._usual_s * self._uniform(0.75, 1.25))
        if again_s:
            self._not_after(now_s + again_s * self._uniform(0.75, 1))

    def failed(self, now_s: float, *, is_hurried: bool) -> None:
        """`is_hurried`: the server has not heard of a change yet, or waits for this gateway."""
        longest_s = min(self._usual_s, HURRIED_RETRY_S_MAX) if is_hurried else self._usual_s
        delay_s = backoff_delay(RETRY_S, self._failures, limit=longest_s)
        self._not_after(now_s + delay_s * self._uniform(0.5, 1))
        self._failures += 1

    def changed(self, now_s: float) -> None:
        """There is something new to report. While the server is away, it waits for the next try."""
        self._not_after(now_s + HURRIED_RETRY_S_MAX if self._failures else self._asked_s + GAP_S)

    def condition_changed(self, now_s: float) -> None:
        """Schedule a report of a new or resolved problem. The rate is limited: a device may flap."""
        if not self._is_condition_new:
            self._is_condition_new = True
            self._condition_s = max(self._condition_s, now_s) + CONDITION_S
            allowed_s = self._condition_s - CONDITIONS_IN_A_ROW * CONDITION_S
            self._condition_s = min(
                self._condition_s, now_s + CONDITIONS_IN_A_ROW * CONDITION_S + CONDITION_S
            )
            if not self._failures:  # else the next retry carries it
                self._not_after(max(allowed_s, self._asked_s + GAP_S))

    def notified(self, now_s: float) -> None:
        """Anybody may send a notification, so many of them make few questions. The last is never lost."""
        if not self._is_notified:
            self._is_notified = True
            self._notified_s = max(self._notified_s, now_s) + NOTIFICATION_S
            allowed_s = self._notified_s - NOTIFICATIONS_IN_A_ROW * NOTIFICATION_S
            self._not_after(max(now_s, allowed_s) + self._uniform(0, NOTIFIED_S_MAX))

    def demanded(self, now_s: float) -> None:
        """A person wants it now."""
        self._not_after(now_s)

    def _not_after(self, due_s: float) -> None:
        self.due_s = min(self.due_s, due_s)
