"""Other identifiers for those of a patient: always the same ones, and nobody gets back to the first."""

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
WELL_KNOWN: Final = "1.2.840.10008."  # the standard's own UIDs, which identify nobody
UUID_ROOT: Final = "2.25."  # PS3.5, B.2


class Pseudonyms:
    """Made with the secret in a directory, which is there from the first time on."""

    def __init__(self, folder: Path) -> None:
        """Blocks. Raises `OSError`, and `ValueError` if the file is damaged."""
        self._key: Final = _key_in(folder)

    def uid(self, uid: str) -> str:
        """Another UID, also valid; the standard's own ones and none at all stay."""
        if not uid or uid.startswith(WELL_KNOWN):
            return uid
        number = int.from_bytes(self._digest("uid", uid)[:16])
        # the bits of a UUID of version 8, RFC 9562, 5.8
        number = number & ~(0xF << 76) & ~(0b11 << 62) | 8 << 76 | 0b10 << 62
        return f"{UUID_ROOT}{number}"

    def patient(self, issuer: str, patient_id: str) -> str:
        """An identifier for who has this one, or none for none."""
        return self._digest("patient", issuer, patient_id).hex()[:16].upper() if patient_id else ""

    def _digest(self, *words: str) -> bytes:
        return hmac.digest(self._key, "\0".join(words).encode(), hashlib.sha256)


def _key_in(folder: Path) -> bytes:
    path = folder / KEY_FILE
    if not path.exists():
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        descriptor, new = tempfile.mkstemp(dir=folder, prefix=KEY_FILE)
        try:
            with os.fdopen(descriptor, "w") as file:
                file.write(f"{secrets.token_hex(KEY_BYTES)}\n")
                sync_file(file)
            with contextlib.suppress(FileExistsError):  # another destination was quicker: its key counts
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
            f"{path}: found {len(text)} characters, expected {2 * KEY_BYTES} hexadecimal digits: take it "
            "from a backup, or delete it, and patients get other identifiers than before"
        )
    return key
