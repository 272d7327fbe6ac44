"""Signing and verification of JSON Web Tokens (RFC 7515, 7518, 7519).

Only asymmetric keys are supported. A token is accepted only with an algorithm that suits its key, whatever
the token specifies. joserfc converts keys and computes signatures; it is imported on first use. It does not
split incoming tokens, because it rejects padding and long headers, which some issuers send.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from gateway.core.encoding.jwt import MalformedTokenError, UnverifiedToken, base64url, decode_base64url

if TYPE_CHECKING:
    from joserfc.jwk import ECKey, RSAKey

TOKEN_BYTES_MAX: Final = 16_384
RSA_BITS_MIN: Final = 2048
LEEWAY_S: Final = 60  # allowed clock skew
ALGORITHMS: Final = ("ES256", "ES384", "ES512", "RS256", "RS384", "RS512", "PS256", "PS384", "PS512")
_CURVES: Final = ("P-256", "P-384", "P-521")
_NUMBERS: Final = ("n", "e", "x", "y")  # of a public RSA or EC key

PrivateKey = rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey


class InvalidTokenError(Exception):
    """A token is invalid. The message gives the reason and never quotes the token's content."""


def read_private_key(data: bytes) -> PrivateKey:
    """Load a PEM private key that can sign with ES384 or RS384.

    Raises ValueError with a message for the operator.
    """
    try:
        key = serialization.load_pem_private_key(data, password=None)
    except (ValueError, TypeError):
        raise ValueError(
            "found no usable private key, expected one in PEM format without a passphrase"
        ) from None
    if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, ec.SECP384R1):
        return key
    if isinstance(key, rsa.RSAPrivateKey) and key.key_size >= RSA_BITS_MIN:
        return key
    raise ValueError(f"found an unsupported key, expected P-384, or RSA with at least {RSA_BITS_MIN} bits")


def sign(claims: Mapping[str, Any], key: PrivateKey, *, kid: str) -> str:
    """Return a token signed with ES384 or RS384, depending on the key type."""
    from joserfc import jwt

    algorithm, jwk = _signing_key(key)
    header = {"alg": algorithm, "typ": "JWT", **({"kid": kid} if kid else {})}
    return jwt.encode(header, dict(claims), jwk, algorithms=[algorithm])


def public_jwk(key: PrivateKey, *, kid: str) -> Mapping[str, object]:
    """Return the public key as a JWK, for registration with an authorization server."""
    algorithm, jwk = _signing_key(key)
    return {**jwk.as_dict(private=False), "alg": algorithm, "use": "sig", **({"kid": kid} if kid else {})}


def _signing_key(key: PrivateKey) -> tuple[str, RSAKey | ECKey]:
    from joserfc.jwk import ECKey, RSAKey

    if isinstance(key, rsa.RSAPrivateKey):
        return "RS384", RSAKey.import_key(key)
    return "ES384", ECKey.import_key(key)


class TokenVerifier:
    """Token verifier with the public keys from one issuer's JWK set (RFC 7517)."""

    def __init__(self, keys: Mapping[str, Any], *, issuer: str, audience: str) -> None:
        """Load the keys. Raises ValueError with a message for the operator if none of them is usable."""
        self._issuer: Final = issuer
        self._audience: Final = audience
        listed = keys.get("keys")
        parsed = [_public_key(jwk) for jwk in (listed if isinstance(listed, list) else ())]
        self._keys: Final = [key for key in parsed if key is not None]
        if not self._keys:
            raise ValueError("found no usable key, expected a JWK set with RSA or EC keys")

    def has_key_for(self, token: str) -> bool:
        """Return False if the token names an unknown key ID, which suggests that the issuer has a new key."""
        try:
            kid = _parse_object(decode_base64url(token.partition(".")[0])).get("kid")
        except MalformedTokenError:
            return True
        return kid is None or any(key.kid == kid for key in self._keys)

    def verify(self, token: str, now_s: int) -> Mapping[str, Any]:
        """Verify a token and return its claims. Raises `InvalidTokenError`."""
        try:
            claims = self._signed_claims(UnverifiedToken(token, characters_max=TOKEN_BYTES_MAX))
        except MalformedTokenError:
            raise InvalidTokenError("it is not a signed token (JWT)") from None
        self._check(claims, now_s)
        return claims

    def _signed_claims(self, token: UnverifiedToken) -> Mapping[str, Any]:
        header = _parse_object(token.header)
        algorithm, kid = header.get("alg"), header.get("kid")
        if algorithm not in ALGORITHMS or "crit" in header:
            raise InvalidTokenError(f"its algorithm is not one of {', '.join(ALGORITHMS)}")
        signature = token.signature
        candidates = [key for key in self._keys if kid is None or key.kid == kid]
        if not any(_is_signed(key, algorithm, signature, token.signing_input) for key in candidates):
            raise InvalidTokenError("its signature does not match any key of the issuer")
        return _parse_object(token.claims)

    def _check(self, claims: Mapping[str, Any], now_s: int) -> None:
        if claims.get("iss") != self._issuer:
            raise InvalidTokenError("it comes from another issuer")
        audience = claims.get("aud")
        if self._audience not in (audience if isinstance(audience, list) else [audience]):
            raise InvalidTokenError("it is for another audience")
        expires_s, not_before_s = _numeric_claim(claims, "exp"), _numeric_claim(claims, "nbf") or 0.0
        if expires_s is None:
            raise InvalidTokenError("it has no expiry time")
        if now_s >= expires_s + LEEWAY_S:
            raise InvalidTokenError("it has expired")
        if now_s < not_before_s - LEEWAY_S:
            raise InvalidTokenError("it is not valid yet")


def _numeric_claim(claims: Mapping[str, Any], name: str) -> float | None:
    """Return a numeric claim, or None if it is missing. Raises `InvalidTokenError` for any other type."""
    value = claims.get(name)
    if value is None or (isinstance(value, int | float) and not isinstance(value, bool)):
        return value
    raise InvalidTokenError(f"its {name} claim is not a timestamp")


def _is_signed(key: RSAKey | ECKey, algorithm: str, signature: bytes, signed: bytes) -> bool:
    from joserfc.errors import JoseError
    from joserfc.jws import JWSRegistry

    scheme = JWSRegistry(algorithms=list(ALGORITHMS)).get_alg(algorithm)
    try:
        scheme.check_key(key)  # its type, its curve and its `alg`
        return scheme.verify(signed, signature, key)
    except JoseError:
        return False


def _public_key(jwk: object) -> RSAKey | ECKey | None:
    """Parse a JWK. Return None if it is not a supported signature key."""
    from joserfc.errors import JoseError
    from joserfc.jwk import ECKey, RSAKey

    if not isinstance(jwk, dict) or jwk.get("use", "sig") != "sig":
        return None
    members: dict[str, Any] = {name: str(jwk.get(name, "")) for name in ("kty", "crv", "kid", "alg")}
    try:
        # Some issuers pad these numbers, or use plain base64.
        members |= {name: base64url(decode_base64url(jwk[name])) for name in _NUMBERS if jwk.get(name)}
        if members["kty"] == "RSA":
            key = RSAKey.import_key(members)
            return key if key.public_key.key_size >= RSA_BITS_MIN else None
        return ECKey.import_key(members) if members["kty"] == "EC" and members["crv"] in _CURVES else None
    except (JoseError, TypeError, ValueError):
        return None


def _parse_object(data: bytes) -> Mapping[str, Any]:
    try:
        parsed = json.loads(data)
    except (ValueError, RecursionError):
        raise MalformedTokenError from None
    if not isinstance(parsed, dict):
        raise MalformedTokenError
    return parsed
