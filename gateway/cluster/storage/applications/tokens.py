"""Access tokens: JSON Web Tokens (RFC 7519) signed with Ed25519 (RFC 8037). No I/O.

There is one algorithm, and nothing in a token chooses another one.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Callable
from typing import Final

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from gateway.core.decoding import DECODE_ERRORS

ALGORITHM: Final = "EdDSA"
LIFE_S: Final = 600
TOKEN_CHARACTERS_MAX: Final = 2048
CLOCK_WRONG_S: Final = 30  # so far the clocks of two members may differ
_TYPES: Final = frozenset({"JWT", "at+jwt"})  # RFC 9068 §2.1


class WrongToken(Exception):
    """Why it does not hold: for the log, never for who sent it. The same text for the same fault."""


class Claims(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a token says (RFC 7519 §4.1)."""

    iss: str
    sub: str  # id of the application
    aud: str | list[str]
    iat: float
    exp: float
    nbf: float | None = None
    gen: int  # generation of its record


class _Header(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    alg: str
    kid: str = ""
    typ: str = "JWT"
    crit: list[str] | None = None


_ENCODER: Final = msgspec.json.Encoder()
_HEADER: Final = msgspec.json.Decoder(_Header)
_CLAIMS: Final = msgspec.json.Decoder(Claims)


def sign(claims: Claims, key: Ed25519PrivateKey, key_id: str) -> str:
    """The token."""
    header = _Header(alg=ALGORITHM, kid=key_id, typ="at+jwt")
    text = f"{base64url(_ENCODER.encode(header))}.{base64url(_ENCODER.encode(claims))}"
    return f"{text}.{base64url(key.sign(text.encode()))}"


def check(
    token: str, *, audience: str, key_of: Callable[[str], Ed25519PublicKey | None], now_s: float
) -> Claims:
    """What it says, if all of it holds. `now_s`: since 1970. Raises `WrongToken`."""
    head, body, signature = _parts_of(token)
    key = key_of(_header_of(head).kid)
    if key is None:
        raise WrongToken("its key is not known")
    try:
        key.verify(_bytes_of(signature), f"{head}.{body}".encode())
    except InvalidSignature:
        raise WrongToken("its signature is wrong") from None
    try:
        claims = _CLAIMS.decode(_bytes_of(body))
    except DECODE_ERRORS:
        raise WrongToken("it lacks what our tokens say") from None
    if audience not in ([claims.aud] if isinstance(claims.aud, str) else claims.aud):
        raise WrongToken("it is for somebody else")
    if max(claims.iat, claims.nbf or 0) > now_s + CLOCK_WRONG_S:
        raise WrongToken("it is from the future")
    if claims.exp <= now_s:
        raise WrongToken("it has ended")
    if claims.exp > claims.iat + LIFE_S:
        raise WrongToken(f"it holds longer than {LIFE_S} s")
    return claims


def base64url(data: bytes) -> str:
    """RFC 7515 §2: without padding."""
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def _parts_of(token: str) -> tuple[str, str, str]:
    parts = token.split(".", 3) if len(token) <= TOKEN_CHARACTERS_MAX else []
    if len(parts) != 3 or not token.isascii():
        raise WrongToken("it is no JSON Web Token")
    return parts[0], parts[1], parts[2]


def _header_of(text: str) -> _Header:
    try:
        header = _HEADER.decode(_bytes_of(text))
    except DECODE_ERRORS:
        raise WrongToken("it is no JSON Web Token") from None
    if header.alg.lower() == "none":
        raise WrongToken("it is not signed")
    if header.alg != ALGORITHM:
        raise WrongToken("it is signed with another algorithm")
    if header.crit is not None or header.typ not in _TYPES:  # RFC 7515 §4.1.11
        raise WrongToken("it is of another kind")
    return header


def _bytes_of(text: str) -> bytes:
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
    except (binascii.Error, ValueError):
        raise WrongToken("it is no JSON Web Token") from None
