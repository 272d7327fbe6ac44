"""Reads the files of a package from an archive or a folder. Nothing is extracted to disk."""

from __future__ import annotations

import gzip
import io
import re
import tarfile
import zipfile
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import IO, Final

from drivers.fhir.definitions.resource import BYTES_MAX
from drivers.fhir.packages.errors import UnreadablePackageError

# Limit (FHIR): Unpacked size of a package.
# Beyond: The package is rejected.
UNPACKED_MAX: Final = 1024 * 1024 * 1024
"""Maximum total size of all files in bytes. HL7's terminology package is 200 MB."""
# Limit (FHIR): Files in a package.
# Beyond: The package is rejected.
FILES_MAX: Final = 100_000
_HEADER_MAX: Final = 1024 * 1024  # maximum size of a long name header, which tarfile reads in one piece
_FOLDER: Final = "package"
_ESCAPING_PATH: Final = re.compile(r"(?:^|[\\/])\.\.(?:[\\/]|$)|^[\\/]|^[A-Za-z]:")
_EXAMPLES: Final = frozenset({"example", "examples", "node_modules"})
_DEFINITIONS: Final = (".json", ".xml")


def read_definition_files(path: Path) -> Iterator[tuple[str, bytes]]:
    """Yield the name and content of each definition file. Raises `UnreadablePackageError`.

    `path` is a .tgz or .zip, a folder, or a single definition. Examples are skipped. A folder or .zip that is
    not a package, such as a profiling project, may have its definitions in subfolders of any depth.
    """
    if path.is_dir():
        yield from _read_folder(path)
        return
    try:
        with path.open("rb") as file:
            start = file.read(4)
            file.seek(0)
            if start[:2] == b"\x1f\x8b":
                yield from _read_tar(file)
            elif start == b"PK\x03\x04":
                yield from _read_zip(file)
            elif start.lstrip(b"\xef\xbb\xbf \t\r\n")[:1] in {b"{", b"<"}:
                yield path.name, _read_limited(file, path.name)
            else:
                raise UnreadablePackageError(
                    "found an unknown file format, expected a .tgz package as published by npm and FHIR "
                    "registries"
                )
    except (tarfile.TarError, zipfile.BadZipFile, zlib.error, gzip.BadGzipFile, EOFError) as error:
        raise UnreadablePackageError(f"corrupt archive: {error}") from None
    # raised by zipfile for a password or an unsupported compression method
    except (RuntimeError, NotImplementedError) as error:
        raise UnreadablePackageError(f"cannot read the archive: {error}") from None
    except OSError as error:
        raise UnreadablePackageError(f"cannot read the file: {error.strerror}") from None


def _read_limited(file: IO[bytes], name: str) -> bytes:
    content = file.read(BYTES_MAX + 1)
    if len(content) > BYTES_MAX:
        raise UnreadablePackageError(f"{name}: larger than {BYTES_MAX} bytes")
    return content


def _is_definition(name: str, *, is_loose: bool = False) -> bool:
    """Return whether this is a definition file directly in the package folder, or with `is_loose` in any
    folder.
    """
    parts = [part for part in name.replace("\\", "/").split("/") if part != "."]
    if not parts[-1].endswith(_DEFINITIONS) or any(part.startswith(".") for part in parts):
        return False
    if is_loose:
        return _EXAMPLES.isdisjoint(parts)
    return len(parts) == 1 or (len(parts) == 2 and parts[0] == _FOLDER)


def _check_name(name: str) -> None:
    if _ESCAPING_PATH.search(name):
        raise UnreadablePackageError(f"the file {name!r} has a path outside the package")


def _read_folder(path: Path) -> Iterator[tuple[str, bytes]]:
    folder = path / _FOLDER if (path / _FOLDER).is_dir() else path
    is_loose = folder.name != _FOLDER
    for count, file in enumerate(folder.rglob("*") if is_loose else sorted(folder.iterdir()), 1):
        _check_count(count)
        name = file.relative_to(folder).as_posix()
        if _is_definition(name, is_loose=is_loose) and file.is_file():
            with file.open("rb") as opened:
                yield name, _read_limited(opened, name)


def _read_zip(file: IO[bytes]) -> Iterator[tuple[str, bytes]]:
    left = UNPACKED_MAX
    with zipfile.ZipFile(file) as archive:
        members = archive.infolist()
        _check_count(len(members))
        is_loose = not any(member.filename.startswith(f"{_FOLDER}/") for member in members)
        for member in members:
            _check_name(member.filename)
            if not member.is_dir() and _is_definition(member.filename, is_loose=is_loose):
                with archive.open(member) as opened:
                    content = _read_limited(opened, member.filename)
                left -= len(content)
                if left < 0:
                    raise _too_large_error()
                yield member.filename, content


def _check_count(count: int) -> None:
    if count > FILES_MAX:
        raise UnreadablePackageError(f"the package has more than {FILES_MAX} files")


def _too_large_error() -> UnreadablePackageError:
    return UnreadablePackageError(f"the unpacked package is larger than {UNPACKED_MAX} bytes")


class _Unpacked(io.RawIOBase):
    """A gzip stream that limits the total decompressed size."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file: Final = gzip.GzipFile(fileobj=file)
        self._left = UNPACKED_MAX

    def read(self, size: int = -1) -> bytes:
        """Read decompressed bytes. Raises `UnreadablePackageError` once the limit is exceeded."""
        data = self._file.read(size)
        self._left -= len(data)
        if self._left < 0:
            raise _too_large_error()
        return data


class _Member(tarfile.TarInfo):
    """A tar member whose name length is limited."""

    def _proc_member(self, archive: tarfile.TarFile) -> tarfile.TarInfo:
        """Reject an oversized long name or extended header, which tarfile would read into memory.

        This is tarfile's hook for subclasses. Newer versions of Python do not call `frombuf`.
        """
        if self.type in _LONG_NAMES and self.size > _HEADER_MAX:
            raise UnreadablePackageError(
                f"the archive has a file name of {self.size} bytes, which is too long"
            )
        member: tarfile.TarInfo = super()._proc_member(archive)  # type: ignore[misc]  # not in typeshed
        return member


_LONG_NAMES: Final = {
    tarfile.GNUTYPE_LONGNAME,
    tarfile.GNUTYPE_LONGLINK,
    tarfile.XHDTYPE,
    tarfile.XGLTYPE,
    tarfile.SOLARIS_XHDTYPE,
}


def _read_tar(file: IO[bytes]) -> Iterator[tuple[str, bytes]]:
    with tarfile.open(fileobj=_Unpacked(file), mode="r|", tarinfo=_Member) as archive:
        for count, member in enumerate(archive, 1):
            _check_count(count)
            _check_name(member.name)
            if member.issym() or member.islnk():
                raise UnreadablePackageError(f"found the link {member.name!r}, expected only regular files")
            opened = archive.extractfile(member) if _is_definition(member.name) else None
            if opened is not None:
                yield member.name, _read_limited(opened, member.name)
