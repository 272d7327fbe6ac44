"""An OPC UA event, represented by the fields of its type."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from drivers.opcua.wire.values import BuiltInType, LocalizedText, NodeId, Variant

BASE: Final = NodeId(0, 2041)
AUDIT_WRITE: Final = NodeId(0, 2100)
SYSTEM: Final = NodeId(0, 2130)
DEVICE_FAILURE: Final = NodeId(0, 2131)
MODEL_CHANGE: Final = NodeId(0, 2132)
QUEUE_OVERFLOW: Final = NodeId(0, 3035)
REFRESH_START: Final = NodeId(0, 2787)
REFRESH_END: Final = NodeId(0, 2788)
REFRESH_REQUIRED: Final = NodeId(0, 2789)


class Event(msgspec.Struct, frozen=True):
    """An event and its fields, keyed by browse path.

    `origin` is the device that it concerns, or empty for the gateway itself. `condition` is the node whose
    state it reports, or None for an event without state.
    """

    type: NodeId
    origin: str
    fields: Mapping[str, Variant]
    condition: NodeId | None = None


def make_event(
    type_: NodeId,
    *,
    id_: bytes,
    source: NodeId,
    name: str,
    origin: str = "",
    at_ns: int,
    message: str,
    severity: int,
    **more: Variant,
) -> Event:
    """Create an event with the BaseEventType fields (Part 5, 6.4.2).

    `severity` is from 1 to 1000, the most severe.
    """
    return Event(
        type_,
        origin,
        {
            "EventId": Variant(BuiltInType.BYTE_STRING, id_),
            "EventType": Variant(BuiltInType.NODE_ID, type_),
            "SourceNode": Variant(BuiltInType.NODE_ID, source),
            "SourceName": Variant(BuiltInType.STRING, name),
            "Time": Variant(BuiltInType.DATE_TIME, at_ns),
            "ReceiveTime": Variant(BuiltInType.DATE_TIME, at_ns),
            "Message": Variant(BuiltInType.LOCALIZED_TEXT, LocalizedText(message)),
            "Severity": Variant(BuiltInType.UINT16, severity),
            **more,
        },
    )
