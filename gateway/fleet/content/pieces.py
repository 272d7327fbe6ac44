"""Pieces: written under their hash, and checked against it before anything looks into them."""

from __future__ import annotations

import hashlib
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from gateway.fleet.errors import FleetError, UpdateRefused
from gateway.fleet.manifest import Piece
from gateway.fleet.source import Source

PIECE_BYTES: Final = 1 << 20  # longer data is cut to this size
PIECE_BYTES_MAX: Final = 16 << 20  # a configuration is one piece, however long it is


class AlteredPiece(UpdateRefused):
    """A piece has other bytes than its signed name says."""


def read_piece(source: Source, piece: Piece) -> bytes:
    """The bytes, checked. Raises `NotPublished`, `SourceUnavailable` and `UpdateRefused`."""
    _check_size(piece)
    try:
        data = source.read(piece.path, piece.size_bytes)
    except UpdateRefused as refusal:
        raise AlteredPiece(str(refusal)) from refusal
    if len(data) != piece.size_bytes:
        raise AlteredPiece(
            f"{piece.path} is cut short: found {len(data):,} bytes, expected {piece.size_bytes:,}"
        )
    if (found := hashlib.sha256(data).hexdigest()) != piece.sha256:
        raise AlteredPiece(f"{piece.path} is altered: found the hash {found}, expected that of its name")
    return data


def has_piece(source: Source, piece: Piece) -> bool:
    """False also where it is damaged or cannot be read."""
    try:
        read_piece(source, piece)
    except FleetError:
        return False
    return True


def read_pieces(source: Source, pieces: Iterable[Piece]) -> bytes:
    """The reverse of `write_pieces`. Raises as `read_piece`."""
    return b"".join(read_piece(source, piece) for piece in pieces)


def write_piece(repository: Path, data: bytes) -> Piece:
    """Put bytes into a repository, unless they are there. Not synced. Raises `FleetError`."""
    piece = Piece.of(data)
    _check_size(piece)
    path = repository / piece.path
    try:
        if is_file_with(path, data):
            return piece
        path.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=path.parent, prefix=".") as unfinished:
            new = Path(unfinished, "piece")
            new.write_bytes(data)
            new.replace(path)
    except OSError as error:
        raise FleetError(f"{path} cannot be written: {error.strerror}") from error
    return piece


def write_pieces(repository: Path, data: bytes) -> tuple[Piece, ...]:
    """Cut bytes of any length into pieces. Raises `FleetError`."""
    starts = range(0, len(data), PIECE_BYTES)
    return tuple(write_piece(repository, data[start : start + PIECE_BYTES]) for start in starts)


def is_file_with(path: Path, data: bytes) -> bool:
    """Whether a plain file with just these bytes is there. Raises `OSError`."""
    is_plain = path.is_file() and not path.is_symlink()
    return is_plain and path.stat().st_size == len(data) and path.read_bytes() == data


def _check_size(piece: Piece) -> None:
    if piece.size_bytes > PIECE_BYTES_MAX:
        raise UpdateRefused(
            f"found a piece of {piece.size_bytes:,} bytes, expected at most {PIECE_BYTES_MAX:,}"
        )
