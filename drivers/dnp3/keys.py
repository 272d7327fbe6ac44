"""Reads and writes the Secure Authentication key files, which only the gateway may read.

A user key file has one line per user: the peer's address, the user number and the key in hexadecimal. If an
authority changes the keys, more fields follow: `name=` (the user's name at the authority), `since=` (the last
key change) and `until=` (the key's expiry).

An authority file has one line per outstation: its address, the authority's key, and the authority's name for
the outstation. Empty lines and text after # are ignored.
"""

from __future__ import annotations

import stat
import threading
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec

from drivers.dnp3.wire.authentication import UPDATE_KEY_SIZES, USER_MAX
from drivers.dnp3.wire.terms import ADDRESS_MAX
from drivers.dnp3.wire.update_keys import KEY_SIZE, KEYS_MAX, Authority, Credential
from gateway.aio.environment import current_environment
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.disk.atomic_file import replace_file

LINES_MAX: Final = 10_000
EXPECTED: Final = "ADDRESS USER KEY, with 32 or 64 hexadecimal digits as the key: `10 1 0011…`"
AUTHORITY_EXPECTED: Final = "ADDRESS KEY NAME, with 64 hexadecimal digits as the key: `10 0011… bay-7`"
_TIME: Final = "%Y-%m-%dT%H:%M:%SZ"
_writing: Final = threading.Lock()  # links may share a file


class UserKey(msgspec.Struct, frozen=True):
    """One user's key between a master and an outstation. `since_ms` is the time of the last change, or 0."""

    user: int
    credential: Credential
    since_ms: int = 0


class KeyFileError(ValueError):
    """A key file is unusable. The message gives the location and the problem, but never a key."""


def read_keys(path: Path) -> dict[int, tuple[UserKey, ...]]:
    """Return the users of each peer address, in file order. Raises `KeyFileError`."""
    users: dict[int, tuple[UserKey, ...]] = {}
    for fields, location in _fields_by_line(path):
        remote, user_key = _read(fields, location)
        existing = users.get(remote, ())
        if any(other.user == user_key.user for other in existing):
            raise KeyFileError(f"{location}: duplicate user {user_key.user} of station {remote}")
        users[remote] = (*existing, user_key)
    return users


def read_authorities(path: Path) -> dict[int, Authority]:
    """Return the key change authority for each outstation address. Raises `KeyFileError`."""
    authorities: dict[int, Authority] = {}
    for fields, location in _fields_by_line(path):
        if len(fields) != 3 or not fields[0].isdigit() or int(fields[0]) > ADDRESS_MAX:
            raise KeyFileError(f"{location}: {len(fields)} fields that are not an address, key and name")
        key = _key(fields[1], location)
        if len(key) != KEY_SIZE:
            raise KeyFileError(f"{location}: a key of {len(key)} octets")
        if int(fields[0]) in authorities:
            raise KeyFileError(f"{location}: duplicate outstation {fields[0]}")
        authorities[int(fields[0])] = Authority(key, fields[2].encode())
    return authorities


def write_keys(path: Path, remote: int, user: int, credential: Credential, now_ms: int) -> None:
    """Replace a user's keys in the file. Blocks until the change is durable. Raises `KeyFileError`."""
    with _writing:
        lines = _lines(path)
        for number, line in enumerate(lines):
            fields = line.partition("#")[0].split()
            if fields[:2] == [str(remote), str(user)]:
                existing = _read(fields, f"line {number + 1} of {path.name}")[1]
                is_new = credential.keys[-1] != existing.credential.keys[-1]  # the last key is the one in use
                since_ms = now_ms if is_new else existing.since_ms
                comment = "".join(line.partition("#")[1:])
                lines[number] = _line(remote, UserKey(user, credential, since_ms), comment)
                _replace(path, "\n".join(lines) + "\n")
                return
    raise KeyFileError(f"{path.name}: the line for user {user} of station {remote} no longer exists")


# --- helpers ------------------------------------------------------------------------------------------------


def _lines(path: Path) -> list[str]:
    try:
        lines = read_bounded(path, SECRET_BYTES_MAX).decode("ascii").splitlines()
    except (OSError, UnicodeDecodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "not plain text"
        raise KeyFileError(f"{path.name}, which cannot be read ({reason})") from None
    if len(lines) > LINES_MAX:
        raise KeyFileError(f"{path.name} with {len(lines)} lines, which is more than {LINES_MAX}")
    return lines


def _fields_by_line(path: Path) -> Iterator[tuple[list[str], str]]:
    for number, line in enumerate(_lines(path), 1):
        if fields := line.partition("#")[0].split():
            yield fields, f"line {number} of {path.name}"


def _read(fields: list[str], location: str) -> tuple[int, UserKey]:
    options = dict(field.split("=", 1) for field in fields[3:] if "=" in field)
    is_valid = len(fields) == 3 + len(options) and options.keys() <= {"name", "since", "until"}
    if len(fields) < 3 or not is_valid or not fields[0].isdigit() or not fields[1].isdigit():
        raise KeyFileError(f"{location}: {len(fields)} fields that are not an address, user and key")
    remote, user = int(fields[0]), int(fields[1])
    keys = tuple(_key(text, location) for text in fields[2].split(","))
    for key in keys:
        if len(key) not in UPDATE_KEY_SIZES:
            raise KeyFileError(f"{location}: a key of {len(key)} octets")
    if remote > ADDRESS_MAX or not 0 < user <= USER_MAX:
        raise KeyFileError(f"{location}: station {remote}, user {user}")
    if len(keys) > KEYS_MAX:
        raise KeyFileError(f"{location}: {len(keys)} keys")
    since_ms, until_ms = (_time_ms(options.get(key, ""), location) for key in ("since", "until"))
    return remote, UserKey(user, Credential(keys, options.get("name", "").encode(), until_ms), since_ms)


def _key(text: str, location: str) -> bytes:
    try:
        return bytes.fromhex(text)
    except ValueError:
        raise KeyFileError(f"{location}: a key that is not hexadecimal") from None


def _time_ms(text: str, location: str) -> int:
    if not text:
        return 0
    try:
        return int(datetime.strptime(text, _TIME).replace(tzinfo=UTC).timestamp()) * 1000
    except ValueError:
        raise KeyFileError(
            f"{location}: the time {text}, expected one such as 2026-05-01T00:00:00Z"
        ) from None


def _line(remote: int, user_key: UserKey, comment: str) -> str:
    name, until_ms = user_key.credential.name, user_key.credential.until_ms
    fields = [str(remote), str(user_key.user), ",".join(key.hex() for key in user_key.credential.keys)]
    fields += [f"name={name.decode()}"] if name else []
    for key, at_ms in (("since", user_key.since_ms), ("until", until_ms)):
        fields += [f"{key}={datetime.fromtimestamp(at_ms // 1000, UTC).strftime(_TIME)}"] if at_ms else []
    return " ".join([*fields, comment] if comment else fields)


def _replace(path: Path, text: str) -> None:
    """Replace the file atomically, so that a power cut leaves either the old or the new version."""
    path = path.resolve()
    try:
        mode = stat.S_IMODE(path.stat().st_mode)
        replace_file(current_environment().filesystem, path, text.encode(), mode=mode)
    except OSError as error:
        raise KeyFileError(f"cannot write {path.name}: {error.strerror or error}") from None
