"""Generate events for device failures, commands and configuration changes, and distribute them to clients."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, Protocol

from drivers.opcua.events.event import (
    AUDIT_WRITE,
    DEVICE_FAILURE,
    MODEL_CHANGE,
    QUEUE_OVERFLOW,
    REFRESH_END,
    REFRESH_REQUIRED,
    REFRESH_START,
    SYSTEM,
    Event,
    make_event,
)
from drivers.opcua.events.event_items import PREPARING, EventFilter, EventItem
from drivers.opcua.history.past_events import EventRecorder
from drivers.opcua.nodes.point_nodes import gateway_node_id
from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.subscriptions.items import MonitoredItem
from drivers.opcua.wire.standard_ids import SERVER
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, NodeId, Variant
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.point import Layout
from gateway.core.snapshot import Snapshot

VALUE: Final = 13
QUEUED_EVENTS_MAX: Final = 10_000  # maximum events queued between two distributions
REFRESH_BATCH_SIZE: Final = 20  # states refreshed before yielding to the event loop; takes a few ms
_DONE: Final = {Outcome.ACCEPTED, Outcome.SENT, Outcome.VERIFIED}


class StateEvents(Protocol):
    """A source of conditions, whose events report a state and can be resent in a refresh."""

    def watch(self, report: Callable[[Event], None]) -> Callable[[], None]:
        """Call `report` for each change. Return a function that unsubscribes."""

    def retained(self) -> Sequence[Any]:
        """Return the state of each retained condition. An unchanged state is returned as the same object."""

    def event(self, state: Any) -> Event:
        """Return the event that reports a state to clients."""


class _EncodedState(NamedTuple):
    """A condition's state, encoded for one client with the filter that the client had at that time."""

    state: Any  # kept alive so that its id() is not reused
    events: EventFilter
    encoded: bytes


class EventHub:
    """Distributes events to the event items of all clients.

    It watches nothing unless there are items or a recorder.
    """

    def __init__(
        self, clock: Clock, *, server: str, random: Callable[[int], bytes], recorder: EventRecorder
    ) -> None:
        """`server` is the server's URI. `random(count)` returns random bytes for event IDs."""
        self._recorder: Final = recorder
        self._clock: Final = clock
        self._server: Final = server
        self._random: Final = random
        # by device; "" for items that receive all events
        self._items: Final[dict[str, dict[EventItem, None]]] = {}
        self._snapshots: tuple[Snapshot, ...] = ()
        self._lost: dict[str, set[Layout]] = {}  # per device, the layouts that have lost communication
        self._waiting: list[tuple[Event, bool]] = []  # (event, is_audit), at most WAITING_MAX
        self._has_lost = False  # whether events were dropped because the queue was full
        self._watched: tuple[tuple[Snapshot, Callable[[Batch], None]], ...] = ()
        self._conditions: StateEvents | None = None
        self._stop_conditions: Callable[[], None] | None = None

    def source(self, device: str) -> EventSource:
        """Return the event source for a device, or for all events if `device` is empty."""
        return EventSource(self, device)

    def watch(self, snapshots: Iterable[Snapshot]) -> None:
        """Set the snapshots to watch for devices that lose communication."""
        self._stop_watching()
        self._snapshots = tuple(snapshots)
        if self._is_needed:
            self._start_watching()

    @property
    def _is_needed(self) -> bool:
        return bool(self._items) or self._recorder.is_on

    def set_conditions(self, conditions: StateEvents) -> None:
        """Set the source of condition events."""
        self._stop_watching()
        self._conditions = conditions
        if self._is_needed:
            self._start_watching()

    # Items

    def add(self, device: str, item: EventItem) -> None:
        """Start delivering events to an item."""
        if not self._is_needed:
            self._start_watching()
        self.distribute()
        item.overflow = item.events.encode_fields(
            self._event(QUEUE_OVERFLOW, SERVER, "Server", "events were lost: the queue was full", 500)
        )
        self._items.setdefault(device, {})[item] = None

    def remove(self, device: str, item: EventItem) -> None:
        """Stop delivering events to an item."""
        device_items = self._items.get(device, {})
        device_items.pop(item, None)
        if not device_items:
            self._items.pop(device, None)
        if not self._items:
            self._waiting.clear()
        if not self._is_needed:
            self._stop_watching()

    def report(self, event: Event, *, is_audit: bool = False) -> None:
        """Record and queue an event.

        It is distributed when subscriptions publish, so the caller is not delayed.
        """
        self._recorder.record(event, is_audit=is_audit)
        if len(self._waiting) >= QUEUED_EVENTS_MAX:
            self._has_lost = True
        elif self._items:
            self._waiting.append((event, is_audit))

    def distribute(self) -> None:
        """Push the queued events to each item whose filter accepts them."""
        waiting, self._waiting = self._waiting, []
        for event, is_audit in waiting:
            for device in dict.fromkeys(("", event.origin)):
                for item in self._items.get(device, ()):
                    if (not is_audit or item.sees_audit()) and item.events.matches(event):
                        item.push(item.events.encode_fields(event))
        if self._has_lost:
            self._has_lost = False
            for items in self._items.values():
                for item in items:
                    item.push(item.overflow)

    async def refresh(self, items: Sequence[EventItem]) -> None:
        """Resend each condition's state to these items, between RefreshStart and RefreshEnd events (Part 9,
        4.5).

        Raises `SubscriptionError` if `items` is empty or a previous refresh of one of them is still in
        progress.
        """
        if not items:
            raise SubscriptionError(StatusCode.BadNothingToDo)
        if any(item.is_refreshing for item in items):
            raise SubscriptionError(StatusCode.BadRefreshInProgress)
        for item in items:
            item.refreshed = PREPARING
        try:
            prepared = await self._encode_states(items)
        finally:
            for item in items:
                item.refreshed = b""
        self.distribute()
        start = self._event(REFRESH_START, SERVER, "Server", "start of alarm refresh", 100)
        end = self._event(REFRESH_END, SERVER, "Server", "end of alarm refresh", 100)
        states = () if self._conditions is None else self._conditions.retained()
        for item in items:
            if self._has(item):  # it was not removed in the meantime
                cached = [prepared.get((item, id(retained_state))) for retained_state in states]
                encoded = [
                    self._encode_state(item, state)
                    if entry is None or entry.events is not item.events
                    else entry.encoded
                    for state, entry in zip(states, cached, strict=True)
                ]
                item.refresh(
                    [item.events.encode_fields(start), *filter(None, encoded), item.events.encode_fields(end)]
                )

    async def _encode_states(self, items: Sequence[EventItem]) -> dict[tuple[EventItem, int], _EncodedState]:
        """Encode each retained state for each item, keyed by item and id(state), yielding to the event loop
        in between.

        A state that changes in the meantime is a new object, which the caller encodes at the end.
        """
        prepared: dict[tuple[EventItem, int], _EncodedState] = {}
        for index, state in enumerate(() if self._conditions is None else self._conditions.retained()):
            if index % REFRESH_BATCH_SIZE == REFRESH_BATCH_SIZE - 1:
                await asyncio.sleep(0)
            for item in items:
                prepared[item, id(state)] = _EncodedState(state, item.events, self._encode_state(item, state))
        return prepared

    def _encode_state(self, item: EventItem, state: Any) -> bytes:
        """Return a state's event encoded for an item, or empty bytes if the item's filter rejects it."""
        assert self._conditions is not None  # the state came from it
        assert isinstance(item.source, EventSource)  # the item and its source are created together
        event = self._conditions.event(state)
        matches = item.source.device in {"", event.origin} and item.events.matches(event)
        return item.events.encode_fields(event) if matches else b""

    def _has(self, item: EventItem) -> bool:
        return any(item in device_items for device_items in self._items.values())

    # Event producers

    def on_command_result(self, command: Command, result: CommandResult) -> None:
        """Report an audit event for a command to a tag, from any source."""
        if not self._is_needed:
            return
        is_done = result.outcome in _DONE
        outcome = f"{result.outcome.value}, {result.reason}" if result.reason else result.outcome.value
        text = f"{command.target} = {command.value!r}: {outcome}"
        event = self._event(
            AUDIT_WRITE,
            gateway_node_id(command.target),
            "Attribute/Write",
            text,
            100 if is_done else 500,
            command.device,
            ActionTimeStamp=Variant(BuiltInType.DATE_TIME, command.received_ns),
            Status=Variant(BuiltInType.BOOLEAN, is_done),
            ServerId=Variant(BuiltInType.STRING, self._server),
            ClientUserId=Variant(BuiltInType.STRING, command.issuer),
            AttributeId=Variant(BuiltInType.UINT32, VALUE),
        )
        self.report(event, is_audit=True)

    def report_model_change(self) -> None:
        """Report that a reload has changed the points.

        Alarms may have been removed with their points, so every client is told to refresh its list,
        regardless of its filter.
        """
        self.report(self._event(MODEL_CHANGE, SERVER, "Server", "the configuration has changed", 100))
        if self._conditions is not None:
            self.distribute()
            event = self._event(
                REFRESH_REQUIRED,
                SERVER,
                "Server",
                "alarms may have been removed: refresh the alarm list",
                100,
            )
            for items in self._items.values():
                for item in items:
                    item.push(item.events.encode_fields(event))

    def warn(self, text: str) -> None:
        """Report a system event about a server problem that needs the operator's attention."""
        self.report(self._event(SYSTEM, SERVER, "Server", text, 500))

    def _start_watching(self) -> None:
        self._lost = {}
        for current_snapshot in self._snapshots:
            if _is_lost(current_snapshot.quality):
                self._lost.setdefault(current_snapshot.layout.device, set()).add(current_snapshot.layout)
        self._watched = tuple(
            [(snapshot, partial(self._on_batch, snapshot.layout)) for snapshot in self._snapshots]
        )
        for snapshot, watcher in self._watched:
            snapshot.watchers += (watcher,)
        if self._conditions is not None:
            self._stop_conditions = self._conditions.watch(self.report)

    def _stop_watching(self) -> None:
        for snapshot, watcher in self._watched:
            snapshot.watchers = tuple([other for other in snapshot.watchers if other is not watcher])
        self._watched = ()
        if self._stop_conditions is not None:
            self._stop_conditions()
            self._stop_conditions = None

    def _on_batch(self, layout: Layout, batch: Batch) -> None:
        """Report when a device loses or regains communication.

        Called for each batch, so the no-change case is fast.
        """
        is_lost, device = _is_lost(batch.quality), layout.device
        if is_lost == (layout in self._lost.get(device, ())):
            return
        was_lost = device in self._lost
        if is_lost:
            self._lost.setdefault(device, set()).add(layout)
        else:
            self._lost[device].discard(layout)
            if not self._lost[device]:
                del self._lost[device]
        if was_lost == (device in self._lost):
            return
        if is_lost:
            event = self._event(
                DEVICE_FAILURE, gateway_node_id(device), device, f"{device} is not responding", 900, device
            )
        else:
            event = self._event(
                SYSTEM, gateway_node_id(device), device, f"{device} is responding again", 100, device
            )
        self.report(event)

    def _event(
        self,
        type_: NodeId,
        source: NodeId,
        name: str,
        message: str,
        severity: int,
        origin: str = "",
        **more: Variant,
    ) -> Event:
        return make_event(
            type_,
            id_=self._random(16),
            source=source,
            name=name,
            origin=origin,
            at_ns=self._clock.wall_ns(),
            message=message,
            severity=severity,
            **more,
        )


class EventSource:
    """The `Source` of one event item: the events of a device, or all events."""

    def __init__(self, hub: EventHub, device: str) -> None:
        self._hub: Final = hub
        self.device: Final = device

    def join(self, item: MonitoredItem) -> None:
        """Start delivering events to an item."""
        assert isinstance(item, EventItem)  # the item and its source are created together
        self._hub.add(self.device, item)

    def leave(self, item: MonitoredItem) -> None:
        """Stop delivering events to an item."""
        assert isinstance(item, EventItem)  # the item and its source are created together
        self._hub.remove(self.device, item)

    def sample(self, now_ns: int) -> None:  # noqa: ARG002 - events have their own times
        """Distribute the queued events."""
        self._hub.distribute()


def _is_lost(quality: int | tuple[int, ...]) -> bool:
    """Return whether all values of a batch have lost communication. The first value usually decides."""
    if isinstance(quality, int):
        return bool(quality & q.COMM_LOST)
    return bool(quality and quality[0] & q.COMM_LOST) and all(
        [each_quality & q.COMM_LOST for each_quality in quality]  # noqa: C419 - a list is faster
    )
