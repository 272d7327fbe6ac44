"""Shared access signatures: the passwords for Azure IoT Hub, derived from a device key.

See "Control access to IoT Hub with Shared Access Signatures". The signature is the HMAC-SHA256 of the
resource and the expiry time. Key and signature are Base64-encoded.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import hmac
import re
from typing import Final
from urllib.parse import quote

LIFETIME_S: Final = 3600
RENEW_BEFORE_S: Final = 300  # margin before expiry, to allow for clock skew
API_VERSION: Final = "2021-04-12"


def parse_key(content: bytes) -> bytes:
    """Parse a Base64 key or a device connection string and return the key. Raises `ValueError`."""
    text = content.decode("utf-8-sig", errors="replace").strip()
    if match := re.search(r"(?:^|;)\s*SharedAccessKey=([^;]+)", text, re.IGNORECASE):
        text = match[1].strip()
    try:
        key = base64.b64decode(text, validate=True)
    except (binascii.Error, ValueError):
        raise ValueError("text that is not a Base64 key") from None
    if not key:
        raise ValueError("no key")
    return key


def user_name(host: str, client_id: str) -> str:
    """Return the MQTT user name of a device. Modules have the client ID DEVICE/MODULE."""
    return f"{host}/{client_id}/?api-version={API_VERSION}"


def token(key: bytes, *, host: str, client_id: str, now_s: int) -> bytes:
    """Return a SAS token that expires after `LIFETIME_S`."""
    device, _, module = client_id.partition("/")
    resource = quote(f"{host}/devices/{device}" + (f"/modules/{module}" if module else ""), safe="")
    end_s = now_s + LIFETIME_S
    signature = hmac.new(key, f"{resource}\n{end_s}".encode(), hashlib.sha256).digest()
    signed = quote(base64.b64encode(signature), safe="")
    return f"SharedAccessSignature sr={resource}&sig={signed}&se={end_s}".encode()
