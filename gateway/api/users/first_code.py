"""The code with which the first administrator comes in: only who can write the gateway's state gets one."""

from __future__ import annotations

import hashlib
import hmac
import secrets
import time
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import GatewayError
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import FIRST_CODE
from gateway.disk.whole import give_to_owner, replace_file

MINUTES: Final = 15
LETTERS: Final = "23456789ABCDEFGHJKMNPQRSTVWXYZ"  # none that looks like another one
LENGTH: Final = 8
_BOOT: Final = Path("/proc/sys/kernel/random/boot_id")


class _StoredCode(msgspec.Struct, frozen=True):
    digest: str
    boot: str
    until_ns: int  # of this machine's running time: a clock that is set changes nothing


class FirstCode:
    """One at a time: a new one ends that before. Every method blocks."""

    def __init__(self, state: Path) -> None:
        self._path: Final = state / FIRST_CODE

    def make(self) -> str:
        """A new one, as people read it. Raises `GatewayError`."""
        code = "".join(secrets.choice(LETTERS) for _ in range(LENGTH))
        until_ns = time.monotonic_ns() + MINUTES * 60_000_000_000
        data = msgspec.json.encode(_StoredCode(_digest(code), boot_id(), until_ns))
        try:
            replace_file(RealFileSystem(), self._path, data, mode=0o600)
            give_to_owner(self._path)
        except OSError as error:
            raise GatewayError(f"{self._path}: cannot be written: {error.strerror or error}") from error
        return f"{code[: LENGTH // 2]}-{code[LENGTH // 2 :]}"

    def is_right(self, typed: str) -> bool:
        """However somebody types it. False too where there is none, or it has expired."""
        try:
            kept = msgspec.json.decode(self._path.read_bytes(), type=_StoredCode)
        except (OSError, msgspec.MsgspecError):
            return False
        is_valid = kept.boot == boot_id() and time.monotonic_ns() < kept.until_ns
        plain = "".join(letter for letter in typed.upper() if letter.isalnum())
        return hmac.compare_digest(_digest(plain), kept.digest) and is_valid

    def forget(self) -> None:
        """It was used."""
        self._path.unlink(missing_ok=True)


def boot_id() -> str:
    """Another one after each start of the machine."""
    try:
        return _BOOT.read_text().strip()
    except OSError:
        return ""


def _digest(code: str) -> str:
    return hashlib.sha256(code.encode(errors="replace")).hexdigest()
