"""Reads and writes pieces: files that are named by their hash and verified against it before use."""

from __future__ import annotations

import hashlib
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from gateway.fleet.errors import FleetError, UpdateRejectedError
from gateway.fleet.manifest import Piece
from gateway.fleet.source import Source

PIECE_BYTES: Final = 1 << 20  # longer data is split into pieces of this size
PIECE_BYTES_MAX: Final = 16 << 20  # a configuration is never split, so its piece may be larger


class AlteredPieceError(UpdateRejectedError):
    """The content of a piece does not match its signed hash or size."""


def read_piece(source: Source, piece: Piece) -> bytes:
    """Read a piece, verify its size and hash, and return its bytes.

    Raises `NotPublishedError`, `SourceUnavailableError` and `UpdateRejectedError`.
    """
    _check_size(piece)
    try:
        data = source.read(piece.path, piece.size_bytes)
    except UpdateRejectedError as error:
        raise AlteredPieceError(str(error)) from error
    if len(data) != piece.size_bytes:
        raise AlteredPieceError(
            f"{piece.path} is truncated: found {len(data):,} bytes, expected {piece.size_bytes:,}"
        )
    if (digest := hashlib.sha256(data).hexdigest()) != piece.sha256:
        raise AlteredPieceError(
            f"{piece.path} was altered: found the hash {digest}, expected the hash in its file name"
        )
    return data


def has_piece(source: Source, piece: Piece) -> bool:
    """Return whether `source` has an intact, readable copy of the piece."""
    try:
        read_piece(source, piece)
    except FleetError:
        return False
    return True


def read_pieces(source: Source, pieces: Iterable[Piece]) -> bytes:
    """Read and concatenate pieces that `write_pieces` wrote. Raises the errors of `read_piece`."""
    return b"".join(read_piece(source, piece) for piece in pieces)


def write_piece(repository: Path, data: bytes) -> Piece:
    """Store `data` as a piece unless the repository already has it. Does not sync. Raises `FleetError`."""
    piece = Piece.from_bytes(data)
    _check_size(piece)
    path = repository / piece.path
    try:
        if file_has_content(path, data):
            return piece
        path.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=path.parent, prefix=".") as unfinished:
            new = Path(unfinished, "piece")
            new.write_bytes(data)
            new.replace(path)
    except OSError as error:
        raise FleetError(f"cannot write {path}: {error.strerror}") from error
    return piece


def write_pieces(repository: Path, data: bytes) -> tuple[Piece, ...]:
    """Split data of any length into pieces and store them. Raises `FleetError`."""
    starts = range(0, len(data), PIECE_BYTES)
    return tuple(write_piece(repository, data[start : start + PIECE_BYTES]) for start in starts)


def file_has_content(path: Path, data: bytes) -> bool:
    """Return whether `path` is a regular file that contains exactly `data`. Raises `OSError`."""
    is_regular = path.is_file() and not path.is_symlink()
    return is_regular and path.stat().st_size == len(data) and path.read_bytes() == data


def _check_size(piece: Piece) -> None:
    if piece.size_bytes > PIECE_BYTES_MAX:
        raise UpdateRejectedError(
            f"found a piece of {piece.size_bytes:,} bytes, expected at most {PIECE_BYTES_MAX:,}"
        )
