"""Orders a tag's notifications against the reads that were passed on before they arrived. No I/O."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

from drivers.opcua.client.span import Mark, mark_of
from drivers.opcua.wire.values import DataValue

_READS_KEPT: Final = 1000  # the sample of a read that is forgotten is passed on again, as history


class Sorted(NamedTuple):
    """The samples of one message, without those that were passed on before."""

    late: list[DataValue]  # changes that a read has overtaken
    current: list[DataValue]
    has_caught_up: bool


class ReadLead:
    """The state of a monitored tag whose current value comes from a read.

    Suppose that the server samples 200, the gateway writes and reads 300, and then the 200 is published.
    Only a later timestamp shows that a sample is newer than the read. An earlier one proves nothing, because
    the clock may have been set back, so another read decides.
    """

    def __init__(self, notified: DataValue | None) -> None:
        self.notified = notified  # the subscription's last sample
        self.outrun: DataValue | None = None  # a read that is older than all further samples
        self._reads: Final[deque[tuple[Mark, int]]] = deque(maxlen=_READS_KEPT)

    def record_read(self, data: DataValue) -> None:
        """Note a change that a read passes on, so that its sample is not passed on again."""
        self._reads.append(_identity(data))

    def needs_check(self, samples: Sequence[DataValue], read: DataValue) -> bool:
        """Return whether only another read can tell if the last sample is newer than `read`."""
        return self._first_newer(samples, read) is None and not is_within(0.0, samples[-1], read)

    def sort(
        self, samples: Sequence[DataValue], read: DataValue, check: DataValue | None, deadband: float
    ) -> Sorted:
        """Sort the samples of a message. `read` is the current value, and `check` was read after they came.

        If `check` is needed but missing, the samples count as current, except repeated ones.
        """
        first, last = self._first_newer(samples, read), samples[-1]
        if first is not None:
            is_known = is_within(0.0, samples[first], read)
            return Sorted(self._unseen(samples[:first]), [*samples[first + is_known :]], has_caught_up=True)
        if is_within(0.0, last, read):
            late = self._unseen(samples[:-1])
            return Sorted(late, _restated(last, late), has_caught_up=True)
        if check is None:
            unseen = self._unseen(samples)
            return Sorted([], unseen, has_caught_up=bool(unseen))
        if is_within(0.0, check, read):
            late = self._unseen(samples)
            return Sorted(late, _restated(check, late), has_caught_up=False)
        is_older = self._is_repeat(last) or 0 < _time(last) < _time(read) <= _time(check)
        known = [index for index, data in enumerate(samples) if is_within(0.0, data, read)]
        if known and not is_older:  # the subscription has sampled the read's value, and moved on
            return Sorted(self._unseen(samples[: known[-1]]), [*samples[known[-1] + 1 :]], has_caught_up=True)
        if not is_within(deadband, check, last):  # it has changed again, so another sample follows
            return Sorted(self._unseen(samples), [], has_caught_up=False)
        if is_older:  # the value has returned
            return Sorted(self._unseen(samples), [check], has_caught_up=True)
        return Sorted(self._unseen(samples[:-1]), [last], has_caught_up=True)

    def _first_newer(self, samples: Sequence[DataValue], read: DataValue) -> int | None:
        if read is self.outrun:
            return 0
        if not _time(read) or _time(read) < _time(self.notified):  # the clock was set back
            return None
        return next((index for index, data in enumerate(samples) if _time(data) > _time(read)), None)

    def _is_repeat(self, data: DataValue) -> bool:
        """node-opcua sends a tag's last sample again when its subscription is resumed."""
        return self.notified is not None and _identity(data) == _identity(self.notified)

    def _unseen(self, samples: Sequence[DataValue]) -> list[DataValue]:
        """Record these samples as notified, and return those that have not been passed on yet."""
        unseen = []
        for data in samples:
            if self._is_repeat(data):
                continue
            self.notified = data
            if (identity := _identity(data)) not in self._reads:
                unseen.append(data)
                continue
            while self._reads.popleft() != identity:  # the server did not sample the earlier ones
                pass
        return unseen


def _restated(current: DataValue, late: Sequence[DataValue]) -> list[DataValue]:
    """Repeat the current value after late ones without a timestamp, which get the time of their arrival."""
    return [] if all(map(_time, late)) else [current]


def _time(data: DataValue | None) -> int:
    return 0 if data is None else data.source_time_ns or 0


def _identity(data: DataValue) -> tuple[Mark, int]:
    return mark_of(data), data.status


def is_within(deadband: float, data: DataValue, last: DataValue | None) -> bool:
    """Return whether two values have the same status, and differ by at most `deadband`."""
    if last is None or data.status != last.status:
        return False
    new, old = data.content, last.content
    if isinstance(new, int | float) and isinstance(old, int | float):
        return abs(new - old) <= deadband or repr(new) == repr(old)  # NaN and infinity
    return data.value == last.value
