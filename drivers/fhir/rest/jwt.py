"""Signing and verification of JSON Web Tokens (RFC 7515, 7518, 7519).

Only asymmetric keys are supported. A token is accepted only with an algorithm that suits its key, whatever
the token specifies.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature, encode_dss_signature

from gateway.core.encoding.jwt import (
    MalformedTokenError,
    UnverifiedToken,
    base64url,
    decode_base64url,
    encode_token,
)

TOKEN_BYTES_MAX: Final = 16_384
RSA_BITS_MIN: Final = 2048
LEEWAY_S: Final = 60  # allowed clock skew
_HASHES: Final = {"256": hashes.SHA256(), "384": hashes.SHA384(), "512": hashes.SHA512()}
_CURVES: Final[Mapping[str, tuple[str, ec.EllipticCurve]]] = {
    "ES256": ("P-256", ec.SECP256R1()),
    "ES384": ("P-384", ec.SECP384R1()),
    "ES512": ("P-521", ec.SECP521R1()),
}
ALGORITHMS: Final = ("ES256", "ES384", "ES512", "RS256", "RS384", "RS512", "PS256", "PS384", "PS512")


class InvalidTokenError(Exception):
    """A token is invalid. The message gives the reason and never quotes the token's content."""


class _PublicKey(NamedTuple):
    kid: str
    algorithm: str  # the only algorithm allowed for the key; empty means any that suits its type
    key: rsa.RSAPublicKey | ec.EllipticCurvePublicKey


def read_private_key(data: bytes) -> PrivateKeyTypes:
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


def sign(claims: Mapping[str, Any], key: PrivateKeyTypes, *, kid: str) -> str:
    """Return a token signed with ES384 or RS384, depending on the key type."""
    is_rsa = isinstance(key, rsa.RSAPrivateKey)
    head = {"alg": "RS384" if is_rsa else "ES384", "typ": "JWT", **({"kid": kid} if kid else {})}
    return encode_token(header=_json(head), claims=_json(claims), sign=lambda data: _signature(data, key))


def _signature(data: bytes, key: PrivateKeyTypes) -> bytes:
    if isinstance(key, rsa.RSAPrivateKey):
        return key.sign(data, padding.PKCS1v15(), hashes.SHA384())
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    r, s = decode_dss_signature(key.sign(data, ec.ECDSA(hashes.SHA384())))
    return r.to_bytes(48, "big") + s.to_bytes(48, "big")  # RFC 7518, 3.4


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


def _is_signed(public_key: _PublicKey, algorithm: str, signature: bytes, signed: bytes) -> bool:
    if public_key.algorithm and public_key.algorithm != algorithm:
        return False
    digest = _HASHES[algorithm[2:]]
    try:
        if isinstance(public_key.key, rsa.RSAPublicKey):
            if algorithm.startswith("ES"):
                return False
            salt = padding.PSS(padding.MGF1(digest), digest.digest_size)
            public_key.key.verify(
                signature, signed, salt if algorithm.startswith("PS") else padding.PKCS1v15(), digest
            )
            return True
        if algorithm not in _CURVES or not isinstance(public_key.key.curve, type(_CURVES[algorithm][1])):
            return False
        size = (public_key.key.curve.key_size + 7) // 8
        if len(signature) != 2 * size:
            return False
        pair = int.from_bytes(signature[:size], "big"), int.from_bytes(signature[size:], "big")
        public_key.key.verify(encode_dss_signature(*pair), signed, ec.ECDSA(digest))
    except InvalidSignature:
        return False
    return True


def _public_key(jwk: object) -> _PublicKey | None:
    """Parse a JWK. Return None if it is not a supported signature key."""
    if not isinstance(jwk, dict) or jwk.get("use", "sig") != "sig":
        return None
    key: rsa.RSAPublicKey | ec.EllipticCurvePublicKey
    try:
        if jwk.get("kty") == "RSA":
            key = rsa.RSAPublicNumbers(_number(jwk["e"]), _number(jwk["n"])).public_key()
            if key.key_size < RSA_BITS_MIN:
                return None
        elif jwk.get("kty") == "EC":
            curve = next((curve for name, curve in _CURVES.values() if name == jwk.get("crv")), None)
            if curve is None:
                return None
            key = ec.EllipticCurvePublicNumbers(_number(jwk["x"]), _number(jwk["y"]), curve).public_key()
        else:
            return None
    except (KeyError, TypeError, ValueError, AttributeError):
        return None
    return _PublicKey(str(jwk.get("kid", "")), str(jwk.get("alg", "")), key)


def public_jwk(key: PrivateKeyTypes, *, kid: str) -> dict[str, str]:
    """Return the public key as a JWK, for registration with an authorization server."""
    public = key.public_key()
    if isinstance(public, rsa.RSAPublicKey):
        numbers = public.public_numbers()
        parts = {"kty": "RSA", "alg": "RS384", "n": _integer(numbers.n), "e": _integer(numbers.e)}
    else:
        assert isinstance(public, ec.EllipticCurvePublicKey)
        point = public.public_numbers()
        x, y = (base64url(coordinate.to_bytes(48, "big")) for coordinate in (point.x, point.y))
        parts = {"kty": "EC", "alg": "ES384", "crv": "P-384", "x": x, "y": y}
    return {**parts, "use": "sig", **({"kid": kid} if kid else {})}


def _parse_object(data: bytes) -> Mapping[str, Any]:
    try:
        parsed = json.loads(data)
    except (ValueError, RecursionError):
        raise MalformedTokenError from None
    if not isinstance(parsed, dict):
        raise MalformedTokenError
    return parsed


def _json(value: Mapping[str, Any]) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def _number(text: str) -> int:
    return int.from_bytes(decode_base64url(text), "big")


def _integer(value: int) -> str:
    return base64url(value.to_bytes((value.bit_length() + 7) // 8, "big"))
