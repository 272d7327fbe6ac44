"""Receives the PDOs that a node sends: decodes their values, and tracks how long they stay valid."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Final

from drivers.can.canopen.pdo import Pdo, pdo_to_message
from drivers.can.canopen.plan import ObjectTag
from drivers.can.missing import UNKNOWN_CYCLE_NS, MissingMessages, Timing, WatchedMessage
from drivers.can.protocol import Readings, Receive
from drivers.can.signals.decoding import Decoder, compile_decoder
from drivers.can.wire.canopen.data_types import DataType
from drivers.can.wire.frame import Frame
from gateway.core import quality as q
from gateway.core.clock import Clock
from gateway.core.point import Value
from gateway.core.quality import Quality

FRESH_NS: Final = 100_000_000  # a PDO replaces polling for at least this long
_NEVER_NS: Final = -(1 << 62)


class _Received:
    """The decoder and last values of one PDO that contains tags."""

    def __init__(self, pdo: Pdo, decode: Decoder, columns: Sequence[int]) -> None:
        self.pdo: Final = pdo
        self.decode: Final = decode
        self.columns: Final = tuple(columns)
        self.last_ns = _NEVER_NS  # monotonic
        self.time_ns = 0  # wall-clock time of the last frame
        self.watched: WatchedMessage | None = None  # None if SDO polling fills the gaps
        self.values: Sequence[Value] = ()
        self.quality: Sequence[Quality] | Quality = q.GOOD


class ReceivedPdos:
    """The PDOs that the gateway receives from one node."""

    def __init__(self, tags: Sequence[ObjectTag], readings: Readings, clock: Clock) -> None:
        self._tags: Final = tuple(tags)
        self._readings: Final = readings
        self._clock: Final = clock
        self._by_column: dict[int, _Received] = {}
        self._by_identifier: dict[int, _Received] = {}
        self.is_ignored = False  # set while the node is offline

    def use(self, pdos: Iterable[Pdo]) -> None:
        """Set the PDOs that the node sends from now on."""
        types: dict[tuple[int, int], DataType] = {tag.place: tag.data_type for tag in self._tags}
        self._by_column, self._by_identifier = {}, {}
        for pdo in pdos:
            message, names = pdo_to_message(pdo, types.get)
            tags = [tag for tag in self._tags if tag.place in names and tag.column not in self._by_column]
            if not tags:
                continue
            kinds = [
                tag.type if tag.exceeds_float else message.by_name[names[tag.place]].type for tag in tags
            ]
            decode = compile_decoder(message, [names[tag.place] for tag in tags], kinds)
            received = _Received(pdo, decode, [tag.column for tag in tags])
            self._by_identifier[pdo.identifier] = received
            self._by_column.update(dict.fromkeys(received.columns, received))

    def watch(self, device: str, missing: MissingMessages) -> None:
        """Watch the current PDOs, so that they are reported when they stop.

        The node's timers may differ from its EDS.
        """
        for received in self._by_identifier.values():
            pdo = received.pdo
            timing = Timing(assumed_ns=pdo.timer_ns or (UNKNOWN_CYCLE_NS if pdo.is_cyclic else 0))
            received.watched = missing.watch(device, self._readings, received.columns, timing)

    def receiver(self, identifier: int) -> Receive | None:
        """Return the handler for the PDO with this identifier, or None."""
        received = self._by_identifier.get(identifier)
        return None if received is None else partial(self._receive, received)

    def has(self, tag: ObjectTag) -> bool:
        """Return whether a PDO carries this tag."""
        return tag.column in self._by_column

    def is_fresh(self, tag: ObjectTag, period_ns: int, now_ns: int) -> bool:
        """Return whether a PDO delivered this tag within the last two periods, so that it need
        not be polled.
        """
        received = self._by_column.get(tag.column)
        return received is not None and now_ns - received.last_ns < max(2 * period_ns, FRESH_NS)

    def last(self, tag: ObjectTag) -> Value:
        """Return a tag's value from the last PDO, or None if none has arrived."""
        received = self._by_column.get(tag.column)
        if received is None or not received.values:
            return None
        return received.values[received.columns.index(tag.column)]

    def confirm(self) -> None:
        """Refresh the values of PDOs that are sent on change, because the node is alive and has sent no
        change.
        """
        for received in self._by_identifier.values():
            is_periodic = received.pdo.is_cyclic or (received.watched and received.watched.is_periodic)
            if not is_periodic and received.last_ns != _NEVER_NS:
                self._readings.accept(received.columns, received.values, received.quality, received.time_ns)

    def end(self, quality: Quality) -> None:
        """Set the quality of all PDO values, because the node has stopped sending PDOs."""
        self.invalidate()
        for received in self._by_identifier.values():
            self._readings.mark(received.columns, quality)

    def invalidate(self) -> None:
        """Discard the last PDOs, because changes may be missed from now on."""
        for received in self._by_identifier.values():
            received.last_ns = _NEVER_NS
            if received.watched is not None:
                received.watched.suspend()

    def _receive(self, received: _Received, frame: Frame) -> None:
        if self.is_ignored:
            return
        _, data, received.time_ns = frame
        if received.watched is not None:
            received.watched.data = data
        received.values, received.quality = received.decode(data)
        received.last_ns = self._clock.monotonic_ns()
        self._readings.accept(received.columns, received.values, received.quality, frame[2])
