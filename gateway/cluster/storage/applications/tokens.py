"""Access tokens: JSON Web Tokens (RFC 7519) signed with Ed25519 (RFC 8037). No I/O.

There is only one algorithm, and a token cannot select another.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.encoding.jwt import MalformedTokenError, UnverifiedToken, encode_token

ALGORITHM: Final = "EdDSA"
TOKEN_LIFETIME_S: Final = 600
TOKEN_CHARACTERS_MAX: Final = 2048
CLOCK_SKEW_S: Final = 30  # tolerated clock skew between members
_TYPES: Final = frozenset({"JWT", "at+jwt"})  # RFC 9068 §2.1
_SCOPED: Final = ["scoped"]  # the critical header of a token with a scope


class InvalidTokenError(Exception):
    """A token is invalid.

    The message is constant for each cause, and is only logged, never sent to the client.
    """


class Claims(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The claims of a token (RFC 7519 §4.1)."""

    iss: str
    sub: str  # the application's ID
    aud: str | list[str]
    iat: float
    exp: float
    nbf: float | None = None
    gen: int  # generation of the application's record
    scope: str | None = None  # RFC 9068 §2.2.3; None for all rights of the application


class _Header(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    alg: str
    kid: str = ""
    typ: str = "JWT"
    crit: list[str] | None = None
    scoped: bool = False


_ENCODER: Final = msgspec.json.Encoder()
_HEADER: Final = msgspec.json.Decoder(_Header)
_CLAIMS: Final = msgspec.json.Decoder(Claims)


def sign(claims: Claims, key: Ed25519PrivateKey, key_id: str) -> str:
    """Return a signed token with these claims."""
    header = _Header(alg=ALGORITHM, kid=key_id, typ="at+jwt")
    if claims.scope is not None:  # a release that would ignore the scope must reject the token
        header = msgspec.structs.replace(header, crit=_SCOPED, scoped=True)
    return encode_token(header=_ENCODER.encode(header), claims=_ENCODER.encode(claims), sign=key.sign)


def check(
    token: str, *, audience: str, key_of: Callable[[str], Ed25519PublicKey | None], now_s: float
) -> Claims:
    """Verify a token and return its claims. `now_s` counts from 1970. Raises `InvalidTokenError`."""
    try:
        claims = _signed_claims(UnverifiedToken(token, characters_max=TOKEN_CHARACTERS_MAX), key_of)
    except MalformedTokenError:
        raise InvalidTokenError("not a JSON Web Token") from None
    if audience not in ([claims.aud] if isinstance(claims.aud, str) else claims.aud):
        raise InvalidTokenError("wrong audience")
    if max(claims.iat, claims.nbf or 0) > now_s + CLOCK_SKEW_S:
        raise InvalidTokenError("token is not valid yet")
    if claims.exp <= now_s:
        raise InvalidTokenError("token has expired")
    if claims.exp > claims.iat + TOKEN_LIFETIME_S:
        raise InvalidTokenError(f"token lifetime exceeds {TOKEN_LIFETIME_S} s")
    return claims


def _signed_claims(token: UnverifiedToken, key_of: Callable[[str], Ed25519PublicKey | None]) -> Claims:
    key = key_of(_parse_header(token).kid)
    if key is None:
        raise InvalidTokenError("unknown signing key")
    try:
        key.verify(token.signature, token.signing_input)
    except InvalidSignature:
        raise InvalidTokenError("invalid signature") from None
    try:
        return _CLAIMS.decode(token.claims)
    except DECODE_ERRORS:
        raise InvalidTokenError("missing or invalid claims") from None


def _parse_header(token: UnverifiedToken) -> _Header:
    try:
        header = _HEADER.decode(token.header)
    except DECODE_ERRORS:
        raise MalformedTokenError from None
    if header.alg.lower() == "none":
        raise InvalidTokenError("token is not signed")
    if header.alg != ALGORITHM:
        raise InvalidTokenError("unsupported signature algorithm")
    if header.crit != (_SCOPED if header.scoped else None) or header.typ not in _TYPES:  # RFC 7515 §4.1.11
        raise InvalidTokenError("unsupported token type or critical header")
    return header
