"""Monitored items for events: the client's event filter, and the queue with its overflow event."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from drivers.opcua import structures
from drivers.opcua.events.event import BASE, Event
from drivers.opcua.events.where_clause import IsSubtype, Operand, WhereClause, event_type_of, field
from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.subscriptions.items import MonitoredItem
from drivers.opcua.wire.binary import write_array
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NULL_VARIANT, BuiltInType, Variant

FIELDS_MAX: Final = 100
PREPARING: Final = b"preparing"  # value of `refreshed` while a refresh is being prepared
QUEUE_DEFAULT: Final = 1000
"""The queue size for clients that request 0, 1 or the maximum (Part 4, 7.21)."""


class EventFilter:
    """A compiled event filter. `result` reports which select clauses can never yield a value."""

    def __init__(self, event_filter: structures.EventFilter, is_subtype: IsSubtype) -> None:
        """Compile a filter. Raises `SubscriptionError` if it is invalid."""
        if not event_filter.select_clauses or len(event_filter.select_clauses) > FIELDS_MAX:
            raise SubscriptionError(StatusCode.BadEventFilterInvalid)
        self._fields: Final[Sequence[Operand]] = [
            field(clause, is_subtype) for clause in event_filter.select_clauses
        ]
        self._where: Final = WhereClause(event_filter.where_clause, is_subtype)
        self.result: Final = structures.EventFilterResult(
            select_clause_results=[
                StatusCode.Good
                if is_subtype(event_type_of(clause), BASE)
                else StatusCode.BadTypeDefinitionInvalid
                for clause in event_filter.select_clauses
            ]
        )

    def matches(self, event: Event) -> bool:
        """Return whether an event passes the where clause."""
        return self._where.passes(event)

    def fields(self, event: Event) -> list[Variant]:
        """Return the selected fields of an event."""
        return [operand(event) or NULL_VARIANT for operand in self._fields]

    def encode_fields(self, event: Event) -> bytes:
        """Return the selected fields of an event, encoded as an array of Variants."""
        parts: list[bytes] = []
        write_array(BuiltInType.VARIANT, self.fields(event), parts.append)
        return b"".join(parts)


class EventItem(MonitoredItem):
    """A monitored item for events. Events lost to a full queue are reported by a single overflow event."""

    __slots__ = ("events", "overflow", "refreshed", "sees_audit")

    is_event = True

    def __init__(self, *args: Any, events: EventFilter, sees_audit: Callable[[], bool], **more: Any) -> None:
        """`sees_audit()` returns whether the session's user may currently see audit events."""
        super().__init__(*args, **more)
        self.events = events
        self.sees_audit: Final = sees_audit
        self.overflow = b""  # the encoded overflow event; set by the event source
        self.refreshed = b""  # the encoded RefreshEnd event of the last refresh

    def push(self, encoded: bytes) -> None:
        """Queue an encoded event. If the queue is full, drop an event and insert the overflow event."""
        queue = self.queue
        if len(queue) < self.size:
            super().push(encoded)
            return
        self.outgoing.lost_events += 1
        if self.discards_oldest:  # the overflow event marks where events are missing
            if queue[0] is self.overflow:
                del queue[1]
            else:
                queue[:2] = [self.overflow]
            queue.append(encoded)
        else:
            queue[-1] = self.overflow

    @property
    def is_refreshing(self) -> bool:
        """Whether a refresh is being prepared or is waiting to be published."""
        return self.refreshed is PREPARING or any(queued is self.refreshed for queued in self.queue)

    def refresh(self, encoded: Sequence[bytes]) -> None:
        """Queue all events of a refresh, ignoring the queue size, because the client waits for
        the last one.
        """
        first, *others = encoded
        if self.queue:
            self.queue.append(first)
        else:
            self.push(first)
        self.queue += others
        self.refreshed = encoded[-1]

    def resize(self, size: int) -> None:
        """Change the queue size.

        Events that no longer fit are replaced by the overflow event, oldest first.
        """
        self.size = size
        surplus = len(self.queue) - size
        if surplus > 0:
            self.outgoing.lost_events += surplus
            self.queue[: surplus + 1] = [self.overflow]

    def resend(self) -> None:
        """Do nothing: events are never resent as initial values."""


def event_queue_size(requested: int, most: int) -> int:
    """Return the revised queue size for an event item."""
    return max(2, min(QUEUE_DEFAULT if requested <= 1 or requested >= 0xFFFF_FFFF else requested, most))
