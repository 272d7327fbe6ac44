"""Receives messages from a broker for a driver, and acknowledges each one once its values are on disk."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.link_report import ReportedDevice, link_report
from gateway.aio.tasks.waiting import wait_at_most
from gateway.config.site import LinkSpec
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.driver import LinkReport, LinkState
from gateway.core.errors import StorageError
from gateway.core.frames import FrameDirection, FrameLog
from gateway.core.health.wire_counts import WireCounts
from gateway.core.ports import Receipt, Sink
from gateway.kit.commit_acknowledger import CommitAcknowledger
from gateway.kit.ignored_input import IgnoredInput
from gateway.kit.mqtt.backlog import LAG_MAX_NS, SETTLE_NS, Backlog
from gateway.kit.mqtt.connection import TOO_SLOW, BrokerConnection
from gateway.kit.mqtt.connection import NotPublished as NotPublished  # noqa: PLC0414 - raised by `publish`
from gateway.kit.mqtt.connection import PublishUnconfirmed as PublishUnconfirmed  # noqa: PLC0414 - likewise
from gateway.kit.mqtt.read_pacer import ReadPacer
from gateway.kit.mqtt.wire.events import Connected, Event, Message, RoundTrip
from gateway.kit.mqtt.wire.packets import Will

_log = logging.getLogger("gateway.link")

# Limit (MQTT): Received messages of one link that wait for the disk.
# Beyond: The link stops reading, and further messages wait at the broker.
UNCOMMITTED_MAX: Final = 500
UNCOMMITTED: Final = QueueLimit(
    noun="mqtt_uncommitted",
    unit="messages",
    what="messages from a broker that are not on disk yet",
    beyond="the link stops reading, and further messages wait at the broker",
    lost="",
    labels=("link",),
    holds=("Subscriber._waiting", "Subscriber._committed"),
)
_POLL_S: Final = 0.02
_STOP_S: Final = 0.5  # for the last commit, and again for the broker to close the connection
_LOG_EVERY_NS: Final = 60 * NS_PER_S
_FRAME_BYTES: Final = 256
_TEXT_SIZE: Final = 300
_UNREADABLE: Final = "unreadable messages"
_DROPPED: Final = "dropped QoS 0 messages"


class Delivery(msgspec.Struct, frozen=True, gc=False):
    """A received message. `received_ns` is the wall-clock time of its arrival."""

    topic: str
    payload: bytes
    is_retained: bool = False  # the broker's stored message for a new subscription, of unknown age
    is_duplicate: bool = False  # it may have been delivered before
    is_queued: bool = False  # it may have waited in the broker's queue, so its age is unknown
    content_type: str | None = None
    received_ns: int = 0
    monotonic_ns: int = 0
    qos: int = 1
    packet_id: int = 0  # 0 with QoS 0


class Subscriber:
    """The subscriptions of one link, in a session that the broker keeps while the gateway is away.

    - `on_connected()` is called once the broker has accepted a connection, before its first message. What is
      published from it follows the first subscription requests.
    - `on_messages(deliveries)` stores the messages of one read and returns all receipts. It is never called
      while the sink is blocked. If it raises, it is called again with each message alone, as a duplicate.
    - `on_unreadable(topic, reason)` reports a message that is too large, or for which `on_messages` raised.
      The message is counted and acknowledged.
    - `on_lost(reason)` is called when a connection ends or an attempt fails, but not when `run` is cancelled.

    `will` may be a function, which is called for each connection. It is also published on a normal stop.
    Raises `ConfigError` if the link's password or certificates cannot be read.
    """

    def __init__(
        self,
        link: LinkSpec,
        filters: Iterable[str],
        *,
        sink: Sink,
        clock: Clock,
        on_messages: Callable[[list[Delivery]], Iterable[Receipt]],
        on_connected: Callable[[], None],
        on_lost: Callable[[str], None],
        on_unreadable: Callable[[str, str], None],
        will: Will | Callable[[], Will] | None = None,
    ) -> None:
        self._connection: Final = BrokerConnection(link, filters, clock=clock, will=will)
        self.session: Final = self._connection.session
        self.subscriptions: Final = self._connection.subscriptions
        self.frames: Final = FrameLog(_describe_frame)
        self._endpoint: Final = self._connection.endpoint
        self._model: Final = self._connection.model
        self._sink: Final = sink
        self._clock: Final = clock
        self._on_messages: Final = on_messages
        self._on_connected: Final = on_connected
        self._on_lost: Final = on_lost
        self._on_unreadable: Final = on_unreadable
        self._backlog = Backlog(0, is_resumed=False)
        self._pacer = ReadPacer(0)
        self._acknowledger = CommitAcknowledger(self._on_committed)
        self._waiting: Final[deque[tuple[list[Message], list[Delivery]]]] = deque()  # not delivered yet
        self._committed: Final[list[Message]] = []  # on disk, but not acknowledged yet
        self._uncommitted = 0
        self._all_committed: Final = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None
        self._is_paused = False
        self._is_stopping = False
        self._allowance = float(self._model.max_rate)  # token bucket for one second
        self._allowance_ns = clock.monotonic_ns()
        self._limited_ns: int | None = None
        self._received = self._queued = self._next_traceback_ns = 0
        self.ignored: Final = IgnoredInput(link.name, clock, (_UNREADABLE, _DROPPED))  # also for the driver

    @property
    def is_connected(self) -> bool:
        """Whether the broker has accepted the current connection."""
        return self._connection.is_connected

    @property
    def is_subscribed(self) -> bool:
        """Whether the broker has also responded to all subscription requests."""
        return self.is_connected and self.subscriptions.is_complete

    @property
    def offline_reason(self) -> str:
        """Why nothing can be published now; empty if it can."""
        return "" if self.is_connected else self._endpoint.reason_down

    @property
    def has_waiting_messages(self) -> bool:
        """Whether messages have arrived that the driver has not received yet."""
        return bool(self._waiting)

    def set_state_dir(self, state: Path) -> None:
        """Set the directory in which the subscriptions are recorded. Call it before `run`."""
        self.subscriptions.set_state_dir(state)

    def set_filters(self, filters: Iterable[str], refresh: Collection[str] = ()) -> None:
        """Change the filters without reconnecting, and fetch the retained messages of `refresh` again."""
        added, removed = self.subscriptions.replace(filters, refresh)
        if (added or removed) and self.is_connected:
            self.subscriptions.send(added, removed, self._clock.monotonic_ns())
            self._endpoint.flush()

    async def run(self) -> None:
        """Stay connected until cancelled. Then acknowledge what was stored, so that it is not redelivered."""
        self._is_stopping = False
        await self.subscriptions.load()
        connecting = asyncio.create_task(self._endpoint.keep_connected(self, unreachable=self._on_lost))
        saving = asyncio.create_task(self.subscriptions.keep_saved())
        try:
            await asyncio.shield(connecting)
        finally:
            try:
                await self._finish()
            finally:
                connecting.cancel()
                saving.cancel()
                await asyncio.wait([connecting, saving])

    async def publish(
        self,
        topic: str,
        payload: bytes,
        *,
        qos: int = 1,
        retain: bool = False,
        expiry_s: int | None = None,
        on_sent: Callable[[], None] | None = None,
        is_command: bool = False,
    ) -> None:
        """Publish a message once, and wait for PUBACK (QoS 1) or until it is written (QoS 0).

        `on_sent` is called when it is handed to the connection. It is never resent after a reconnect. Raises
        `NotPublished` if it certainly was not delivered, and `PublishUnconfirmed` if that is unknown.
        `expiry_s` limits how long the broker queues the message, and needs MQTT 5.

        With `is_command`, the message does not leave this machine after the call has ended. So even at QoS 0,
        the call waits until the broker's TCP has acknowledged it.
        """
        if self.is_connected:
            self.frames.add(
                self._clock.monotonic_ns(), "sent", topic, payload[:_FRAME_BYTES], len(payload), ""
            )
        await self._connection.publish(
            topic, payload, qos=qos, retain=retain, expiry_s=expiry_s, on_sent=on_sent, is_command=is_command
        )

    def count_unreadable(self, topic: str, reason: str) -> None:
        """Count a message that cannot be read, show it in the status, and log it at most once a minute."""
        now_ns, topic, reason = self._clock.monotonic_ns(), topic[:_TEXT_SIZE], reason[:_TEXT_SIZE]
        self.ignored.add(_UNREADABLE, f"unreadable message on {topic!r}: {reason}")
        self.frames.add(now_ns, "fault", topic, b"", 0, reason)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depth and limit of the buffers."""
        depth = self._uncommitted + sum(len(messages) for messages, _ in self._waiting)
        return (*self._endpoint.levels(), UNCOMMITTED.at(depth, UNCOMMITTED_MAX))

    def report(
        self,
        devices: Collection[ReportedDevice],
        *,
        points_read: int,
        counters: Mapping[str, int] | None = None,
        warning: str = "",
    ) -> LinkReport:
        """Build the link's report, with the driver's own `counters` and `warning` added."""
        connection, now_ns = self._connection, self._clock.monotonic_ns()
        connection.check(now_ns)
        wire = WireCounts(requests=connection.published, errors=self.ignored.counts[_UNREADABLE])
        report = link_report(self._endpoint, wire, devices, points_read=points_read)
        report = msgspec.structs.replace(report, is_passive=True)
        if report.is_up and not self.is_subscribed:
            reason = "waiting for the broker to accept the " + (
                "subscriptions" if self.is_connected else "login"
            )
            report = msgspec.structs.replace(report, state=LinkState.CONNECTING, reason=reason)
        elif report.is_up and connection.slow_ns is not None:
            report = msgspec.structs.replace(
                report, state=LinkState.DOWN, reason=TOO_SLOW, is_unresponsive=True
            )
        elif not (report.is_up or report.connects or self._endpoint.last_error):  # its files are being read
            report = msgspec.structs.replace(report, state=LinkState.CONNECTING)
        warnings = [*connection.warnings(), warning]
        if self._waiting and self._sink.is_blocked():
            warnings.append("the storage is full: messages wait at the broker, within the limit of its queue")
        if self._limited_ns is not None and now_ns - self._limited_ns < LAG_MAX_NS:
            warnings.append(
                f"more than {self._model.max_rate} messages a second wait at the broker: raise max_rate"
            )
        own = {
            "messages": self._received,
            "queued messages": self._queued,
            "lost sessions": connection.lost_sessions,
        }
        report = msgspec.structs.replace(
            report, warning="; ".join(filter(None, warnings)), counters={**own, **(counters or {})}
        )
        return self.ignored.apply_to(report)

    # gateway.aio.transport.pump.Owner

    def link_up(self) -> None:
        """Log in."""
        self._acknowledger = CommitAcknowledger(self._on_committed)
        self._connection.log_in()

    def link_events(self, events: list[Event]) -> None:
        """Handle the session's events in order, with consecutive messages as one group."""
        now_ns = self._clock.monotonic_ns()
        messages: list[Message] = []
        for event in events:
            if type(event) is Message:
                messages.append(event)
                continue
            if messages:
                self._accept(messages, now_ns)
                messages = []
            if not isinstance(event, RoundTrip):
                self._connection.handle(event, now_ns)
            elif self._backlog.is_probing:
                self._backlog.on_response(now_ns)
            if isinstance(event, Connected) and self.is_connected:
                has_identifiers = (
                    self._model.version == "5" and event.server.subscription_identifier_available
                )
                settle_ns = 0 if has_identifiers else SETTLE_NS
                self._backlog = Backlog(now_ns, is_resumed=event.session_present, settle_ns=settle_ns)
                self._pacer = ReadPacer(now_ns)
                self._on_connected()
        if messages:
            self._accept(messages, now_ns)
        self._advance()

    def link_down(self, reason: str) -> None:
        """Forget the unacknowledged messages, which the broker sends again."""
        self._acknowledger.is_closed = True
        self._discard_waiting()
        self._committed.clear()
        self._uncommitted, self._is_paused = 0, False
        self._all_committed.set()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        reason = self._connection.on_down(reason)
        if not self._is_stopping:
            self._on_lost(reason)

    # From the socket to the disk

    def _accept(self, messages: list[Message], now_ns: int) -> None:
        if self._acknowledger.is_closed:
            return
        if self.session.packet_delay_ns < LAG_MAX_NS:
            self._connection.slow_ns = None
        is_behind = self._backlog.on_messages(
            now_ns, qos_1=sum([m.qos > 0 for m in messages]), delay_ns=self.session.packet_delay_ns
        )
        wall_ns, identifier = self._clock.wall_ns(), self.subscriptions.identifier
        deliveries = [
            Delivery(
                m.topic,
                m.payload,
                m.retain,
                m.dup,
                is_behind
                or m.dup
                or identifier not in (m.properties.subscription_identifiers or (identifier,)),
                m.properties.content_type,
                wall_ns,
                now_ns,
                m.qos,
                m.packet_id,
            )
            for m in messages
        ]
        self._received += len(messages)
        self._queued += sum([delivery.is_queued for delivery in deliveries])
        if now_ns < self.frames.until_ns:
            for message in deliveries:
                note = "retained" if message.is_retained else "queued" if message.is_queued else ""
                self.frames.add(
                    now_ns,
                    "received",
                    message.topic,
                    message.payload[:_FRAME_BYTES],
                    len(message.payload),
                    note,
                )
        self._waiting.append((messages, deliveries))
        pause_ns = self._pacer.pause_ns(
            now_ns,
            count=len(messages),
            size_bytes=sum([len(m.payload) for m in messages]),
            unacknowledged=self._backlog.unacknowledged,
        )
        if pause_ns and not is_behind:
            self._endpoint.gather(pause_ns / NS_PER_S)

    def _advance(self) -> None:
        """Deliver and acknowledge as much as possible, then pause or resume reading."""
        now_ns = self._clock.monotonic_ns()
        if not self._is_stopping and not self._acknowledger.is_closed:
            self._deliver_waiting(now_ns)
        if not self.is_connected:
            return
        backlog = self._backlog
        if self._committed and (not backlog.is_probing or self._is_stopping):
            self.session.acknowledge_all(self._committed)
            backlog.on_acknowledged(now_ns, len(self._committed))
            self._committed.clear()
        must_pause = not self._is_stopping and bool(self._waiting or self._uncommitted >= UNCOMMITTED_MAX)
        if must_pause and not self._is_paused:
            self.session.pause_timeouts()
            self._endpoint.pause_reading()
        elif self._is_paused and not must_pause:
            self.session.resume_timeouts(now_ns)
            backlog.on_reading_resumed(now_ns)
            self._endpoint.resume_reading()
        self._is_paused = must_pause
        if not must_pause and backlog.poll(now_ns):
            self.session.round_trip(backlog, now_ns)
        if self._timer is None and (
            self._waiting or self._committed or backlog.lacks_proof or backlog.is_probing
        ):
            self._timer = asyncio.get_running_loop().call_later(_POLL_S, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        try:
            self._advance()
            self._endpoint.flush()
        except Exception as error:  # noqa: BLE001 - raised by `run`
            self._endpoint.fail(error)

    def _deliver_waiting(self, now_ns: int) -> None:
        rate = self._model.max_rate
        self._allowance = min(rate, self._allowance + (now_ns - self._allowance_ns) * rate / NS_PER_S)
        self._allowance_ns = now_ns
        while self._waiting and self._uncommitted < UNCOMMITTED_MAX and not self._sink.is_blocked():
            count = min(int(self._allowance), UNCOMMITTED_MAX - self._uncommitted)
            if not count:
                self._limited_ns = now_ns
                return
            messages, deliveries = self._waiting.popleft()
            if count < len(messages):
                self._waiting.appendleft((messages[count:], deliveries[count:]))
                messages, deliveries = messages[:count], deliveries[:count]
            self._allowance -= len(messages)
            if now_ns - deliveries[0].monotonic_ns > LAG_MAX_NS:
                deliveries = [msgspec.structs.replace(delivery, is_queued=True) for delivery in deliveries]
            try:
                receipts = self._store_or_skip(messages, deliveries)
            except StorageError as error:  # unacknowledged, so the broker sends them again
                self._endpoint.drop(f"cannot store the messages: {error}")
                self._acknowledger.is_closed = True
                return
            if pending := [message for message in messages if message.qos]:
                self._uncommitted += len(pending)
                self._acknowledger.enter(pending, {id(receipt): receipt for receipt in receipts}.values())
                if self._uncommitted:
                    self._sink.commit_soon()

    def _store_or_skip(self, messages: list[Message], deliveries: list[Delivery]) -> list[Receipt]:
        """Store the messages and skip those that are too large, all in their order."""
        limit, start, receipts = self._model.max_message_bytes, 0, list[Receipt]()
        sizes = [message.skipped_bytes or len(message.payload) for message in messages]
        for index, size in enumerate(sizes) if max(sizes) > limit else ():
            if size > limit:
                receipts += self._store(deliveries[start:index])
                reason = f"found about {size} bytes, expected at most {limit}: raise max_message"
                self._skip(messages[index].topic, reason)
                start = index + 1
        return receipts + self._store(deliveries[start:])

    def _store(self, deliveries: list[Delivery]) -> list[Receipt]:
        try:
            return list(self._on_messages(deliveries)) if deliveries else []
        except StorageError:
            raise
        # Reconnecting would only fetch the same message again, and block all that follow it.
        except Exception as error:  # noqa: BLE001
            if (now_ns := self._clock.monotonic_ns()) >= self._next_traceback_ns:
                self._next_traceback_ns = now_ns + _LOG_EVERY_NS
                _log.exception("the driver failed on a message", extra={"link": self._endpoint.name})
            if len(deliveries) == 1:
                self._skip(deliveries[0].topic, f"internal error: {type(error).__name__}: {error}")
                return []
        singles = ([msgspec.structs.replace(delivery, is_duplicate=True)] for delivery in deliveries)
        return [receipt for single in singles for receipt in self._store(single)]

    def _skip(self, topic: str, reason: str) -> None:
        count = self.ignored.counts[_UNREADABLE]
        self._on_unreadable(topic, reason)
        if self.ignored.counts[_UNREADABLE] == count:  # the callback may have counted it
            self.count_unreadable(topic, reason)

    def _on_committed(self, groups: Sequence[list[Message]]) -> None:
        for messages in groups:
            self._committed.extend(messages)
            self._uncommitted -= len(messages)
        if not self._uncommitted:
            self._all_committed.set()
        # not directly: this runs inside the journal's commit, or inside `_deliver_waiting`
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(0, self._on_timer)

    def _discard_waiting(self) -> None:
        if lost := [
            message.topic for messages, _ in self._waiting for message in messages if not message.qos
        ]:
            example = f"QoS 0 messages on {lost[0]!r} were dropped: the connection ended while they waited"
            self.ignored.add(_DROPPED, example, len(lost))
        self._waiting.clear()

    async def _finish(self) -> None:
        self._is_stopping = True
        if self._uncommitted:
            self._all_committed.clear()
            await wait_at_most(_STOP_S, self._all_committed)
        self._advance()
        await self._connection.disconnect(_STOP_S)


def _describe_frame(
    direction: FrameDirection, topic: str, start: bytes, size: int, note: str
) -> tuple[str, str]:
    if direction == "fault":
        return "", f"unreadable message on {topic!r}: {note}"
    text = repr(start.decode(errors="replace")) + ("…" if size > len(start) else "")
    return start.hex(" "), f"PUBLISH {topic!r}, {size} bytes{note and f', {note}'}: {text}"
