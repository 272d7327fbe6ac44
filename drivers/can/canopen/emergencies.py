"""Turns a node's emergency messages into tag events, and into a set of active faults for the alarms."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Final

from drivers.can.canopen.address import EmergencyPart
from drivers.can.protocol import Readings
from drivers.can.wire.canopen.emergency import (
    EmergencyMessage,
    describe_code,
    parse_emergency,
    register_bit,
)
from drivers.can.wire.frame import Frame
from gateway.core import quality as q
from gateway.core.alarms import Fault
from gateway.core.point import Value

FAULTS_MAX: Final = 64  # per node; the oldest is evicted


class Emergencies:
    """The active faults of one node.

    A node reports each new fault. It reports that faults have cleared with code 0 and its error register.
    """

    def __init__(
        self,
        tags: Sequence[tuple[int, EmergencyPart]],
        readings: Readings,
        report: Callable[[Collection[Fault]], None],
    ) -> None:
        self._columns: Final = tuple(column for column, _ in tags)
        self._parts: Final = tuple(part for _, part in tags)
        self._readings: Final = readings
        self._report: Final = report
        self._faults: dict[int, Fault] = {}  # by error code

    def receive(self, frame: Frame) -> None:
        """Handle an emergency frame."""
        message = parse_emergency(frame[1])
        if message is None:
            return
        if self._columns:
            self._readings.event(self._columns, self._values(message), q.GOOD, frame[2])
        self._update_faults(message)

    def set_polled_fault(self, message: EmergencyMessage, time_ns: int) -> None:
        """Replace the active faults with one that was read from the node, so that earlier faults are known
        too.
        """
        if self._columns:
            self._readings.accept(self._columns, self._values(message), q.GOOD, time_ns)
        self._faults.clear()
        self._update_faults(message)

    def _values(self, message: EmergencyMessage) -> list[Value]:
        return [getattr(message, part) for part in self._parts]

    def _update_faults(self, message: EmergencyMessage) -> None:
        if message.is_reset:
            still_active = {
                code: fault
                for code, fault in self._faults.items()
                if message.register >> register_bit(code) & 1
            }
            self._faults = still_active
        else:
            self._faults.pop(message.code, None)
            if len(self._faults) >= FAULTS_MAX:
                del self._faults[next(iter(self._faults))]
            self._faults[message.code] = Fault(
                code=f"emcy {message.code:04X}",
                text=describe_code(message.code),
                value=message.data.hex(" ") if any(message.data) else None,
            )
        self._report(tuple(self._faults.values()))
