"""An MQTT client's connection, without I/O: the handshake, received packets and timeouts."""

from __future__ import annotations

import enum
from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.core.errors import LocalProtocolError
from gateway.core.session import Address
from gateway.kit.mqtt.wire import encode, handshake
from gateway.kit.mqtt.wire.decode import decode, parse_fixed_header
from gateway.kit.mqtt.wire.events import (
    Acknowledged,
    Connected,
    ConnectRejected,
    Disconnected,
    Event,
    NoResponse,
    RoundTrip,
    Server,
    Unsent,
)
from gateway.kit.mqtt.wire.fields import MqttProtocolError, protocol_error
from gateway.kit.mqtt.wire.incoming import Incoming
from gateway.kit.mqtt.wire.keepalive import KeepAlive
from gateway.kit.mqtt.wire.outgoing import Outgoing
from gateway.kit.mqtt.wire.packets import (
    Acknowledgement,
    Connack,
    Disconnect,
    Packet,
    Pingresp,
    Publish,
    Suback,
    Unsuback,
    Will,
)
from gateway.kit.mqtt.wire.properties import NONE, Properties
from gateway.kit.mqtt.wire.publisher import REPEATED, PendingPublish
from gateway.kit.mqtt.wire.reasons import FAILURE, ReasonCode
from gateway.kit.mqtt.wire.requests import Requests
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.terms import PacketType, Version

_PUBACK: Final = 0x40
_PUBLISH: Final = int(PacketType.PUBLISH)
_QOS_BITS: Final = 0x06  # QoS mask for the first byte of a PUBLISH
_QOS_2: Final = 0x34


class State(enum.Enum):
    """The state of the session's connection."""

    DOWN = "down"  # not connected: call `connect` next
    CONNECTING = "connecting"  # CONNECT queued, no CONNACK yet
    CONNECTED = "connected"
    OVER = "over"  # the connection is unusable: close it, then call `lost`


class ClientConnection:
    """The state machine of a client's successive connections. `ClientSession` adds the operations on them."""

    __slots__ = (
        "_buffer",
        "_client_id",
        "_connect_ns",
        "_draining",
        "_events",
        "_has_state",
        "_incoming",
        "_keep_alive",
        "_need",
        "_old_servers",
        "_out",
        "_outgoing",
        "_partial_ns",
        "_reading_since_ns",
        "_requests",
        "_server",
        "_server_name",
        "_settings",
        "_skip",
        "_state",
        "_strays",
        "_timeout_ns",
        "_unsent",
        "_version",
        "packet_delay_ns",
    )

    def __init__(self, settings: Settings) -> None:
        self._settings: Final = settings
        self._version = settings.version
        self._server_name = ""
        self._old_servers: Final[set[str]] = set()  # those whose next connection uses 3.1.1
        self._timeout_ns: Final = int(settings.response_timeout_s * NS_PER_S)
        # bounded by in_flight_max and by the responses that our limits let the server request
        self._out: Final[list[bytes]] = []
        self._events: Final[list[Event]] = []
        self._outgoing: Final = Outgoing(settings, out=self._out, events=self._events)
        self._incoming: Final = Incoming(settings, out=self._out)
        self._keep_alive: Final = KeepAlive(
            response_timeout_s=max(settings.response_timeout_s, settings.silence_max_s)
        )
        self._requests: Final = Requests(version=settings.version, outgoing=self._outgoing, out=self._out)
        self._buffer = bytearray()  # the start of a packet, at most `maximum_packet_size`
        self._partial_ns = 0  # when the packet in the buffer began to arrive
        self.packet_delay_ns = 0  # how long the first packet of the last read took to arrive
        self._need = 0  # bytes the buffer must hold before parsing resumes
        self._skip = 0  # remaining bytes of a payload that is being discarded
        self._draining: list[object] = []  # tokens of QoS 0 publishes written but not yet drained
        self._unsent: list[object] = []  # tokens of QoS 0 publishes lost with their connection
        self._state = State.DOWN
        self._client_id = settings.client_id
        self._connect_ns = 0
        self._has_state = settings.resumes_stored_session
        self._reading_since_ns: int | None = 0  # None while the caller does not read
        self._server = Server()
        self._strays = 0

    # State queries

    @property
    def state(self) -> State:
        """The state of the current connection."""
        return self._state

    @property
    def version(self) -> Version:
        """The version of the current or last connection."""
        return self._version

    @property
    def is_falling_back(self) -> bool:
        """Whether the server has just rejected 5.0, so that the next connection to it uses 3.1.1."""
        return self._server_name in self._old_servers

    @property
    def has_fallen_back(self) -> bool:
        """Whether the current or last connection uses 3.1.1 because the server rejected 5.0."""
        return self._version is not self._settings.version

    @property
    def client_id(self) -> str:
        """Our Client Identifier, or the one the server assigned."""
        return self._client_id

    @property
    def server(self) -> Server:
        """The server's limits and capabilities from the last CONNACK."""
        return self._server

    @property
    def strays(self) -> int:
        """The total number of acknowledgements for unused identifiers. Any indicates a server bug."""
        return self._strays

    # Connecting and disconnecting

    def connect(
        self, now_ns: int, *, will: Will | None = None, password: bytes | None = None, server_name: str = ""
    ) -> None:
        """Queue CONNECT on a new connection. Raises LocalProtocolError unless `lost` ended the previous one.

        `will` and `password` override the settings for this connection. `server_name` distinguishes several
        servers, for `Settings.may_fall_back`.
        """
        if self._state is not State.DOWN:
            raise LocalProtocolError(
                f"connect: found a connection that is {self._state.value}, expected lost() first"
            )
        clean_start = self._settings.clean_start or not self._has_state
        self._server_name = server_name
        version = Version.V311 if self.is_falling_back else self._settings.version
        self._old_servers.discard(server_name)
        settings = msgspec.structs.replace(self._settings, version=version, will=will or self._settings.will)
        self._version = self._incoming.version = self._requests.version = version
        self._outgoing.use_version(settings)
        if password is not None:
            settings = msgspec.structs.replace(settings, password=password)
        self._out.append(
            handshake.connect_bytes(settings, client_id=self._client_id, clean_start=clean_start)
        )
        self._connect_ns = self._reading_since_ns = now_ns
        self._state = State.CONNECTING

    def incomplete_ns(self, now_ns: int) -> int:
        """Return how long the current packet has been arriving since the last pause; 0 without one."""
        if not self._buffer or self._reading_since_ns is None:
            return 0
        return now_ns - max(self._partial_ns, self._reading_since_ns)

    def pause_timeouts(self) -> None:
        """Suspend the response timeouts while the caller does not read. Pings are still sent."""
        self._reading_since_ns = None

    def resume_timeouts(self, now_ns: int) -> None:
        """Restart the response timeouts after `pause_timeouts`."""
        self._reading_since_ns = now_ns
        self._keep_alive.on_send_progress(now_ns)

    def disconnect(
        self, reason: ReasonCode = ReasonCode.SUCCESS, *, session_expiry_s: int | None = None
    ) -> None:
        """Queue DISCONNECT as the last packet. The caller then flushes and closes the connection.

        Publishes in flight stay unacknowledged, so wait for `in_flight` to reach 0 first if needed. MQTT
        3.1.1 has no reason code: to have the Will published, close the connection without this call.
        """
        self._check_connected("disconnect")
        properties = NONE
        if session_expiry_s is not None:
            if session_expiry_s and not self._settings.session_expiry_s:
                raise LocalProtocolError(
                    f"disconnect: found session expiry {session_expiry_s} s after 0 in CONNECT, expected 0"
                    " (MQTT 5.0 section 3.14.2.2.2)"
                )
            properties = Properties(session_expiry_interval=session_expiry_s)
        self._out.append(encode.encode(Disconnect(reason=reason, properties=properties), self._version))
        self._outgoing.close()
        self._keep_alive.stop()
        self._state = State.OVER

    # Methods common to all protocol sessions

    def receive(self, data: bytes, now_ns: int, source: Address | None = None) -> list[Event]:  # noqa: ARG002
        """Parse received bytes and return events. After a `MqttProtocolError`, `lost` returns the earlier
        events.
        """
        if self._state is State.DOWN:
            raise LocalProtocolError("receive: found no connection, expected connect() first")
        if self._state is State.OVER:
            return self._drain_events()
        self._keep_alive.on_received(now_ns)
        if self._skip:
            skipped = min(self._skip, len(data))
            self._skip -= skipped
            data = data[skipped:]
        if self._buffer:
            self._buffer += data
            if len(self._buffer) < self._need:
                return self._drain_events()
            self.packet_delay_ns = self.incomplete_ns(now_ns)
            data = bytes(self._buffer)
            self._buffer.clear()
        else:
            self.packet_delay_ns, self._partial_ns = 0, now_ns
        done: list[PendingPublish] = []
        try:
            self._read(data, done, now_ns)
        except MqttProtocolError as violation:
            self._abort(violation)
            raise
        finally:
            if len(self._buffer) < len(data):
                self._partial_ns = now_ns
            if done:
                self._outgoing.record_order(done)
                self._events.append(Acknowledged([entry[0] for entry in done if entry[0] is not REPEATED]))
            if self._outgoing.waiting and not self._settings.is_paced:
                self._outgoing.send_waiting()
        return self._drain_events()

    def to_send(self, now_ns: int) -> list[bytes]:
        """Return all queued output as a single chunk, and clear the queue."""
        if not self._out:
            return []
        self._keep_alive.sent(now_ns)
        if (stall := self._keep_alive.stall) is not None:
            stall.on_send(now_ns, is_unacknowledged=self._incoming.is_unacknowledged)
        if self._outgoing.unsent:
            self._draining += self._outgoing.unsent
            self._outgoing.unsent.clear()
        data = b"".join(self._out)
        self._out.clear()
        return [data]

    def sent(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """Handle a drained write buffer, which completes the QoS 0 publishes written so far."""
        if self._draining:
            self._events.append(Acknowledged(self._draining))
            self._draining = []
        return self._drain_events()

    def on_send_progress(self, now_ns: int) -> None:
        """Record that the peer is slowly reading sent data, which extends the ping timeout."""
        self._keep_alive.on_send_progress(now_ns)

    def lost(self, now_ns: int) -> list[Event]:  # noqa: ARG002
        """Handle the end of the connection and return the remaining events. Session state is kept."""
        self._end(None)
        unsent = self._draining + self._unsent
        self._draining, self._unsent = [], []
        if unsent:
            self._events.append(Unsent(unsent))
        self._incoming.close()
        self._requests.close()
        self._state = State.DOWN
        return self._drain_events()

    def deadline_ns(self) -> int | None:
        """Return when `on_deadline` is due, or 0 if events are pending."""
        if self._events:
            return 0
        if self._state is State.CONNECTING:
            return self._connect_ns + self._timeout_ns
        if self._state is not State.CONNECTED:
            return None
        if self._reading_since_ns is None:
            return self._keep_alive.ping_ns()
        due = [at for at in (self._keep_alive.ping_ns(), self._keep_alive.dead_ns()) if at is not None]
        oldest = self._requests.oldest()
        if oldest is not None:
            due.append(max(oldest[0], self._reading_since_ns) + self._timeout_ns)
        return min(due, default=None)

    def on_deadline(self, now_ns: int) -> list[Event]:
        """Queue PINGREQ if it is due (MQTT 5.0 §3.1.2.10), and detect response timeouts."""
        if self._state is State.CONNECTING:
            if now_ns >= self._connect_ns + self._timeout_ns:
                self._end(NoResponse(expected="CONNACK", waited_ns=now_ns - self._connect_ns))
        elif self._state is State.CONNECTED:
            self._check_deadlines(now_ns)
        return self._drain_events()

    # Reading

    def _read(self, data: bytes, done: list[PendingPublish], now_ns: int) -> None:
        """Handle all complete packets in `data` and buffer the rest. PUBACK and PUBLISH have fast paths."""
        in_flight, end = self._outgoing.in_flight, len(data)
        is_connected = self._state is State.CONNECTED
        position = self._outgoing.read_plain_pubacks(data, 0, done) if is_connected else 0
        is_v5 = self._version is Version.V5
        while position < end:
            if data[position] == _PUBACK and is_connected and end - position > 3:
                length = data[position + 1]
                if length == 2:
                    step = 4
                elif length == 3 and is_v5 and end - position > 4 and data[position + 4] < FAILURE:
                    step = 5  # with a reason, such as No matching subscribers
                else:
                    step = 0
                packet_id = data[position + 2] << 8 | data[position + 3]
                entry = in_flight.get(packet_id) if step else None
                if entry is not None and entry[1] < _QOS_2:
                    del in_flight[packet_id]
                    done.append(entry)
                    position += step
                    continue
            elif data[position] >> 4 == _PUBLISH and is_connected and self._keep_alive.stall is None:
                start, position = position, self._incoming.read_plain(data, position, self._events)
                if position > start:
                    continue
            size = self._handle_packet_at(data, position, done, now_ns)
            if not size:
                break
            position += size
            if self._state is State.OVER:
                return
            is_connected = self._state is State.CONNECTED
        if position < end:
            self._buffer += data[position:] if position else data

    def _handle_packet_at(self, data: bytes, position: int, done: list[PendingPublish], now_ns: int) -> int:
        """Handle the packet at `position` and return its size.

        If it is incomplete, set `_need` and return 0.
        """
        if self._state is State.CONNECTING and data[position] >> 4 != PacketType.CONNACK:
            raise protocol_error(
                "first packet (MQTT 5.0 section 3.2)",
                found=f"packet type {data[position] >> 4}",
                expected="CONNACK (is this an MQTT broker?)",
            )
        header, length = parse_fixed_header(data, position)
        if length < 0:
            self._need = header + 1
            return 0
        size = header + length
        if size > self._settings.maximum_packet_size:
            may_skip = self._version is Version.V311 or self._settings.skips_large_messages
            if may_skip and data[position] >> 4 == PacketType.PUBLISH:
                return self._handle_oversized_publish(data, position, header, length)
            raise MqttProtocolError(
                f"packet type {data[position] >> 4} (MQTT 5.0 section 3.1.2.11.4)",
                found=f"{size} bytes",
                expected=f"at most our Maximum Packet Size {self._settings.maximum_packet_size}",
                reason=ReasonCode.PACKET_TOO_LARGE,
            )
        if len(data) - position < size:
            self._need = size
            return 0
        body = data[position + header : position + size]
        may_be_old = self._state is State.CONNECTING and self._version is Version.V5
        rejection = handshake.parse_v311_rejection(body) if may_be_old else None
        if rejection is not None:
            self._on_rejected(rejection)
        else:
            packet = decode(data[position], body, self._version)
            if isinstance(packet, Publish):
                self._incoming.remember(packet, body)
            self._handle(packet, done, now_ns)
        return size

    def _handle_oversized_publish(self, data: bytes, position: int, header: int, length: int) -> int:
        """Deliver an oversized publish without its properties and payload.

        Return the number of bytes consumed, or 0 if more are needed.
        """
        start = position + header
        topic = int.from_bytes(data[start : start + 2], "big") if len(data) >= start + 2 else 0
        head = min(length, 2 + topic + (2 if data[position] & _QOS_BITS else 0))
        if len(data) < start + max(head, 2):
            self._need = header + max(head, 2)
            return 0
        packet = decode(data[position], data[start : start + head], Version.V311)
        assert isinstance(packet, Publish)
        message = self._incoming.publish(packet, held_ns=0, skipped_bytes=length - head)
        if message is not None:
            self._events.append(message)
        consumed = min(header + length, len(data) - position)
        self._skip = header + length - consumed
        return consumed

    def _handle(self, packet: Packet, done: list[PendingPublish], now_ns: int) -> None:
        match packet:
            case Publish():
                stall = self._keep_alive.stall
                held_ns = 0 if stall is None else stall.on_message(now_ns, qos=packet.qos)
                message = self._incoming.publish(packet, held_ns=held_ns)
                if message is not None:
                    self._events.append(message)
            case Acknowledgement():
                self._handle_acknowledgement(packet, done)
            case Pingresp():
                token = self._keep_alive.on_ping_response()
                if token is not None:
                    self._events.append(RoundTrip(token))
            case Suback() | Unsuback():
                self._events.append(self._requests.handle_response(packet))
            case Connack() if self._state is State.CONNECTING:
                self._connack(packet, now_ns)
            case Disconnect() if self._version is Version.V5:
                self._end(
                    Disconnected(
                        reason=packet.reason,
                        reason_string=packet.properties.reason_string or "",
                        server_reference=packet.properties.server_reference or "",
                    )
                )
            case _:
                raise protocol_error(
                    f"{type(packet).__name__.upper()} (MQTT {self._version.name} section 3)",
                    found="this packet from the server",
                    expected="a packet that a server may send in this state",
                )

    def _handle_acknowledgement(self, packet: Acknowledgement, done: list[PendingPublish]) -> None:
        match packet.type:
            case PacketType.PUBACK:
                is_known = self._outgoing.puback(packet, done)
            case PacketType.PUBREC:
                is_known = self._outgoing.pubrec(packet, done)
            case PacketType.PUBCOMP:
                is_known = self._outgoing.pubcomp(packet, done)
            case _:
                is_known = self._incoming.pubrel(packet)
        self._strays += not is_known

    def _connack(self, packet: Connack, now_ns: int) -> None:
        rejection = handshake.parse_rejection(packet, self._version)
        if rejection is not None:
            self._on_rejected(rejection)
            return
        if packet.session_present and (self._settings.clean_start or not self._has_state):
            raise protocol_error(
                "CONNACK (MQTT 5.0 section 3.2.2.1.1)",
                found="Session Present 1",
                expected="0, because CONNECT requested a clean start",
            )
        self._server = handshake.server_limits(packet.properties, self._settings)
        self._client_id = packet.properties.assigned_client_identifier or self._client_id
        self._has_state = True
        self._state = State.CONNECTED
        self._keep_alive.start(keep_alive_s=self._server.keep_alive_s, now_ns=now_ns)
        self._events.append(
            Connected(session_present=packet.session_present, client_id=self._client_id, server=self._server)
        )
        self._incoming.open(session_present=packet.session_present)
        self._outgoing.open(self._server, session_present=packet.session_present)

    def _on_rejected(self, rejection: ConnectRejected) -> None:
        is_too_new = (
            self._version is Version.V5 and rejection.reason == ReasonCode.UNSUPPORTED_PROTOCOL_VERSION
        )
        if is_too_new and self._settings.may_fall_back:
            self._old_servers.add(self._server_name)
        self._end(rejection)

    # Disconnects and timeouts

    def _check_connected(self, verb: str) -> None:
        if self._state is not State.CONNECTED:
            raise LocalProtocolError(
                f"{verb}: found a connection that is {self._state.value}, expected connected"
            )

    def _check_deadlines(self, now_ns: int) -> None:
        dead_ns, oldest, ping_ns = (
            self._keep_alive.dead_ns(),
            self._requests.oldest(),
            self._keep_alive.ping_ns(),
        )
        since_ns = self._reading_since_ns
        if since_ns is not None and dead_ns is not None and now_ns >= dead_ns:
            self._end(NoResponse(expected="PINGRESP", waited_ns=self._keep_alive.idle_ns(now_ns)))
        elif (
            since_ns is not None
            and oldest is not None
            and now_ns >= max(oldest[0], since_ns) + self._timeout_ns
        ):
            self._end(NoResponse(expected=oldest[1], waited_ns=now_ns - oldest[0]))
        elif ping_ns is not None and now_ns >= ping_ns:
            self._out.append(encode.PINGREQ)
            self._keep_alive.on_ping_queued(now_ns)

    def _abort(self, violation: MqttProtocolError) -> None:
        """End the connection, and in 5.0 queue DISCONNECT with the reason (MQTT 5.0 §4.13.1)."""
        was_connected = self._state is State.CONNECTED
        self._end(None)
        if was_connected and self._version is Version.V5:
            self._out.append(encode.encode(Disconnect(reason=violation.reason), Version.V5))

    def _end(self, event: Event | None) -> None:
        """Mark the connection as unusable and discard buffered input and output."""
        if event is not None:
            self._events.append(event)
        self._state = State.OVER
        self._keep_alive.stop()
        self._outgoing.close()
        self._unsent += self._outgoing.unsent
        self._outgoing.unsent.clear()
        self._out.clear()
        self._buffer.clear()
        self._skip = 0

    def _drain_events(self) -> list[Event]:
        if not self._events:
            return []
        events = self._events.copy()
        self._events.clear()
        return events
