"""The files that a configuration refers to, and whether this process can read them.

Loading a configuration, `gateway check` as root and the health of a running gateway all decide it here.
"""

from __future__ import annotations

import codecs
import errno
import os
import stat
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Final, Literal, NamedTuple

import msgspec

from gateway.config.credentials import credential_name
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded
from gateway.config.parsing.sources import Sources
from gateway.config.permissions import describe_os_error, read_remedy

CERTIFICATE_KEYS: Final = frozenset({"ca", "cert"})


class Connection(NamedTuple):
    """A part that the rest of a site can run without.

    It is a link with devices, an uplink, the mail server, or the lookups in one table.
    """

    kind: Literal["link", "uplink", "notify", "lookup"]
    name: str

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


MayStop = Callable[[Connection], bool]
"""Whether an unusable file, such as a key, stops only this connection, instead of being an error."""


def no_connection(_connection: Connection) -> bool:
    """Return False. With this `MayStop`, every unusable file is an error."""
    return False


def any_connection(_connection: Connection) -> bool:
    """Return True. This is the `MayStop` of a start."""
    return True


class ReferencedFile(msgspec.Struct, frozen=True, kw_only=True):
    """A file that a start reads."""

    path: Path  # absolute
    place: str = ""  # `FILE:LINE:COLUMN` of the reference, if known
    key: str = ""  # the key that names it; empty for the configuration's own files
    name: str = ""  # as written
    connection: Connection | None = None  # set if it is a key, certificate, password or unusable table of one
    key_file: Path | None = None  # for a `cert`, the key that is named with it
    error: str = ""  # why it was unreadable at loading, which `MayStop` has allowed

    @property
    def credential(self) -> str | None:
        """NAME, if the file is given as `credential:NAME`."""
        return credential_name(self.name)

    @property
    def is_for_login(self) -> bool:
        """Whether it is a connection's key, certificate or password, or any other TLS file."""
        return self.connection is not None or self.key in {*CERTIFICATE_KEYS, "key_file"}


class ReadFailure(NamedTuple):
    """A file that cannot be read."""

    file: ReferencedFile
    reason: str  # with the remedy, if one is known


def paired(files: Sequence[ReferencedFile]) -> list[ReferencedFile]:
    """Return the files of one section, with its `key_file` attached to its `cert`."""
    key_file = next((file.path for file in files if file.key == "key_file"), None)
    return [
        msgspec.structs.replace(file, key_file=key_file) if file.key == "cert" else file for file in files
    ]


def check_readable(path: Path) -> os.stat_result:
    """Return a file's status. Raise `OSError` unless it opens with this process's effective ids.

    A pipe or device is not opened, because that can have an effect.
    """
    status = path.stat()
    if stat.S_ISREG(status.st_mode):
        os.close(os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC))
    return status


def describe_failure(path: Path, error: OSError) -> str:
    """Return why `check_readable` has failed, with the remedy. Call it with the same effective ids."""
    remedy = read_remedy(path) if error.errno == errno.EACCES else ""
    return describe_os_error(error, "read") + (remedy and f"; {remedy}")


def needed_files(
    references: Sequence[ReferencedFile], of_devices: Iterable[str], sources: Sources
) -> list[ReferencedFile]:
    """Return each file that a start reads, once. Of several references, one without a connection prevails."""
    files: dict[Path, ReferencedFile] = {}
    for file in sorted(references, key=lambda file: file.connection is not None):
        files.setdefault(file.path, file)
    for path in map(Path, of_devices):  # a reload does not resolve an unchanged device again
        files.setdefault(path, ReferencedFile(path=path, key="devices"))
    for path, digest in sources.digests.items():
        if digest is not None:
            files.setdefault(path.absolute(), ReferencedFile(path=path.absolute()))
    return sorted(files.values(), key=lambda file: file.path)


def read_failures(files: list[ReferencedFile]) -> list[ReadFailure]:
    """Return the files that this process cannot read. Blocks."""
    failures = []
    for file in files:
        try:
            check_readable(file.path)
        except OSError as error:
            # Deleting or renaming one of the configuration's own files is an ordinary edit.
            if file.key or not isinstance(error, FileNotFoundError):
                failures.append(ReadFailure(file, describe_failure(file.path, error)))
    return failures


def empty_password_warnings(files: Iterable[ReferencedFile]) -> list[str]:
    """Return a warning for each password file without a password, which some servers accept. Blocks."""
    return [
        f"{file.place}: found the empty file {file.path}, expected a password: an empty one is used"
        for file in files
        if file.key == "password_file" and _is_empty(file.path)
    ]


def _is_empty(path: Path) -> bool:
    try:
        return not read_bounded(path, SECRET_BYTES_MAX).removeprefix(codecs.BOM_UTF8).rstrip(b"\r\n")
    except OSError:  # loading reports it
        return False
