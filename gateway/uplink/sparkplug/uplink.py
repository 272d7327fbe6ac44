"""The connection of one Sparkplug edge node to a broker: will, subscriptions, commands and timeouts.

Data have QoS 0, so nothing is acknowledged. `MessageSender` follows them with a round trip to the broker, and
they count as delivered when it returns. While the primary host is offline, values stay in the journal.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Final, Protocol, TypeAlias

import msgspec

from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.config.site import Site
from gateway.core.bounded import QueueLevel
from gateway.core.point import Layout
from gateway.core.poison import PoisonInputError, isolated
from gateway.kit.mqtt.wire.events import (
    Acknowledged,
    Connected,
    Event,
    Message,
    Rejected,
    RoundTrip,
    Subscribed,
    TooLarge,
    Unsubscribed,
)
from gateway.kit.mqtt.wire.packets import Subscription, Will
from gateway.kit.mqtt.wire.reasons import ReasonCode, describe
from gateway.kit.mqtt.wire.session import State
from gateway.kit.mqtt.wire.terms import Version
from gateway.kit.sparkplug.wire.columns import NO_NAMES
from gateway.kit.sparkplug.wire.commands import MetricCommand, RejectedMetric
from gateway.kit.sparkplug.wire.node import EdgeNode, HostOffline, Ignored
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox import Outbox
from gateway.pipeline.flow.uplink import IN_FLIGHT, Counters, UplinkFeed, UplinkPorts, UplinkReport
from gateway.uplink.mqtt.broker import BrokerConnection, build_report, stall_detection
from gateway.uplink.mqtt.connection_monitor import ConnectionMonitor
from gateway.uplink.mqtt.subscriptions import Subscriptions
from gateway.uplink.send_scheduler import SendScheduler
from gateway.uplink.sparkplug.birth_echo import BirthEchoes, EchoHistory
from gateway.uplink.sparkplug.data_probe import DataProbe, data_filter
from gateway.uplink.sparkplug.dead_store import DeadDeviceStore
from gateway.uplink.sparkplug.echo import UNVERIFIED, Echoes
from gateway.uplink.sparkplug.hosts import Hosts
from gateway.uplink.sparkplug.message_sender import MessageSender
from gateway.uplink.sparkplug.metric_publisher import MetricPublisher
from gateway.uplink.sparkplug.metrics import metrics_of, names_of, unpublished_tags
from gateway.uplink.sparkplug.pair_session import PairSession
from gateway.uplink.sparkplug.plant import Plant
from gateway.uplink.sparkplug.rejections import ForbiddenDevices
from gateway.uplink.sparkplug.sent_records import SentRecordsFile
from gateway.uplink.sparkplug.settings import SparkplugSettings
from gateway.uplink.sparkplug.unconfirmed import UnconfirmedDeliveries

_log = logging.getLogger("gateway.uplink")

CHECK_INTERVAL_NS: Final = 1_000_000_000  # interval of the check for devices that went offline or recovered
NODE_DATA_EVERY_CHECKS: Final = 60  # checks between updates of the node's own metrics
HOST_WAIT_CHECKS: Final = 6  # checks to wait for the primary host before trying another broker
# how long the broker has to close the connection after DISCONNECT
DISCONNECT_TIMEOUT_NS: Final = 1_000_000_000
DEATH_TIMEOUT_NS: Final = 10_000_000_000  # timeout for the response to an NDEATH of QoS 1
_SETUP_NS: Final = 5_000_000_000  # subscribing for this long is part of connecting, and no rejection
_DEATH: Final = "NDEATH"  # session token of that NDEATH

MetricRequest: TypeAlias = MetricCommand | RejectedMetric


class NodeCommands(Protocol):
    """The handler of the commands that an edge node receives."""

    @property
    def failures(self) -> int:
        """The number of failed commands. A change publishes the node's metrics without the usual delay."""

    def set_rules(self, site: Site, layouts: Sequence[Layout], /) -> None:
        """Apply the command rules of a configuration."""

    def on_command(self, requests: Sequence[MetricRequest], message: Message, /) -> None:
        """Execute or reject the metrics of one command message."""


class NodeStorage(msgspec.Struct, frozen=True, kw_only=True):
    """The state that an edge node keeps across restarts. None disables a part."""

    next_bd_seq: Callable[[], int]  # returns the bdSeq of a new connection
    dead_devices: DeadDeviceStore | None
    sent_records: SentRecordsFile | None
    echo_history: EchoHistory | None  # enables the check of births, unless all messages need an echo


class SparkplugUplink:
    """The Sparkplug implementation of `Owner` and `Uplink`."""

    def __init__(
        self,
        connection: BrokerConnection,
        settings: SparkplugSettings,
        ports: UplinkPorts,
        *,
        node: EdgeNode,
        plant: Plant,
        commands: NodeCommands,
        storage: NodeStorage,
        pair: PairSession | None,
        hosts: Hosts | None = None,
        broker: Callable[[], str],
    ) -> None:
        """`broker()` returns the current broker. `pair` is None unless the gateway has a partner."""
        name, clock = connection.name, connection.clock
        endpoint, session = connection.endpoint, connection.session
        self.name: Final = name
        self.endpoint: Final = endpoint
        self.session: Final = session
        self.node: Final = node
        self.counters: Final = Counters()
        self.in_flight_max: Final = settings.in_flight_max
        self._monitor: Final = ConnectionMonitor(name, endpoint, session, clock)
        self._clock = clock
        self._next_bd_seq = (
            storage.next_bd_seq if pair is None else lambda: pair.bd_seq(storage.next_bd_seq())
        )
        self._pair: Final = pair
        self._hosts: Final = hosts
        self._has_rival = False  # the partner has published NBIRTH or NDEATH since the last check
        self._commands: Final = commands
        self._published_failures = 0
        self._has_more_brokers = settings.has_more_brokers
        self._password = connection.password
        self._broker = broker
        self._store = storage.dead_devices
        self._sent_file: Final = storage.sent_records
        self._plant: Final = plant
        self._feed: Final = DeliveryQueue()
        self._metrics: Mapping[Layout, Sequence[int]] = {}
        self._connecting_ns = 0  # when CONNECT was sent
        self._publisher: Final = MetricPublisher(node=node, plant=plant, clock=clock, counts=ports.counts)
        births = None if storage.echo_history is None else BirthEchoes(node.address, storage.echo_history)
        self._echoes: Final = Echoes(node.address) if settings.needs_echo else births
        own_topics: tuple[str, ...] = () if pair is None else (pair.birth_topic,)
        own_topics = own_topics if self._echoes is None else self._echoes.filters
        deaths: tuple[str, ...] = () if pair is None else (pair.death_topic,)
        self._filters: Final = node.subscriptions() + own_topics + deaths
        # A request of its own, so that a broker that disconnects on it still grants the others.
        self._host_filters: Final = () if hosts is None else (hosts.filter,)
        optional = deaths + self._host_filters + (() if settings.needs_echo else own_topics)
        history = storage.echo_history
        optional += () if history is None else (data_filter(node.address),)
        self._subscriptions: Final = Subscriptions(name, session, len(self._filters), optional=optional)
        self._probe: Final = (
            None
            if history is None
            else DataProbe(node.address, history, session, self._subscriptions, ports.counts)
        )
        self._forbidden: Final = ForbiddenDevices(name, self._publisher.forbidden)
        self._held: Final = UnconfirmedDeliveries(settings.hold_ns)
        self._host_silence_ns: Final = settings.host_silence_ns
        self._is_accepted = False  # the broker accepted this connection and the node has not disconnected
        self._checks = 0
        self._checks_without_host = 0  # checks without the primary host on this connection
        self._sender: Final = MessageSender(
            connection,
            settings,
            node=node,
            publisher=self._publisher,
            feed=self._feed,
            held=self._held,
            hosts=hosts,
            forbidden=self._forbidden,
            refused=ports.refused,
            echoes=self._echoes,
            probe=self._probe,
            counters=self.counters,
            wake=self.wake,
        )
        self._scheduler: Final = SendScheduler(endpoint, self._sender.send)
        self._check_timer: DeadlineTimer | None = None

    # Lifecycle

    def connect(self, feed: UplinkFeed) -> None:
        """Attach the feed's outboxes, and define the node's metrics from its rules."""
        self._commands.set_rules(feed.site, feed.layouts)
        self.session.detect_stalls(stall_detection(feed.site, self.name), self._clock.monotonic_ns())
        self._plant.set_feed(feed)
        self._publisher.deferred.set_renaming(feed.rename)
        self.connect_outboxes(feed.lanes, metrics_of(feed.streams), names_of(feed.streams))
        self._publisher.set_unpublished(unpublished_tags(feed.streams, feed.draining))

    def connect_outboxes(
        self,
        lanes: Sequence[Sequence[Outbox]],
        metrics: Mapping[Layout, Sequence[int]],
        names: Mapping[str, str] = NO_NAMES,
    ) -> None:
        """Attach the outboxes, most urgent lane first, and define the metrics as in `EdgeNode.define`."""
        if metrics != self._metrics:
            self._sender.encode_pending()
        self._metrics = metrics
        self._feed.connect(lanes)
        self.node.define(metrics, names)
        self.wake()

    async def run(self) -> None:
        """Maintain the connection until cancelled. Confirmations received by then are recorded."""
        if self._store is not None:
            dead, records = await self._store.load()
            self._publisher.restore(dead)
            self._publisher.deferred.restore(records)
        if self._echoes is not None:
            await self._echoes.load()
        if self._sent_file is not None:
            self._held.restore(await self._sent_file.load())
        if self._hosts is not None:
            self._hosts.queue.attach(self.wake, self._host_silence_ns)
        self._scheduler.start()
        self._check_timer = self._scheduler.create_timer(self._clock, self._periodic_check)
        self._sender.timer = self._scheduler.create_timer(
            self._clock, lambda _now_ns: self._scheduler.send_now()
        )
        try:
            await self.endpoint.keep_connected(self)
        finally:
            self._check_timer.cancel()
            self._sender.timer.cancel()
            if self._hosts is not None:
                self._hosts.queue.offline()
            if self._sent_file is not None:
                self._sent_file.stage(self._held.sent_records())

    def wake(self) -> None:
        """Schedule sending. Calls in one event loop iteration are coalesced."""
        if self.session.state is State.CONNECTED:
            self._scheduler.schedule()

    @property
    def is_connected(self) -> bool:
        """Whether the births have been published, so that data may follow."""
        return self._feed.is_online

    @property
    def rejection_reason(self) -> str:
        """The reason why nothing is sent although the broker is reachable, or an empty string."""
        if self._monitor.refusal or self._sender.refusal:
            return self._monitor.refusal or self._sender.refusal
        if self._echoes is not None and self._echoes.refusal:
            return self._echoes.refusal
        if self._subscriptions.is_pending and self._clock.monotonic_ns() - self._connecting_ns < _SETUP_NS:
            return ""
        waits_for = self.node.waiting_reason if self.session.state is State.CONNECTED else ""
        return f"waiting for {waits_for}" if waits_for else ""

    @property
    def in_flight(self) -> int:
        """The number of records sent but not confirmed."""
        return len(self._sender.unconfirmed)

    @property
    def is_idle(self) -> bool:
        """Whether all dequeued records have been sent and confirmed."""
        return not self._sender.out and not self._sender.unconfirmed

    def report(self) -> UplinkReport:
        """Return the uplink's state and counters."""
        unverified, unreadable = UNVERIFIED if self._echoes is None else self._echoes.remark, ""
        fault, unverified = (
            ("", unverified) if self._probe is None else (self._probe.fault, unverified or self._probe.remark)
        )
        if self.is_connected and self._hosts and not self._subscriptions.is_accepted(self._hosts.filter):
            unreadable = f"no values are kept for absent hosts, as the broker denies {self._hosts.filter}"
        return build_report(
            self.endpoint,
            self.session,
            self.counters,
            is_connected=self.is_connected,
            refusal=self.rejection_reason,
            in_flight=self.in_flight,
            in_flight_max=self.in_flight_max,
            line=self._sender.congestion_window.bandwidth,
            restrictions="; ".join(
                filter(None, (self._subscriptions.describe(), self._forbidden.describe(), fault))
            ),
            remark="; ".join(filter(None, (unverified, unreadable))),
        )

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depths and limits of the uplink's queues."""
        return (
            IN_FLIGHT.at(self.in_flight, self.in_flight_max),
            self._held.level(),
            self._publisher.deferred.level(),
            *self.endpoint.levels(),
        )

    # Callbacks of the `Owner` protocol

    def link_up(self) -> None:
        """Send CONNECT with this connection's NDEATH as the will."""
        self._connecting_ns = self._clock.monotonic_ns()
        topic, payload = self.node.start_session(self._next_bd_seq(), self._now_ms())
        will = Will(topic=topic.decode(), payload=payload, qos=1, retain=False)
        self.session.connect(
            self._clock.monotonic_ns(), will=will, password=self._password(), server_name=self._broker()
        )

    def link_closing(self) -> None:
        """Publish NDEATH and disconnect
        (tck-id-operational-behavior-edge-node-intentional-disconnect-ndeath).
        """
        if self.session.state is not State.CONNECTED:
            return
        self._is_accepted = False
        # tck-id-payloads-ndeath-will-message-publisher-disconnect-mqtt50; MQTT 3.1.1 has no reason
        is_v5 = self.session.version is Version.V5
        reason = ReasonCode.DISCONNECT_WITH_WILL_MESSAGE if is_v5 else ReasonCode.SUCCESS
        if self._sender.has_sent_death:
            self.session.disconnect(reason)
            return
        # after unsent messages, its `seq` would have a gap
        if not self._sender.out and (notice := self._publisher.stop_notice()):
            self.session.publish(*notice, qos=0, retain=False, token=None)
        topic, payload = self.node.death(self._now_ms())
        # If the window is full, only the will reports the death.
        if self.session.publish(topic, payload, qos=0, retain=False, token=None) or is_v5:
            self.session.disconnect(reason)

    def link_down(self, reason: str) -> None:  # noqa: ARG002 - the endpoint logs it
        """Handle a lost connection. Unconfirmed records are later resent from the journal."""
        cause = self.endpoint.close_cause
        now_ns, is_hang_up = self._clock.monotonic_ns(), self._is_accepted and cause.is_by_peer
        self._is_accepted = False
        if self._echoes is not None and self._echoes.refusal:  # only an echo ends it
            self._subscriptions.restore_optional()
        is_explained = is_hang_up and self._subscriptions.hung_up(now_ns, was_alone=not self.node.is_alive)
        is_explained |= self._forbidden.lost(now_ns, is_hang_up=is_hang_up and not is_explained)
        is_explained |= self._sender.has_sent_death and not self.rejection_reason
        self._sender.has_sent_death = False
        self._monitor.lost(cause, is_explained=is_explained, has_forbidden=bool(self._publisher.forbidden))
        if self._echoes is not None:
            self._echoes.clear()
        if self.node.is_alive:  # the hang-up that it caused may have had another reason
            self._subscriptions.restore_optional(self._host_filters)
        self._feed.offline()
        self.node.end()
        self._sender.reset()
        if self._hosts is not None:
            self._hosts.queue.offline()

    def link_events(self, events: list[Event]) -> None:
        """Handle session events, then send whatever is due."""
        should_send = bool(self._sender.out)  # drained output matters only if messages are waiting for space
        for event in events:
            if event.__class__ is Acknowledged:
                if self._sender.has_sent_death and _DEATH in event.tokens:
                    self._on_death_response("")
                continue
            should_send = True
            if isinstance(event, RoundTrip):
                if self._echoes is None:
                    self._sender.confirm()
                else:
                    self._echoes.round_trip_returned(self._clock.monotonic_ns())
            elif not isinstance(event, Message):
                self._handle_other_event(event)
            elif self._receive_own_topic(event):
                self.session.acknowledge(event)
            elif self._hosts is not None and self._hosts.is_state(event.topic):
                if self._hosts.receive(event):
                    self.node.renew()
                self.session.acknowledge(event)
            else:
                self._on_message(event)
        if self._echoes is not None and self._echoes.consume_confirmation():
            self._sender.confirm()
        if should_send:
            self._sender.send()

    def _receive_own_topic(self, message: Message) -> bool:
        """Handle an echo or the partner's birth or death. Return False for any other message."""
        if self._probe is not None and self._probe.receive(message.topic, self._clock.monotonic_ns()):
            return True
        is_echo = self._echoes is not None and self._echoes.receive(message.topic, message.payload)
        if self._pair is None or message.topic not in {self._pair.birth_topic, self._pair.death_topic}:
            return is_echo
        self._has_rival |= not message.retain and self._pair.receive(message.topic, message.payload)
        return True

    def _handle_other_event(self, event: Event) -> None:
        if isinstance(event, Connected):
            self._monitor.on_accepted()
            self._checks_without_host = 0
            now_ns = self._clock.monotonic_ns()
            self._sender.congestion_window.reset(now_ns - self._connecting_ns)
            if self._echoes is not None:
                has_reason_codes = self.session.version is Version.V5 and event.server.maximum_qos > 0
                self._echoes.on_connected(self._broker(), has_reason_codes=has_reason_codes)
            if self._probe is not None:
                self._probe.on_connected(self._broker())
            subscriptions = [Subscription(filter=name, qos=1) for name in self._filters]
            self._is_accepted = True
            self._subscriptions.on_connected(subscriptions, now_ns)
            if self._hosts is not None:
                self._hosts.queue.online()
                self._subscriptions.add([Subscription(filter=self._hosts.filter, qos=1)], now_ns)
            self._check_subscribed()
            if self._check_timer is not None:
                self._check_timer.set(now_ns + CHECK_INTERVAL_NS)
        elif isinstance(event, Subscribed):
            self._subscriptions.on_subscribed(event, self._clock.monotonic_ns())
            self._check_subscribed()
        elif isinstance(event, Rejected) and event.token is _DEATH:
            self._on_death_response(describe(event.reason))
        # births are checked beforehand, so a single device's DBIRTH has grown
        elif isinstance(event, TooLarge):
            self.endpoint.drop(
                f"message too large: {event.size_bytes} bytes, the broker's limit is {event.limit_bytes}"
            )
        elif not isinstance(event, Unsubscribed):
            self._monitor.on_closed(event)

    def _check_subscribed(self) -> None:
        """Allow the births once each subscription is accepted or rejected."""
        if self._subscriptions.is_pending:
            return
        self.node.on_subscribed()
        if waits_for := self.node.waiting_reason:
            _log.info("waiting before publishing births", extra={"uplink": self.name, "for": waits_for})

    def _on_message(self, message: Message) -> None:
        """Handle a command or the primary host's STATE, and acknowledge it at once, as no response is due."""
        now_ns, rebirth_requests = self._clock.monotonic_ns(), self.node.rebirth_requests
        try:
            with isolated():
                events = self.node.receive(
                    message.topic, message.payload, retained=message.retain, now_ns=now_ns
                )
        except PoisonInputError as error:
            events = [RejectedMetric("", str(error))]
        if self.node.rebirth_requests > rebirth_requests:
            self._held.on_rebirth_request()
            if self._hosts is not None:
                self._hosts.on_rebirth_request()
            if self._probe is not None:
                self._probe.on_rebirth_request(now_ns)
        requests = []
        for event in events:
            if isinstance(event, HostOffline):
                self._on_host_offline()
            elif isinstance(event, Ignored):
                _log.info("Sparkplug message ignored", extra={"topic": event.topic, "reason": event.reason})
            else:
                self.counters.commands += 1
                requests.append(event)
        if requests:
            self._commands.on_command(requests, message)
        self.session.acknowledge(message)

    def _on_host_offline(self) -> None:
        """Disconnect because the primary host is offline. The endpoint then reconnects.

        See tck-id-operational-behavior-edge-node-termination-host-offline.
        """
        _log.warning(
            "the primary host is offline: buffering values on disk until it returns",
            extra={"uplink": self.name, "host": self.node.primary_host},
        )
        self._feed.offline()
        self.link_closing()
        if self.session.state is State.CONNECTED:  # NDEATH could not be queued, so rely on the will
            self.endpoint.drop("the primary host is offline")
        elif self._check_timer is not None:
            self._check_timer.set(self._clock.monotonic_ns() + DISCONNECT_TIMEOUT_NS)

    def _echo_missing(self, echoes: Echoes, topics: list[str], now_ns: int) -> None:
        """End the connection, because hosts need new births after the gap in `seq`."""
        if echoes.needs_death:
            self._feed.offline()
            self._sender.has_sent_death, self._is_accepted = True, False
            topic, payload = self.node.death(self._now_ms())
            if self.session.publish(topic, payload, qos=1, retain=False, token=_DEATH) and self._check_timer:
                self._check_timer.set(now_ns + DEATH_TIMEOUT_NS)
                self.endpoint.flush()
                return
        elif not echoes.refusal:
            self._forbidden.on_dropped(topics, echoes.no_echo, now_ns)
        self.endpoint.drop(f"{topics[0]}: {echoes.no_echo}")

    def _on_death_response(self, rejection: str) -> None:
        """Handle the response to an NDEATH of QoS 1. The endpoint then reconnects."""
        assert self._echoes is not None
        if rejection:
            self._echoes.death_rejected(rejection)
            self.endpoint.drop(self._echoes.refusal)
            return
        _log.info("the broker sends no echo but accepts NDEATH; reconnecting", extra={"uplink": self.name})
        self._echoes.death_accepted()
        self.endpoint.reset_backoff()  # the broker works, whatever it did before
        self.endpoint.mark_established()
        self.link_closing()
        if self._check_timer is not None:
            self._check_timer.set(self._clock.monotonic_ns() + DISCONNECT_TIMEOUT_NS)

    # Periodic checks

    def _periodic_check(self, now_ns: int) -> None:
        if self.session.state is State.OVER:
            self.endpoint.drop("the broker did not close the connection after DISCONNECT")
        if self.session.state is not State.CONNECTED:
            return
        if self._sender.has_sent_death:
            self.endpoint.drop("the broker did not acknowledge NDEATH")
            return
        if self._echoes is not None:
            if missing := self._echoes.overdue(now_ns):
                self._echo_missing(self._echoes, missing, now_ns)
                return
            if self._echoes.consume_confirmation():  # the echo is no longer expected
                self._sender.confirm()
        self._monitor.check_stable(now_ns)
        self._check_rebirth(now_ns)
        self._subscriptions.retry(now_ns)
        if self._feed.is_online and self.node.is_alive:
            self._check_online(now_ns)
        if self._has_more_brokers and self.node.waiting_reason:
            self._checks_without_host += 1
            if self._checks_without_host >= HOST_WAIT_CHECKS:
                self.endpoint.drop(f"still waiting for {self.node.waiting_reason}: trying the next broker")
                return
        self._scheduler.send_now()
        if self._check_timer is not None:
            self._check_timer.set(
                min(now_ns + CHECK_INTERVAL_NS, self.node.deadline_ns() or now_ns + CHECK_INTERVAL_NS)
            )

    def _check_online(self, now_ns: int) -> None:
        self._forbidden.check(now_ns)
        if self._probe is not None and self._echoes is not None and not self._echoes.remark:
            self._probe.each_second(self.counters.acknowledged)
        if self._hosts is not None:
            self._hosts.each_second()
        self._feed.send_again(self._held.take_doubted())
        if not self.node.is_host_doubtful:
            self._held.release(now_ns)
        self._sender.out.extend((message, None) for message in self._publisher.changes(self._feed))
        if self._store is not None:
            self._store.save(self._publisher.dead, self._publisher.deferred, now_ns)
        self._checks += 1
        failures = self._commands.failures
        is_due = self._checks % NODE_DATA_EVERY_CHECKS == 0 or failures != self._published_failures
        self._published_failures = failures
        if is_due and (message := self._publisher.node_data()):
            self._sender.out.append((message, None))
            if self._probe is not None:
                self._probe.on_node_data(now_ns)

    def _check_rebirth(self, now_ns: int) -> None:
        if self._has_rival:  # this gateway still has the role, so hosts must return to its session
            self._has_rival = False
            self.node.renew()
        self.node.on_deadline(now_ns)

    def _now_ms(self) -> int:
        return self._clock.wall_ns() // 1_000_000
