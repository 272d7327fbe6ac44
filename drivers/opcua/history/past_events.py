"""Events that were kept: on their way into the journal, and back to clients (Part 11, 6.5.2)."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from drivers.opcua import structures
from drivers.opcua.events.event import Event
from drivers.opcua.history.continuation import RemainingHistory
from drivers.opcua.history.past_values import HistoryReader
from drivers.opcua.history.raw_values import VALUES_MAX, read_raw
from drivers.opcua.services import Service, Session
from drivers.opcua.wire.binary import read_array, write_array
from drivers.opcua.wire.values import BuiltInType, NodeId, Variant
from gateway.core.batch import Batch, Cause, Kind
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.ports import ServerEventLog

LOOKED_AT_MAX: Final = 20_000
"""Events that one request has compared with its filter. The client asks on for more."""

WAITING_MAX: Final = 10_000  # events that are not written yet; then somebody has to wait
AT_ONCE: Final = 20  # some ms

_VARIANT: Final = BuiltInType.VARIANT
_AUDIT: Final = "audit"


class PastEvent(NamedTuple):
    """One event, and whether only auditors may see it."""

    event: Event
    is_audit: bool


class EventRecorder:
    """Hands events to the journal, some at a time: a flood of alarms must not hold up what reads devices.

    It is a `ServiceSet` without services, so that the server calls `tick`.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock: Final = clock
        self._log: ServerEventLog | None = None
        self._layout: Layout | None = None
        self._waiting: Final[deque[PastEvent]] = deque()
        self.wake: Callable[[], None] = _nobody  # is told that `tick` is due

    def keep_in(self, log: ServerEventLog) -> None:
        """Where they are kept."""
        self._log = log

    def keep_as(self, layout: Layout | None) -> None:
        """What they are values of, from now on; None: they are not kept."""
        self.flush()
        self._layout = layout

    @property
    def is_on(self) -> bool:
        """Whether events are kept."""
        return self._log is not None and self._layout is not None

    def record(self, event: Event, *, is_audit: bool) -> None:
        """One more."""
        if self.is_on:
            if len(self._waiting) >= WAITING_MAX:
                self.flush(AT_ONCE)
            self._waiting.append(PastEvent(event, is_audit))
            if len(self._waiting) == 1:
                self.wake()

    def flush(self, most: int = WAITING_MAX) -> None:
        """Write what waits."""
        waiting = self._waiting
        if self._log is None or self._layout is None or not waiting:
            return
        taken = [waiting.popleft() for _ in range(min(most, len(waiting)))]
        self._log.note(
            Batch(
                layout=self._layout,
                values=tuple([encoded_event(one.event, is_audit=one.is_audit) for one in taken]),
                columns=(0,) * len(taken),
                kind=Kind.EVENT,
                cause=Cause.EVENT,
                source_time_ns=tuple([one.event.fields["Time"].value for one in taken]),
                received_ns=self._clock.wall_ns(),
                monotonic_ns=self._clock.monotonic_ns(),
            )
        )

    # As a `ServiceSet`

    @property
    def services(self) -> Mapping[type[structures.Structure], Service]:
        """None."""
        return {}

    def session_closed(self, session: Session, *, delete_subscriptions: bool) -> None:
        """It knows none."""

    def next_timer_ns(self) -> int | None:
        """At once, while something waits."""
        return 0 if self._waiting else None

    def tick(self, monotonic_ns: int) -> None:  # noqa: ARG002 - it is due at any time
        """Write some: others have their turn in between."""
        self.flush(AT_ONCE)


def _nobody() -> None:
    """Before the server runs."""


def encoded_event(event: Event, *, is_audit: bool) -> bytes:
    """An array of Variants: origin and kind, names of the fields, the condition, and the fields."""
    head = [event.origin, _AUDIT if is_audit else ""]
    parts: list[bytes] = []
    write_array(
        _VARIANT,
        [
            Variant(BuiltInType.STRING, head),
            Variant(BuiltInType.STRING, list(event.fields)),
            None if event.condition is None else Variant(BuiltInType.NODE_ID, event.condition),
            *event.fields.values(),
        ],
        parts.append,
    )
    return b"".join(parts)


def decoded_event(octets: bytes) -> PastEvent:
    """The same event."""
    (head, names, condition, *values), _ = read_array(_VARIANT, octets, 0, 0)
    fields = dict(zip(names.value, values, strict=True))
    kind: NodeId = fields["EventType"].value
    return PastEvent(Event(kind, head.value[0], fields, condition.value), head.value[1] == _AUDIT)


async def read_events(
    past: HistoryReader,
    node: NodeId,
    details: structures.ReadEventDetails,
    rest: RemainingHistory | None,
    wants: Callable[[PastEvent], bool],
    now_ns: int,
) -> tuple[list[Event], RemainingHistory | None]:
    """Those that a client wants, in the order in which it asks for them. With few of them a page is short."""
    limit = min(details.num_values_per_node or VALUES_MAX, VALUES_MAX)
    found: list[Event] = []
    looked = 0
    while True:
        asked = structures.ReadRawModifiedDetails(
            start_time=details.start_time,
            end_time=details.end_time,
            num_values_per_node=limit - len(found),
        )
        values, rest = await read_raw(past, node, asked, rest, now_ns)
        looked += len(values)
        events = [decoded_event(one.value.value) for one in values if one.value is not None]
        found += [one.event for one in events if wants(one)]
        if rest is None or len(found) >= limit or looked >= LOOKED_AT_MAX:
            return found, rest
