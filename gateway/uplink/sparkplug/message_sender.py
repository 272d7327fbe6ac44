"""Publishes the births and data of a Sparkplug uplink, and confirms them with round trips."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Final

from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.kit.mqtt.wire.session import State
from gateway.kit.sparkplug.wire.node import EdgeNode, Outgoing
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.outboxes.rejected import RejectedStore
from gateway.pipeline.flow.uplink import Counters
from gateway.uplink.congestion_window import CongestionWindow
from gateway.uplink.mqtt.broker import BrokerConnection
from gateway.uplink.rate_limiter import RateLimiter
from gateway.uplink.sparkplug.data_probe import DataProbe
from gateway.uplink.sparkplug.echo import Echoes
from gateway.uplink.sparkplug.hosts import Hosts
from gateway.uplink.sparkplug.metric_publisher import MetricPublisher, metric_bytes_max
from gateway.uplink.sparkplug.record_encoder import MessageQueue, RecordEncoder
from gateway.uplink.sparkplug.rejections import ForbiddenDevices
from gateway.uplink.sparkplug.settings import SparkplugSettings
from gateway.uplink.sparkplug.unconfirmed import UnconfirmedDeliveries

BIRTH_BYTES_PER_ITERATION: Final = 65_536  # per event loop iteration, so that other tasks run in between
ROUND_TRIP_EVERY_NS: Final = 10_000_000  # minimum interval, unless `in_flight_max` is reached


class MessageSender:
    """The outgoing side of one uplink: its message queue and its unconfirmed records."""

    def __init__(
        self,
        connection: BrokerConnection,
        settings: SparkplugSettings,
        *,
        node: EdgeNode,
        publisher: MetricPublisher,
        feed: DeliveryQueue,
        held: UnconfirmedDeliveries,
        hosts: Hosts | None,
        forbidden: ForbiddenDevices,
        refused: RejectedStore | None,
        echoes: Echoes | None,
        probe: DataProbe | None,
        counters: Counters,
        wake: Callable[[], None],
    ) -> None:
        """`wake()` schedules another call of `send`."""
        self.out: Final[MessageQueue] = deque()  # encoded, not yet published
        self.unconfirmed: Final[deque[DeliveryEntry]] = deque()  # published, not yet confirmed
        self.congestion_window: Final = CongestionWindow()
        self.timer: DeadlineTimer | None = None  # calls `send`; the uplink sets it while it runs
        self.has_sent_death = False  # an NDEATH of QoS 1 was sent on this connection, so nothing may follow
        self.refusal = ""  # why the births cannot be sent
        self._endpoint: Final = connection.endpoint
        self._session: Final = connection.session
        self._clock: Final = connection.clock
        self._node: Final = node
        self._publisher: Final = publisher
        self._feed: Final = feed
        self._held: Final = held
        self._forbidden: Final = forbidden
        self._echoes: Final = echoes
        self._probe: Final = probe
        self._is_data_echoed: Final = settings.needs_echo
        self._rate_limiter: Final = settings.rate_limiter
        self._counters: Final = counters
        self._in_flight_max: Final = settings.in_flight_max
        self._packet_bytes_max: Final = settings.packet_bytes_max
        self._wake: Final = wake
        self._births: Iterator[Outgoing] | None = None  # not yet encoded
        self._is_round_trip_pending = False
        self._round_trip_ns = 0  # when the last one started
        self._covered = 0  # unconfirmed records that the pending round trip covers
        self._records: Final = RecordEncoder(
            name=connection.name,
            node=node,
            publisher=publisher,
            feed=feed,
            held=held,
            hosts=hosts,
            clock=connection.clock,
            refused=refused,
            counters=counters,
            out=self.out,
            unconfirmed=self.unconfirmed,
            packet_max=self._packet_max,
            wake=wake,
        )

    def send(self) -> None:
        """Publish as much as the session accepts, followed by a round trip."""
        if self._session.state is not State.CONNECTED or self.has_sent_death:
            return
        if self._node.births_due:
            self._start_births()
        birth_bytes = 0
        while self._publish_queued():
            if self._births is not None:
                if self._echoes is not None and self._echoes.is_birth_pending:
                    break
                if birth_bytes >= BIRTH_BYTES_PER_ITERATION:
                    self._wake()
                    break
                size = self._next_birth()
                if size is None:
                    break
                birth_bytes += size
            elif len(self.unconfirmed) >= self._in_flight_max or not self._records.encode_next():
                break
        if not self._is_round_trip_pending and (
            self.unconfirmed
            or self.congestion_window.needs_probe
            or self._forbidden.alone
            or (self._echoes is not None and self._echoes.needs_round_trip)
        ):
            self._request_round_trip()

    def encode_pending(self) -> None:
        """Encode the live records that are waiting, before the metric definitions change."""
        if self._births is None:
            self._records.encode_pending()

    def _request_round_trip(self) -> None:
        """Start a round trip, or delay it so that it covers several small records."""
        now_ns, due_ns = self._clock.monotonic_ns(), self._round_trip_ns + ROUND_TRIP_EVERY_NS
        if self.timer is not None and now_ns < due_ns and len(self.unconfirmed) < self._in_flight_max:
            self.timer.set(due_ns)
        elif self._session.round_trip(self, now_ns):
            self._covered, self._round_trip_ns, self._is_round_trip_pending = (
                len(self.unconfirmed),
                now_ns,
                True,
            )
            self.congestion_window.start_probe(now_ns)
            if self._echoes is not None:
                self._echoes.round_trip_started()

    def _publish_queued(self) -> bool:
        """Publish the queued messages, and return whether the session and the link accepted all of them."""
        while self.out:
            (topic, payload), entry = self.out[0]
            if self.congestion_window.available_bytes() <= 0 or (
                self._rate_limiter is not None and not self._is_due(self._rate_limiter)
            ):
                return False
            if self._forbidden.is_one_at_a_time and (self._forbidden.alone or self._is_round_trip_pending):
                return False
            now_ns = self._clock.monotonic_ns()
            if self._probe is not None and not self._probe.may_send(topic, now_ns):
                return False
            if not self._session.publish(topic, payload, qos=0, retain=False, token=None):
                return False
            if self._forbidden.is_one_at_a_time:
                self._forbidden.alone, self._forbidden.alone_bytes = topic, len(topic) + len(payload)
            if (entry is None or self._is_data_echoed) and self._echoes is not None:
                self._echoes.sent(topic, payload)
            self.out.popleft()
            self.congestion_window.sent(len(topic) + len(payload), now_ns)
            if self._rate_limiter is not None:
                self._rate_limiter.spend(1, len(topic) + len(payload), now_ns)
            self._counters.published += 1
            if entry is not None:
                entry.outbox.sent_bytes += len(topic) + len(payload)
                self.unconfirmed.append(entry)
                if self._probe is not None:
                    number = self._counters.acknowledged + len(self.unconfirmed)
                    self._probe.sent(topic, payload, entry.stream, number)
        return self._session.state is State.CONNECTED

    def _is_due(self, rate_limiter: RateLimiter) -> bool:
        """Return whether the rate limit allows another message now. Otherwise set the timer."""
        now_ns = self._clock.monotonic_ns()
        if min(rate_limiter.allowance(now_ns)) > 0:
            return True
        if self.timer is not None:
            self.timer.set(now_ns + rate_limiter.wait_ns())
        return False

    def _start_births(self) -> None:
        self._feed.send_again(self._held.set_host(self._node.host_since))
        self._births = self._publisher.births()

    def _next_birth(self) -> int | None:
        """Queue the next birth and return its size: 0 after the last one, None if it is too large."""
        assert self._births is not None
        birth = next(self._births, None)
        if birth is None:
            self._births = None
            self.refusal = ""
            if not self._feed.is_online:
                self._endpoint.mark_established()
                self._feed.online()
            return 0
        size, limit = len(birth[1]), metric_bytes_max(birth[0], self._packet_max())
        if size > limit:
            problem = f"{birth[0].decode()} is {size} bytes, the broker's limit is {limit}"
            self.refusal = f"{problem}: publish fewer tags or raise the limit"
            self._births = None
            self._node.end()  # send nothing more on this connection
            self._endpoint.drop(self.refusal)
            return None
        self.out.append((birth, None))
        return size

    def _packet_max(self) -> int:
        """Return the size of the largest packet that the broker accepts."""
        return min(self._packet_bytes_max, self._session.server.maximum_packet_size or self._packet_bytes_max)

    def confirm(self) -> None:
        """Count the records that were sent before the last round trip as delivered."""
        now_ns = self._clock.monotonic_ns()
        is_blocked = bool(self.out) or len(self.unconfirmed) >= self._in_flight_max
        for _ in range(self._covered):
            self._held.add(self.unconfirmed.popleft(), now_ns)
        self._counters.acknowledged += self._covered
        self._covered, self._is_round_trip_pending = 0, False
        self._forbidden.alone = b""
        # With Nagle's algorithm, a broker delays the response that follows an echo.
        self.congestion_window.complete_probe(now_ns, may_be_held=self._is_data_echoed and not is_blocked)

    def reset(self) -> None:
        """Return all unconfirmed records to the feed, after the connection has ended."""
        entries = [*self.unconfirmed, *(entry for _, entry in self.out if entry is not None)]
        self.unconfirmed.clear()
        self.out.clear()
        self._births = None
        self._covered, self._is_round_trip_pending = 0, False
        self._counters.sent_again += len(entries)
        self._feed.send_again(entries)
