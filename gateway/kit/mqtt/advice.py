"""Troubleshooting advice for a broker's reason codes (MQTT 5.0 §2.4, 3.1.1 §3.2.2.3)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from gateway.kit.mqtt.wire.reasons import ReasonCode, describe

SAME_CLIENT_ID: Final = "another client is using the client id '{client_id}' (each gateway needs its own)"
_UNREADABLE: Final = 'the broker cannot parse our packets: try version: "3.1.1" or 5'
_RETRYING: Final = "retrying"

_ADVICE: Final[dict[int, str]] = {
    ReasonCode.UNSPECIFIED_ERROR: "the broker gave no reason: see its log",
    ReasonCode.MALFORMED_PACKET: _UNREADABLE,
    ReasonCode.PROTOCOL_ERROR: _UNREADABLE,
    ReasonCode.IMPLEMENTATION_SPECIFIC_ERROR: "rejected by a rule of this broker: see its log",
    ReasonCode.UNSUPPORTED_PROTOCOL_VERSION: 'set a different version: "3.1.1" or 5',
    ReasonCode.CLIENT_IDENTIFIER_NOT_VALID: "the broker does not accept '{client_id}': set client_id to an "
    "identifier that "
    "it knows",
    ReasonCode.BAD_USER_NAME_OR_PASSWORD: "check username and password_file; the password may have expired",
    ReasonCode.NOT_AUTHORIZED: "check the broker's access rules for '{client_id}', and username, "
    "password_file "
    "and cert",
    ReasonCode.SERVER_UNAVAILABLE: f"the broker is running but not ready: {_RETRYING}",
    ReasonCode.SERVER_BUSY: f"the broker is busy: {_RETRYING}",
    ReasonCode.BANNED: "the broker has banned this client: ask its administrator to lift the ban",
    ReasonCode.SERVER_SHUTTING_DOWN: f"the broker is shutting down: {_RETRYING}",
    ReasonCode.BAD_AUTHENTICATION_METHOD: "the broker requires an authentication method other than a user "
    "name, a "
    "password or a "
    "certificate",
    ReasonCode.KEEP_ALIVE_TIMEOUT: "the broker received nothing for too long: the connection is poor, or "
    "keep_alive is "
    "too short",
    ReasonCode.SESSION_TAKEN_OVER: SAME_CLIENT_ID,
    ReasonCode.TOPIC_FILTER_INVALID: "the broker does not allow one of the command topics",
    ReasonCode.TOPIC_NAME_INVALID: "the broker does not allow one of the publish topics, or the status topic",
    ReasonCode.RECEIVE_MAXIMUM_EXCEEDED: "too many messages in flight for the broker: lower max_in_flight",
    ReasonCode.PACKET_TOO_LARGE: "set max_packet to the broker's limit; larger messages are then "
    "dead-lettered",
    ReasonCode.MESSAGE_RATE_TOO_HIGH: "too many messages per second for the broker: set limits: "
    "{{messages: …}}",
    ReasonCode.QUOTA_EXCEEDED: "a quota of connections, messages or data is used up: check your plan "
    "with the "
    "broker's "
    "provider",
    ReasonCode.ADMINISTRATIVE_ACTION: "an administrator closed the connection at the broker",
    ReasonCode.RETAIN_NOT_SUPPORTED: "the broker does not support retained messages: set status: false",
    ReasonCode.QOS_NOT_SUPPORTED: "the broker does not support QoS 1: set `qos: 0` and `status: false`",
    ReasonCode.CONNECTION_RATE_EXCEEDED: f"too many connections in a short time: {_RETRYING} with "
    "increasing delays",
    ReasonCode.MAXIMUM_CONNECT_TIME: "the credentials have expired: reconnecting",
}
_REDIRECTS: Final = frozenset({ReasonCode.USE_ANOTHER_SERVER, ReasonCode.SERVER_MOVED})


# for links, which have no status topic, publish rules or `limits`
LINK_ADVICE: Final[Mapping[int, str]] = {
    **_ADVICE,
    ReasonCode.TOPIC_FILTER_INVALID: "the broker does not allow one of the devices' topics",
    ReasonCode.TOPIC_NAME_INVALID: "the broker does not allow a command's topic",
    ReasonCode.RECEIVE_MAXIMUM_EXCEEDED: "too many commands in flight for the broker",
    ReasonCode.PACKET_TOO_LARGE: "a command or a subscription request is too large for the broker",
    ReasonCode.MESSAGE_RATE_TOO_HIGH: "too many messages per second for the broker",
    ReasonCode.RETAIN_NOT_SUPPORTED: "the broker does not support retained messages",
    ReasonCode.QOS_NOT_SUPPORTED: "the broker does not support QoS 1",
}


def explain(
    reason: int,
    reason_string: str,
    *,
    client_id: str,
    server_reference: str = "",
    table: Mapping[int, str] = _ADVICE,
) -> str:
    """Return a text like `not authorized (0x87): advice`, including the broker's reason string if any."""
    description = describe(reason)
    if reason_string:
        description = f'{description}, "{reason_string}"'
    if reason in _REDIRECTS:
        return f"{description}: set url to {server_reference or 'the new server'}"
    advice = table.get(reason, "")
    return f"{description}: {advice.format(client_id=client_id)}" if advice else description
