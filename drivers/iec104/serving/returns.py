"""Decides which events are the return information of a client's command.

The events of IEC 60870-5 stations get the cause in their native flags, so that the journal has it. For all
others it is decided when they are sent.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

from drivers.iec104.serving.served import ServedObject
from drivers.iec104.wire.elements import STATE_MASK, Quality
from drivers.iec104.wire.terms import Cause
from gateway.core import quality as q
from gateway.core.batch import NATIVE_STATE_BITS, Batch, BatchCause, BatchKind, columns_of
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.reporting.batch_rows import expand_column, item_at, pack_column
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

_NEVER_NS: Final = 1 << 63
# by object: the commands whose events a group that is away still gets as return information
_REMEMBERED_MAX: Final = 16
_INVALID: Final = int(Quality.IV)


class Commanded:
    """A command for one object. Its changes from `since_ns` on are return information, up to `state`."""

    def __init__(self, state: int | None, since_ns: int) -> None:
        """`state` is the commanded SPI or DPI. Without one, only the first change is return information."""
        self.state: Final = state
        self.since_ns: Final = since_ns
        self.until_ns = _NEVER_NS
        self.last_records: Final[dict[object, tuple[int, int]]] = {}  # by group: the record with the end

    def is_reached(self, element: object) -> bool:
        """Return whether the first element of an object shows the end of the command."""
        return self.state is None or (
            isinstance(element, int) and element & (STATE_MASK | _INVALID) == self.state
        )


class _CauseRecorder:
    """Watches the values of a station while a command lasts, and gives its return information the cause."""

    def __init__(self, served: ServedObject, commanded: Commanded, snapshot: Snapshot) -> None:
        self._served: Final = served
        self._commanded: Final = commanded
        self._snapshot: Final = snapshot

    def __call__(self, batch: Batch) -> None:
        is_over = batch.monotonic_ns >= self._commanded.until_ns
        if is_over or (batch.monotonic_ns >= self._commanded.since_ns and self._record(batch)):
            self._snapshot.watchers = tuple(item for item in self._snapshot.watchers if item is not self)

    def _record(self, batch: Batch) -> bool:
        """Mark the rows that lack a cause of the station, and return whether the state is reached."""
        served = self._served
        for row, column in enumerate(columns_of(batch)):
            if column != served.column or (quality := item_at(batch.quality, row)) & q.BAD:
                continue
            flags = item_at(batch.native, row) or 0
            is_event = batch.kind is BatchKind.EVENT and batch.cause is BatchCause.EVENT
            if is_event and not quality & q.STALE and not flags >> NATIVE_STATE_BITS:
                native = list(expand_column(batch.native, len(batch.values)))
                native[row] = flags | Cause.RETURN_REMOTE << NATIVE_STATE_BITS
                batch.native = pack_column(native)
            elements = served.elements(served.event_type, batch.values[row], quality, flags)
            if self._commanded.is_reached(elements[0]):
                return True
        return False


class Returns:
    """The recent commands of all clients of a server. Times are monotonic."""

    def __init__(self) -> None:
        self.look: SnapshotGetter | None = None  # the live values
        self._commands: Final[dict[tuple[int, int], deque[Commanded]]] = {}  # newest first
        # by command that a switch has not completed: its tag, and whether it has the commanded state now
        self.travelling: Final[dict[Commanded, tuple[str, Callable[[], bool]]]] = {}
        self._open = 0
        self._until_ns = 0  # the latest end of the others

    def begin(self, served: ServedObject, state: int | None, now_ns: int) -> Commanded:
        """Record a command before it is sent, because its change may precede its confirmation."""
        commands = self._commands.setdefault(
            (served.common_address, served.address), deque(maxlen=_REMEMBERED_MAX)
        )
        commands.appendleft(commanded := Commanded(state, now_ns))
        self._open += 1
        if served.has_native and not served.is_command_only and self.look is not None:
            snapshot = self.look(served.layout)
            snapshot.watchers += (_CauseRecorder(served, commanded, snapshot),)
        return commanded

    def confirm(self, served: ServedObject, commanded: Commanded) -> None:
        """End the object's earlier commands, because its device has accepted this one."""
        for item in self._commands[served.common_address, served.address]:
            if item.since_ns < commanded.since_ns:
                item.until_ns = min(item.until_ns, commanded.since_ns)

    def end(self, commanded: Commanded, until_ns: int) -> None:
        """Set the time from which a command causes no change any more. Call it once for each `begin`."""
        commanded.until_ns = min(commanded.until_ns, until_ns)
        self._open -= 1
        self._until_ns = max(self._until_ns, until_ns)

    def may_be_in(self, batch: Batch) -> bool:
        """Return whether a batch may hold return information."""
        return bool(self._open) or batch.monotonic_ns < self._until_ns

    def is_return(
        self, served: ServedObject, element: object, batch: Batch, *, group: object, ended: set[Commanded]
    ) -> bool:
        """Return whether a change is return information. Each `group` must ask in the order of the events.

        `ended` starts empty for each batch.
        """
        commands = self._commands.get((served.common_address, served.address), ())
        at_ns = batch.monotonic_ns
        commanded = next((item for item in commands if item.since_ns <= at_ns < item.until_ns), None)
        if commanded is None or commanded in ended:
            return False
        record = batch.epoch, batch.seq
        if record > commanded.last_records.get(group, record):
            return False
        if commanded.is_reached(element):
            commanded.last_records[group] = record
            ended.add(commanded)
        return True
