"""The outbox of a pair's gateway, which sends only the records that the partner does not deliver."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any, Final, Protocol

from gateway.core.batch import BatchCause
from gateway.features.redundancy.backlog.readings import Readings
from gateway.features.redundancy.backlog.verdicts import Verdict
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Outbox, Position

# Limit (Cluster): Values that a standby has selected for a receiver to which it is not connected.
# Beyond: Later records stay in the buffer, even if the partner has delivered them, and the gateway warns.
SELECTED_VALUES_MAX: Final = 50_000


class Screen(Protocol):
    """The pair's rules for one outbox."""

    def is_serving(self, outbox: PairOutbox) -> bool:
        """Return whether this gateway sends the receiver its live records now."""
        ...

    def verdict(self, outbox: PairOutbox, entry: DeliveryEntry) -> Verdict:
        """Return the verdict on a record."""
        ...

    def may_be_overtaken(self, outbox: PairOutbox, entry: DeliveryEntry) -> bool:
        """Return whether the partner may have published newer values than those of a waiting live record."""
        ...

    def prepare(self, outbox: PairOutbox, entry: DeliveryEntry) -> None:
        """Adapt a record that is about to be sent."""
        ...


class PairOutbox(Outbox):
    """Every uplink and server takes its records from here. A released record counts as delivered."""

    def __init__(self, screen: Screen, *, is_server: bool, wake: Callable[[], None], **settings: Any) -> None:
        super().__init__(wake=self._on_wake, **settings)
        self.key = ""  # the stream's name in the reports
        self.may_preload = False  # the client may be getting the same events from the partner
        self.is_server: Final = is_server
        self.has_current_values = False  # its rule publishes the values of tags, not events or rows
        self.needs_current_values = False
        self.is_current_withheld = False  # the receiver may have got a current value only as history
        self.overdue: dict[Readings, int] = {}  # the times of scans that were too old to be sent as current
        self.has_recalled = False  # an earlier connection may still deliver live records
        self.on_recall: Callable[[], None] = lambda: None  # as `RecallsRecords.on_recall`
        self._screen: Final = screen
        self._wake_consumer: Final = wake
        self._selected: Final[deque[DeliveryEntry]] = (
            deque()
        )  # to be sent; the sweep has continued behind them
        self._selected_values = 0
        self._undecided: DeliveryEntry | None = None
        self._sent: Position | None = None  # the oldest record that was sent since the last check
        self._released: Position = (0, 0)
        self._is_sweep_due = False

    @property
    def selected(self) -> int:
        """The number of records that wait only for this gateway's connection to the receiver."""
        return len(self._selected)

    @property
    def is_stuck(self) -> bool:
        """Whether nothing more is released until the receiver takes records."""
        return self._selected_values >= SELECTED_VALUES_MAX

    @property
    def lag(self) -> int:
        """As `Outbox.lag`. Waiting for the partner does not slow the scans."""
        return 0 if self._undecided is not None else super().lag

    def finished_upto(self, end: Position) -> Position:
        """Return a position up to which all records have an outcome. `end` is the journal's."""
        positions = [*self._taken, *([self._tail[0][1]] if self._tail else ())]
        return min([self._holes[0].after if self._holes else end, *((e, seq - 1) for e, seq in positions)])

    def unconfirmed(self) -> list[DeliveryEntry]:
        """As `Outbox.unconfirmed`."""
        unsent = {*self._selected, self._undecided}
        return [entry for entry in super().unconfirmed() if entry not in unsent]

    def needs_recall(self) -> bool:
        """As `RecallsRecords.needs_recall`."""
        return not self.is_online and any(self._screen.may_be_overtaken(self, e) for e in self.unconfirmed())

    def keep_until_online(self) -> None:
        """Keep only alarms, which the partner may lack. Their verdicts are those of stored records."""
        if self.has_alarms:
            super().keep_until_online()

    def offline(self) -> None:
        """As `Outbox.offline`."""
        super().offline()
        if self.needs_recall():
            self.on_recall()

    def take(self) -> DeliveryEntry | None:
        """Return the next record that the partner does not deliver."""
        entry: DeliveryEntry | None
        if self._selected and not self.is_paused:
            entry = self._selected.popleft()
            self._selected_values -= len(entry.batch.values)
        elif self.is_paused or (entry := self._select()) is None:
            return None
        self._screen.prepare(self, entry)
        self._sent = min(self._sent or entry.position, entry.position)
        return entry

    def _select(self) -> DeliveryEntry | None:
        while (entry := self._undecided or super().take()) is not None:
            self._undecided = None
            verdict = self._screen.verdict(self, entry)
            if verdict is Verdict.RELEASE:
                self._released = entry.position
                self.sent -= 1  # the mean size of a sent record is derived from it
                entry.delivered()
            elif verdict is Verdict.SEND or self._screen.is_serving(self):
                return entry
            else:
                self._undecided = entry
                break
        return None

    def sweep(self) -> None:
        """Release records, even while the receiver is not connected, and let the consumer take the others."""
        self._is_sweep_due = False
        if not self._screen.is_serving(self):
            while not self.is_stuck and (entry := self._select()) is not None:
                self._selected.append(entry)
                self._selected_values += len(entry.batch.values)
        if self._selected or self._undecided is not None:
            self._wake_consumer()
        if self.needs_recall():
            self.on_recall()
        if self.overdue:
            waiting = {scan: at_ns for scan, at_ns in self.overdue.items() if scan.has_reading_of(at_ns)}
            self.is_current_withheld |= waiting != self.overdue
            self.overdue = waiting
        if self.is_current_withheld and self.is_online and not self.has_backlog:
            self.is_current_withheld, self.needs_current_values = False, True
        if self.is_server and self._sent is not None and not self._selected and not self.has_backlog:
            # A client takes each event as current, so one that was older than the partner's must not stay.
            self.needs_current_values |= self._sent < self._released
            self._sent = None

    def _on_wake(self) -> None:
        if self._screen.is_serving(self):
            self._wake_consumer()
        elif not self._is_sweep_due and self._undecided is None:
            self._is_sweep_due = True
            asyncio.get_running_loop().call_soon(self.sweep)

    def notify_when_filled(self, callback: Callable[[], None]) -> bool:
        """As `Outbox.notify_when_filled`."""
        return not self._selected and self._undecided is None and super().notify_when_filled(callback)

    def requeue(self, entry: DeliveryEntry) -> None:
        """As `Outbox.requeue`. The selected records return too, because they must not overtake it."""
        self.has_recalled |= self.has_current_values and entry.batch.cause is not BatchCause.HISTORY
        for returned in (entry, *self._clear_selection()):
            super().requeue(returned)

    def close(self, stored_records: int) -> None:
        """As `Outbox.close`."""
        self._clear_selection()
        super().close(stored_records)

    def _clear_selection(self) -> list[DeliveryEntry]:
        entries = [entry for entry in (*self._selected, self._undecided) if entry is not None]
        self._selected.clear()
        self._selected_values, self._undecided = 0, None
        return entries
