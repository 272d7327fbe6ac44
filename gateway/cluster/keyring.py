"""The cryptographic keys of PBFT members, read from two files. Implements `Keys`.

Each member and client has a secret file, which never leaves its machine, and a line in the public key file,
which is the same everywhere:

    member-1 ed25519:BASE64 x25519:BASE64
    client-recipes ed25519:BASE64 x25519:BASE64

Signatures are Ed25519. The authentication code between two members is an HMAC-SHA256 of the sender, the
receiver and the message, under a key that only they can derive with X25519. Signatures and codes are valid
for one group of one cluster only.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import hmac
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from gateway.cluster.consensus.strategy import NodeId
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.core.errors import ConfigError

CODE_BYTES: Final = 16
_CLIENT: Final = 1 << 62  # client IDs are above this, member IDs below
_NAME_PATTERN: Final = r"(member-[1-9]\d{0,9}|client-[\w.-]{1,64})"
_LINE: Final = re.compile(rf"{_NAME_PATTERN} ed25519:(\S+) x25519:(\S+)", re.ASCII)
_EXPECTED: Final = "member-NUMBER or client-NAME, ed25519:KEY and x25519:KEY"


class Secret(msgspec.Struct, frozen=True):
    """The private keys of one member or client."""

    name: str
    signing: bytes
    agreeing: bytes

    @classmethod
    def make(cls, name: str) -> Secret:
        """Generate new private keys."""
        return cls(
            name,
            Ed25519PrivateKey.generate().private_bytes_raw(),
            X25519PrivateKey.generate().private_bytes_raw(),
        )

    def line(self) -> str:
        """Return the line for the secret file."""
        return _line(self.name, self.signing, self.agreeing)

    def public_line(self) -> str:
        """Return the line for the public key file."""
        return _line(
            self.name,
            Ed25519PrivateKey.from_private_bytes(self.signing).public_key().public_bytes_raw(),
            X25519PrivateKey.from_private_bytes(self.agreeing).public_key().public_bytes_raw(),
        )


def is_name(name: str) -> bool:
    """Return whether a string is a valid member or client name."""
    return re.fullmatch(_NAME_PATTERN, name, re.ASCII) is not None


def public_line(name: str, keys: tuple[bytes, bytes]) -> str:
    """Format a line of the public key file."""
    return _line(name, *keys)


def name_of_member(number: NodeId) -> str:
    """Return a member's name in the key files."""
    return f"member-{number}"


def sender_id(name: str) -> int:
    """Return the ID used in messages: a member's number, or a hash of a client's name."""
    kind, _, rest = name.partition("-")
    if kind == "member":
        return int(rest)
    return _CLIENT | int.from_bytes(hashlib.sha256(rest.encode()).digest()[:7])


def read_secret(path: Path) -> Secret:
    """Read a secret file. Raises `ConfigError`."""
    keys_by_name = _read(path)
    if len(keys_by_name) != 1:
        raise ConfigError(
            f"{path}: found {len(keys_by_name)} keys, expected one: create it with `gateway cluster key`"
        )
    ((name, (signing, agreeing)),) = keys_by_name.items()
    return Secret(name, signing, agreeing)


def read_public(path: Path) -> Mapping[str, tuple[bytes, bytes]]:
    """Read a public key file, and return the signing and key agreement keys by name. Raises `ConfigError`."""
    return _read(path)


class Keyring:
    """The keys that one member or client uses in one group."""

    def __init__(
        self, secret: Secret, public: Mapping[str, tuple[bytes, bytes]], *, cluster: str, group: int
    ) -> None:
        """`public` is the result of `read_public`. Raises `ConfigError`."""
        self._context: Final = f"{cluster}/{group}\0".encode()
        self._own_id: Final = sender_id(secret.name)
        self._signing: Final = Ed25519PrivateKey.from_private_bytes(secret.signing)
        self._agreement_key: Final = X25519PrivateKey.from_private_bytes(secret.agreeing)
        self._signers: Final[dict[int, Ed25519PublicKey]] = {}
        self._shared_keys: Final[dict[int, bytes]] = {}
        self.add_public_keys(public)

    def add_public_keys(self, public: Mapping[str, tuple[bytes, bytes]]) -> None:
        """Add the public keys of new members and clients.

        Existing keys are not replaced. Raises `ConfigError`.
        """
        new = {sender_id(name): name for name in public if sender_id(name) not in self._signers}
        codes = {
            number: self._derive_shared_key(name, public[name][1])
            for number, name in new.items()
            if number != self._own_id
        }
        signers = {
            number: Ed25519PublicKey.from_public_bytes(public[name][0]) for number, name in new.items()
        }
        self._shared_keys.update(codes)
        self._signers.update(signers)

    def _derive_shared_key(self, name: str, other: bytes) -> bytes:
        try:
            shared = self._agreement_key.exchange(X25519PublicKey.from_public_bytes(other))
        except ValueError as error:
            raise ConfigError(f"the x25519 key of {name} is invalid: {error}") from error
        return HKDF(algorithm=SHA256(), length=32, salt=None, info=self._context).derive(shared)

    def _code(self, sender: NodeId, to: NodeId, key: bytes, body: bytes) -> bytes:
        text = sender.to_bytes(8) + to.to_bytes(8) + body
        return hmac.digest(key, text, "sha256")[:CODE_BYTES]

    def code(self, to: NodeId, body: bytes) -> bytes:
        """Return the authentication code of a message to another member."""
        return self._code(self._own_id, to, self._shared_keys[to], body)

    def is_code(self, sender: NodeId, body: bytes, code: bytes) -> bool:
        """Return whether an authentication code from `sender` is valid."""
        key = self._shared_keys.get(sender)
        return key is not None and hmac.compare_digest(code, self._code(sender, self._own_id, key, body))

    def sign(self, body: bytes) -> bytes:
        """Return the signature of a message."""
        return self._signing.sign(self._context + body)

    def is_signature(self, signer_id: int, body: bytes, signature: bytes) -> bool:
        """Return whether a signature is valid for the given member or client."""
        signer = self._signers.get(signer_id)
        if signer is None:
            return False
        try:
            signer.verify(signature, self._context + body)
        except InvalidSignature:
            return False
        return True


def _line(name: str, signing: bytes, agreeing: bytes) -> str:
    return f"{name} ed25519:{base64.b64encode(signing).decode()} x25519:{base64.b64encode(agreeing).decode()}"


def _read(path: Path) -> dict[str, tuple[bytes, bytes]]:
    """Parse a key file with one name and its keys per line. `#` starts a comment."""
    try:
        text = read_bounded(path, SECRET_BYTES_MAX).decode()
    except (OSError, UnicodeDecodeError) as error:
        raise ConfigError(f"cannot read {path}: {error}") from error
    keys_by_name: dict[str, tuple[bytes, bytes]] = {}
    for number, line in enumerate(text.splitlines(), 1):
        content = line.partition("#")[0].strip()
        if not content:
            continue
        match = _LINE.fullmatch(content)
        keys = None if match is None else (_key(match[2]), _key(match[3]))
        if match is None or keys is None or b"" in keys:
            raise ConfigError(f"{path}:{number}: found an invalid line, expected {_EXPECTED}")
        if match[1] in keys_by_name:
            raise ConfigError(f"{path}:{number}: found {match[1]} twice, expected one line per name")
        keys_by_name[match[1]] = keys
    return keys_by_name


def _key(text: str) -> bytes:
    """Decode a 32-byte key from Base64. Return empty bytes if it is invalid."""
    try:
        key = base64.b64decode(text, validate=True)
    except binascii.Error:
        return b""
    return key if len(key) == 32 else b""
