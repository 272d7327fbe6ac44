"""Extracts orders from ORM^O01, OMG^O19 and OMI^O23 messages (HL7 v2, chapter 4, "Order Entry")."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, TypeAlias

from drivers.hl7.wire.message import Message, parse
from gateway.core.document import DocumentKind
from gateway.core.orders import OrderControl, OrderedStep

TYPES: Final = frozenset({"ORM^O01", "OMG^O19", "OMI^O23"})
CONTROLS: Final[Mapping[str, OrderControl]] = {
    "NW": OrderControl.ENTER,
    "RO": OrderControl.ENTER,  # replaces an order that RP has ended
    "XO": OrderControl.CHANGE,
    "XX": OrderControl.CHANGE,
    **dict.fromkeys(("CA", "OC", "CR", "DC", "OD", "DR", "RP", "RU"), OrderControl.CANCEL),
}
"""The action for each order control code (ORC-1, table 0119)."""
ENDED: Final[Mapping[str, OrderControl]] = {
    "CM": OrderControl.COMPLETE,
    "CA": OrderControl.CANCEL,
    "DC": OrderControl.CANCEL,
}
"""Order statuses (ORC-5, table 0038) with which a change or status message (SC) ends the order."""
STATUS: Final = "SC"
NUMBERS: Final = ("ORC-2", "OBR-2", "ORC-3", "OBR-3")  # the placer order number, or else the filler's
STUDY: Final = "ZDS"  # IHE: occurs once, after all orders of a message
_REPEATED: Final = ("OBR", "IPC")  # each further occurrence starts another step
_Segments: TypeAlias = dict[str, tuple[str, ...]]


class OrderReader:
    """Reader that extracts the steps of orders from messages."""

    def __init__(self, kind: DocumentKind, part: Callable[[_Segments, Message], Any]) -> None:
        self._part: Final = part
        self._look: Final = kind.look
        names = ("MSH-9.1", "MSH-9.2", "MSH-4", "MSH-3", "ORC-1", "ORC-5", *NUMBERS)
        self._selects: Final = {name: kind.select(name) for name in names}

    def read(self, data: bytes) -> Sequence[OrderedStep]:
        """Return the order steps in a message. See `OrderKind.orders`."""
        first = self._look(data)
        if f"{self._text(first, 'MSH-9.1')}^{self._text(first, 'MSH-9.2')}" not in TYPES:
            return ()
        message = parse(data)
        steps = [self._part(segments, message) for segments in _steps(message)]
        if not steps:
            raise ValueError("found no ORC segment, expected one for each order")
        return [
            OrderedStep(control, self._order(part), part)
            for part in steps
            if (control := self._control(part)) is not None
        ]

    def _control(self, part: Any) -> OrderControl | None:
        """Return the action for an order, or None if it changes nothing."""
        code, ended = self._text(part, "ORC-1"), ENDED.get(self._text(part, "ORC-5"))
        if code == STATUS:
            return ended
        control = CONTROLS.get(code)
        if control is None:
            expected = ", ".join((*CONTROLS, STATUS))
            raise ValueError(f"found an unsupported order control code in ORC-1, expected {expected}")
        return ended if control is OrderControl.CHANGE and ended is not None else control

    def _order(self, part: Any) -> str:
        number = next(filter(None, (self._text(part, path) for path in NUMBERS)), "")
        if not number:
            raise ValueError("found neither ORC-2 nor ORC-3, expected an order number")
        return f"{self._text(part, 'MSH-4') or self._text(part, 'MSH-3')} {number}"

    def _text(self, part: Any, path: str) -> str:
        value = self._selects[path](part)
        return value if isinstance(value, str) else ""


def _steps(message: Message) -> Sequence[_Segments]:
    """Return the segments of each step. Segments before the first ORC apply to all steps."""
    header, steps = _Segments(), list[_Segments]()
    for segment in message.segments:
        name = segment[0]
        if name == "ORC":
            steps.append({name: segment})
        elif not steps:
            header.setdefault(name, segment)
        elif name in _REPEATED and name in steps[-1]:
            before = steps[-1]
            preceding = list(before)[: list(before).index(name)]
            steps.append({**{key: before[key] for key in preceding}, name: segment})
        else:
            steps[-1].setdefault(name, segment)
    studies = [step[STUDY] for step in steps if STUDY in step]
    shared = {STUDY: studies[0]} if len(studies) == 1 and STUDY in steps[-1] else {}
    return [{**header, **shared, **step} for step in steps]
