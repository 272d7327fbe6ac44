"""Messages posted as JSON, signed as Standard Webhooks 1.0 has it. Blocking: for a thread."""

from __future__ import annotations

import base64
import binascii
import hashlib
import hmac
import http.client
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from gateway.api.outgoing import send
from gateway.config.whole_file import SECRET_BYTES_MAX, read_whole
from gateway.notifications.mail import NotSent

TIMEOUT_S: Final = 15.0
_PREFIX: Final = "whsec_"


def post(url: str, secret_file: Path | None, identity: str, body: bytes, *, now_s: int) -> None:
    """As `post_with_key`; the key is read anew each time."""
    post_with_key(url, None if secret_file is None else read_key(secret_file), identity, body, now_s=now_s)


def post_with_key(url: str, key: bytes | None, identity: str, body: bytes, *, now_s: int) -> None:
    """Any 2xx is a yes. Raises `NotSent`."""
    headers = {
        "Content-Type": "application/json",
        "User-Agent": "edge-gateway",
        "webhook-id": identity,
        "webhook-timestamp": str(now_s),
    }
    if key is not None:
        headers["webhook-signature"] = signature(key, identity, now_s, body)
    host = urlsplit(url).hostname
    try:
        reply = send("POST", url, body, headers, timeout_s=TIMEOUT_S, bytes_max=4096)
    except (OSError, http.client.HTTPException) as error:
        raise NotSent(f"{host}: {str(error) or type(error).__name__}") from error
    if not 200 <= reply.status < 300:
        raise NotSent(f"{host} answers {reply.status} {reply.reason}")


def signature(key: bytes, identity: str, now_s: int, body: bytes) -> str:
    """Of id, time and body together, so that an old message cannot be sent again as a new one."""
    signed = f"{identity}.{now_s}.".encode() + body
    return "v1," + base64.b64encode(hmac.new(key, signed, hashlib.sha256).digest()).decode()


def read_key(file: Path) -> bytes:
    """Of a file with a secret in base64. Raises `NotSent`."""
    try:
        text = read_whole(file, SECRET_BYTES_MAX).decode("utf-8-sig").strip().removeprefix(_PREFIX)
        return base64.b64decode(text, validate=True)
    except OSError as error:
        raise NotSent(f"{file}: {error.strerror}") from error
    except (binascii.Error, UnicodeDecodeError):
        raise NotSent(f"{file}: found no secret in base64, as `openssl rand -base64 32` gives one") from None
