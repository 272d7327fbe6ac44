"""Counts the input that a driver ignores or drops, and reports it in the link's status and health."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S, Clock
from gateway.core.driver import LinkReport
from gateway.core.formatting import truncate

WARNING_NS: Final = 600 * NS_PER_S  # how long a cause is reported after its last occurrence
_LOG_EVERY_NS: Final = 60 * NS_PER_S
_EXAMPLE_SIZE: Final = 700
_log = logging.getLogger("gateway.link")


class IgnoredInput:
    """The ignored input of one link, by cause.

    A cause is the name of a counter, such as "unreadable messages". It must not contain text from a peer.
    """

    def __init__(self, link: str, clock: Clock, causes: Iterable[str] = ()) -> None:
        """The counters of `causes` are also reported while they are 0."""
        self.counts: Final = dict.fromkeys(causes, 0)
        self._link: Final = link
        self._clock: Final = clock
        self._examples: Final[dict[str, tuple[int, str]]] = {}  # the last one, with its time
        self._totals: Final[dict[tuple[str, str], int]] = {}
        self._next_log_ns: Final[dict[str, int]] = {}

    def add(self, cause: str, example: str, count: int = 1) -> None:
        """Count lost input. `example` is the warning: it says what was lost, where and why."""
        now_ns, example = self._clock.monotonic_ns(), truncate(example, _EXAMPLE_SIZE)
        if not example.isprintable():
            example = repr(example)[1:-1]
        self.add_expected(cause, count)
        self._examples[cause] = now_ns, example
        if now_ns >= self._next_log_ns.get(cause, now_ns):
            self._next_log_ns[cause] = now_ns + _LOG_EVERY_NS
            facts = {"link": self._link, "cause": cause, "reason": example, "total": self.counts[cause]}
            _log.warning("input ignored", extra=facts)

    def add_expected(self, cause: str, count: int = 1) -> None:
        """Count input that the configuration excludes or that has no new values, without a warning."""
        self.counts[cause] = self.counts.get(cause, 0) + count

    def follow(self, cause: str, example: str, *, total: int, device: str = "") -> None:
        """Count the increase of a total that the link or a device keeps, and that may restart at 0.

        With an empty `example`, the input is expected.
        """
        before, self._totals[cause, device] = self._totals.get((cause, device), 0), total
        count = total - before if total >= before else total
        if count and example:
            self.add(cause, example, count)
        elif count:
            self.add_expected(cause, count)

    def clear_warning(self, cause: str) -> None:
        """End a warning early, for example because the configuration has changed. The count stays."""
        self._examples.pop(cause, None)

    def warnings(self) -> list[str]:
        """Return the last example of each cause that has occurred within `WARNING_NS`."""
        now_ns = self._clock.monotonic_ns()
        return [example for at_ns, example in self._examples.values() if now_ns - at_ns < WARNING_NS]

    def apply_to(self, report: LinkReport) -> LinkReport:
        """Return the report with the counters and warnings added."""
        report = msgspec.structs.replace(report, counters={**report.counters, **self.counts})
        return report.with_losses(*self.warnings())
