"""Builds CONNECT from the settings and interprets CONNACK (MQTT 5.0 §3.1, §3.2)."""

from __future__ import annotations

from typing import Final

from gateway.kit.mqtt.wire.encode import encode
from gateway.kit.mqtt.wire.events import ConnectRejected, Server
from gateway.kit.mqtt.wire.fields import malformed_error
from gateway.kit.mqtt.wire.packets import Connack, Connect
from gateway.kit.mqtt.wire.properties import NONE, Properties
from gateway.kit.mqtt.wire.reasons import CONNECT_RETURN_CODES, FAILURE, ReasonCode
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.terms import Version

_RECEIVE_MAXIMUM_DEFAULT: Final = 65_535  # MQTT 5.0 §3.1.2.11.3 and §3.2.2.3.3
_UNACCEPTABLE_VERSION: Final = 1  # MQTT 3.1.1 §3.2.2.3


def connect_bytes(settings: Settings, *, client_id: str, clean_start: bool) -> bytes:
    """Return the encoded CONNECT packet."""
    return encode(
        Connect(
            client_id=client_id,
            version=settings.version,
            clean_start=clean_start,
            keep_alive=settings.keep_alive_s,
            username=settings.username,
            password=settings.password,
            will=settings.will,
            properties=_connect_properties(settings),
        ),
        settings.version,
    )


def parse_rejection(packet: Connack, version: Version) -> ConnectRejected | None:
    """Return a `ConnectRejected` event if CONNACK reports a failure, otherwise None.

    Raises `MqttProtocolError`.
    """
    reason = packet.reason
    # Some 3.1.1 servers reject the version with their own code 1 in the frame of 5.0, which has no such code.
    if version is Version.V311 or reason == _UNACCEPTABLE_VERSION:
        if reason not in CONNECT_RETURN_CODES:
            raise malformed_error(
                "CONNACK (MQTT 3.1.1 section 3.2.2.3)", found=f"code {reason}", expected="0 to 5"
            )
        reason = CONNECT_RETURN_CODES[reason]
    if 0 < reason < FAILURE:
        raise malformed_error(
            "CONNACK (MQTT 5.0 section 3.2.2.2)", found=f"reason 0x{reason:02x}", expected="0 or a failure"
        )
    if not reason:
        return None
    return ConnectRejected(
        reason=reason,
        reason_string=packet.properties.reason_string or "",
        server_reference=packet.properties.server_reference or "",
    )


def parse_v311_rejection(body: bytes) -> ConnectRejected | None:
    """Parse a 3.1.1 server's rejection of a 5.0 CONNECT (3.1.1 §3.1.2.2). Return None for other CONNACKs."""
    if len(body) != 2 or not body[1]:
        return None
    reason = CONNECT_RETURN_CODES.get(body[1], ReasonCode.UNSUPPORTED_PROTOCOL_VERSION)
    return ConnectRejected(reason=reason, reason_string="the server responds in MQTT 3.1.1, use that version")


def server_limits(properties: Properties, settings: Settings) -> Server:
    """Return the server's limits from CONNACK, with defaults for absent properties (MQTT 5.0 §3.2.2.3)."""

    def or_default(value: int | None, default: int) -> int:
        return default if value is None else value

    return Server(
        receive_maximum=or_default(properties.receive_maximum, _RECEIVE_MAXIMUM_DEFAULT),
        maximum_qos=or_default(properties.maximum_qos, 2),
        retain_available=bool(or_default(properties.retain_available, 1)),
        maximum_packet_size=properties.maximum_packet_size,
        topic_alias_maximum=or_default(properties.topic_alias_maximum, 0),
        keep_alive_s=or_default(properties.server_keep_alive, settings.keep_alive_s),
        session_expiry_s=or_default(properties.session_expiry_interval, settings.session_expiry_s),
        wildcard_subscription_available=bool(or_default(properties.wildcard_subscription_available, 1)),
        subscription_identifier_available=bool(or_default(properties.subscription_identifier_available, 1)),
        shared_subscription_available=bool(or_default(properties.shared_subscription_available, 1)),
        response_information=properties.response_information or "",
        server_reference=properties.server_reference or "",
        reason_string=properties.reason_string or "",
        user_properties=properties.user_properties,
    )


def _connect_properties(settings: Settings) -> Properties:
    if settings.version is Version.V311:
        return NONE
    is_default = settings.receive_maximum == _RECEIVE_MAXIMUM_DEFAULT
    return Properties(
        session_expiry_interval=settings.session_expiry_s or None,
        receive_maximum=None if is_default else settings.receive_maximum,
        maximum_packet_size=None if settings.skips_large_messages else settings.maximum_packet_size,
        topic_alias_maximum=settings.topic_alias_maximum or None,
        request_response_information=1 if settings.request_response_information else None,
        request_problem_information=None if settings.request_problem_information else 0,
        user_properties=settings.user_properties,
    )
