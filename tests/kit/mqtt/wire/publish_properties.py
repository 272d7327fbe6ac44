"""Encodes the properties of a PUBLISH packet."""

from collections.abc import Iterable

from gateway.kit.mqtt.wire.properties import Carrier, Properties, encode


def publish_properties(
    *,
    payload_is_utf8: bool | None = None,
    message_expiry_s: int | None = None,
    content_type: str | None = None,
    response_topic: str | None = None,
    correlation_data: bytes | None = None,
    user_properties: Iterable[tuple[str, str]] = (),
) -> bytes:
    """Encode properties for `ClientSession.publish` (MQTT 5.0 §3.3.2.3). Callers should reuse the result."""
    return encode(
        Properties(
            payload_format_indicator=None if payload_is_utf8 is None else int(payload_is_utf8),
            message_expiry_interval=message_expiry_s,
            content_type=content_type,
            response_topic=response_topic,
            correlation_data=correlation_data,
            user_properties=tuple(user_properties),
        ),
        Carrier.PUBLISH,
    )
