"""Alarms, events and event filters for the OPC UA server."""

from __future__ import annotations

import time
from collections.abc import Collection

from drivers.opcua import structures
from drivers.opcua.events.event import BASE, DEVICE_FAILURE, make_event
from drivers.opcua.wire.values import BuiltInType, NodeId, QualifiedName, Variant
from gateway.core.alarms import AlarmState, Fault
from tests.drivers.opcua.alarm_list import AlarmList
from tests.drivers.opcua.served import point

SERVER = NodeId(0, 2253)
FIELDS = ("EventType", "SourceName", "Message", "Severity")


def field(*names, kind=BASE, attribute=13):
    return structures.SimpleAttributeOperand(
        type_definition_id=kind,
        browse_path=[QualifiedName(0, name) for name in names],
        attribute_id=attribute,
    )


def literal(kind, value):
    return structures.LiteralOperand(value=Variant(kind, value))


def type_of(value):
    return literal(BuiltInType.NODE_ID, value)


def clause(*elements):
    return structures.ContentFilter(
        elements=[
            structures.ContentFilterElement(filter_operator=operator, filter_operands=list(operands))
            for operator, *operands in elements
        ]
    )


FAILURE = make_event(
    DEVICE_FAILURE, id_=b"1", source=point("pump"), name="pump 1", at_ns=0, message="no answer", severity=900
)

HIGH, SILENT = "plant/Ramp:high", "plant:silent"


def two_alarms() -> AlarmList:
    alarms = AlarmList(
        AlarmState(source="plant/Ramp", condition="high", limit=90.0),
        AlarmState(source="plant", condition="silent"),
        AlarmState(source="plant/Plain", condition="low", limit=1.0),
        now_ns=time.time_ns,
    )
    alarms.change(HIGH, is_active=True)
    alarms.change(SILENT, is_active=True)
    return alarms


DAY = 86_400 * 10**9


class Alarms:
    """Implements `ReportedAlarms`."""

    def __init__(self) -> None:
        self.sets: dict[tuple[str, str], list[str]] = {}

    def report(self, device: str, faults: Collection[Fault], *, part: str = "") -> None:
        self.sets[device, part] = [fault.text for fault in faults]

    def lost(self, device: str) -> None:
        raise AssertionError(device)
