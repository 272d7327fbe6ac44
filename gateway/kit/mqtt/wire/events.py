"""Events that a `ClientSession` returns. `reason` is a Reason Code byte; `reasons.describe` formats it."""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from gateway.kit.mqtt.wire.properties import NONE, Properties


class Server(msgspec.Struct, frozen=True, kw_only=True):
    """The server's limits and capabilities from CONNACK (MQTT 5.0 §3.2.2.3), with the standard's defaults."""

    receive_maximum: int = 65_535
    maximum_qos: int = 2
    retain_available: bool = True
    maximum_packet_size: int | None = None  # bytes; None: only the protocol's own limit
    topic_alias_maximum: int = 0
    keep_alive_s: int = 0  # effective value: Server Keep Alive, or else the client's
    session_expiry_s: int = 0  # effective value: the server's, or else the client's
    wildcard_subscription_available: bool = True
    subscription_identifier_available: bool = True
    shared_subscription_available: bool = True
    response_information: str = ""
    server_reference: str = ""
    reason_string: str = ""
    user_properties: tuple[tuple[str, str], ...] = ()


class Connected(msgspec.Struct, frozen=True, kw_only=True):
    """The server accepted the connection. If `session_present` is false, the client must resubscribe."""

    session_present: bool
    client_id: str
    server: Server


class ConnectRejected(msgspec.Struct, frozen=True, kw_only=True):
    """The server rejected the connection in CONNACK. 3.1.1 return codes are mapped to 5.0 reason codes."""

    reason: int
    reason_string: str = ""
    server_reference: str = ""


class Acknowledged(msgspec.Struct, frozen=True, gc=False):
    """Completed publishes, in order: by PUBACK or PUBCOMP, or for QoS 0 by draining the write buffer."""

    tokens: list[object]


class Rejected(msgspec.Struct, frozen=True, kw_only=True):
    """The server rejected a publish, or it was not sent because the server disallows its QoS or RETAIN."""

    token: object
    reason: int
    reason_string: str = ""


class TooLarge(msgspec.Struct, frozen=True, kw_only=True):
    """This publish is above the Maximum Packet Size and was not sent."""

    token: object
    size_bytes: int
    limit_bytes: int


class Unsent(msgspec.Struct, frozen=True):
    """QoS 0 publishes that had not drained when the connection closed.

    They may or may not have been sent. The session does not keep them.
    """

    tokens: list[object]


class Message(msgspec.Struct, frozen=True, gc=False):
    """An incoming publish. For QoS 1 and 2, call `acknowledge(message)` once it has been handled safely."""

    topic: str
    payload: bytes
    qos: int
    retain: bool
    dup: bool
    packet_id: int = 0
    properties: Properties = NONE
    skipped_bytes: int = 0  # size of a payload dropped for exceeding `Settings.maximum_packet_size`
    held_ns: int = 0  # for how long a stalled connection may have held it; see `ClientSession.detect_stalls`


class Subscribed(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a SUBSCRIBE for each filter, in order: the granted QoS, or a failure (0x80 and above)."""

    request: int
    results: tuple[int, ...]
    reason_string: str = ""


class Unsubscribed(msgspec.Struct, frozen=True, kw_only=True):
    """The result of an UNSUBSCRIBE for each filter, in order. All are 0 in 3.1.1, which has no results."""

    request: int
    results: tuple[int, ...]
    reason_string: str = ""


class Disconnected(msgspec.Struct, frozen=True, kw_only=True):
    """The server sent DISCONNECT with a reason (5.0 only). The caller must close the connection."""

    reason: int
    reason_string: str = ""
    server_reference: str = ""


class RoundTrip(msgspec.Struct, frozen=True):
    """The PINGRESP for a `round_trip` call. The server has read every QoS 0 publish sent before it."""

    token: object


class NoResponse(msgspec.Struct, frozen=True, kw_only=True):
    """Timeout waiting for `expected` (CONNACK, PINGRESP, SUBACK or UNSUBACK). Close the connection."""

    expected: str
    waited_ns: int


Event: TypeAlias = (
    Connected
    | ConnectRejected
    | Acknowledged
    | Rejected
    | TooLarge
    | Unsent
    | Message
    | Subscribed
    | Unsubscribed
    | Disconnected
    | RoundTrip
    | NoResponse
)
