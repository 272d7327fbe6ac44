"""Tags for the faults that one device reports, including events when a fault appears or clears."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Final

from drivers.can.j1939.address import FaultAddress
from drivers.can.j1939.parameters import common_parameters
from drivers.can.missing import WatchedMessage
from drivers.can.protocol import Readings
from drivers.can.wire.frame import Frame
from drivers.can.wire.j1939.trouble_codes import (
    FaultReport,
    SpnVersion,
    TroubleCode,
    failure_mode,
    parse,
)
from gateway.core import quality as q
from gateway.core.alarms import AlarmPriority, Fault
from gateway.core.point import Value
from gateway.core.quality import Quality

_SEVERE: Final = frozenset({0, 1})  # FMI values marked "most severe"
_LEAST_SEVERE: Final = frozenset({15, 17})  # FMI values marked "least severe"

Report = Callable[[Collection[Fault]], None]


class FaultTags:
    """The DM1 or DM2 tags of one device. All faults in the first report after startup count as new."""

    def __init__(
        self,
        tags: Sequence[tuple[int, FaultAddress]],
        readings: Readings,
        *,
        with_faults: WatchedMessage,
        without_faults: WatchedMessage,
        text_columns: Collection[int],
        old_version: SpnVersion,
        report: Report | None,
        on_old_code: Callable[[], None],
    ) -> None:
        """`report` is called with all active faults, for the gateway's alarms.

        `on_old_code` is called for each message with a code that depends on `old_version`.

        DM1 is sent every second while there are faults (J1939-73 §5.7.1). Only some devices repeat it when
        there are none, so the two cases have separate timeouts.
        """
        self.malformed = 0
        self._state: Final = [(column, address) for column, address in tags if address.part != "change"]
        self._changes: Final = [column for column, address in tags if address.part == "change"]
        self._text_columns: Final = text_columns
        self._readings: Final = readings
        self._with_faults: Final = with_faults
        self._without_faults: Final = without_faults
        self._old_version: Final[SpnVersion] = old_version
        self._report: Final = report
        self._on_old_code: Final = on_old_code
        self._last: FaultReport | None = None
        self.suspend()

    def suspend(self) -> None:
        """Stop expecting the message until it arrives again."""
        self._with_faults.suspend()
        self._without_faults.suspend()

    def receive(self, frame: Frame) -> None:
        """Update the tags from one complete DM1 or DM2 message."""
        _identifier, data, time_ns = frame
        report = parse(data, old_version=self._old_version)
        if report is None:
            self.malformed += 1
            return
        if any(code.is_old for code in report.codes):
            self._on_old_code()
        (self._without_faults if report.codes else self._with_faults).suspend()
        (self._with_faults if report.codes else self._without_faults).data = data
        before, self._last = self._last, report
        values, quality = self._tag_values(report)
        old = None if before is None else self._tag_values(before)[0]
        is_new = [old is None or value != old[index] for index, value in enumerate(values)]
        for is_event, publish in ((True, self._readings.event), (False, self._readings.accept)):
            indexes = [index for index, changed in enumerate(is_new) if changed is is_event]
            if indexes:
                columns = [self._state[index][0] for index in indexes]
                publish(
                    columns,
                    [values[index] for index in indexes],
                    [quality[index] for index in indexes],
                    time_ns,
                )
        self._publish_changes(before.codes if before else (), report.codes, time_ns)
        # report every time: the alarms may have dropped the device in the meantime
        if self._report is not None:
            is_stop = report.lamps["red_stop"] not in (None, "off")
            self._report([_fault(code, is_stop=is_stop, of=len(report.codes)) for code in report.codes])

    def _tag_values(self, report: FaultReport) -> tuple[list[Value], list[Quality]]:
        values = [
            _texts(report) if column in self._text_columns else _value(address, report)
            for column, address in self._state
        ]
        return values, [q.BAD | q.INVALID if value is None else q.GOOD for value in values]

    def _publish_changes(
        self, before: Sequence[TroubleCode], now: Sequence[TroubleCode], time_ns: int
    ) -> None:
        if not self._changes:
            return
        old, new = {code.key: code for code in before}, {code.key: code for code in now}
        changes = [(code, False) for key, code in old.items() if key not in new]
        changes += [(code, True) for key, code in new.items() if key not in old]
        for code, is_active in changes:
            change: dict[str, Value] = {"active": is_active, **as_structure(code)}
            self._readings.event(self._changes, [change] * len(self._changes), q.GOOD, time_ns)


def as_structure(code: TroubleCode) -> dict[str, Value]:
    """Convert a trouble code to the structure used as a tag value."""
    return {
        "spn": code.spn,
        "fmi": code.fmi,
        "count": code.count,
        "conversion_method": int(code.is_old),
        "text": fault_text(code),
    }


def fault_text(code: TroubleCode) -> str:
    """Describe a trouble code, such as `Engine, oil pressure: below normal, most severe`.

    The SPN number is used if the parameter's name is unknown.
    """
    parameter = common_parameters().by_spn.get(code.spn)
    name = f"SPN {code.spn}" if parameter is None else parameter[1].comment
    return f"{name}: {failure_mode(code.fmi)}"


def _texts(report: FaultReport) -> Value:
    return [f"spn {code.spn} fmi {code.fmi}: {fault_text(code)}" for code in report.codes]


def _value(address: FaultAddress, report: FaultReport) -> Value:
    if address.part == "list":
        return [as_structure(code) for code in report.codes]
    if address.part == "count":
        return len(report.codes)
    if address.part == "lamps":
        return dict(report.lamps)
    if address.part == "fault":
        return any(code.key == (address.spn, address.fmi) for code in report.codes)
    lamp = report.lamps[address.part]
    return None if lamp is None else lamp != "off"


def _fault(code: TroubleCode, *, is_stop: bool, of: int) -> Fault:
    if is_stop and (code.fmi in _SEVERE or of == 1):
        priority = AlarmPriority.URGENT
    elif code.fmi in _SEVERE:
        priority = AlarmPriority.HIGH
    else:
        priority = AlarmPriority.LOW if code.fmi in _LEAST_SEVERE else AlarmPriority.MEDIUM
    return Fault(
        code=f"spn {code.spn} fmi {code.fmi}", text=fault_text(code), priority=priority, value=code.count
    )
