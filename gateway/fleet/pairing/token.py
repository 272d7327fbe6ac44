"""The enrolment token with which a gateway pairs unattended, and the request that presents it.

Besides its secret, a token contains the certificate of the fleet's authority and the hash of a root of the
repository. The gateway sends the secret only after TLS has verified the server against that certificate, and
accepts only that root.
"""

from __future__ import annotations

import base64
import hashlib
from typing import Annotated, Final, TypeAlias

import msgspec

from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.encoding.text_files import decode_fixed
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Name, Sha256

ENROLMENT_PATH: Final = "/v1/pairing/token"
PREFIX: Final = "egw-enrol-1."
SECRET_BYTES: Final = 32
# Limit (Fleet): Size of an enrolment token file.
# Beyond: `gateway fleet pair` rejects it.
TOKEN_BYTES_MAX: Final = 16_384
_CHECK_BYTES: Final = 4
_ID_DIGITS: Final = 10

Bytes32: TypeAlias = Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)]


class EnrolmentToken(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """The content of a token.

    The secret comes last, so that quoting the start of a token does not reveal it.
    """

    authority: bytes  # DER
    root_sha256: Bytes32
    url: str
    group: Name
    names: str  # see `gateway.fleet.pairing.names`
    secret: Bytes32

    def __repr__(self) -> str:
        return f"EnrolmentToken({token_id(self.secret)})"


class EnrolmentRequest(msgspec.Struct, frozen=True, kw_only=True):
    """The body of a request to `ENROLMENT_PATH`. The response is an `Admission`."""

    secret: Bytes32
    gateway: Name
    signing_key: str
    encryption_key: Sha256  # 32 bytes in hex


def secret_hash(secret: bytes) -> str:
    """Return the hash that the server stores.

    The secret is random, so a slow or salted hash would add nothing.
    """
    return hashlib.sha256(secret).hexdigest()


def token_id(secret: bytes) -> str:
    """Return the public identifier by which a token is listed and revoked."""
    return secret_hash(secret)[:_ID_DIGITS]


def format_token(token: EnrolmentToken) -> str:
    """Encode a token as one line of ASCII that needs no quoting in a shell or in YAML."""
    data = msgspec.msgpack.encode(token)
    return PREFIX + base64.urlsafe_b64encode(data + _checksum(data)).decode().rstrip("=")


def parse_token(file: bytes) -> EnrolmentToken:
    """Parse a token file, ignoring white space, quotes and a byte order mark.

    Raises `FleetError`, whose text never quotes the input.
    """
    expected = "expected the output of `gateway fleet token create`"
    if len(file) > TOKEN_BYTES_MAX:
        raise FleetError(f"found more than {TOKEN_BYTES_MAX:,} bytes, {expected}")
    text = "".join(decode_fixed(file).text.split()).strip("\"'")
    if not text.startswith(PREFIX):
        raise FleetError(f"found {'no enrolment token' if text else 'nothing'}, {expected}")
    damaged = FleetError(f"found an incomplete or damaged enrolment token, {expected}")
    try:
        raw = base64.urlsafe_b64decode(text.removeprefix(PREFIX) + "==")
        data, checksum = raw[:-_CHECK_BYTES], raw[-_CHECK_BYTES:]
        if checksum != _checksum(data):
            raise damaged
        return msgspec.msgpack.decode(data, type=EnrolmentToken)
    except (ValueError, *DECODE_ERRORS):
        raise damaged from None


def _checksum(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()[:_CHECK_BYTES]
