"""Sends the current values again to a receiver that is new, or that may have lost them."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

import msgspec

from gateway.core.point import Priority
from gateway.pipeline.delivery.deliveries import Deliveries, Delivery
from gateway.pipeline.delivery.resend_pause import ResendPause
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.streams.stream_reports import ResendScope
from gateway.pipeline.plan.receivers import Receiver


class _StreamState(msgspec.Struct):
    """The resend schedule of one publish rule in one lane."""

    receiver: tuple[str, Receiver, str]  # kind, address and account
    delivered_before: int  # the count of delivered records before the stream's first report
    is_requested: bool = False
    has_moved: bool = False  # the request is for a receiver at another address
    pause: ResendPause = msgspec.field(default_factory=ResendPause)

    def record_resend(self, now_ns: int) -> None:
        """End the request, and start the pause before the next one."""
        self.is_requested = self.has_moved = False
        self.pause.start(now_ns)


class CurrentState:
    """Schedules the resends of all uplinks. Nothing is stored, because a start reports every tag."""

    def __init__(self, deliveries: Deliveries, hub: Hub) -> None:
        self._deliveries: Final = deliveries
        self._hub: Final = hub
        self._streams: dict[tuple[str, Priority], _StreamState] = {}
        self._requests: dict[str, list[tuple[Delivery, _StreamState]]] = {}  # by uplink
        self._lost_events: Final[dict[str, int]] = {}  # by uplink: `before_ns` of `restore_events`
        self._event_pauses: Final[defaultdict[str, ResendPause]] = defaultdict(ResendPause)

    def follow_configuration(self) -> None:
        """Request a resend for each rule that now has another receiver."""
        previous, self._streams, self._requests = self._streams, {}, {}
        for delivery in self._deliveries.every():
            rule, key = delivery.kept.rule, (delivery.stream.name, delivery.lane)
            if rule is None or rule.model.table or not delivery.cursor.is_configured:
                continue
            consumer = self._deliveries.consumers.assignment.consumer(delivery.stream.name)
            if consumer is None or consumer.kind == "sparkplug":  # its births have the current values
                continue
            receiver = consumer.kind, consumer.receiver, consumer.account
            state = previous.get(key) or _StreamState(receiver, delivery.outbox.counts.delivered)
            if state.receiver != receiver:
                has_moved = state.has_moved or state.receiver[1] != consumer.receiver
                state = _StreamState(receiver, state.delivered_before)
                self._request(delivery, state)
                state.has_moved = has_moved and state.is_requested
            elif state.is_requested:
                self._request(delivery, state)
            self._streams[key] = state

    def receiver_may_be_empty(self, uplink: str) -> None:
        """Request a resend for each rule of an uplink whose last values the receiver should keep."""
        for delivery in self._deliveries.for_consumer(uplink):
            state = self._streams.get((delivery.stream.name, delivery.lane))
            if state is not None and not state.is_requested and _keeps_last_values(delivery):
                self._request(delivery, state)

    def has_retained_events(self, uplink: str) -> bool:
        """Return whether an uplink's broker should have retained values of messages from this run."""
        return bool(self._retaining_events(uplink))

    def restore_events(self, uplink: str, before_ns: int) -> None:
        """Request a resend of those values, if they arrived before a monotonic time."""
        self._lost_events[uplink] = before_ns

    def unrestorable_streams(self, uplink: str) -> list[str]:
        """Return the streams of an uplink whose retained messages cannot all be resent."""
        return sorted(
            {
                delivery.stream.name
                for delivery in self._deliveries.for_consumer(uplink)
                if (delivery.stream.name, delivery.lane) in self._streams
                and (rule := delivery.kept.rule) is not None
                and rule.model.retain
                and self._hub.lacks_events(delivery.stream)
            }
        )

    def _retaining_events(self, uplink: str) -> list[Delivery]:
        return [
            delivery
            for delivery in self._deliveries.for_consumer(uplink)
            if (state := self._streams.get((delivery.stream.name, delivery.lane))) is not None
            and delivery.outbox.counts.delivered > state.delivered_before
            and not state.has_moved  # the new broker gets them anyway
            and (rule := delivery.kept.rule) is not None
            and rule.model.retain
            and self._hub.has_events(delivery.stream)
        ]

    def _send_events(self, uplink: str, now_ns: int) -> None:
        deliveries, pause = self._retaining_events(uplink), self._event_pauses[uplink]
        must_wait = any(delivery.outbox.is_paused or delivery.outbox.has_backlog for delivery in deliveries)
        if now_ns >= pause.not_before_ns and not must_wait:
            pause.start(now_ns)
            before_ns = self._lost_events.pop(uplink)
            for delivery in deliveries:
                self._hub.restore_events(delivery.stream, before_ns)

    def _request(self, delivery: Delivery, state: _StreamState) -> None:
        if delivery.outbox.counts.delivered > state.delivered_before:  # otherwise the backlog has them all
            state.is_requested = True
            self._requests.setdefault(delivery.kept.taker, []).append((delivery, state))

    def cancel(self, uplink: str) -> None:
        """Discard the requests of an uplink."""
        self._lost_events.pop(uplink, None)
        for _, state in self._requests.pop(uplink, ()):
            state.is_requested = state.has_moved = False

    def send_due(self, uplink: str, now_ns: int) -> None:
        """Resend for a connected uplink. Each rule waits for its backlog, so resends never accumulate."""
        if uplink in self._lost_events and not self._hub.is_blocked():
            self._send_events(uplink, now_ns)
        requests = self._requests.get(uplink)
        if not requests or self._hub.is_blocked():
            return
        for delivery, state in requests:
            if now_ns < state.pause.not_before_ns or delivery.outbox.is_paused or delivery.outbox.has_backlog:
                continue
            scope = _scope(delivery, state)
            state.record_resend(now_ns)
            self._hub.resend(delivery.stream, scope)
        requests[:] = [(delivery, state) for delivery, state in requests if state.is_requested]


def _scope(delivery: Delivery, state: _StreamState) -> ResendScope:
    """Return what to resend. The subscribers of the same broker would take a repeated event for a new one."""
    rule = delivery.kept.rule
    if rule is None or not _keeps_last_values(delivery):
        return ResendScope.STATES
    return ResendScope.NO_EVENTS if rule.model.retain and not state.has_moved else ResendScope.LAST_VALUES


def _keeps_last_values(delivery: Delivery) -> bool:
    """Return whether a rule's receiver stores each tag's last value: as a retained message, or a sample."""
    rule = delivery.kept.rule
    return rule is not None and (rule.model.retain or not rule.model.topic)
