"""Keys for Secure Authentication, from files that only the gateway may read.

Of users, a line for each: address of the other station, number of the user, key in hexadecimal digits. Where
an authority changes keys, more follows: `name=` as the authority knows him, `since=` when his key last
changed, `until=` when it ends. Of authorities, a line for each outstation: its address, the authority's key,
and the name that the authority has for the outstation. Empty lines and what stands behind a # do not count.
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
from gateway.config.whole_file import SECRET_BYTES_MAX, read_whole
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.whole import replace_file

LINES_MAX: Final = 10_000
EXPECTED: Final = "ADDRESS USER KEY, with 32 or 64 hexadecimal digits as the key: `10 1 0011…`"
AUTHORITY_EXPECTED: Final = "ADDRESS KEY NAME, with 64 hexadecimal digits as the key: `10 0011… bay-7`"
_TIME: Final = "%Y-%m-%dT%H:%M:%SZ"
_writing: Final = threading.Lock()  # links may share a file


class UserKey(msgspec.Struct, frozen=True):
    """Of one user, between one master and one outstation. `since_ms`: when the key last changed, or 0."""

    user: int
    credential: Credential
    since_ms: int = 0


class KeyFault(ValueError):
    """A file that cannot be used; says where and what, and no key."""


def read_keys(path: Path) -> dict[int, tuple[UserKey, ...]]:
    """Other station → its users, in the order of the file. Raises `KeyFault`."""
    found: dict[int, tuple[UserKey, ...]] = {}
    for words, where in _words(path):
        remote, one = _read(words, where)
        known = found.get(remote, ())
        if any(other.user == one.user for other in known):
            raise KeyFault(f"{where}: user {one.user} of station {remote} again")
        found[remote] = (*known, one)
    return found


def read_authorities(path: Path) -> dict[int, Authority]:
    """Outstation → whose word changes keys there. Raises `KeyFault`."""
    found: dict[int, Authority] = {}
    for words, where in _words(path):
        if len(words) != 3 or not words[0].isdigit() or int(words[0]) > ADDRESS_MAX:
            raise KeyFault(f"{where}: {len(words)} words that are no address, key and name")
        key = _key(words[1], where)
        if len(key) != KEY_SIZE:
            raise KeyFault(f"{where}: a key of {len(key)} octets")
        if int(words[0]) in found:
            raise KeyFault(f"{where}: outstation {words[0]} again")
        found[int(words[0])] = Authority(key, words[2].encode())
    return found


def write_keys(path: Path, remote: int, user: int, credential: Credential, now_ms: int) -> None:
    """Put other keys into the line of a user; durable once it returns. Blocks. Raises `KeyFault`."""
    with _writing:
        lines = _lines(path)
        for number, line in enumerate(lines):
            words = line.partition("#")[0].split()
            if words[:2] == [str(remote), str(user)]:
                known = _read(words, f"line {number + 1} of {path.name}")[1]
                is_new = credential.keys[-1] != known.credential.keys[-1]  # the last one is in use
                since_ms = now_ms if is_new else known.since_ms
                comment = "".join(line.partition("#")[1:])
                lines[number] = _line(remote, UserKey(user, credential, since_ms), comment)
                _replace(path, "\n".join(lines) + "\n")
                return
    raise KeyFault(f"{path.name}: no line any more for user {user} of station {remote}")


# --- parts --------------------------------------------------------------------------------------------------


def _lines(path: Path) -> list[str]:
    try:
        lines = read_whole(path, SECRET_BYTES_MAX).decode("ascii").splitlines()
    except (OSError, UnicodeDecodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "not plain text"
        raise KeyFault(f"{path.name}, which cannot be read ({reason})") from None
    if len(lines) > LINES_MAX:
        raise KeyFault(f"{path.name} with {len(lines)} lines, which is more than {LINES_MAX}")
    return lines


def _words(path: Path) -> Iterator[tuple[list[str], str]]:
    for number, line in enumerate(_lines(path), 1):
        if words := line.partition("#")[0].split():
            yield words, f"line {number} of {path.name}"


def _read(words: list[str], where: str) -> tuple[int, UserKey]:
    more = dict(word.split("=", 1) for word in words[3:] if "=" in word)
    is_whole = len(words) == 3 + len(more) and more.keys() <= {"name", "since", "until"}
    if len(words) < 3 or not is_whole or not words[0].isdigit() or not words[1].isdigit():
        raise KeyFault(f"{where}: {len(words)} words that are no address, user and key")
    remote, user = int(words[0]), int(words[1])
    keys = tuple(_key(word, where) for word in words[2].split(","))
    for key in keys:
        if len(key) not in UPDATE_KEY_SIZES:
            raise KeyFault(f"{where}: a key of {len(key)} octets")
    if remote > ADDRESS_MAX or not 0 < user <= USER_MAX:
        raise KeyFault(f"{where}: station {remote}, user {user}")
    if len(keys) > KEYS_MAX:
        raise KeyFault(f"{where}: {len(keys)} keys")
    since_ms, until_ms = (_time_ms(more.get(key, ""), where) for key in ("since", "until"))
    return remote, UserKey(user, Credential(keys, more.get("name", "").encode(), until_ms), since_ms)


def _key(word: str, where: str) -> bytes:
    try:
        return bytes.fromhex(word)
    except ValueError:
        raise KeyFault(f"{where}: a key with other than hexadecimal digits") from None


def _time_ms(word: str, where: str) -> int:
    if not word:
        return 0
    try:
        return int(datetime.strptime(word, _TIME).replace(tzinfo=UTC).timestamp()) * 1000
    except ValueError:
        raise KeyFault(f"{where}: the time {word}, expected one such as 2026-05-01T00:00:00Z") from None


def _line(remote: int, one: UserKey, comment: str) -> str:
    name, until_ms = one.credential.name, one.credential.until_ms
    words = [str(remote), str(one.user), ",".join(key.hex() for key in one.credential.keys)]
    words += [f"name={name.decode()}"] if name else []
    for key, at_ms in (("since", one.since_ms), ("until", until_ms)):
        words += [f"{key}={datetime.fromtimestamp(at_ms // 1000, UTC).strftime(_TIME)}"] if at_ms else []
    return " ".join([*words, comment] if comment else words)


def _replace(path: Path, text: str) -> None:
    """After a power cut it is the old file or the new one."""
    path = path.resolve()
    try:
        mode = stat.S_IMODE(path.stat().st_mode)
        replace_file(RealFileSystem(), path, text.encode(), mode=mode)
    except OSError as error:
        raise KeyFault(f"{path.name} cannot be written: {error.strerror or error}") from None
