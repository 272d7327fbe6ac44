"""Signing keys that stay on a PKCS #11 hardware token: ECDSA with P-256 or P-384, or Ed25519."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Iterator
from typing import Any, Final
from urllib.parse import unquote, unquote_to_bytes

import pkcs11
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.asymmetric.types import PublicKeyTypes
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.serialization import load_der_public_key
from pkcs11.util.ec import encode_ec_public_key
from securesystemslib.signer import Key, SecretsHandler, Signature, Signer, SSlibKey

from gateway.fleet.errors import FleetError

EXAMPLE: Final = "pkcs11:token=fleet;object=maps?module-path=/usr/lib/x86_64-linux-gnu/opensc-pkcs11.so"
_ED25519_BYTES: Final = 32
_REASONS: Final = {
    pkcs11.PinIncorrect: "incorrect PIN",
    pkcs11.PinLenRange: "incorrect PIN",
    pkcs11.PinLocked: "the PIN is locked",
    pkcs11.NoSuchToken: "no such token is plugged in",
    pkcs11.MultipleTokensReturned: "several tokens match: select one with token= or serial=",
    pkcs11.NoSuchKey: "the token has no such key",
    pkcs11.MultipleObjectsReturned: "several keys match: select one with object= or id=",
}


def read_public_key(uri: str) -> PublicKeyTypes:
    """Read a public key from a token. No PIN is needed. Raises `FleetError`."""
    with _open_key(uri, pkcs11.ObjectClass.PUBLIC_KEY, None) as key:
        if key.key_type == pkcs11.KeyType.EC_EDWARDS:
            point = key[pkcs11.Attribute.EC_POINT]  # raw, or wrapped in an OCTET STRING
            if len(point) in {_ED25519_BYTES, _ED25519_BYTES + 2}:
                return ed25519.Ed25519PublicKey.from_public_bytes(point[-_ED25519_BYTES:])
        elif key.key_type == pkcs11.KeyType.EC:
            return load_der_public_key(encode_ec_public_key(key))
    raise FleetError(f"{uri}: found an unsupported key type, expected Ed25519, or ECDSA with P-256 or P-384")


class HardwareSigner(Signer):
    """A signer that uses a hardware token.

    It logs in for each signature, so the token may be unplugged in between.
    """

    def __init__(self, uri: str, public_key: SSlibKey, pin: str) -> None:
        self._uri = uri
        self._public_key = public_key
        self._pin = pin

    @classmethod
    def from_priv_key_uri(
        cls, priv_key_uri: str, public_key: Key, secrets_handler: SecretsHandler | None = None
    ) -> HardwareSigner:
        """Create a signer from a key URI, as the securesystemslib `Signer` interface requires."""
        if not isinstance(public_key, SSlibKey) or secrets_handler is None:
            raise ValueError("a hardware key needs its public key and a PIN")
        return cls(priv_key_uri, public_key, secrets_handler("pin"))

    @property
    def public_key(self) -> SSlibKey:
        """The public key that was read when the key was registered."""
        return self._public_key

    def sign(self, payload: bytes) -> Signature:
        """Sign `payload` on the token. Raises `FleetError`."""
        with _open_key(self._uri, pkcs11.ObjectClass.PRIVATE_KEY, self._pin) as key:
            if self._public_key.scheme == "ed25519":
                signature = key.sign(payload, mechanism=pkcs11.Mechanism.EDDSA)
            else:
                digest = hashlib.new(self._public_key.get_hash_algorithm_name(), payload).digest()
                # r and s concatenated; TUF requires DER
                r_and_s = key.sign(digest, mechanism=pkcs11.Mechanism.ECDSA)
                half = len(r_and_s) // 2
                signature = encode_dss_signature(
                    int.from_bytes(r_and_s[:half]), int.from_bytes(r_and_s[half:])
                )
        return Signature(self._public_key.keyid, signature.hex())


@contextlib.contextmanager
def _open_key(uri: str, object_class: pkcs11.ObjectClass, pin: str | None) -> Iterator[Any]:
    fields = _fields(uri)
    text = {name: unquote(value) for name, value in fields.items()}
    try:
        token = pkcs11.lib(text["module-path"]).get_token(
            token_label=text.get("token"),
            token_serial=text["serial"].encode() if "serial" in text else None,
            token_flags=pkcs11.TokenFlag.TOKEN_INITIALIZED,
        )
        with token.open(user_pin=pin) as session:
            key_id = unquote_to_bytes(fields["id"]) if "id" in fields else None
            yield session.get_key(object_class, label=None if key_id else text.get("object"), id=key_id)
    except pkcs11.PKCS11Error as error:
        reason = _REASONS.get(type(error)) or str(error) or f"the token returned {type(error).__name__}"
        raise FleetError(f"{uri}: {reason}") from error


def _fields(uri: str) -> dict[str, str]:
    """Return the attributes of a PKCS #11 URI (RFC 7512), still percent-encoded."""
    path, _, query = uri.removeprefix("pkcs11:").partition("?")
    fields = dict(part.partition("=")[::2] for part in (*path.split(";"), *query.split("&")))
    if "pin-value" in fields:
        raise FleetError("found a PIN in the URI, expected none: the URI is stored in a file")
    if not uri.startswith("pkcs11:") or "module-path" not in fields or not {"object", "id"} & set(fields):
        raise FleetError(f"found {uri!r}, expected a URI with object or id, and module-path: {EXAMPLE}")
    return fields
