"""Stable, irreversible pseudonyms for patient IDs and UIDs."""

from __future__ import annotations

import contextlib
import hashlib
import hmac
import os
import secrets
import tempfile
from pathlib import Path
from typing import Final

from gateway.disk.durable import sync_file
from gateway.disk.filesystem import RealFileSystem

KEY_FILE: Final = "pseudonyms.key"
KEY_BYTES: Final = 32
WELL_KNOWN: Final = "1.2.840.10008."  # UIDs defined by the standard, which identify no patient
UUID_ROOT: Final = "2.25."  # PS3.5, B.2


class Pseudonyms:
    """Derives pseudonyms from a secret key in a directory. The key is created on first use."""

    def __init__(self, folder: Path) -> None:
        """Load or create the key. Blocks. Raises `OSError`, or `ValueError` if the key file is corrupt."""
        self._key: Final = _load_or_create_key(folder)

    def uid(self, uid: str) -> str:
        """Return a valid pseudonymous UID. Empty UIDs and those defined by the standard are unchanged."""
        if not uid or uid.startswith(WELL_KNOWN):
            return uid
        number = int.from_bytes(self._digest("uid", uid)[:16])
        # set the version and variant bits of a version 8 UUID (RFC 9562, 5.8)
        number = number & ~(0xF << 76) & ~(0b11 << 62) | 8 << 76 | 0b10 << 62
        return f"{UUID_ROOT}{number}"

    def for_patient(self, issuer: str, patient_id: str) -> str:
        """Return the pseudonym for a patient ID, or an empty string if the ID is empty."""
        return self._digest("patient", issuer, patient_id).hex()[:16].upper() if patient_id else ""

    def _digest(self, *parts: str) -> bytes:
        return hmac.digest(self._key, "\0".join(parts).encode(), hashlib.sha256)


def _load_or_create_key(folder: Path) -> bytes:
    path = folder / KEY_FILE
    if not path.exists():
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        descriptor, new = tempfile.mkstemp(dir=folder, prefix=KEY_FILE)
        try:
            with os.fdopen(descriptor, "w") as file:
                file.write(f"{secrets.token_hex(KEY_BYTES)}\n")
                sync_file(file)
            # another destination created the key first: use that one
            with contextlib.suppress(FileExistsError):
                os.link(new, path)
        finally:
            Path(new).unlink()
        RealFileSystem().sync_directory(folder)
    text = path.read_text(errors="replace").strip()
    try:
        key = bytes.fromhex(text)
    except ValueError:
        key = b""
    if len(key) != KEY_BYTES:
        raise ValueError(
            f"{path}: found {len(text)} characters, expected {2 * KEY_BYTES} hexadecimal digits: restore it "
            "from a backup, or delete it, which gives all patients new pseudonyms"
        )
    return key
