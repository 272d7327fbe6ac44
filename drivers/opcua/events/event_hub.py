"""Where events come from, and who is told: devices that stop answering, commands, and other points."""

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
from drivers.opcua.nodes.point_nodes import own
from drivers.opcua.subscriptions.items import MonitoredItem
from drivers.opcua.subscriptions.refusing import Refused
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
WAITING_MAX: Final = 10_000  # events between two messages
REFRESHED_AT_ONCE: Final = 20  # states; some ms
_DONE: Final = {Outcome.ACCEPTED, Outcome.SENT, Outcome.VERIFIED}


class StateEvents(Protocol):
    """Conditions: events that tell the state of something, which can be told again."""

    def watch(self, report: Callable[[Event], None]) -> Callable[[], None]:
        """Report each change, until the returned function is called."""

    def retained(self) -> Sequence[Any]:
        """The state of each that is of interest now. One that has not changed is the same object."""

    def event(self, state: Any) -> Event:
        """What clients are told of it."""


class _Told(NamedTuple):
    """What a client is told of a state, with the filter that it had then."""

    state: Any  # kept, so that its identity stays its own
    events: EventFilter
    encoded: bytes


class EventHub:
    """Items of all clients. While there are none and nothing is recorded, nothing is watched."""

    def __init__(
        self, clock: Clock, *, server: str, random: Callable[[int], bytes], recorder: EventRecorder
    ) -> None:
        """`server`: its URI. `random(count)`: octets, for the ids of events."""
        self._recorder: Final = recorder
        self._clock: Final = clock
        self._server: Final = server
        self._random: Final = random
        self._items: Final[dict[str, dict[EventItem, None]]] = {}  # by device; "": of everything
        self._snapshots: tuple[Snapshot, ...] = ()
        self._lost: dict[str, set[Layout]] = {}  # what is not read, of devices that do not answer
        self._waiting: list[tuple[Event, bool]] = []  # at most WAITING_MAX, and whether it is for auditors
        self._has_lost = False  # events for which there was no room
        self._watched: tuple[tuple[Snapshot, Callable[[Batch], None]], ...] = ()
        self._conditions: StateEvents | None = None
        self._stop_conditions: Callable[[], None] | None = None

    def source(self, device: str) -> EventSource:
        """The events of a device; of everything for an empty name."""
        return EventSource(self, device)

    def watch(self, snapshots: Iterable[Snapshot]) -> None:
        """The layouts of all devices, from now on."""
        self._stop()
        self._snapshots = tuple(snapshots)
        if self._is_needed:
            self._begin()

    @property
    def _is_needed(self) -> bool:
        return bool(self._items) or self._recorder.is_on

    def tell_states(self, conditions: StateEvents) -> None:
        """Clients are told of these too, from now on."""
        self._stop()
        self._conditions = conditions
        if self._is_needed:
            self._begin()

    # Items

    def add(self, device: str, item: EventItem) -> None:
        """It is told from now on."""
        if not self._is_needed:
            self._begin()
        self.distribute()
        item.overflow = item.events.encoded(
            self._event(QUEUE_OVERFLOW, SERVER, "Server", "events were lost: the queue was full", 500)
        )
        self._items.setdefault(device, {})[item] = None

    def remove(self, device: str, item: EventItem) -> None:
        """No longer."""
        own_items = self._items.get(device, {})
        own_items.pop(item, None)
        if not own_items:
            self._items.pop(device, None)
        if not self._items:
            self._waiting.clear()
        if not self._is_needed:
            self._stop()

    def report(self, event: Event, *, is_audit: bool = False) -> None:
        """Note it. Clients are told when their subscriptions publish: nothing here holds up who reports."""
        self._recorder.record(event, is_audit=is_audit)
        if len(self._waiting) >= WAITING_MAX:
            self._has_lost = True
        elif self._items:
            self._waiting.append((event, is_audit))

    def distribute(self) -> None:
        """What was reported, to everybody who wants it."""
        waiting, self._waiting = self._waiting, []
        for event, is_audit in waiting:
            for device in {"", event.origin}:
                for item in self._items.get(device, ()):
                    if (not is_audit or item.sees_audit()) and item.events.wants(event):
                        item.push(item.events.encoded(event))
        if self._has_lost:
            self._has_lost = False
            for items in self._items.values():
                for item in items:
                    item.push(item.overflow)

    async def refresh(self, items: Sequence[EventItem]) -> None:
        """Tell these the state of each condition once more, between two events that say so (Part 9, 4.5).

        Raises `Refused` where one of them still waits for the last time.
        """
        if not items:
            raise Refused(StatusCode.BadNothingToDo)
        if any(item.is_refreshing for item in items):
            raise Refused(StatusCode.BadRefreshInProgress)
        for item in items:
            item.refreshed = PREPARING
        try:
            told = await self._tell_in_turns(items)
        finally:
            for item in items:
                item.refreshed = b""
        self.distribute()
        start = self._event(REFRESH_START, SERVER, "Server", "the state of all alarms follows", 100)
        end = self._event(REFRESH_END, SERVER, "Server", "that was the state of all alarms", 100)
        states = () if self._conditions is None else self._conditions.retained()
        for item in items:
            if self._has(item):  # nobody removed it meanwhile
                known = [told.get((item, id(one))) for one in states]
                encoded = [
                    self._told_again(item, state)
                    if one is None or one.events is not item.events
                    else one.encoded
                    for state, one in zip(states, known, strict=True)
                ]
                item.refresh([item.events.encoded(start), *filter(None, encoded), item.events.encoded(end)])

    async def _tell_in_turns(self, items: Sequence[EventItem]) -> dict[tuple[EventItem, int], _Told]:
        """What each item is told of each state, by its identity. Others have their turn in between.

        What changes meanwhile is another object, and is worked out at the end.
        """
        found: dict[tuple[EventItem, int], _Told] = {}
        for place, state in enumerate(() if self._conditions is None else self._conditions.retained()):
            if place % REFRESHED_AT_ONCE == REFRESHED_AT_ONCE - 1:
                await asyncio.sleep(0)
            for item in items:
                found[item, id(state)] = _Told(state, item.events, self._told_again(item, state))
        return found

    def _told_again(self, item: EventItem, state: Any) -> bytes:
        """Empty where the client does not want it."""
        assert self._conditions is not None  # it has the state
        assert isinstance(item.source, EventSource)  # made together
        event = self._conditions.event(state)
        is_wanted = item.source.device in {"", event.origin} and item.events.wants(event)
        return item.events.encoded(event) if is_wanted else b""

    def _has(self, item: EventItem) -> bool:
        return any(item in own_items for own_items in self._items.values())

    # What happens

    def commanded(self, command: Command, result: CommandResult) -> None:
        """Somebody commanded a tag, by whatever way."""
        if not self._is_needed:
            return
        is_done = result.outcome in _DONE
        outcome = f"{result.outcome.value}, {result.reason}" if result.reason else result.outcome.value
        text = f"{command.target} = {command.value!r}: {outcome}"
        event = self._event(
            AUDIT_WRITE,
            own(command.target),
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

    def changed(self) -> None:
        """A reload brought other points.

        Alarms may have gone with theirs, so every client is asked to refresh its list, whatever its filter.
        """
        self.report(self._event(MODEL_CHANGE, SERVER, "Server", "the configuration has changed", 100))
        if self._conditions is not None:
            self.distribute()
            event = self._event(
                REFRESH_REQUIRED, SERVER, "Server", "alarms may have gone: refresh the list", 100
            )
            for items in self._items.values():
                for item in items:
                    item.push(item.events.encoded(event))

    def warn(self, text: str) -> None:
        """Somebody has to do something about the server itself."""
        self.report(self._event(SYSTEM, SERVER, "Server", text, 500))

    def _begin(self) -> None:
        self._lost = {}
        for one in self._snapshots:
            if _is_lost(one.quality):
                self._lost.setdefault(one.layout.device, set()).add(one.layout)
        self._watched = tuple([(one, partial(self._look, one.layout)) for one in self._snapshots])
        for snapshot, look in self._watched:
            snapshot.watchers += (look,)
        if self._conditions is not None:
            self._stop_conditions = self._conditions.watch(self.report)

    def _stop(self) -> None:
        for snapshot, look in self._watched:
            snapshot.watchers = tuple([one for one in snapshot.watchers if one is not look])
        self._watched = ()
        if self._stop_conditions is not None:
            self._stop_conditions()
            self._stop_conditions = None

    def _look(self, layout: Layout, batch: Batch) -> None:
        """Called with each batch: nearly always both are as before."""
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
            event = self._event(DEVICE_FAILURE, own(device), device, f"{device} does not answer", 900, device)
        else:
            event = self._event(SYSTEM, own(device), device, f"{device} answers again", 100, device)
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
    """As `Source`, for one item."""

    def __init__(self, hub: EventHub, device: str) -> None:
        self._hub: Final = hub
        self.device: Final = device

    def join(self, item: MonitoredItem) -> None:
        """As `Source.join`."""
        assert isinstance(item, EventItem)  # made together
        self._hub.add(self.device, item)

    def leave(self, item: MonitoredItem) -> None:
        """As `Source.leave`."""
        assert isinstance(item, EventItem)  # as above
        self._hub.remove(self.device, item)

    def sample(self, now_ns: int) -> None:  # noqa: ARG002 - events have their own times
        """As `Source.sample`."""
        self._hub.distribute()


def _is_lost(quality: int | tuple[int, ...]) -> bool:
    """Whether nothing of a batch was read. Mostly its first value tells."""
    if isinstance(quality, int):
        return bool(quality & q.COMM_LOST)
    return bool(quality and quality[0] & q.COMM_LOST) and all([one & q.COMM_LOST for one in quality])  # noqa: C419 - a list is quicker
