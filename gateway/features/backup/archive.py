"""The backup file format: a tar archive in a zstd frame, between a header and a footer that verify its
integrity.

The header and footer are skippable frames (RFC 8878 §3.1.2), so `zstd -d` and `tar --zstd` can read the file
directly unless it is encrypted (see `encryption`). Header: magic, format u16. Footer: magic, then the length
(u64) and SHA-256 of everything before it. Integers are little-endian.

The first tar member describes the backup, and the last lists every other member with its size and SHA-256.
Memory use is limited to a few chunks, whatever the file contains.
"""

from __future__ import annotations

import hashlib
import os
import struct
import tarfile
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
import zstandard

from gateway.core.errors import GatewayError
from gateway.features.backup.encryption import (
    EncryptedInput,
    EncryptedOutput,
    WrongPassphraseError,
    is_encrypted,
)
from gateway.features.backup.hashing import (
    CHUNK_BYTES,
    HashingReader,
    HashingWriter,
    ReadAt,
    read_at_offset,
    write_all,
)

FORMAT: Final = 1
LEVEL: Final = 3  # zstd level: compresses to about a third at 200 MB/s
WINDOW_BYTES_MAX: Final = 8 << 20  # largest zstd window that a reader must buffer, RFC 8878 §3.1.1.1.2
HEAD_NAME: Final = "backup.json"
MANIFEST_NAME: Final = "manifest.json"
HEAD_JSON_BYTES_MAX: Final = 1 << 20
MANIFEST_BYTES_MAX: Final = 64 << 20
MEMBERS_MAX: Final = 200_000
NAME_BYTES_MAX: Final = 255

_SKIPPABLE: Final = 0x184D2A5E  # any of 0x184D2A50 to 5F
_FRAME: Final = struct.Struct("<II")
_HEAD: Final = struct.Struct("<8sH6x")
_HEAD_MAGIC: Final = b"EGWBAK\r\n"
_FOOT: Final = struct.Struct("<8sQ32s")
_FOOT_MAGIC: Final = b"EGWEND\r\n"
HEAD_BYTES: Final = _FRAME.size + _HEAD.size
FOOT_BYTES: Final = _FRAME.size + _FOOT.size
_BLOCK: Final = tarfile.BLOCKSIZE


class BackupError(GatewayError):
    """A backup cannot be created, read or restored.

    The message names the file, the problem and the remedy.
    """


class ManifestEntry(msgspec.Struct, frozen=True, kw_only=True):
    """The manifest entry of one file in a backup."""

    name: str  # config/…, outside/…, state/…, journal/…
    size: int
    sha256: str
    mode: int  # permissions, 0o000 to 0o777
    owner: str = ""  # user:group, if the restored file must keep them


class BackupMetadata(msgspec.Struct, frozen=True, kw_only=True):
    """The metadata of a backup.

    Times are in ns since 1970 UTC, by the clock of the machine that created it.
    """

    format: int = FORMAT
    version: str  # version of the gateway software
    gateway: str
    created_ns: int
    epoch: int  # highest epoch used before the backup started; 0 if there was none
    journal_directory: str | None  # as configured; None: in the state directory
    outside: dict[str, str] = {}  # member → original path, for files outside the configuration directory
    # restored path → where it is referenced, for secret files that are NOT included
    secrets: dict[str, str] = {}
    personal: tuple[str, ...] = ()  # directories and files with patient data that are NOT included
    objects_left_out: int = 0  # bytes of objects that are NOT included; -1 if unknown
    # Earlier releases lack the following fields and ignore them. None means unknown.
    inline: dict[str, tuple[str, ...]] = {}  # member → keys whose secrets were replaced by placeholders
    origin: str = ""  # identifies the gateway and its machine
    service_user: str = ""  # user:group of the state directory
    has_console: bool | None = None  # whether the console had a certificate
    fleet_key: str | None = None  # the public key of the gateway's fleet identity; "" if it had none
    elsewhere: tuple[str, ...] = ()  # descriptions of programs' data on other machines, which is NOT included
    plugin_files: dict[str, str] = {}  # name → SHA-256, for those that the site uses, which are NOT included


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """The list of all files and directories in a backup, except the metadata and the manifest itself."""

    files: tuple[ManifestEntry, ...]
    directories: dict[str, int]  # name → permissions
    owners: dict[str, str] = {}  # name → user:group, for the configuration's directories


def is_backup(path: Path) -> bool:
    """Return whether the file starts like a backup, encrypted or not."""
    if is_encrypted(path):
        return True
    with path.open("rb") as file:
        return file.read(HEAD_BYTES)[: _FRAME.size + len(_HEAD_MAGIC)] == _head(FORMAT)[:16]


def _head(version: int) -> bytes:
    return _FRAME.pack(_SKIPPABLE, _HEAD.size) + _HEAD.pack(_HEAD_MAGIC, version)


class ArchiveWriter:
    """Writes a backup archive: call `add` for each file, then `finish`.

    Raises `OSError`. Does not sync to disk.
    """

    def __init__(self, descriptor: int, head: BackupMetadata, *, passphrase: str = "") -> None:
        """Start the archive. It is encrypted if `passphrase` is given."""
        self.items: list[ManifestEntry] = []
        self.raw_bytes = 0  # uncompressed size of the files added
        write = partial(write_all, descriptor)
        self._encrypted = EncryptedOutput(write, passphrase) if passphrase else None
        self._sink = HashingWriter(write if self._encrypted is None else self._encrypted.write)
        self._sink.write(_head(FORMAT))
        self._zstd = zstandard.ZstdCompressor(level=LEVEL, write_checksum=True).stream_writer(
            self._sink,
            closefd=False,
        )
        self._put(HEAD_NAME, _json(head), 0o600)

    @property
    def size(self) -> int:
        """The number of archive bytes written so far."""
        return self._sink.size

    def add(self, name: str, size: int, mode: int, chunks: Iterable[bytes], *, owner: str = "") -> None:
        """Add a file whose chunks must total exactly `size` bytes."""
        digest = hashlib.sha256()
        self._header(name, size, mode)
        done = 0
        for chunk in chunks:
            digest.update(chunk)
            self._zstd.write(chunk)
            done += len(chunk)
        if done != size:
            raise BackupError(f"{name}: read {done} bytes, expected {size}")
        self._zstd.write(bytes(-size % _BLOCK))
        self.raw_bytes += size
        self.items.append(
            ManifestEntry(name=name, size=size, sha256=digest.hexdigest(), mode=mode, owner=owner)
        )

    def finish(self, directories: dict[str, int], owners: dict[str, str] | None = None) -> None:
        """Write the manifest and the footer."""
        manifest = Manifest(files=tuple(self.items), directories=directories, owners=owners or {})
        self._put(MANIFEST_NAME, _json(manifest), 0o600)
        self._zstd.write(bytes(2 * _BLOCK))
        self._zstd.flush(zstandard.FLUSH_FRAME)
        sink = self._sink
        foot = _FOOT.pack(_FOOT_MAGIC, sink.size, sink.digest.digest())
        sink.write(_FRAME.pack(_SKIPPABLE, _FOOT.size) + foot)
        if self._encrypted is not None:
            self._encrypted.finish()

    def _put(self, name: str, data: bytes, mode: int) -> None:
        self._header(name, len(data), mode)
        self._zstd.write(data + bytes(-len(data) % _BLOCK))

    def _header(self, name: str, size: int, mode: int) -> None:
        problem = name_problem(name)
        if problem:
            raise BackupError(f"cannot store {name!r} in a backup: {problem}")
        info = tarfile.TarInfo(name)
        info.size, info.mode = size, mode
        try:
            self._zstd.write(info.tobuf(tarfile.USTAR_FORMAT, "utf-8", "strict"))
        except ValueError as error:
            raise BackupError(f"cannot store {name!r} in a backup: {error}") from error


class Member:
    """A file in an archive that is being read. Its content can be read once, with `chunks`."""

    def __init__(self, name: str, size: int, mode: int, reader: ArchiveReader) -> None:
        self.name = name
        self.size = size
        self.mode = mode
        self._reader = reader

    def chunks(self) -> Iterator[bytes]:
        """Yield the file's content in chunks."""
        left = self.size
        while left:
            chunk = self._reader.read_exactly(min(left, CHUNK_BYTES))
            left -= len(chunk)
            yield chunk


class ArchiveReader:
    """Reads a backup in one pass: `head`, then all `members`, then `manifest`.

    `digests` holds the computed hashes.

    Raises `BackupError` unless the file is a complete, undamaged backup in a supported format.
    """

    def __init__(self, path: Path, *, passphrase: str = "") -> None:
        """Open a backup. `passphrase` is required if it is encrypted."""
        self._path = path
        self._passphrase = passphrase
        self.manifest: Manifest | None = None
        self.digests: dict[str, tuple[int, str]] = {}  # name → size, SHA-256
        try:
            self._file = path.open("rb")
        except OSError as error:
            raise BackupError(f"cannot open {path}: {error.strerror or error}") from error
        try:
            self._open_stream()
        except BaseException:
            self._file.close()
            raise

    def close(self) -> None:
        """Close the backup file."""
        self._file.close()

    @property
    def read_bytes(self) -> int:
        """The number of bytes read so far, out of `size`."""
        return self._source.offset

    def error(self, problem: str) -> BackupError:
        """Return a `BackupError` that names the file and the problem."""
        return BackupError(f"{self._path}: {problem}; nothing was changed: use another backup")

    def _open_stream(self) -> None:
        try:
            descriptor = self._file.fileno()
            read_at: ReadAt = partial(read_at_offset, descriptor)
            self.size = os.fstat(descriptor).st_size
            if is_encrypted(self._path):
                encrypted = EncryptedInput(descriptor, self._passphrase, make_error=self.error)
                self.size, read_at = encrypted.size, encrypted.read_at
            head = read_at(HEAD_BYTES, 0)
            if len(head) < HEAD_BYTES or head[:16] != _head(FORMAT)[:16]:
                raise self.error("not a gateway backup")
            _magic, version = _HEAD.unpack_from(head, _FRAME.size)
            if version != FORMAT:
                raise self.error(
                    f"unsupported backup format {version}, expected {FORMAT}: use a newer gateway version"
                )
            foot = read_at(FOOT_BYTES, max(HEAD_BYTES, self.size - FOOT_BYTES))
            if len(foot) < FOOT_BYTES or foot[:8] != _FRAME.pack(_SKIPPABLE, _FOOT.size):
                raise self.error("truncated or incomplete: the footer is missing")
            magic, length, self._sha256 = _FOOT.unpack_from(foot, _FRAME.size)
            if magic != _FOOT_MAGIC or length != self.size - FOOT_BYTES:
                raise self.error("truncated or concatenated: the footer does not match the file's length")
        except WrongPassphraseError as error:
            raise BackupError(f"{self._path}: {error}; nothing was changed") from error
        except OSError as error:
            raise self._unreadable(error) from error
        self._source = HashingReader(read_at, HEAD_BYTES, length, hashlib.sha256(head))
        self._zstd = zstandard.ZstdDecompressor(max_window_size=WINDOW_BYTES_MAX).stream_reader(
            self._source,
            read_size=CHUNK_BYTES,
            read_across_frames=False,
            closefd=False,
        )
        self.head = self._head()

    def _unreadable(self, error: OSError) -> BackupError:
        return self.error(f"cannot be read: {error.strerror or error}")

    def read_exactly(self, size: int) -> bytes:
        """Read exactly `size` bytes of the tar stream. `size` must not exceed `CHUNK_BYTES`."""
        parts: list[bytes] = []
        while size:
            try:
                part = self._zstd.read(size)
            except zstandard.ZstdError as error:
                raise self.error(f"damaged: {error}") from error
            except OSError as error:
                raise self._unreadable(error) from error
            if not part:
                raise self.error("damaged: unexpected end of data")
            parts.append(part)
            size -= len(part)
        return parts[0] if len(parts) == 1 else b"".join(parts)

    def members(self) -> Iterator[Member]:
        """Yield every file except the metadata and the manifest.

        Each must be read completely before the next.
        """
        while True:
            member = self._next()
            if member is None:
                raise self.error("damaged: the manifest is missing")
            if member.name == MANIFEST_NAME:
                break
            if len(self.digests) >= MEMBERS_MAX or member.name in self.digests or member.name == HEAD_NAME:
                raise self.error(f"damaged: duplicate member {member.name}, or more than {MEMBERS_MAX} files")
            self.digests[member.name] = (-1, "")
            yield member
            self._pad(member.size)
        self.manifest = self._manifest(self._read_member(member, MANIFEST_BYTES_MAX))
        if self._next() is not None:
            raise self.error("damaged: unexpected data after the manifest")
        self._verify()

    def hashed_chunks(self, member: Member) -> Iterator[bytes]:
        """Yield a member's content, and record its size and SHA-256 for `manifest_problem`."""
        digest = hashlib.sha256()
        for chunk in member.chunks():
            digest.update(chunk)
            yield chunk
        self.digests[member.name] = (member.size, digest.hexdigest())

    def _verify(self) -> None:
        """Verify the checksum of the whole file, and check the members against the manifest."""
        try:
            self._source.drain()
        except OSError as error:
            raise self._unreadable(error) from error
        if self._source.digest.digest() != self._sha256:
            raise self.error("damaged: the SHA-256 does not match the footer")
        assert self.manifest is not None
        listed = {item.name: (item.size, item.sha256) for item in self.manifest.files}
        if len(listed) != len(self.manifest.files) or listed.keys() != self.digests.keys():
            raise self.error("damaged: the files do not match the manifest")
        for name, computed in self.digests.items():
            if computed != listed[name]:
                raise self.error(f"damaged: {name} does not match its manifest entry")

    def _next(self) -> Member | None:
        block = self.read_exactly(_BLOCK)
        if not block.strip(b"\0"):
            if self.read_exactly(_BLOCK).strip(b"\0"):
                raise self.error("damaged: a lone zero block")
            return None
        try:
            info = tarfile.TarInfo.frombuf(block, "utf-8", "strict")
        except (tarfile.HeaderError, ValueError) as error:
            raise self.error(f"damaged: {error}") from error
        problem = name_problem(info.name)
        if problem or info.type != tarfile.REGTYPE or info.size < 0:
            raise self.error(f"invalid member {info.name!r}: {problem or 'not a regular file'}")
        return Member(info.name, info.size, info.mode & 0o777, self)

    def _pad(self, size: int) -> None:
        if self.read_exactly(-size % _BLOCK).strip(b"\0"):
            raise self.error("damaged: unexpected bytes between two files")

    def _read_member(self, member: Member, size_max: int) -> bytes:
        if member.size > size_max:
            raise self.error(f"{member.name} has {member.size} bytes, expected at most {size_max}")
        data = b"".join(member.chunks())
        self._pad(member.size)
        return data

    def _head(self) -> BackupMetadata:
        member = self._next()
        if member is None or member.name != HEAD_NAME:
            raise self.error(f"damaged: the first member is not {HEAD_NAME}")
        try:
            head = msgspec.json.decode(self._read_member(member, HEAD_JSON_BYTES_MAX), type=BackupMetadata)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise self.error(f"damaged: {HEAD_NAME}: {error}") from error
        if head.format != FORMAT:
            raise self.error(
                f"unsupported backup format {head.format}, expected {FORMAT}: use a newer gateway version"
            )
        return head

    def _manifest(self, data: bytes) -> Manifest:
        try:
            manifest = msgspec.json.decode(data, type=Manifest)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise self.error(f"damaged: {MANIFEST_NAME}: {error}") from error
        for name in manifest.directories:
            if problem := name_problem(name):
                raise self.error(f"invalid directory {name!r}: {problem}")
        files = {item.name for item in manifest.files}
        for name in (*files, *manifest.directories):
            if any(parent in files for parent in _parent_names(name)):
                raise self.error(f"invalid member {name!r}: one of its parent directories is a file")
        if files & manifest.directories.keys():
            raise self.error("invalid manifest: a name is both a file and a directory")
        return manifest


def name_problem(name: str) -> str:
    """Return why a member name is invalid, or "" if it is valid.

    A name must not escape the target directory.
    """
    parts = name.split("/")
    if not name or len(name.encode("utf-8", "replace")) > NAME_BYTES_MAX:
        return f"expected a name of 1 to {NAME_BYTES_MAX} bytes"
    if any(part in {"", ".", ".."} for part in parts):
        return "expected a relative path that stays inside the target directory"
    if not name.isprintable() or "\\" in name:
        return "expected a name of printable characters without backslashes"
    return ""


def _parent_names(name: str) -> Iterator[str]:
    while "/" in name:
        name = name.rpartition("/")[0]
        yield name


def _json(value: BackupMetadata | Manifest) -> bytes:
    return msgspec.json.format(msgspec.json.encode(value), indent=1)
