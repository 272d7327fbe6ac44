"""The recent states of the inputs and results of calculated tags, by time."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from operator import itemgetter
from typing import Final, NamedTuple

import msgspec

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind, Recurrence
from gateway.core.values.raw_conversion import element_quality
from gateway.pipeline.flow.conversion.expressions import CLASSES, ValueAndQuality
from gateway.pipeline.flow.reporting.batch_rows import item_at

CHANGES_KEPT: Final = 100  # of each tag, in addition to those that wait to be combined
ARRIVAL_TIME: Final = q.UNCERTAIN | q.SUBSTITUTED  # the quality of a time that only gives an event's order
OUTAGE: Final = q.COMM_LOST | q.NOT_YET_READ | q.STALE
_TIME: Final = itemgetter(0)


class Change(NamedTuple):
    """A state, and the time from which a tag had it."""

    time_ns: int
    state: ValueAndQuality
    is_event: bool = False  # it began at this time of the device; otherwise the gateway found it then
    time_quality: q.Quality = q.GOOD
    is_late: bool = False


def change_at(batch: Batch, row: int, column: int) -> Change:
    """Return a row of a batch as calculated tags see it."""
    value, quality = batch.values[row], q.of_value(item_at(batch.quality, row))
    if quality:
        quality = element_quality(value, quality)
    if quality & q.BAD:
        value = None
    elif not isinstance(value, CLASSES.get(batch.layout.points[column].type, list)):
        value, quality = None, q.worst(quality, q.BAD | q.INVALID)
    time_ns, doubt = item_at(batch.source_time_ns, row), item_at(batch.time_quality, row)
    if time_ns is None:
        return Change(batch.received_ns, (value, quality), is_late=batch.is_late)
    return Change(time_ns, (value, quality), is_event=True, time_quality=doubt, is_late=batch.is_late)


class Origin(msgspec.Struct):
    """What is known about the device layout from which inputs come."""

    is_timed: bool = False  # its events can have the device's time
    replays: bool = False  # it delivers the events of an outage afterwards
    sends_backlog_first: bool = False  # as in `Tag`
    arrival_ns: int = 0  # the last time that `date_by_arrival` has given
    busy_ns: int = 0  # monotonic: when it last replayed an event or returned from an outage


class Track:
    """Changes in the order of their times."""

    def __init__(self) -> None:
        self.changes: Final[list[Change]] = []
        self.complete_ns = 0  # changes before this time may be missing

    def index_at(self, time_ns: int) -> int:
        """Return the index of the change that was in effect at a time, or -1."""
        return bisect_right(self.changes, time_ns, key=_TIME) - 1

    def at(self, time_ns: int) -> Change | None:
        """Return the change that was in effect at a time."""
        return self.changes[index] if (index := self.index_at(time_ns)) >= 0 else None

    def exactly_at(self, time_ns: int) -> list[Change]:
        """Return the changes that have this time."""
        return self.changes[bisect_left(self.changes, time_ns, key=_TIME) : self.index_at(time_ns) + 1]

    def insert(self, change: Change) -> None:
        """Add a change after the others of its time."""
        self.changes.insert(self.index_at(change.time_ns) + 1, change)

    def trim(self, count: int) -> None:
        """Forget all but the last changes."""
        if len(self.changes) > count:
            del self.changes[:-count]
            self.complete_ns = max(self.complete_ns, self.changes[0].time_ns)


class ResultTrack(Track):
    """What has been published for a calculated tag."""

    def __init__(self) -> None:
        super().__init__()
        self.live: Change | None = None  # the last live change
        self.sent: ValueAndQuality | None = None  # the last result, live or late
        self.first_state: Change | None = None  # after a start; servers send it with the gateway's time
        self.counted: Final = Track()  # the states that tags with a memory have seen
        self.uncounted_ns: int | None = None  # they may lack late results from this time on

    def had(self, state: ValueAndQuality, time_ns: int) -> bool:
        """Return whether a state is known to have been in effect at a time."""
        shown = self.at(time_ns) if time_ns >= self.complete_ns else None
        return shown is not None and shown.state == state

    def was_out_at(self, time_ns: int) -> bool:
        """Return whether the live result was that of an outage at a time."""
        earlier = (self.changes[index] for index in range(self.index_at(time_ns), -1, -1))
        live = next((change for change in earlier if not change.is_late), None)
        return live is None or bool(live.state[1] & OUTAGE)

    def add(self, change: Change) -> None:
        """Record a result."""
        is_repeat = self.live is not None and change.state == self.live.state == self.sent
        if change.is_late or not is_repeat or self.changes[-1].state != change.state:
            self.insert(change)
            self.sent = change.state
            if not change.is_late:
                self.live = change
                self.count(change)

    def count(self, change: Change) -> None:
        """Record that tags with a memory have seen a state last."""
        seen = self.counted.changes
        if isinstance(change.state[0], bool) and (not seen or seen[-1].state[0] != change.state[0]):
            seen.append(change._replace(time_ns=max(change.time_ns, seen[-1].time_ns)) if seen else change)

    def trim(self, count: int) -> None:
        """Forget all but the last changes."""
        super().trim(count)
        self.counted.trim(count)


class InputTrack(Track):
    """The states of an input. The last one is its current state, or the one before an outage."""

    def __init__(self, origin: Origin) -> None:
        super().__init__()
        self.origin = origin
        self.is_out = True  # it has not been read since an outage or the start
        self.returned_ns = 0  # when it was read again
        self._is_sampled = False  # its changes come without the device's time, so none is replayed

    def facts(self) -> list[bool]:
        """Return what `state_after` needs besides the changes. The first is `Origin.is_timed`."""
        return [self.origin.is_timed, self.origin.replays, self._is_sampled]

    def resume(self, facts: list[bool]) -> None:
        """Continue from the `facts` of the previous run."""
        _, replays, self._is_sampled = facts
        self.origin.replays |= replays

    def add_current(self, batch: Batch, row: int, column: int) -> Change | None:
        """Record a current value, and return it if it is an event."""
        change, changes, was_out = change_at(batch, row, column), self.changes, self.is_out
        is_new = not changes or changes[-1].state != change.state
        self.is_out = not change.is_event and bool(change.state[1] & OUTAGE)
        if self.is_out and self.origin.is_timed:
            return None
        if was_out and not self.is_out:
            self.returned_ns = batch.received_ns
        if change.is_event and self._is_event(batch, row, change, is_new=is_new):
            del changes[self.index_at(change.time_ns) + 1 :]
            self.add_event(change, batch.received_ns)
            return change
        is_untimed = batch.cause is BatchCause.EVENT and is_new and not was_out
        if batch.cause is BatchCause.CYCLIC or (is_untimed and not self.origin.sends_backlog_first):
            self._is_sampled = True
        if is_new or was_out != self.is_out or changes[-1].time_ns < self.complete_ns:
            changes.append(
                Change(max(batch.received_ns, changes[-1].time_ns if changes else 0), change.state)
            )
        return None

    def _is_event(self, batch: Batch, row: int, change: Change, *, is_new: bool) -> bool:
        if not (self.origin.is_timed and batch.kind is BatchKind.EVENT and batch.cause is BatchCause.EVENT):
            return False
        if item_at(batch.recurrence, row) is Recurrence.NEW:
            return True
        # the first value of a subscription has the time of its last change, which may be long ago
        return is_new and bool(self.changes) and change.time_ns >= self.changes[-1].time_ns

    def add_event(self, event: Change, received_ns: int) -> None:
        """Record an event, unless it repeats the last one of its time."""
        self._is_sampled = False
        is_in_order = self.origin.sends_backlog_first and event.time_quality == ARRIVAL_TIME
        if event.time_quality and not is_in_order:  # its order among the events of other tags is unknown
            self.lose(received_ns)
        before = self.at(event.time_ns)
        if before is None or before[:3] != event[:3]:
            self.insert(event)

    def add_repeat(self, event: Change, received_ns: int) -> None:
        """Record that the input has returned with an event from before its outage."""
        self.is_out, self.returned_ns = False, received_ns
        if not self.changes or self.changes[-1].time_ns < event.time_ns:
            self.changes.append(Change(event.time_ns, event.state))

    def lose(self, wall_ns: int) -> None:
        """Record that events up to this time may be missing."""
        self.complete_ns = max(self.complete_ns, wall_ns)

    def skip_to(self, time_ns: int) -> None:
        """Record that the events of an outage follow this time, because their own times are unknown."""
        if self.changes and self.changes[-1].time_ns >= self.complete_ns:
            self.insert(Change(time_ns, self.changes[-1].state))
        self.lose(time_ns)

    def state_after(self, index: int) -> ValueAndQuality | None:
        """Return the state between a change and the next one, or None if that is unknown."""
        changes = self.changes
        if not self.origin.replays or self._is_sampled or not changes:
            return None
        if index < 0:  # with nothing to replay after a start, the first response tells the state
            return None if self.complete_ns or changes[0].is_event else changes[0].state
        change = changes[index]
        if change.time_ns < self.complete_ns:
            return None
        if index + 1 == len(changes):
            return None if self.is_out else change.state
        following = changes[index + 1]  # a response that differs reveals a lost event
        return change.state if following.is_event or following.state == change.state else None

    def is_unchanged_since(self, time_ns: int) -> bool:
        """Return whether nothing suggests that the state at a time differed from the current one."""
        then = self.at(time_ns)
        if then is None:
            return self.origin.replays and len(self.changes) == 1 and not self.changes[0].is_event
        return then.state == self.changes[-1].state
