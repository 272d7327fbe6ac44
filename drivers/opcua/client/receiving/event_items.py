"""Request events from a server, and convert each to a structured value with the fields that
its tag selects.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any, Final

from asyncua import ua

from drivers.opcua.client.addressing.nodes import NodeFinder
from drivers.opcua.client.connection.session import ServerSession
from drivers.opcua.client.items import Item
from drivers.opcua.wire.values import BuiltInType, DataValue, NodeId, Variant
from gateway.core.errors import LinkError

BASE_EVENT: Final = 2041
CONDITION_TYPE: Final = 2782
CONDITION_REFRESH: Final = 3875
_STANDARD_FIELDS: Final = ("EventId", "Time", "EventType")  # always selected, before the tag's own fields
_OVERFLOW: Final = NodeId(0, 3035)  # EventQueueOverflowEventType
# RefreshStartEventType and RefreshEndEventType
_REFRESH_MARKERS: Final = frozenset({NodeId(0, 2787), NodeId(0, 2788)})


def event_filter(item: Item, finder: NodeFinder) -> ua.EventFilter:
    """Return a filter that selects a tag's fields from all events of its node.

    Raises UnknownNodeError if a field's namespace does not exist on the server.
    """
    clauses = [_clause([ua.QualifiedName(name, 0)]) for name in _STANDARD_FIELDS]
    for field in item.events:
        namespace = field.namespace if field.uri is None else finder.namespace(field.uri)
        clauses.append(_clause([ua.QualifiedName(name, namespace) for name in field.path]))
    return ua.EventFilter(SelectClauses=clauses)


def _clause(path: Sequence[ua.QualifiedName]) -> ua.SimpleAttributeOperand:
    return ua.SimpleAttributeOperand(
        TypeDefinitionId=ua.NodeId(BASE_EVENT, 0), BrowsePath=list(path), AttributeId=ua.AttributeIds.Value
    )


async def request_condition_refresh(session: ServerSession, subscription: int) -> None:
    """Call ConditionRefresh to receive alarms that are already active (Part 9, 5.5.7).

    Duplicates are dropped later.
    """
    request: Any = ua.CallRequest()
    call = ua.CallMethodRequest(
        ua.NodeId(CONDITION_TYPE, 0),
        ua.NodeId(CONDITION_REFRESH, 0),
        [ua.Variant(subscription, ua.VariantType.UInt32)],
    )
    request.Parameters.MethodsToCall = [call]
    with suppress(ua.UaStatusCodeError):  # a server without alarms does not have this method
        await session.send(request)


def convert_events(events: Iterable[tuple[Item, Any]]) -> tuple[list[tuple[Item, DataValue]], int]:
    """Return each event as a value with the event's time, and the number of queue overflow events.

    `events` contains pairs of a tag and an `EventFieldList` or `HistoryEventFieldList`.
    """
    values: list[tuple[Item, DataValue]] = []
    overflows = 0
    for item, event in events:
        if len(event.event_fields) != len(_STANDARD_FIELDS) + len(item.events):
            raise LinkError(
                f"an event has {len(event.event_fields)} fields, which does not match the requested fields"
            )
        identity, time, kind, *fields = event.event_fields
        if kind.value == _OVERFLOW:
            overflows += 1
        if kind.value == _OVERFLOW or kind.value in _REFRESH_MARKERS:
            continue
        value = Variant(BuiltInType.VARIANT, [identity, *fields])
        time_ns = time.value if time.type is BuiltInType.DATE_TIME and not time.is_array else None
        values.append((item, DataValue(value, 0, time_ns)))
    return values, overflows
