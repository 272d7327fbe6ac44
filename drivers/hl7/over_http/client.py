"""Posts HL7 messages to a receiver and reads the acknowledgements in its responses."""

from __future__ import annotations

import contextlib
import re
import zlib
from collections.abc import Iterator
from email.utils import formatdate
from itertools import islice
from typing import Final

from drivers.hl7.client import ACK_BYTES_MAX
from drivers.hl7.config import Hl7Destination
from drivers.hl7.over_http.payload import MEDIA_TYPE, ContentType, body_as_utf8
from drivers.hl7.wire.acks import Ack, read_ack
from drivers.hl7.wire.batches import each_message
from drivers.hl7.wire.blocks import BYTE_ORDER_MARK
from gateway.aio.http.client_session import HttpResponse
from gateway.core.clock import NS_PER_S, Clock
from gateway.kit.http.web_client import WebClient, WebCredentials

_ACKS_READ: Final = 10  # of one response; CA and AA are usual
_INDENT: Final = re.compile(rb"(?<![^\r\n\x0b])[ \t\x00]+")
_GZIP_MAGIC: Final = b"\x1f\x8b"
_GZIP_WINDOW_BITS: Final = 31
# These statuses concern the login or the receiver's state, so every message would be rejected.
_NOT_ABOUT_MESSAGE: Final = frozenset({401, 403, 407, 408, 429, 502, 503})
_ADVICE: Final = {
    401: "check the login",
    403: "check the login",
    404: "check `url`",
    405: "check `url`",
    415: "set the receiver's Content-Type in `headers`",
}


def create_client(model: Hl7Destination, credentials: WebCredentials, clock: Clock) -> WebClient:
    """Return a client of the receiver at the model's `url`."""
    return WebClient(
        model,
        credentials,
        clock=clock,
        timeout_s=model.timeout_ns / NS_PER_S,
        body_bytes_max=ACK_BYTES_MAX,
        is_device=True,
    )


async def post(client: WebClient, message: bytes, clock: Clock) -> HttpResponse:
    """Post a message that is encoded in UTF-8. Raises `LinkError` or `TimeoutError`."""
    headers = {
        "Content-Type": f"{MEDIA_TYPE}; charset=utf-8",
        "Date": formatdate(clock.wall_ns() // NS_PER_S, usegmt=True),
    }
    return await client.request("POST", client.address.target, headers, message)


def acks_in(response: HttpResponse) -> Iterator[Ack]:
    """Yield the acknowledgements in a response, whatever its content type.

    Some receivers send a rejection with an error status. A positive acknowledgement needs a 2xx status.
    """
    if response.status in _NOT_ABOUT_MESSAGE:
        return
    for message in islice(each_message(_INDENT.sub(b"", decoded_body(response))), _ACKS_READ):
        try:
            ack = read_ack(message)
        except ValueError:
            continue
        if ack is not None and (is_success(response) or not ack.is_positive):
            yield ack


def decoded_body(response: HttpResponse) -> bytes:
    """Return the body, decompressed and converted to UTF-8 if possible."""
    body = response.body
    if body.startswith(_GZIP_MAGIC):  # some proxies compress although the request did not ask for it
        with contextlib.suppress(zlib.error):  # the body then has no acknowledgement
            body = zlib.decompressobj(_GZIP_WINDOW_BITS).decompress(body, ACK_BYTES_MAX)
    codec = ContentType.parse(response.headers.get("content-type", "")).codec
    return ((codec and body_as_utf8(body, codec)) or body).removeprefix(BYTE_ORDER_MARK)


def is_success(response: HttpResponse) -> bool:
    """Return whether the response has a 2xx status."""
    return 200 <= response.status < 300


def describe_status(response: HttpResponse) -> str:
    """Describe an error status with advice. The body is omitted, because it may quote the message."""
    is_redirect = 300 <= response.status < 400
    advice = "redirects are not followed: check `url`" if is_redirect else _ADVICE.get(response.status)
    return f"the receiver responded with {response.status_text}" + (f": {advice}" if advice else "")
