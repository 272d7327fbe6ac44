"""Map an alarm to an OPC UA condition: its type and its event fields (Part 9, 5.5 to 5.8)."""

from __future__ import annotations

import hashlib
from typing import Final

from drivers.opcua.events.event import Event, make_event
from drivers.opcua.nodes.node import text_variant
from drivers.opcua.nodes.point_nodes import gateway_node_id
from drivers.opcua.quality import quality_to_status
from drivers.opcua.wire.standard_ids import SERVER
from drivers.opcua.wire.values import NULL_NODE_ID, NULL_VARIANT, BuiltInType, NodeId, Variant
from gateway.core.alarms import FLOOD, SILENT, AlarmPriority, AlarmState

CONDITION: Final = NodeId(0, 2782)
LEVEL: Final = NodeId(0, 9482)  # ExclusiveLevelAlarmType
RATE_OF_CHANGE: Final = NodeId(0, 9623)
OFF_NORMAL: Final = NodeId(0, 10637)
SYSTEM_OFF_NORMAL: Final = NodeId(0, 11753)  # the type prescribed for a device that does not respond (5.14.2)
INSTRUMENT_DIAGNOSTIC: Final = NodeId(0, 18347)  # a fault that the device itself reports

_PROCESS_CLASS: Final = NodeId(0, 11164), "ProcessConditionClassType"
_CLASSES: Final = {
    INSTRUMENT_DIAGNOSTIC: (NodeId(0, 11165), "MaintenanceConditionClassType"),
    SYSTEM_OFF_NORMAL: (NodeId(0, 11166), "SystemConditionClassType"),
}

UNSHELVED: Final = NodeId(0, 2930), "Unshelved"
TIMED_SHELVED: Final = NodeId(0, 2932), "TimedShelved"
ONE_SHOT_SHELVED: Final = NodeId(0, 2933), "OneShotShelved"

_SEVERITIES: Final = {
    AlarmPriority.LOW: 200,
    AlarmPriority.MEDIUM: 500,
    AlarmPriority.HIGH: 700,
    AlarmPriority.URGENT: 900,
}
_LIMITS: Final = {  # per condition: the limit field, and the node and name of its limit state
    "high_high": ("HighHighLimit", NodeId(0, 9329), "HighHigh"),
    "high": ("HighLimit", NodeId(0, 9331), "High"),
    "low": ("LowLimit", NodeId(0, 9333), "Low"),
    "low_low": ("LowLowLimit", NodeId(0, 9335), "LowLow"),
    "rate": ("HighLimit", NodeId(0, 9331), "High"),
}
_TYPES: Final = dict.fromkeys(_LIMITS, LEVEL) | {
    "rate": RATE_OF_CHANGE,
    "state": OFF_NORMAL,
    SILENT: SYSTEM_OFF_NORMAL,
    FLOOD: SYSTEM_OFF_NORMAL,
}
_ID_PART_SIZE: Final = 8  # bytes in each half of an EventId


def condition_type(state: AlarmState) -> NodeId:
    """Return the condition type of an alarm's node and events."""
    return _TYPES.get(state.condition, INSTRUMENT_DIAGNOSTIC)


def device_of(state: AlarmState) -> str:
    """Return the alarm's device, or an empty string for an alarm about the gateway itself."""
    return "" if state.condition == FLOOD else state.device


def source_of(state: AlarmState) -> NodeId:
    """Return the alarm's source node: a tag, a device or the server."""
    return SERVER if state.condition == FLOOD else gateway_node_id(state.source)


def event_id(state: AlarmState) -> bytes:
    """Return the EventId of the alarm's latest change.

    It stays the same across restarts and when it is resent.
    """
    return state.sequence.to_bytes(_ID_PART_SIZE, "big") + _digest(state.name)


def event_sequence_number(state: AlarmState, id_: bytes) -> int | None:
    """Return the sequence number in an EventId, or None if it belongs to another alarm or
    precedes the onset.
    """
    if len(id_) != 2 * _ID_PART_SIZE or id_[_ID_PART_SIZE:] != _digest(state.name):
        return None
    sequence = int.from_bytes(id_[:_ID_PART_SIZE], "big")
    return sequence if state.onset_sequence <= sequence <= state.sequence else None


def _digest(name: str) -> bytes:
    return hashlib.blake2b(name.encode(), digest_size=_ID_PART_SIZE).digest()


def condition_event(state: AlarmState, now_ns: int) -> Event:
    """Return the event for the alarm's latest change. `now_ns` is wall-clock time."""
    severity = _SEVERITIES[state.priority]
    event = make_event(
        condition_type(state),
        id_=event_id(state),
        source=source_of(state),
        name=state.source,
        origin=device_of(state),
        at_ns=state.changed_ns or now_ns,
        message=state.text or f"{state.source} {state.condition}",
        severity=severity,
        **_fields(state, severity, now_ns),
    )
    return Event(event.type, event.origin, event.fields, condition=gateway_node_id(state.name))


def _two_state(name: str, no: str, yes: str) -> tuple[dict[str, Variant], dict[str, Variant]]:
    """Return the fields of a TwoStateVariable for false and for true.

    Precomputed, because an alarm has many.
    """
    states = [
        {name: text_variant(text), f"{name}/Id": Variant(BuiltInType.BOOLEAN, is_true)}
        for is_true, text in ((False, no), (True, yes))
    ]
    return states[0], states[1]


_BOOLEAN: Final = (Variant(BuiltInType.BOOLEAN, False), Variant(BuiltInType.BOOLEAN, True))
_ACKED: Final = _two_state("AckedState", "Unacknowledged", "Acknowledged")
_CONFIRMED: Final = _two_state("ConfirmedState", "Unconfirmed", "Confirmed")
_ACTIVE: Final = _two_state("ActiveState", "Inactive", "Active")
_SUPPRESSED: Final = _two_state("SuppressedState", "Unsuppressed", "Suppressed")
_OUT_OF_SERVICE: Final = _two_state("OutOfServiceState", "In Service", "Out of Service")
_LATCHED: Final = _two_state("LatchedState", "Unlatched", "Latched")
_NO_NODE: Final = Variant(BuiltInType.NODE_ID, NULL_NODE_ID)
_COMMON_FIELDS: Final = {  # fields that are the same for all alarms
    **_two_state("EnabledState", "Disabled", "Enabled")[True],
    "BranchId": _NO_NODE,  # condition branches are not supported
    "ConditionSubClassId": Variant(BuiltInType.NODE_ID, []),
    "ConditionSubClassName": Variant(BuiltInType.LOCALIZED_TEXT, []),
}


def _fields(state: AlarmState, severity: int, now_ns: int) -> dict[str, Variant]:
    changed = Variant(BuiltInType.DATE_TIME, state.changed_ns or None)
    kind, class_name = _CLASSES.get(condition_type(state), _PROCESS_CLASS)
    fields = {
        **_COMMON_FIELDS,
        "ConditionClassId": Variant(BuiltInType.NODE_ID, kind),
        "ConditionClassName": text_variant(class_name),
        "ConditionName": Variant(BuiltInType.STRING, state.name.partition("/")[2] or state.name),
        "Retain": _BOOLEAN[state.is_retained],
        "Quality": Variant(BuiltInType.STATUS_CODE, quality_to_status(state.quality)),
        "Quality/SourceTimestamp": Variant(BuiltInType.DATE_TIME, state.source_time_ns),
        "LastSeverity": Variant(BuiltInType.UINT16, severity),  # an alarm's priority never changes
        "LastSeverity/SourceTimestamp": changed,
        "Comment": text_variant(state.comment or None),
        "Comment/SourceTimestamp": changed,
        "ClientUserId": Variant(BuiltInType.STRING, state.comment_by or state.changed_by),
        **_ACKED[state.is_acknowledged],
        **_CONFIRMED[state.is_confirmed],
        **_ACTIVE[state.is_active],
        "InputNode": Variant(BuiltInType.NODE_ID, gateway_node_id(state.source))
        if "/" in state.source
        else _NO_NODE,
        "SuppressedOrShelved": _BOOLEAN[state.is_silenced],
        **_SUPPRESSED[state.is_suppressed],
        **_OUT_OF_SERVICE[state.is_out_of_service],
        **_LATCHED[state.is_latched],
        "FirstInGroupFlag": _BOOLEAN[state.is_first_out],
        **_shelving(state, now_ns),
    }
    if state.is_active:
        fields["ActiveState/TransitionTime"] = Variant(BuiltInType.DATE_TIME, state.onset_ns)
    if state.condition in _LIMITS:
        fields |= _limit(state)
    else:
        fields["NormalState"] = _NO_NODE  # no node holds the normal state
    return fields


def _shelving(state: AlarmState, now_ns: int) -> dict[str, Variant]:
    until_ns = state.shelved_until_ns
    shelved = ONE_SHOT_SHELVED if state.is_shelved_once else TIMED_SHELVED
    node, name = UNSHELVED if until_ns is None else shelved
    left_ns = 0 if until_ns is None else max(until_ns - now_ns, 0)
    return {
        "ShelvingState/CurrentState": text_variant(name),
        "ShelvingState/CurrentState/Id": Variant(BuiltInType.NODE_ID, node),
        "ShelvingState/UnshelveTime": Variant(BuiltInType.DOUBLE, left_ns / 1e6),
    }


def _limit(state: AlarmState) -> dict[str, Variant]:
    """Return the limit and the LimitState fields.

    The state is null while the alarm is inactive (5.8.19.3).
    """
    field, node, name = _LIMITS[state.condition]
    is_active = state.is_active
    fields = {
        "LimitState/CurrentState": text_variant(name) if is_active else NULL_VARIANT,
        "LimitState/CurrentState/Id": Variant(BuiltInType.NODE_ID, node) if is_active else NULL_VARIANT,
    }
    if state.limit is not None:
        fields[field] = Variant(BuiltInType.DOUBLE, float(state.limit))
    return fields
