"""Packs a configuration into one piece: its files, compressed and optionally encrypted for one gateway.

Encryption is HPKE (RFC 9180) in base mode with X25519, HKDF-SHA256 and ChaCha20-Poly1305. The gateway's name
is part of `info`. The piece's origin is proven by its hash in the signed manifest.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import PurePosixPath
from typing import Final

import msgspec
import zstandard
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hpke, serialization
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey

from gateway.fleet.errors import FleetError, UpdateRejectedError

CREDENTIALS: Final = "credentials"  # the folder that contains secrets
FILES_MAX: Final = 2_000
UNPACKED_BYTES_MAX: Final = 64_000_000
PACKED_BYTES_MAX: Final = 1_000_000

_PLAIN: Final = b"EGC1 plain\n"
_ENCRYPTED: Final = b"EGC1 hpke\n"
_SUITE: Final = hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.CHACHA20_POLY1305)


def make_decryption_key() -> tuple[bytes, str]:
    """Generate an X25519 key pair. Return the private key as PEM and the public key in hex."""
    key = X25519PrivateKey.generate()
    private = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return private, key.public_key().public_bytes_raw().hex()


def pack_configuration(files: Mapping[str, bytes], *, gateway: str = "", public_key: str = "") -> bytes:
    """Pack files into a piece. With `public_key`, only that gateway can decrypt it. Raises `FleetError`."""
    if problem := _validate_paths(files):
        raise FleetError(problem)
    encoded = msgspec.msgpack.encode(dict(sorted(files.items())))
    packed = zstandard.ZstdCompressor(level=9).compress(encoded)
    if len(encoded) > UNPACKED_BYTES_MAX or len(packed) > PACKED_BYTES_MAX:
        raise FleetError(
            f"found a configuration of {len(encoded):,} bytes ({len(packed):,} compressed), expected at most "
            f"{UNPACKED_BYTES_MAX:,} ({PACKED_BYTES_MAX:,} compressed)"
        )
    if not public_key:
        return _PLAIN + packed
    try:
        recipient = X25519PublicKey.from_public_bytes(bytes.fromhex(public_key))
        return _ENCRYPTED + _SUITE.encrypt(packed, recipient, info=_info(gateway))
    except ValueError as error:
        raise FleetError(
            f"{gateway}: found the encryption key {public_key[:80]!r}, expected an X25519 key of 64 "
            "hex digits"
        ) from error


def is_encrypted(data: bytes) -> bool:
    """Return whether a packed configuration is encrypted."""
    return data.startswith(_ENCRYPTED)


def open_configuration(data: bytes, key: bytes, gateway: str) -> dict[str, bytes]:
    """Unpack a configuration and return its files by relative path. `credentials/NAME` are secrets.

    `key` is used only if the piece is encrypted. Raises `UpdateRejectedError`.
    """
    if is_encrypted(data):
        packed = _decrypt(data.removeprefix(_ENCRYPTED), key, gateway)
    elif data.startswith(_PLAIN):
        packed = data.removeprefix(_PLAIN)
    else:
        raise UpdateRejectedError("the configuration has a format that this release does not support")
    try:
        if not 0 <= zstandard.frame_content_size(packed) <= UNPACKED_BYTES_MAX:
            raise UpdateRejectedError(
                f"the configuration's unpacked size is unknown or exceeds {UNPACKED_BYTES_MAX:,} bytes"
            )
        files = msgspec.msgpack.decode(zstandard.decompress(packed), type=dict[str, bytes])
    except (zstandard.ZstdError, msgspec.DecodeError, UnicodeDecodeError) as error:
        raise UpdateRejectedError(f"the configuration is corrupt: {error}") from error
    if problem := _validate_paths(files):
        raise UpdateRejectedError(problem)
    return files


def _decrypt(data: bytes, key: bytes, gateway: str) -> bytes:
    try:
        private = serialization.load_pem_private_key(key, None)
    except (ValueError, TypeError):
        private = None
    if not isinstance(private, X25519PrivateKey):
        raise UpdateRejectedError("the configuration is encrypted, but this gateway has no decryption key")
    try:
        return _SUITE.decrypt(data, private, info=_info(gateway))
    except (InvalidTag, ValueError):
        raise UpdateRejectedError(
            f"the configuration is not encrypted for {gateway} with its current key. If the gateway has "
            "rejoined the fleet, add the configuration again"
        ) from None


def _info(gateway: str) -> bytes:
    return b"edge-gateway configuration for " + gateway.encode()


def _validate_paths(paths: Collection[str]) -> str:
    if len(paths) > FILES_MAX:
        return f"found a configuration of {len(paths):,} files, expected at most {FILES_MAX:,}"
    for path in paths:
        parts = path.split("/")
        if not path.isprintable() or any(
            part in {"", ".", ".."} or len(part.encode()) > 255 for part in parts
        ):
            return f"found the path {path!r} in the configuration, expected one that stays inside it"
        if any(str(parent) in paths for parent in PurePosixPath(path).parents):
            return f"found the path {path!r} under a file in the configuration, expected it in a directory"
    return ""
