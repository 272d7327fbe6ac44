"""Signed tokens (RFC 7515, 7518, 7519): those that the gateway makes, and those that it is shown.

Only keys with two halves: a token is taken with the algorithm that its key is for, never as the token wants.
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

from gateway.core.jwt import MalformedTokenError, UnverifiedToken, base64url, decode_base64url, encode_token

TOKEN_BYTES_MAX: Final = 16_384
RSA_BITS_MIN: Final = 2048
LEEWAY_S: Final = 60  # between two clocks
_HASHES: Final = {"256": hashes.SHA256(), "384": hashes.SHA384(), "512": hashes.SHA512()}
_CURVES: Final[Mapping[str, tuple[str, ec.EllipticCurve]]] = {
    "ES256": ("P-256", ec.SECP256R1()),
    "ES384": ("P-384", ec.SECP384R1()),
    "ES512": ("P-521", ec.SECP521R1()),
}
ALGORITHMS: Final = ("ES256", "ES384", "ES512", "RS256", "RS384", "RS512", "PS256", "PS384", "PS512")


class TokenRefused(Exception):
    """Why a token does not hold. Says nothing of what is in it."""


class _PublicKey(NamedTuple):
    kid: str
    algorithm: str  # that it is for alone; empty: any that its type can
    key: rsa.RSAPublicKey | ec.EllipticCurvePublicKey


def read_private_key(data: bytes) -> PrivateKeyTypes:
    """A key in PEM form that can sign ES384 or RS384. Raises ValueError, for people."""
    try:
        key = serialization.load_pem_private_key(data, password=None)
    except (ValueError, TypeError):
        raise ValueError("found no private key, expected one in PEM form, without a passphrase") from None
    if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, ec.SECP384R1):
        return key
    if isinstance(key, rsa.RSAPrivateKey) and key.key_size >= RSA_BITS_MIN:
        return key
    raise ValueError(f"found another key, expected one of P-384, or RSA with {RSA_BITS_MIN} bits or more")


def sign(claims: Mapping[str, Any], key: PrivateKeyTypes, *, kid: str) -> str:
    """A token signed with ES384 or RS384, whichever the key is for."""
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
    """Knows the public keys of one issuer, as its JWK set (RFC 7517) has them."""

    def __init__(self, keys: Mapping[str, Any], *, issuer: str, audience: str) -> None:
        """Raises ValueError, for people, where no key in the set can be used."""
        self._issuer: Final = issuer
        self._audience: Final = audience
        listed = keys.get("keys")
        found = [_public_key(one) for one in (listed if isinstance(listed, list) else ())]
        self._keys: Final = [one for one in found if one is not None]
        if not self._keys:
            raise ValueError("found no key that can be used, expected a JWK set with RSA or EC keys")

    def knows(self, token: str) -> bool:
        """Whether the token names one of the keys, or none: else the issuer may have a new one."""
        try:
            kid = _parse_object(decode_base64url(token.partition(".")[0])).get("kid")
        except MalformedTokenError:
            return True
        return kid is None or any(one.kid == kid for one in self._keys)

    def verify(self, token: str, now_s: int) -> Mapping[str, Any]:
        """Verify a token and return its claims. Raises `TokenRefused`."""
        try:
            claims = self._signed_claims(UnverifiedToken(token, characters_max=TOKEN_BYTES_MAX))
        except MalformedTokenError:
            raise TokenRefused("it is no signed token (JWT)") from None
        self._check(claims, now_s)
        return claims

    def _signed_claims(self, token: UnverifiedToken) -> Mapping[str, Any]:
        header = _parse_object(token.header)
        algorithm, kid = header.get("alg"), header.get("kid")
        if algorithm not in ALGORITHMS or "crit" in header:
            raise TokenRefused(f"its algorithm is none of {', '.join(ALGORITHMS)}")
        signature = token.signature
        candidates = [key for key in self._keys if kid is None or key.kid == kid]
        if not any(_is_signed(key, algorithm, signature, token.signing_input) for key in candidates):
            raise TokenRefused("no key of its issuer has signed it")
        return _parse_object(token.claims)

    def _check(self, claims: Mapping[str, Any], now_s: int) -> None:
        if claims.get("iss") != self._issuer:
            raise TokenRefused("it comes from another issuer")
        audience = claims.get("aud")
        if self._audience not in (audience if isinstance(audience, list) else [audience]):
            raise TokenRefused("it is for another audience")
        ends, begins = _number_in(claims, "exp"), _number_in(claims, "nbf") or 0.0
        if ends is None:
            raise TokenRefused("it does not say how long it holds")
        if now_s >= ends + LEEWAY_S:
            raise TokenRefused("it has run out")
        if now_s < begins - LEEWAY_S:
            raise TokenRefused("it does not hold yet")


def _number_in(claims: Mapping[str, Any], name: str) -> float | None:
    """None: it is not there. Raises `TokenRefused`."""
    found = claims.get(name)
    if found is None or (isinstance(found, int | float) and not isinstance(found, bool)):
        return found
    raise TokenRefused(f"its {name} is no time")


def _is_signed(one: _PublicKey, algorithm: str, signature: bytes, signed: bytes) -> bool:
    if one.algorithm and one.algorithm != algorithm:
        return False
    digest = _HASHES[algorithm[2:]]
    try:
        if isinstance(one.key, rsa.RSAPublicKey):
            if algorithm.startswith("ES"):
                return False
            salt = padding.PSS(padding.MGF1(digest), digest.digest_size)
            one.key.verify(
                signature, signed, salt if algorithm.startswith("PS") else padding.PKCS1v15(), digest
            )
            return True
        if algorithm not in _CURVES or not isinstance(one.key.curve, type(_CURVES[algorithm][1])):
            return False
        size = (one.key.curve.key_size + 7) // 8
        if len(signature) != 2 * size:
            return False
        pair = int.from_bytes(signature[:size], "big"), int.from_bytes(signature[size:], "big")
        one.key.verify(encode_dss_signature(*pair), signed, ec.ECDSA(digest))
    except InvalidSignature:
        return False
    return True


def _public_key(jwk: object) -> _PublicKey | None:
    """None: it is for something else."""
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
    """The public half of a key, as an authorization server wants to have it registered."""
    public = key.public_key()
    if isinstance(public, rsa.RSAPublicKey):
        numbers = public.public_numbers()
        parts = {"kty": "RSA", "alg": "RS384", "n": _integer(numbers.n), "e": _integer(numbers.e)}
    else:
        assert isinstance(public, ec.EllipticCurvePublicKey)
        point = public.public_numbers()
        x, y = (base64url(one.to_bytes(48, "big")) for one in (point.x, point.y))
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
