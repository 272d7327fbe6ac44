"""The pieces in a gateway's inbox: complete ones under their names, and partial downloads.

All calls block.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

from gateway.disk.durable import sync_file
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Piece


class PartialPiece:
    """A piece that is being downloaded. Every method raises `FleetError`."""

    def __init__(self, piece: Piece, descriptor: int, path: Path, destination: Path) -> None:
        self.piece: Final = piece
        self._descriptor: Final = descriptor
        self._path: Final = path
        self._destination: Final = destination

    @property
    def size_bytes(self) -> int:
        """The number of bytes downloaded so far."""
        return os.fstat(self._descriptor).st_size

    def write(self, offset: int, data: bytes) -> None:
        """Write data at an offset and truncate the file after it. Implements `Sink`."""
        with _writing(self._path):
            while data:
                written = os.pwrite(self._descriptor, data, offset)
                offset, data = offset + written, data[written:]
            os.ftruncate(self._descriptor, offset)

    def finish(self) -> bool:
        """Verify the piece and move it durably to its final name.

        If its hash does not match, empty the file and return False.
        """
        with _writing(self._path):
            if Piece.from_bytes(os.pread(self._descriptor, self.piece.size_bytes + 1, 0)) != self.piece:
                os.ftruncate(self._descriptor, 0)
                return False
            sync_file(self._descriptor)
            self._destination.parent.mkdir(parents=True, exist_ok=True)
            self._path.replace(self._destination)
        return True


class Inbox:
    """The directory of downloads.

    The download process writes it, and the agent reads it to serve neighbours.
    """

    def __init__(self, folder: Path) -> None:
        self.folder: Final = folder
        self._partial: Final = folder / "partial"

    def path_of(self, sha256: str) -> Path:
        """Return the path of a complete piece."""
        return self.folder / Piece(sha256, 0).path

    def has(self, piece: Piece) -> bool:
        """Return whether a piece exists and is intact. This reads and hashes the whole file."""
        try:
            with self.path_of(piece.sha256).open("rb") as file:
                return hashlib.file_digest(file, "sha256").hexdigest() == piece.sha256
        except OSError:
            return False

    def partial_bytes(self, piece: Piece) -> int:
        """Return the number of bytes of a piece that an interrupted download has left."""
        try:
            return min((self._partial / piece.sha256).stat().st_size, piece.size_bytes)
        except FileNotFoundError:
            return 0

    @contextlib.contextmanager
    def receiving(self, piece: Piece) -> Iterator[PartialPiece]:
        """Open and lock a piece's partial file. `is_receiving` is true meanwhile. Raises `FleetError`."""
        path = self._partial / piece.sha256
        with _writing(path):
            self._partial.mkdir(parents=True, exist_ok=True)
            descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            yield PartialPiece(piece, descriptor, path, self.path_of(piece.sha256))
        finally:
            os.close(descriptor)

    def is_receiving(self, sha256: str) -> bool:
        """Return whether a process is downloading the piece now. A process that has died holds no lock."""
        try:
            with (self._partial / sha256).open("rb") as file:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
        except FileNotFoundError:
            return False
        return False

    def clean(
        self, *, pieces: Collection[str], files: Collection[str], spared_s: float, now_s: float
    ) -> None:
        """Remove everything except these pieces and these metadata files. Raises `FleetError`.

        Complete pieces are also kept for `spared_s` seconds after their download. `now_s` is wall-clock time.
        """

        def stays(path: Path) -> bool:
            if path.parent == self._partial:
                return path.name in pieces and not self.path_of(path.name).exists()
            if path == self.path_of(path.name):
                return path.name in pieces or abs(now_s - path.stat().st_mtime) < spared_s
            return path.relative_to(self.folder).as_posix() in files

        with _writing(self.folder):
            for path in sorted(self.folder.rglob("*"), reverse=True):
                if path.is_dir() and not path.is_symlink():
                    if not any(path.iterdir()):
                        path.rmdir()
                elif not stays(path):
                    path.unlink()


@contextlib.contextmanager
def _writing(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise FleetError(f"cannot write {path}: {error.strerror}") from error
