"""Reports and discards the backlogs that no consumer delivers, because their rule or consumer was removed."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container
from typing import Final

from gateway.core.point import Priority
from gateway.pipeline.delivery.stored_consumers import StoredConsumers
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.plan.subscriptions import SERVER_PREFIX

_Key = tuple[str, Priority]  # stream name and lane


class StrandedBacklogs:
    """The records of the journal's orphaned cursors that are not being delivered."""

    def __init__(
        self, journal: Journal, consumers: StoredConsumers, *, has_settings: Callable[[str], bool]
    ) -> None:
        """`has_settings(stream)` returns whether the settings of a removed rule are still known."""
        self._journal: Final = journal
        self._has_settings: Final = has_settings
        self._backlogs: list[_Key] = []
        self._consumers: Final = consumers

    def update(self, draining: Container[_Key]) -> None:
        """Find the backlogs after a change."""
        self._backlogs = [
            (name, lane) for lane, name in self._journal.orphans() if (name, lane) not in draining
        ]

    def counts(self) -> dict[str, int]:
        """Return the number of records, by the name under which their stream is shown."""
        return {self._consumers.label(name): count for name, count in self.by_stream().items()}

    def by_stream(self) -> dict[str, int]:
        """Return the number of records, by stream name."""
        counts: Counter[str] = Counter()
        for name, lane in self._backlogs:
            cursor = self._journal.saved_cursor(name, lane=lane)
            if cursor is not None and not cursor.is_configured:
                counts[name] += cursor.waiting
        return +counts

    def warnings(self) -> tuple[str, ...]:
        """Describe each backlog, and how to deliver or discard it."""
        return tuple(
            f"up to {count} batches are waiting for {self._remedy(name)} to deliver them, or discard them"
            " with DELETE /api/v1/journal/undeliverable"
            for name, count in self.by_stream().items()
        )

    def discard(self, streams: Container[str]) -> dict[str, int]:
        """Discard the backlogs of these streams, if they are still undeliverable. Return their `counts`."""
        counts = {name: count for name, count in self.counts().items() if name in streams}
        for name, lane in [key for key in self._backlogs if self._consumers.label(key[0]) in counts]:
            self._backlogs.remove((name, lane))
            self._journal.remove_cursor(name, lane=lane)
        return counts

    def _remedy(self, stream: str) -> str:
        assignment, name = self._consumers.assignment, self._consumers.label(stream)
        key = assignment.owner(stream)
        if key.startswith(SERVER_PREFIX):
            return f"{name}, which was removed: restore it"
        uplink = assignment.name(key)
        if assignment.consumer(stream) is not None:
            return f"a rule of uplink {uplink} that was changed or removed: restore the rule ({name})"
        what = "the uplink of this rule" if self._has_settings(stream) else "its rule"
        return f"uplink {uplink}, which was removed: restore {what} ({name})"
