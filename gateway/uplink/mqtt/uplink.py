"""The uplink to one MQTT broker: publishes records, receives commands and maintains a status topic."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import groupby
from typing import Final, TypeAlias

import msgspec

from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.core.bounded import QueueLevel
from gateway.core.errors import LinkError
from gateway.core.health.accounting import DropReason
from gateway.kit.mqtt.wire.events import (
    Acknowledged,
    Connected,
    Event,
    Message,
    Rejected,
    RoundTrip,
    Subscribed,
    TooLarge,
    Unsent,
)
from gateway.kit.mqtt.wire.packets import Subscription
from gateway.kit.mqtt.wire.reasons import ReasonCode
from gateway.kit.mqtt.wire.session import State
from gateway.kit.mqtt.wire.terms import Version
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox import Outbox
from gateway.pipeline.flow.outboxes.rejected import RejectedMessage
from gateway.pipeline.flow.uplink import IN_FLIGHT, Counters, Routes, UplinkFeed, UplinkPorts, UplinkReport
from gateway.pipeline.translate.one_topic import METHOD_RESPONSES
from gateway.uplink.bandwidth import Bandwidth
from gateway.uplink.mqtt.announcements import Announcements, DiscoveryConsumer
from gateway.uplink.mqtt.broker import (
    COMMAND_CHUNK_BYTES,
    BrokerConnection,
    build_report,
    count_command,
    stall_detection,
)
from gateway.uplink.mqtt.connection_monitor import ConnectionMonitor
from gateway.uplink.mqtt.document_messages import DocumentMessage, DocumentMessages
from gateway.uplink.mqtt.flow import CHECK_INTERVAL_NS, FlowControl
from gateway.uplink.mqtt.message_sender import GATHER_NS, REPLIES, REPLIES_MAX, MessageSender, StatusSettings
from gateway.uplink.mqtt.record_sender import RecordSender
from gateway.uplink.mqtt.rejections import InternalRetry, RejectionHandler
from gateway.uplink.mqtt.retain_pacer import RetainPacer
from gateway.uplink.mqtt.retained import RetainedTopics
from gateway.uplink.mqtt.retained_check import RetainedCheck
from gateway.uplink.mqtt.subscriptions import Subscriptions
from gateway.uplink.mqtt.value_sender import GATHERED_MIN, ValueSender
from gateway.uplink.rate_limiter import RateLimiter
from gateway.uplink.send_scheduler import SendScheduler
from gateway.uplink.undeliverable import UndeliverableRecords

__all__ = ["GATHER_NS", "REPLIES_MAX", "Announcing", "MqttSettings", "MqttUplink", "status_only"]

PROBE_AFTER_NS: Final = 5_000_000_000  # the longest that a backlog defers the search for forbidden filters
CHECK_SLACK_NS: Final = 100_000_000  # how far the periodic check moves to share a wake-up with a scan
GATHER_READING_S: Final = 0.002  # how long to let acknowledgements accumulate before reading them

Announcing: TypeAlias = Callable[[UplinkFeed], tuple[Mapping[str, bytes], DiscoveryConsumer | None]]
"""A function that returns the retained discovery messages by topic, and the consumer's topics."""


class MqttSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The subscriptions, limits and retained messages of an `MqttUplink`."""

    subscriptions: Sequence[Subscription]
    on_command: Callable[[MqttUplink, Message], None]  # receives the messages of the subscriptions
    filters_max: int  # topic filters in one SUBSCRIBE
    rate_limiter: RateLimiter
    password_ends_ns: int | None  # the uplink reconnects this long after CONNECT; None: never
    announcing: Announcing
    retained: RetainedTopics | None  # None: stale retained topics are not cleared
    retain_interval_ns: int = 0  # the least time between the retained messages of one topic
    hang_up_cause: str = ""  # see `Preset`


def status_only(
    subscriptions: Sequence[Subscription], on_message: Callable[[MqttUplink, Message], None]
) -> MqttSettings:
    """Return the settings of a connection that publishes only the status."""
    return MqttSettings(
        subscriptions=subscriptions,
        on_command=on_message,
        filters_max=1,
        rate_limiter=RateLimiter(),
        password_ends_ns=None,
        announcing=lambda _feed: ({}, None),
        retained=None,
    )


class MqttUplink:
    """The MQTT implementation of `Owner` and `Uplink`. Unacknowledged records remain in the journal."""

    # For speed: CPython is slower with 30 or more attributes in `__dict__`.
    __slots__ = (
        "__dict__", "__weakref__", "_announcements", "_announcing", "_check_timer", "_clock",
        "_command_subscriptions", "_connect_sent_ns", "_documents", "_feed", "_flow", "_hangups",
        "_idle_check_ns", "_is_connected", "_messages", "_monitor", "_on_command", "_password",
        "_password_ends_ns", "_ports", "_records", "_rejections", "_retained", "_scheduler",
        "_send_timer", "_store", "_subscriptions", "_undeliverable", "_values", "connections", "counters",
        "endpoint", "name", "rule_counts", "session",
    )  # fmt: skip

    def __init__(
        self,
        connection: BrokerConnection,
        status: StatusSettings,
        settings: MqttSettings,
        ports: UplinkPorts | None,
    ) -> None:
        """`ports` is None for a connection that publishes only the status."""
        name, clock = connection.name, connection.clock
        endpoint, session = connection.endpoint, connection.session
        store = None if ports is None else ports.refused
        self.name: Final = name
        self.endpoint: Final = endpoint
        self.session: Final = session
        self.counters: Final = Counters()
        self.connections = 0  # the number of connections that the broker has accepted
        self.rule_counts: Final[dict[int, int]] = {}  # messages acknowledged or dead-lettered, by rule
        self._monitor: Final = ConnectionMonitor(
            name, endpoint, session, clock, has_retained_will=bool(status.topic)
        )
        self._undeliverable: Final = UndeliverableRecords(name, self.counters)
        self._clock = clock
        self._command_subscriptions = tuple(settings.subscriptions)
        self.chunk_bytes: Final = COMMAND_CHUNK_BYTES if settings.subscriptions else None  # see `Owner`
        self._on_command = settings.on_command
        self._ports: Final = ports
        self._password = connection.password
        self._will: Final = connection.will
        self._password_ends_ns = settings.password_ends_ns
        self._announcements: Final = (
            Announcements(lambda: None, lambda: False)
            if ports is None
            else Announcements(ports.tell_again, ports.is_on_probation)
        )
        self._retained: Final = settings.retained
        self._announcing: Final = settings.announcing
        self._retained_check: Final = RetainedCheck(
            status.topic.decode(), clock.monotonic_ns(), self._list_unretained
        )
        optional = () if ports is None else (status.topic.decode(),)
        self._subscriptions: Final = Subscriptions(name, session, settings.filters_max, optional=optional)
        self._on_lost_replies: Callable[[int], None] | None = None
        self._feed: Final = DeliveryQueue()
        pacer = RetainPacer(settings.retain_interval_ns, clock) if settings.retain_interval_ns else None
        self._records: Final = RecordSender(
            session, self._feed, self._undeliverable, store, self._retained, pacer=pacer
        )
        self._store: Final = store
        self._rejections: Final = RejectionHandler(
            name,
            session=session,
            clock=clock,
            records=self._records,
            subscriptions=self._subscriptions,
            store=store,
            hang_up_cause=settings.hang_up_cause,
        )
        self._documents: Final = DocumentMessages()
        self._scheduler: Final = SendScheduler(endpoint, self._send)
        self._flow: Final = FlowControl(name, session, settings.rate_limiter)
        self._hangups: Final = self._rejections.hangups
        self._messages: Final = MessageSender(
            connection,
            status,
            flow=self._flow,
            rejections=self._rejections,
            announcements=self._announcements,
            documents=self._documents,
            rule_counts=self.rule_counts,
            later=self._send_at,
            subscriptions=self._subscriptions,
        )
        self._values: Final = ValueSender(
            connection,
            counters=self.counters,
            records=self._records,
            messages=self._messages,
            flow=self._flow,
            hangups=self._hangups,
            scheduler=self._scheduler,
            later=self._send_at,
            caught_up=(lambda: True) if ports is None else ports.caught_up,
        )
        self._connect_sent_ns = 0  # when CONNECT was sent
        self._is_connected = False
        self._check_timer: DeadlineTimer | None = None  # timer for the periodic check of messages in flight
        self._idle_check_ns = 0  # the earliest time at which an acknowledgement triggers that check
        self._send_timer: DeadlineTimer | None = None  # timer for deferred sending

    # Lifecycle

    def connect(self, feed: UplinkFeed) -> None:
        """Attach the feed's outboxes and routes, and update the discovery messages."""
        self.session.detect_stalls(stall_detection(feed.site, self.name), self._clock.monotonic_ns())
        if self._retained is not None:
            self._retained.set_feed(feed)
        self.connect_outboxes(feed.lanes, feed.routes)
        self.announce(*self._announcing(feed))

    def connect_outboxes(self, lanes: Sequence[Sequence[Outbox]], routes: Routes) -> None:
        """Attach the outboxes, most urgent lane first, and the routes that encode their records."""
        self._records.routes = routes
        self._values.is_drained = False
        self._feed.connect(lanes)

    def announce(self, messages: Mapping[str, bytes], audience: DiscoveryConsumer | None) -> None:
        """Retain these discovery messages at the broker, keyed by topic, and clear our other ones."""
        before = self._announcements.subscriptions()
        self._announcements.set(messages, audience)
        if self._is_connected and self._announcements.subscriptions() != before:
            self._subscriptions.add(
                self._adapt_subscriptions(self._announcements.subscriptions()), self._clock.monotonic_ns()
            )
        self.wake()

    async def run(self) -> None:
        """Maintain the connection until cancelled. Acknowledgements received by then are recorded."""
        self._scheduler.start()
        self._check_timer = self._scheduler.create_timer(self._clock, self._periodic_check)
        self._send_timer = self._scheduler.create_timer(
            self._clock, lambda _now_ns: self._scheduler.send_now()
        )
        try:
            await self.endpoint.keep_connected(self)
        finally:
            self._check_timer.cancel()
            self._send_timer.cancel()
            self._documents.fail_all("the uplink is stopping")

    def wake(self) -> None:
        """Schedule sending because an outbox has new records.

        Calls in one event loop iteration are coalesced.
        """
        self._values.is_drained = False
        self.flush_soon()

    def flush_soon(self) -> None:
        """Schedule queued replies and acknowledgements to be sent together in this event loop iteration."""
        if self._is_connected:
            self._scheduler.schedule()

    @property
    def is_connected(self) -> bool:
        """Whether the broker has accepted the current connection."""
        return self._is_connected

    @property
    def rejection_reason(self) -> str:
        """The reason why the broker rejects the connection, or an empty string."""
        return self._monitor.refusal

    @property
    def in_flight(self) -> int:
        """The number of messages sent but not acknowledged."""
        return self.session.in_flight

    @property
    def in_flight_max(self) -> int:
        """The maximum number of messages in flight that the broker allows."""
        return self.session.server.receive_maximum

    @property
    def bandwidth(self) -> Bandwidth:
        """The estimated bandwidth of the line."""
        return self._flow.congestion_window.bandwidth.now()

    @property
    def is_idle(self) -> bool:
        """Whether all messages have been sent and acknowledged."""
        if self._records.pacer is not None and not self._records.pacer.is_idle:
            return False
        return self._records.is_idle and not self._messages.replies and not self.session.in_flight

    def report(self) -> UplinkReport:
        """Return the uplink's state and counters."""
        return build_report(
            self.endpoint,
            self.session,
            self.counters,
            is_connected=self._is_connected,
            refusal=self._monitor.refusal,
            in_flight=self.in_flight,
            in_flight_max=self.in_flight_max,
            line=self._flow.congestion_window.bandwidth,
            restrictions=self._rejections.describe(),
        )

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depths and limits of the uplink's queues."""
        return (
            REPLIES.at(len(self._messages.replies), REPLIES_MAX, self.counters.replies_dropped),
            IN_FLIGHT.at(self.in_flight, self.in_flight_max),
            *self.endpoint.levels(),
        )

    def reply(self, topic: bytes, payload: bytes, *, qos: int, connection: int = 0) -> None:
        """Queue a reply to a command. Replies are sent before values.

        `connection` is the value of `connections` when the command arrived. The response to a direct method
        is dropped once that connection has ended, because the next one may reuse its request id.
        """
        if self._on_lost_replies is not None:
            self._on_lost_replies(1)
            return
        if topic.startswith(METHOD_RESPONSES) and not (self._is_connected and connection == self.connections):
            self.counters.replies_dropped += 1
            return
        if len(self._messages.replies) == REPLIES_MAX:
            self.counters.replies_dropped += 1
        self._messages.replies.append((topic, payload, qos))
        self.flush_soon()

    def abandon_replies(self, on_lost: Callable[[int], None]) -> None:
        """As `AbandonsReplies.abandon_replies`."""
        self._on_lost_replies = on_lost
        if replies := self._unconfirmed_replies():
            on_lost(len(replies))

    def _unconfirmed_replies(self) -> list[tuple[bytes, bytes, int]]:
        sent = [
            (topic, payload, first >> 1 & 3)
            for token, first, topic, _, payload, _ in self.session.unfinished()
            if token is None and not first & 1  # the other messages without a token are retained
        ]
        return [*sent, *self._messages.replies]

    async def publish_document(self, topic: bytes, payload: bytes) -> str | None:
        """Publish a document. Return None once it is acknowledged, or the reason for its rejection."""
        return await self._publish_single(topic, payload, retain=False)

    async def publish_retained(self, topic: bytes, payload: bytes) -> str | None:
        """Publish a retained message, with the results of `publish_document`."""
        return await self._publish_single(topic, payload, retain=True)

    async def _publish_single(self, topic: bytes, payload: bytes, *, retain: bool) -> str | None:
        if not self._is_connected:
            raise LinkError(self._monitor.refusal or "not connected to the broker")
        message = self._documents.add(topic, payload, retain=retain)
        self.wake()
        return await message.done

    async def _clear_retained(self, topic: bytes) -> str | None:
        if not self._is_connected or self.session.waiting:  # a retransmission could retain the topic again
            raise LinkError("not ready to clear a topic")
        message = self._documents.add(topic, b"", retain=True)
        self.flush_soon()
        return await message.done

    # Callbacks of the `Owner` protocol

    def link_up(self) -> None:
        """Send CONNECT on the new connection."""
        self._connect_sent_ns = self._clock.monotonic_ns()
        will = self._retained_check.will = self._will()
        self.session.connect(self._connect_sent_ns, will=will, password=self._password())

    def link_closing(self) -> None:
        """Publish the offline status and send DISCONNECT. If the window is full, rely on the will instead."""
        if self.session.state is not State.CONNECTED:
            return
        if not self._messages.status_topic or self._messages.publish_status("offline", reason="stopped"):
            self._retained_check.will = None
            self.session.disconnect()
        elif self.session.version is Version.V5:
            self.session.disconnect(ReasonCode.DISCONNECT_WITH_WILL_MESSAGE)

    def link_down(self, reason: str) -> None:
        """Handle a lost connection. Records accumulate in the journal until the next one."""
        cause = self.endpoint.close_cause
        is_explained = self._is_connected and self._rejections.lost(cause)
        self._documents.link_down(reason, cause, self.session)
        self._monitor.lost(cause, is_explained=is_explained, has_forbidden=self._hangups.has_identified_cause)
        if self._is_connected:
            self._retained_check.link_down(self._clock.monotonic_ns())
        self._is_connected = False
        self._feed.offline()
        for reply in [reply for reply in self._messages.replies if reply[0].startswith(METHOD_RESPONSES)]:
            self._messages.replies.remove(reply)
            self.counters.replies_dropped += 1

    def link_events(self, events: list[Event]) -> None:
        """Handle session events, then send whatever is due."""
        for event in events:
            if event.__class__ is Acknowledged:
                self._on_acknowledged(event.tokens)
            elif event.__class__ is RoundTrip:
                self._flow.round_trip_completed(self._clock.monotonic_ns())
            elif isinstance(event, Message):
                self._on_message(event)
            else:
                self._handle_other_event(event)
        if not self.session.in_flight and (now_ns := self._clock.monotonic_ns()) >= self._idle_check_ns:
            self._check_early(now_ns)
        self._send()
        if self.session.in_flight >= GATHERED_MIN:
            self.endpoint.gather(GATHER_READING_S)

    def _on_message(self, message: Message) -> None:
        if self._retained_check.handle_message(message) or self._announcements.handle_message(message):
            self.session.acknowledge(message)
            return
        count_command(self.counters, self.endpoint)
        self._on_command(self, message)

    def _on_acknowledged(self, tokens: list[object]) -> None:
        counts, has_values = self.rule_counts, False
        for token, same in groupby(tokens):  # the messages of a block share one token
            if token.__class__ is tuple:
                has_values = True
                count = len(list(same))
                entry, rule = token
                counts[rule] = counts.get(rule, 0) + count
                entry.waiting -= count
                if not entry.waiting:
                    entry.delivered()
            elif token.__class__ is DocumentMessage:
                token.complete()
            elif token.__class__ is RejectedMessage and self._store is not None:
                has_values = True
                self._store.accepted(token)
            else:
                if token.__class__ is InternalRetry:
                    self._rejections.internal_accepted(token.topic)
                self.counters.own_acknowledged += len(list(same))
        self.counters.acknowledged += len(tokens)
        self._flow.on_acknowledged(len(tokens), self._clock.monotonic_ns())
        if self._hangups.is_one_at_a_time and has_values:
            self._hangups.acknowledged(has_more=bool(self.session.waiting))

    def _handle_other_event(self, event: Event) -> None:
        if isinstance(event, Connected):
            self._on_connected()
        elif isinstance(event, Rejected | TooLarge):
            self._rejections.handle(event)
        elif isinstance(event, Unsent):
            self._values.requeue(event.tokens)
        elif isinstance(event, Subscribed):
            self._subscriptions.on_subscribed(event, self._clock.monotonic_ns())
        else:
            self._monitor.on_closed(event)

    # Connection handling

    def _on_connected(self) -> None:
        self._monitor.on_accepted()
        self.endpoint.mark_established()
        self._is_connected = True
        self.connections += 1
        if self._ports is not None:  # CONNACK does not say whether the retained messages still exist
            self._ports.receiver_may_be_empty()
        now_ns = self._clock.monotonic_ns()
        self._hangups.on_connected(now_ns)
        has_values = self._ports is not None and (
            self._ports.has_retained_events() or bool(self._ports.unrestorable_streams())
        )
        own = self._retained_check.start(now_ns, has_values=has_values)
        self._subscriptions.on_connected(
            self._adapt_subscriptions(
                (*own, *self._command_subscriptions, *self._announcements.subscriptions())
            ),
            now_ns,
            defer=True,
        )
        self._set_minimum_qos()
        self._flow.on_connected(now_ns - self._connect_sent_ns)
        self._messages.on_connected(now_ns)
        self.session.put_first(self._values.is_urgent)
        self._feed.online()
        self._values.on_connected()
        self._idle_check_ns = now_ns + CHECK_INTERVAL_NS - CHECK_SLACK_NS
        if self._check_timer is not None:
            self._check_timer.set(now_ns + CHECK_INTERVAL_NS)

    def _list_unretained(self) -> None:
        """List the losses at a broker that had no status, unless it has never got one."""
        if self._ports and self._retained and (self.connections > 1 or self._retained.had_status):
            for stream in self._ports.unrestorable_streams():
                self._ports.counts(stream).drop(DropReason.UNRETAINED, 0)

    def _set_minimum_qos(self) -> None:
        """While hang-ups are expected, only an acknowledgement shows that a value arrived and caused none."""
        self._records.qos_min = int(self._hangups.is_repeated or self._subscriptions.is_searching)

    def _adapt_subscriptions(self, subscriptions: Sequence[Subscription]) -> Sequence[Subscription]:
        """Remove the options that MQTT 3.1.1 lacks. Retained commands then arrive and are rejected."""
        if self.session.version is Version.V5:
            return subscriptions
        return [
            Subscription(filter=subscription.filter, qos=subscription.qos) for subscription in subscriptions
        ]

    def _periodic_check(self, now_ns: int) -> None:
        """Run `_check` and send what has become due. Runs every second while connected."""
        if self._check(now_ns) and self._check_timer is not None:
            self._scheduler.send_now()
            self._check_timer.set(now_ns + CHECK_INTERVAL_NS)

    def _check_early(self, now_ns: int) -> None:
        """Run the check while nothing is in flight, so that a site that scans every second needs no separate
        wake-up for it.
        """
        self._idle_check_ns = now_ns + CHECK_INTERVAL_NS - CHECK_SLACK_NS
        if not self._hangups.is_one_at_a_time and self._check(now_ns) and self._check_timer is not None:
            self._check_timer.cancel()
            self._check_timer.set(now_ns + CHECK_INTERVAL_NS + CHECK_SLACK_NS)

    def _check(self, now_ns: int) -> bool:
        """Check for timeouts, due retries and password expiry. Return whether the connection stays open."""
        if not self._is_connected:
            return False
        self._monitor.check_stable(now_ns)
        if self._password_ends_ns is not None and now_ns >= self._connect_sent_ns + self._password_ends_ns:
            self.endpoint.drop("the password expires soon: reconnecting with a new one")
            return False
        for message, rejection in self._flow.check_timeouts(now_ns):
            self._rejections.handle_rejected(message, rejection)
        if self._flow.needs_reconnect:
            self.endpoint.drop("too many unacknowledged messages: reconnecting")
            return False
        self._hangups.check(now_ns)
        if self._ports is not None:
            restore, is_subscribing = self._ports.restore_events, self._subscriptions.is_pending
            if again := self._retained_check.check(now_ns, restore, is_subscribing=is_subscribing):
                self._subscriptions.add(self._adapt_subscriptions(again), now_ns)
        self._set_minimum_qos()
        if self.session.state is State.CONNECTED and not self._messages.must_wait:
            self._rejections.retry_internal(self._messages.publish, now_ns)
            if not self._messages.must_wait:
                self._subscriptions.retry(now_ns)
        self._values.is_drained = False
        return True

    # Sending

    def _send(self) -> None:
        """Send the status, replies and announcements that are due, then retransmissions and values."""
        if not self._is_connected:
            return
        if self._retained is not None and self._retained.is_due and not self.session.waiting:
            self._retained.start(self._clear_retained)
        now_ns = self._clock.monotonic_ns()
        if self._subscriptions.deferred:
            self._send_then_probe(now_ns)
        else:
            self._values.send_due(now_ns)
        if self._hangups.is_one_at_a_time and self.session.state is State.CONNECTED:
            sent = list(self.session.unacknowledged().values())
            self._hangups.watch(sent[0] if len(sent) == 1 else None, now_ns)

    def _send_then_probe(self, now_ns: int) -> None:
        """Deliver the backlog, then request the deferred filters with nothing else in flight."""
        is_overdue = now_ns >= self._connect_sent_ns + PROBE_AFTER_NS
        if self._values.is_catching_up and not is_overdue:
            self._values.send_due(now_ns)
        if (is_overdue or not self._values.is_catching_up) and self.session.state is State.CONNECTED:
            self._hangups.is_one_at_a_time = True
            if not self._messages.must_wait:
                self._subscriptions.resume(now_ns)

    def _send_at(self, at_ns: int) -> None:
        if self._send_timer is not None:
            self._send_timer.set(at_ns)
