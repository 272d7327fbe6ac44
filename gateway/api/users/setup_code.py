"""The one-time setup code for creating the first administrator.

Generating a code requires write access to the gateway's state directory.
"""

from __future__ import annotations

import hashlib
import hmac
import secrets
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.environment import current_environment
from gateway.config.permissions import describe_os_error
from gateway.core.errors import GatewayError
from gateway.disk.atomic_file import give_to_owner, replace_file
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import FIRST_CODE

VALID_MINUTES: Final = 15
LETTERS: Final = "23456789ABCDEFGHJKMNPQRSTVWXYZ"  # omits characters that are easily confused
LENGTH: Final = 8
EARLIER_KEPT: Final = 3


class _StoredCode(msgspec.Struct, frozen=True):
    digest: str
    boot: str
    until_ns: int  # monotonic expiry time, so setting the system time has no effect
    earlier: tuple[tuple[str, int], ...] = ()  # the digest and expiry time of older codes that remain valid


class SetupCode:
    """Stores the setup code. By default, a new code invalidates the previous one. Every method blocks."""

    def __init__(self, state: Path) -> None:
        self._path: Final = state / FIRST_CODE

    def generate(self, *, keeps_earlier: bool = False) -> str:
        """Generate a new code and return it formatted for display. Raises `GatewayError`.

        With `keeps_earlier`, the latest codes remain valid until they expire, or until any code is used.
        """
        earlier = self._valid_codes()[:EARLIER_KEPT] if keeps_earlier else ()
        code = "".join(secrets.choice(LETTERS) for _ in range(LENGTH))
        until_ns = current_environment().clock.monotonic_ns() + VALID_MINUTES * 60_000_000_000
        data = msgspec.json.encode(_StoredCode(_digest(code), boot_id(), until_ns, earlier))
        try:
            replace_file(RealFileSystem(), self._path, data, mode=0o600)
            give_to_owner(self._path)
        except OSError as error:
            raise GatewayError(f"cannot write {self._path}: {describe_os_error(error, 'write')}") from error
        return f"{code[: LENGTH // 2]}-{code[LENGTH // 2 :]}"

    def verify(self, typed: str) -> bool:
        """Return whether `typed` matches the code, ignoring case and separators.

        Return False if there is no code or it has expired.
        """
        typed_digest = _digest("".join(letter for letter in typed.upper() if letter.isalnum()))
        return any(hmac.compare_digest(typed_digest, digest) for digest, _ in self._valid_codes())

    def _valid_codes(self) -> tuple[tuple[str, int], ...]:
        """Return the digest and expiry time of each code that has not expired, the newest first."""
        try:
            stored = msgspec.json.decode(self._path.read_bytes(), type=_StoredCode)
        except (OSError, msgspec.MsgspecError):
            return ()
        codes = ((stored.digest, stored.until_ns), *stored.earlier) if stored.boot == boot_id() else ()
        return tuple([code for code in codes if current_environment().clock.monotonic_ns() < code[1]])

    def delete(self) -> None:
        """Delete the code after it has been used."""
        self._path.unlink(missing_ok=True)


def boot_id() -> str:
    """Return the kernel's boot ID, which changes at every boot, or "" if it is unavailable."""
    try:
        return current_environment().boot_id()
    except OSError:
        return ""


def _digest(code: str) -> str:
    return hashlib.sha256(code.encode(errors="replace")).hexdigest()
