"""The state machine of a Sparkplug edge node, without I/O.

It covers births, deaths, sequence numbers, the primary host and commands.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Final, TypeAlias

import msgspec

from gateway.core.batch import Batch
from gateway.core.errors import LocalProtocolError
from gateway.core.point import Layout, Point
from gateway.kit.sparkplug.wire.catalogue import Catalogue, CurrentValues, format_metric
from gateway.kit.sparkplug.wire.columns import NO_NAMES
from gateway.kit.sparkplug.wire.commands import (
    REBIRTH,
    REBIRTH_POINT,
    HostState,
    MetricCommand,
    RejectedMetric,
    read_commands,
    read_state,
)
from gateway.kit.sparkplug.wire.payload import DataType, Metric, Payload, encode_payload
from gateway.kit.sparkplug.wire.protobuf import Wire, tag, varint
from gateway.kit.sparkplug.wire.topics import Address, HostVersion, MessageType, name_error, state_topic
from gateway.pipeline.translate.command_value import KindOf, kind_of_type

SEQUENCE_MODULUS: Final = 256  # seq and bdSeq run from 0 to 255 (tck-id-payloads-sequence-num-incrementing)
REBIRTH_EVERY_NS: Final = 1_000_000_000  # minimum interval between rebirths; not a Sparkplug limit
_TIMESTAMP: Final = tag(1, Wire.VARINT)
_SEQ: Final = tag(3, Wire.VARINT)

Outgoing: TypeAlias = tuple[bytes, bytes]
"""A (topic, payload) message, to be published with QoS 0 and not retained."""


class HostOffline(msgspec.Struct, frozen=True):
    """The primary host went offline. The caller publishes `death`, reconnects and waits for the host."""


class Ignored(msgspec.Struct, frozen=True):
    """An incoming message that was ignored, and the reason."""

    topic: str
    reason: str


NodeMetricValue: TypeAlias = bool | int | float | str

NodeMetrics: TypeAlias = Mapping[str, NodeMetricValue]
"""The node's own metrics by name. Names and types must not change during the node's lifetime."""

Event: TypeAlias = HostOffline | Ignored | MetricCommand | RejectedMetric


class EdgeNode:
    """An edge node that spans successive connections.

    For each connection, call `start_session`, send CONNECT with the will it returns, subscribe to
    `subscriptions`, and call `on_subscribed` on the response. Whenever `births_due` is true, publish `births`
    first. Publish data only while `is_alive`. Every returned message has a sequence number: publish it in
    order, or drop the connection.
    """

    def __init__(
        self,
        address: Address,
        *,
        primary_host: str | None,
        layouts: Mapping[Layout, Sequence[int]],
        uses_aliases: bool = True,
        host_version: HostVersion = "3.0",
        kind_of: KindOf = kind_of_type,
    ) -> None:
        """`layouts` maps layouts to their metric columns. Raises `LocalProtocolError` for an invalid name."""
        self.address: Final = address
        self.primary_host: Final = primary_host
        for name in (address.group, address.node, *([primary_host] if primary_host else ())):
            _check_name(name)
        self._kind_of: Final = kind_of
        self._uses_aliases: Final = uses_aliases
        self._host_version: Final = host_version
        self._state_topic: Final = None if primary_host is None else state_topic(primary_host, host_version)
        self._untimed_states = 0  # STATE messages of Sparkplug 2.2 so far, over all connections
        self._catalogue = Catalogue({})
        self._topics: dict[str, bytes] = {}  # device → DDATA topic
        self._bd_seq = 0
        self._seq = 0
        self._alive: set[str] = set()  # devices with a DBIRTH and no later DDEATH
        self._is_subscribed = False
        self._host: HostState | None = None
        self.is_host_doubtful = False  # the host's last STATE was offline, but older than its online STATE
        self._born_ns: int | None = None
        self._rebirth_ns: int | None = None  # when a requested rebirth is due
        self.rebirth_requests = 0  # accepted so far
        self._node_metrics: NodeMetrics = {}  # node metrics as last published
        self.is_alive = False  # whether data may be published
        self.define(layouts)

    def define(self, layouts: Mapping[Layout, Sequence[int]], names: Mapping[str, str] = NO_NAMES) -> None:
        """Replace the metric definitions. A rebirth becomes due if they changed.

        `names` has the renamed metrics, by `device/tag`.
        """
        catalogue = Catalogue(
            layouts, names, uses_aliases=self._uses_aliases, unsigned=self._catalogue.unsigned
        )
        for device in catalogue.devices:
            _check_name(device)
        if not catalogue.has_same_metrics(self._catalogue):
            self.is_alive = False
        self._catalogue = catalogue
        self._topics = {device: self._topic(MessageType.DDATA, device) for device in catalogue.devices}

    @property
    def devices(self) -> tuple[str, ...]:
        """The device names, in the order of their births."""
        return tuple(self._topics)

    def is_device_alive(self, device: str) -> bool:
        """Return whether a device has had a DBIRTH and no later DDEATH."""
        return device in self._alive

    @property
    def births_due(self) -> bool:
        """Whether NBIRTH and DBIRTH must be published now, initially or as a rebirth."""
        return not self.is_alive and not self.waiting_reason

    @property
    def waiting_reason(self) -> str:
        """A description of what prevents the births, or an empty string."""
        if not self._is_subscribed:
            return "the broker to acknowledge the subscriptions"
        if self.primary_host is None or (self._host is not None and self._host.online):
            return ""
        state = "is offline" if self._host is not None else "has not reported that it is online"
        return f"primary host {self.primary_host}, which {state}"

    @property
    def host_since(self) -> int | None:
        """A number that identifies the primary host's session, such as its STATE's timestamp, or None."""
        return None if self._host is None else self._host.timestamp_ms

    # Connection lifecycle

    def start_session(self, bd_seq: int, now_ms: int) -> Outgoing:
        """Start a connection and return its will, to be registered with QoS 1 and not retained.

        `bd_seq` is one more than that of the previous connection, even across a restart
        (tck-id-message-flow-edge-node-birth-publish-will-message-payload-bdSeq).
        """
        if not 0 <= bd_seq < SEQUENCE_MODULUS:
            raise LocalProtocolError(f"bdSeq: found {bd_seq}, expected 0 to {SEQUENCE_MODULUS - 1}")
        self.end()
        self._bd_seq = bd_seq
        return self.death(now_ms)

    def subscriptions(self) -> tuple[str, ...]:
        """Return the filters to subscribe to with QoS 1 before any birth.

        See tck-id-message-flow-edge-node-ncmd-subscribe. The primary host's retained STATE is needed at once;
        retained commands are rejected.
        """
        command_filters = [self.address.topic(MessageType.NCMD), self.address.topic(MessageType.DCMD, "+")]
        return tuple(command_filters if self._state_topic is None else [*command_filters, self._state_topic])

    def on_subscribed(self) -> None:
        """Record that the broker has responded to the subscriptions."""
        self._is_subscribed = True

    def end(self) -> None:
        """Reset the node and its devices after the connection has ended."""
        self.is_alive = self._is_subscribed = False
        self._alive.clear()
        self._host = None
        self.is_host_doubtful = False
        self._born_ns = self._rebirth_ns = None

    # Outgoing messages

    def births(
        self,
        current_values: CurrentValues,
        *,
        now_ns: int,
        now_ms: int,
        about: NodeMetrics | None = None,
        dead: Container[str] = (),
    ) -> Iterator[Outgoing]:
        """Yield NBIRTH, then a DBIRTH with current values for each device not in `dead`. `seq` restarts.

        A DDEATH for each device removed since the last births comes first. Messages are built lazily, so the
        caller can do other work in between. A device's data may be sent once its DBIRTH has been yielded.
        Raises `LocalProtocolError` if `waiting_reason` is not empty
        (tck-id-message-flow-edge-node-birth-publish-phid-wait).
        """
        if self.waiting_reason:
            raise LocalProtocolError(f"NBIRTH: cannot be sent while waiting for {self.waiting_reason}")
        for device in sorted(self._alive.difference(self._topics)):
            yield self._topic(MessageType.DDEATH, device), self._encode_with_seq(b"", now_ms)
        self._seq = 0
        self._born_ns, self._rebirth_ns = now_ns, None
        self._alive.clear()
        self._node_metrics = dict(about or {})
        self.is_alive = True
        metrics = [
            self._bd_seq_metric(now_ms),
            Metric(name=REBIRTH, timestamp=now_ms, datatype=DataType.BOOLEAN, boolean_value=False),
            *(_build_node_metric(name, value, now_ms) for name, value in self._node_metrics.items()),
        ]  # without aliases: tck-id-operational-behavior-data-commands-rebirth-name-aliases
        payload = encode_payload(Payload(timestamp=now_ms, metrics=metrics, seq=self._next_seq()))
        yield self._topic(MessageType.NBIRTH), payload
        for device in self.devices:
            if device not in self._alive and device not in dead:
                yield self.device_birth(device, current_values, now_ms=now_ms)

    def about(self, values: NodeMetrics, *, now_ms: int) -> Outgoing | None:
        """Return an NDATA message with the node's changed metrics, or None if none changed."""
        self._check_alive("NDATA")
        changed = {name: value for name, value in values.items() if self._node_metrics.get(name) != value}
        if not changed:
            return None
        self._node_metrics = {**self._node_metrics, **changed}
        metrics = [_build_node_metric(name, value, now_ms) for name, value in changed.items()]
        payload = encode_payload(Payload(timestamp=now_ms, metrics=metrics, seq=self._next_seq()))
        return self._topic(MessageType.NDATA), payload

    def device_birth(self, device: str, current_values: CurrentValues, *, now_ms: int) -> Outgoing:
        """Return a device's DBIRTH and mark the device alive."""
        self._check_alive("DBIRTH")
        metrics = self._catalogue.births(device, current_values)
        self._alive.add(device)
        return self._topic(MessageType.DBIRTH, device), self._encode_with_seq(metrics, now_ms)

    def device_death(self, device: str, *, now_ms: int) -> Outgoing:
        """Return the DDEATH of an unreachable device (tck-id-operational-behavior-device-ddeath)."""
        self._check_alive("DDEATH", device)
        self._alive.discard(device)
        return self._topic(MessageType.DDEATH, device), self._encode_with_seq(b"", now_ms)

    def metrics(self, batch: Batch, *, historical: bool, may_retype: bool = False) -> bytes:
        """Encode a batch's metrics for `data`. The result is empty if no tag is a metric of this node.

        With `may_retype`, check `is_retyped` before the result is used.
        """
        return self._catalogue.data(batch, historical=historical, may_retype=may_retype)

    def undefined_rows(self, batch: Batch) -> list[int]:
        """Return the rows of a batch that are not metrics of this node."""
        return self._catalogue.undefined_rows(batch)

    def is_retyped(self, device: str) -> bool:
        """Return whether a datatype changed, so that the device needs a DBIRTH and newly encoded metrics."""
        return device in self._catalogue.retyped

    def data(self, device: str, metrics: bytes, *, now_ms: int) -> Outgoing:
        """Return a DDATA message with the encoded metrics."""
        self._check_alive("DDATA", device)
        return self._topics[device], self._encode_with_seq(metrics, now_ms)

    def data_topic(self, device: str) -> bytes:
        """Return a device's DDATA topic, or empty bytes if the device is unknown."""
        return self._topics.get(device, b"")

    def renew(self) -> None:
        """Make a rebirth due, as if a host had requested it."""
        self.is_alive = False

    def death(self, now_ms: int) -> Outgoing:
        """Return the NDEATH, used as the will and before DISCONNECT.

        It has no seq (tck-id-payloads-ndeath-seq).
        """
        payload = Payload(timestamp=now_ms, metrics=[self._bd_seq_metric(now_ms)])
        return self._topic(MessageType.NDEATH), encode_payload(payload)

    # Incoming messages

    def receive(self, topic: str, payload: bytes, *, retained: bool, now_ns: int) -> list[Event]:
        """Handle an incoming message and return the resulting events. Never raises for any payload."""
        if topic == self._state_topic:
            is_untimed = self._host_version == "2.2"
            return self._untimed_state(topic, payload, now_ns) if is_untimed else self._state(topic, payload)
        if retained:
            return [Ignored(topic, "found a retained message, expected a live command")]
        if topic == self.address.topic(MessageType.NCMD):
            events = [
                self._node_command(topic, command, now_ns)
                for command in read_commands(payload, self._node_metric)
            ]
            return [event for event in events if event is not None]
        device = topic.removeprefix(self.address.topic(MessageType.DCMD) + "/")
        if device == topic or device not in self._topics:
            return [Ignored(topic, "found a topic that belongs to no device of this node")]
        if self._born_ns is None:
            return [
                RejectedMetric("", f"found a command before the DBIRTH of {device}, expected it afterwards")
            ]
        catalogue = self._catalogue
        return list(
            read_commands(
                payload, lambda metric: catalogue.find(device, metric), catalogue.datatype, self._kind_of
            )
        )

    def deadline_ns(self) -> int | None:
        """Return when `on_deadline` is due, or None."""
        return self._rebirth_ns

    def on_deadline(self, now_ns: int) -> None:
        """Trigger a postponed rebirth once its minimum interval has passed."""
        if self._rebirth_ns is not None and now_ns >= self._rebirth_ns:
            self._rebirth_ns = None
            self.is_alive = False

    def _state(self, topic: str, payload: bytes) -> list[Event]:
        """Handle the primary host's STATE.

        An offline STATE older than the online one is ignored, as it may be the will of an earlier connection
        (tck-id-operational-behavior-edge-node-termination-host-offline-timestamp). However, some hosts
        timestamp their will before their online STATE, so the host is marked as doubtful.
        """
        state = read_state(payload)
        if isinstance(state, str):
            return [Ignored(topic, state)]
        if self._host is not None and state.timestamp_ms < self._host.timestamp_ms:
            reason = f"found timestamp {state.timestamp_ms}, expected at least {self._host.timestamp_ms}"
            if self._host.online and not state.online:
                self.is_host_doubtful = True
                reason += (
                    "; in case the host is offline anyway, data that it may miss is resent to its "
                    "next session"
                )
            return [Ignored(topic, reason)]
        if self.is_host_doubtful and state != self._host:
            self.is_alive = False  # the host has a new session and needs a rebirth
        self.is_host_doubtful = False
        self._host = state
        return [HostOffline()] if not state.online and self._born_ns is not None else []

    def _untimed_state(self, topic: str, payload: bytes, now_ns: int) -> list[Event]:
        """Handle a STATE of Sparkplug 2.2, which is the text ONLINE or OFFLINE.

        Without a timestamp, nothing shows that the host still has the same session. Each ONLINE therefore
        counts as a new one, which gets births and the data that the previous one may have missed.
        """
        if payload not in {b"ONLINE", b"OFFLINE"}:
            return [Ignored(topic, f"found {payload[:40]!r}, expected ONLINE or OFFLINE")]
        self._untimed_states += 1
        self._host = HostState(payload == b"ONLINE", self._untimed_states)
        if self._born_ns is None:
            return []
        if not self._host.online:
            return [HostOffline()]
        self._rebirth_ns = self._born_ns + REBIRTH_EVERY_NS
        self.on_deadline(now_ns)
        return []

    def _node_command(self, topic: str, command: MetricCommand | RejectedMetric, now_ns: int) -> Event | None:
        if isinstance(command, RejectedMetric):
            return command
        if command.value is not True:
            return Ignored(topic, f"found {REBIRTH} {command.value!r}, expected true")
        if self._born_ns is None:
            return Ignored(topic, "found a rebirth request before the first NBIRTH, which is still pending")
        self.rebirth_requests += 1
        due_ns = self._born_ns + REBIRTH_EVERY_NS
        self._rebirth_ns = due_ns
        self.on_deadline(now_ns)
        return None

    def _node_metric(self, metric: Metric) -> Point | str:
        if metric.name == REBIRTH:
            return REBIRTH_POINT
        return f"found {format_metric(metric)}, expected {REBIRTH}"

    # Helpers

    def _bd_seq_metric(self, now_ms: int) -> Metric:
        return Metric(name="bdSeq", timestamp=now_ms, datatype=DataType.INT64, long_value=self._bd_seq)

    def _encode_with_seq(self, metrics: bytes, now_ms: int) -> bytes:
        return _TIMESTAMP + varint(now_ms) + metrics + _SEQ + varint(self._next_seq())

    def _next_seq(self) -> int:
        seq = self._seq
        self._seq = (seq + 1) % SEQUENCE_MODULUS
        return seq

    def _topic(self, kind: MessageType, device: str = "") -> bytes:
        return self.address.topic(kind, device).encode()

    def _check_alive(self, message_type: str, device: str = "") -> None:
        if not self.is_alive:
            raise LocalProtocolError(
                f"{message_type}: found no current NBIRTH, expected the births to be published first"
            )
        if device and device not in self._alive:
            raise LocalProtocolError(
                f"{message_type} of {device}: found no DBIRTH before it, expected device_birth"
            )


def _build_node_metric(name: str, value: NodeMetricValue, now_ms: int) -> Metric:
    """Build a named metric of the node itself."""
    if isinstance(value, bool):
        return Metric(name=name, timestamp=now_ms, datatype=DataType.BOOLEAN, boolean_value=value)
    if isinstance(value, int):
        return Metric(name=name, timestamp=now_ms, datatype=DataType.INT64, long_value=value)
    if isinstance(value, float):
        return Metric(name=name, timestamp=now_ms, datatype=DataType.DOUBLE, double_value=value)
    return Metric(name=name, timestamp=now_ms, datatype=DataType.STRING, string_value=value)


def _check_name(name: str) -> None:
    if problem := name_error(name):
        raise LocalProtocolError(f"Sparkplug name: {problem}")
