"""Troubleshooting advice for a broker's reason codes (MQTT 5.0 §2.4, 3.1.1 §3.2.2.3)."""

from __future__ import annotations

from typing import Final

from gateway.uplink.mqtt.wire.reasons import ReasonCode, describe

SAME_CLIENT_ID: Final = (
    "another client connects with the client id '{client_id}': two gateways, perhaps, and each needs its own"
)
_UNREADABLE: Final = 'it does not understand us: try version: "3.1.1", or 5'
_AGAIN: Final = "it is tried again"

_ADVICE: Final[dict[int, str]] = {
    ReasonCode.UNSPECIFIED_ERROR: "it does not say why: see the broker's log",
    ReasonCode.MALFORMED_PACKET: _UNREADABLE,
    ReasonCode.PROTOCOL_ERROR: _UNREADABLE,
    ReasonCode.IMPLEMENTATION_SPECIFIC_ERROR: "a rule of this broker: see its log",
    ReasonCode.UNSUPPORTED_PROTOCOL_VERSION: 'set another version: "3.1.1", or 5',
    ReasonCode.CLIENT_IDENTIFIER_NOT_VALID: "it does not take '{client_id}': set the client_id that it knows",
    ReasonCode.BAD_USER_NAME_OR_PASSWORD: "check username, and what is in password_file: it may have expired",
    ReasonCode.NOT_AUTHORIZED: "check its access rules for '{client_id}', and username, password_file, cert",
    ReasonCode.SERVER_UNAVAILABLE: f"it runs and is not ready: {_AGAIN}",
    ReasonCode.SERVER_BUSY: f"it is busy: {_AGAIN}",
    ReasonCode.BANNED: "it has shut this client out: its administrator can lift that",
    ReasonCode.SERVER_SHUTTING_DOWN: f"it stops: {_AGAIN}",
    ReasonCode.BAD_AUTHENTICATION_METHOD: "it wants more than a user name, a password or a certificate",
    ReasonCode.KEEP_ALIVE_TIMEOUT: "it heard nothing for too long: a bad line, or keep_alive is too short",
    ReasonCode.SESSION_TAKEN_OVER: SAME_CLIENT_ID,
    ReasonCode.TOPIC_FILTER_INVALID: "it does not allow a topic of commands",
    ReasonCode.TOPIC_NAME_INVALID: "it does not allow a topic of publish, or the status topic",
    ReasonCode.RECEIVE_MAXIMUM_EXCEEDED: "it got more at once than it takes: set max_in_flight lower",
    ReasonCode.PACKET_TOO_LARGE: "set max_packet to what it takes: larger messages are then set aside",
    ReasonCode.MESSAGE_RATE_TOO_HIGH: "it got too much in a second: set limits: {{messages: …}}",
    ReasonCode.QUOTA_EXCEEDED: "a quota is used up, of connections, messages or data: see the broker's plan",
    ReasonCode.ADMINISTRATIVE_ACTION: "somebody closed the connection at the broker",
    ReasonCode.RETAIN_NOT_SUPPORTED: "it keeps no retained messages: set status: false",
    ReasonCode.QOS_NOT_SUPPORTED: "it does not take QoS 1: set qos: 0, and status: false",
    ReasonCode.CONNECTION_RATE_EXCEEDED: f"too many connections in a short time: {_AGAIN}, later each time",
    ReasonCode.MAXIMUM_CONNECT_TIME: "what we showed has expired: a new connection is made",
}
_ELSEWHERE: Final = frozenset({ReasonCode.USE_ANOTHER_SERVER, ReasonCode.SERVER_MOVED})


def explain(reason: int, reason_string: str, *, client_id: str, server_reference: str = "") -> str:
    """Return a text like `not authorized (0x87): advice`, including the broker's reason string if any."""
    description = describe(reason)
    if reason_string:
        description = f'{description}, "{reason_string}"'
    if reason in _ELSEWHERE:
        return f"{description}: set url to {server_reference or 'the server that took over'}"
    advice = _ADVICE.get(reason, "")
    return f"{description}: {advice.format(client_id=client_id)}" if advice else description
