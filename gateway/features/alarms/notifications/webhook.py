"""Posts notifications to webhooks, signed according to Standard Webhooks 1.0.

The functions block, so call them in a thread.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import hmac
import string
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote_to_bytes, urlsplit

from gateway.aio.http.blocking import REQUEST_ERRORS
from gateway.aio.http.single_request import send
from gateway.config.keys.proxy import HttpProxy
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.features.alarms.notifications.config import port_error
from gateway.features.alarms.notifications.mail import ContentRejectedError, DeliveryError

# Limit (Notifications): Time for a request to a webhook, from the name lookup to the response.
# Beyond: The attempt fails and is retried.
TIMEOUT_S: Final = 15.0
_PREFIX: Final = "whsec_"
_CONTENT_REJECTION_STATUSES: Final = frozenset({400, 413, 422, 431})  # 431: a header can contain `{text}`


class WebhookStatusError(Exception):
    """The cause of a `DeliveryError` for a response whose status is not 2xx."""

    def __init__(self, status: int) -> None:
        super().__init__(status)
        self.status: Final = status


def post(
    url: str,
    secret_file: Path | None,
    identity: str,
    body: bytes,
    *,
    now_s: int,
    headers: Mapping[str, str] | None = None,
    ca: str | None = None,
    proxy: HttpProxy | None = None,
) -> None:
    """Like `post_with_key`, but read the key from a file for each request."""
    key = None if secret_file is None else read_key(secret_file)
    post_with_key(url, key, identity, body, now_s=now_s, headers=headers, ca=ca, proxy=proxy)


def post_with_key(
    url: str,
    key: bytes | None,
    identity: str,
    body: bytes,
    *,
    now_s: int,
    headers: Mapping[str, str] | None = None,
    ca: str | None = None,
    proxy: HttpProxy | None = None,
    proxy_password: str | None = None,
) -> None:
    """Post `body`. Raises `DeliveryError` unless the status is 2xx.

    A user name and password in `url` are sent with Basic authentication. `headers` override the defaults.
    """
    fields = {
        "Content-Type": "application/json",
        "User-Agent": "edge-gateway",
        "webhook-id": identity,
        "webhook-timestamp": str(now_s),
    }
    if key is not None:
        fields["webhook-signature"] = signature(key, identity, now_s, body)
    parts = urlsplit(url)
    if parts.username is not None:
        login = unquote_to_bytes(parts.username) + b":" + unquote_to_bytes(parts.password or "")
        fields["Authorization"] = f"Basic {base64.b64encode(login).decode()}"
    overridden = {name.lower() for name in headers or ()}
    fields = {name: value for name, value in fields.items() if name.lower() not in overridden} | {
        **(headers or {})
    }
    if problem := port_error(url):
        raise DeliveryError(f"{parts.hostname}: {problem}")
    # Encode spaces and non-ASCII characters here: http.client's error would quote the path, often a secret.
    path, query = (quote(part, safe=string.punctuation) for part in (parts.path, parts.query))
    target = parts._replace(path=path, query=query).geturl()
    try:
        reply = send(
            "POST",
            target,
            body,
            fields,
            timeout_s=TIMEOUT_S,
            bytes_max=4096,
            ca=ca,
            proxy=proxy,
            proxy_password=proxy_password,
        )
    except (*REQUEST_ERRORS, UnicodeError) as error:
        raise DeliveryError(f"{parts.hostname}: {str(error) or type(error).__name__}") from error
    if not 200 <= reply.status < 300:
        failure = ContentRejectedError if reply.status in _CONTENT_REJECTION_STATUSES else DeliveryError
        message = f"{parts.hostname} returned {reply.status} {reply.reason}"
        raise failure(message) from WebhookStatusError(reply.status)


def signature(key: bytes, identity: str, now_s: int, body: bytes) -> str:
    """Return the signature of a message.

    It covers the ID, time and body, so an old message cannot be replayed as new.
    """
    signed = f"{identity}.{now_s}.".encode() + body
    return "v1," + base64.b64encode(hmac.new(key, signed, hashlib.sha256).digest()).decode()


def read_key(file: Path) -> bytes:
    """Read a base64-encoded signing secret from a file. Raises `DeliveryError`."""
    try:
        text = read_bounded(file, SECRET_BYTES_MAX).decode("utf-8-sig").strip().removeprefix(_PREFIX)
        return base64.b64decode(text, validate=True)
    except OSError as error:
        raise DeliveryError(f"{file}: {error.strerror}") from error
    except (binascii.Error, UnicodeDecodeError):
        raise DeliveryError(
            f"{file}: expected a base64 secret, such as the output of `openssl rand -base64 32`"
        ) from None
