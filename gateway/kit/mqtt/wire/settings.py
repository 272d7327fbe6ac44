"""Connection settings of an MQTT client (MQTT 5.0 §3.1)."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.core.errors import LocalProtocolError
from gateway.kit.mqtt.wire.packets import Will
from gateway.kit.mqtt.wire.terms import PACKET_BYTES_MAX, PACKET_ID_MAX, Version

SESSION_NEVER_EXPIRES: Final = 0xFFFFFFFF  # Session Expiry Interval, MQTT 5.0 §3.1.2.11.2
REQUESTS_MAX: Final = 64  # maximum pending SUBSCRIBE and UNSUBSCRIBE requests; not an MQTT limit
IN_FLIGHT_MAX: Final = PACKET_ID_MAX - REQUESTS_MAX  # so that a packet identifier is always free


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """The fixed settings of a `ClientSession`. Raises LocalProtocolError for values that MQTT forbids.

    If `clean_start` is false, a reconnect resumes the session; the first connection starts clean
    unless `resumes_stored_session` is set, which is safe only for a client that never uses QoS 2.
    `session_expiry_s`, `receive_maximum`, `topic_alias_maximum`, the two `request_` fields and
    `user_properties` are sent only in 5.0.
    """

    client_id: str  # "": the server assigns one (5.0), or the session is clean (3.1.1)
    version: Version = Version.V5
    # After a server has rejected 5.0, the next connection to it uses 3.1.1. The caller must follow
    # `ClientSession.version`, and publish no properties.
    may_fall_back: bool = False
    clean_start: bool = False
    resumes_stored_session: bool = False
    session_expiry_s: int = 0  # 0: the session ends with the connection
    keep_alive_s: int = 60  # 0: off
    username: str | None = None
    password: bytes | None = None
    will: Will | None = None
    receive_maximum: int = 256  # maximum incoming QoS 1 and 2 messages awaiting `acknowledge`
    receive_overrun_max: int = 1024  # tolerated excess: mosquitto 2.0.11 sends several per PUBACK
    # Limit (MQTT): Size of a packet from the broker.
    # Beyond: MQTT 5 announces the limit to the broker. A larger packet closes the connection.
    maximum_packet_size: int = 1 << 20  # bytes; bounds our inbound buffer in both versions
    # Do not announce that size, because a server discards larger messages silently. Skip their payloads
    # instead, as in 3.1.1. Requires a `topic_alias_maximum` of 0, since their properties are skipped too.
    skips_large_messages: bool = False
    topic_alias_maximum: int = 16  # aliases the server may use towards us
    # bytes; for a 3.1.1 server, which cannot announce its own
    outgoing_packet_size_max: int = PACKET_BYTES_MAX
    in_flight_max: int = 1024  # maximum unacknowledged QoS 1 and 2, or undrained QoS 0, publishes
    is_paced: bool = False  # if true, retransmit only when `send_waiting` is called
    # Only for 3.1.1, which has no Receive Maximum. Mosquitto 2.0.11 has 20 slots for QoS 2. When they are
    # full, it acknowledges a QoS 1 publish but discards it.
    qos_2_in_flight_max: int = 10
    response_timeout_s: float = 10.0  # for CONNACK, SUBACK, UNSUBACK and PINGRESP
    silence_max_s: float = 0.0  # PINGRESP timeout, if longer; allows for queued data on a slow link
    request_response_information: bool = False
    request_problem_information: bool = True
    user_properties: tuple[tuple[str, str], ...] = ()

    def __post_init__(self) -> None:
        _check_range("keep_alive_s", self.keep_alive_s, 0, 65_535, "3.1.2.10")
        _check_range("session_expiry_s", self.session_expiry_s, 0, SESSION_NEVER_EXPIRES, "3.1.2.11.2")
        _check_range("receive_maximum", self.receive_maximum, 1, 65_535, "3.1.2.11.3")
        _check_range("receive_overrun_max", self.receive_overrun_max, 0, 65_535, "3.3.4")
        _check_range("maximum_packet_size", self.maximum_packet_size, 1, PACKET_BYTES_MAX, "3.1.2.11.4")
        _check_range("outgoing_packet_size_max", self.outgoing_packet_size_max, 1, PACKET_BYTES_MAX, "2.1.4")
        _check_range("topic_alias_maximum", self.topic_alias_maximum, 0, 65_535, "3.1.2.11.5")
        _check_range("in_flight_max", self.in_flight_max, 1, IN_FLIGHT_MAX, "2.2.1")
        _check_range("qos_2_in_flight_max", self.qos_2_in_flight_max, 1, IN_FLIGHT_MAX, "2.2.1")
        if self.skips_large_messages:
            _check_range("topic_alias_maximum", self.topic_alias_maximum, 0, 0, "3.1.2.11.5")
        if self.response_timeout_s <= 0:
            raise LocalProtocolError(f"response_timeout_s: found {self.response_timeout_s}, expected above 0")
        if self.version is Version.V311 and not self.client_id and not self.clean_start:
            raise LocalProtocolError(
                "client_id: found none without clean_start, expected a name (MQTT 3.1.1 section 3.1.3.1)"
            )


def _check_range(name: str, value: int, low: int, high: int, section: str) -> None:
    if not low <= value <= high:
        raise LocalProtocolError(
            f"{name}: found {value}, expected {low} to {high} (MQTT 5.0 section {section})"
        )
