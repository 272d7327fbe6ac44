"""A recipe: from which pieces, and from which files of an older tree, the files of a tree are made."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator
from pathlib import Path
from typing import Annotated, Final, TypeAlias

import msgspec
import zstandard

from gateway.core.decoding import DECODE_ERRORS
from gateway.fleet.content.pieces import PIECE_BYTES, read_pieces
from gateway.fleet.content.tree import LISTING_BYTES_MAX, Entry, Tree
from gateway.fleet.errors import UpdateRefused
from gateway.fleet.manifest import Content, Count, Piece
from gateway.fleet.source import Source

# A gateway holds one bundle and its base in memory at a time.
BUNDLE_BYTES_MAX: Final = 8 << 20
BASE_BYTES_MAX: Final = 16 << 20
RECIPE_BYTES_MAX: Final = 8 << 20
_FRAME_BYTES_MAX: Final = LISTING_BYTES_MAX + PIECE_BYTES

Locate: TypeAlias = Callable[[Entry], Path]
"""Where the bytes of a file lie."""


class Extent(msgspec.Struct, frozen=True, array_like=True):
    """A range of the bytes of some files, taken one after the other. `files`: places in `Tree.entries`."""

    files: tuple[Count, ...]
    start: Count
    size_bytes: Annotated[int, msgspec.Meta(ge=0, le=BASE_BYTES_MAX)]

    def entries(self, tree: Tree) -> list[Entry]:
        """Its files. Raises `UpdateRefused` where the tree has no such files or bytes."""
        entries = [tree.entries[file] for file in self.files if file < len(tree.entries)]
        size_bytes = sum(entry.size_bytes for entry in entries)
        are_files = len(entries) == len(self.files) and all(entry.size_bytes for entry in entries)
        if not are_files or self.start + self.size_bytes > size_bytes:
            raise UpdateRefused(f"a recipe names bytes that the tree {tree.digest[:12]} does not have")
        return entries

    def spans(self, tree: Tree) -> Iterator[tuple[Entry, int, int]]:
        """For each file: its entry, the offset in it, and the number of bytes."""
        skip, left = self.start, self.size_bytes
        for entry in self.entries(tree):
            size_bytes = min(entry.size_bytes - skip, left)
            if size_bytes > 0:
                yield entry, skip, size_bytes
                left -= size_bytes
            skip = max(0, skip - entry.size_bytes)

    def read(self, tree: Tree, locate: Locate) -> bytes:
        """Its bytes. Raises `OSError`."""
        parts = []
        for entry, offset, size_bytes in self.spans(tree):
            with locate(entry).open("rb") as file:
                file.seek(offset)
                parts.append(file.read(size_bytes))
        return b"".join(parts)


class Bundle(msgspec.Struct, frozen=True, array_like=True):
    """One zstd frame: many small files, or a chunk of a large one. With a `base` it is a patch."""

    pieces: tuple[Piece, ...]
    output: Extent
    base: Extent  # in the older tree; it has no files where there is none

    def makes_any(self, tree: Tree, hashes: Container[str]) -> bool:
        """Whether it holds bytes of one of these files."""
        return any(entry.sha256 in hashes for entry in self.output.entries(tree))


class Recipe(msgspec.Struct, frozen=True):
    """`listing`: the tree's list of files. In the recipe of a delta it is a patch to the older list."""

    listing: tuple[Piece, ...]
    bundles: tuple[Bundle, ...]

    @property
    def pieces(self) -> list[Piece]:
        """All that it names."""
        return [*self.listing, *(piece for bundle in self.bundles for piece in bundle.pieces)]


def read_recipe(source: Source, piece: Piece) -> Recipe:
    """Raises as `read_piece`."""
    text = _decompress(source, (piece,), b"", RECIPE_BYTES_MAX)
    try:
        return msgspec.json.decode(text, type=Recipe)
    except DECODE_ERRORS as error:
        raise UpdateRefused(f"{piece.path} is no recipe that this release can read: {error}") from error


def read_tree(source: Source, content: Content, recipe: Recipe, older: Tree | None = None) -> Tree:
    """The list of files, held against what the manifest says. Raises as `read_piece`."""
    base = older.listing() if older else b""
    tree = Tree.from_listing(_decompress(source, recipe.listing, base, LISTING_BYTES_MAX))
    found = tree.digest, len(tree.entries), tree.size_bytes
    expected = content.tree, content.files, content.size_bytes
    if found != expected:
        words = "{:.12} with {:,} files of {:,} bytes"
        raise UpdateRefused(
            f"found the tree {words.format(*found)}, expected {words.format(*expected)}, as the manifest says"
        )
    return tree


def extract(
    source: Source, bundle: Bundle, tree: Tree, *, base: bytes, wanted: Container[str], folder: Path
) -> None:
    """Write what a bundle has of the wanted files into a folder, each under its hash.

    Raises as `read_piece`, and `OSError`.
    """
    data = memoryview(
        _decompress(source, bundle.pieces, base, min(bundle.output.size_bytes, BUNDLE_BYTES_MAX))
    )
    for entry, offset, size_bytes in bundle.output.spans(tree):
        if entry.sha256 in wanted:
            with open(folder / entry.sha256, "ab" if offset else "wb") as file:  # chunks come in order
                file.write(data[:size_bytes])
        data = data[size_bytes:]


def as_dictionary(base: bytes) -> zstandard.ZstdCompressionDict | None:
    """A patch is a frame that may copy from its base (RFC 8878 §5, a dictionary of raw content)."""
    return zstandard.ZstdCompressionDict(base, dict_type=zstandard.DICT_TYPE_RAWCONTENT) if base else None


def _decompress(source: Source, pieces: tuple[Piece, ...], base: bytes, bytes_max: int) -> bytes:
    if not pieces or sum(piece.size_bytes for piece in pieces) > _FRAME_BYTES_MAX:
        raise UpdateRefused(f"a recipe has a bundle that is empty or longer than {_FRAME_BYTES_MAX:,} bytes")
    frame = read_pieces(source, pieces)
    try:
        size_bytes = zstandard.frame_content_size(frame)  # -1: not stated. zstd writes no more than this
        if not 0 <= size_bytes <= bytes_max:
            raise UpdateRefused(
                f"{pieces[0].path}: found data of another size, expected at most {bytes_max:,} bytes unpacked"
            )
        return zstandard.ZstdDecompressor(dict_data=as_dictionary(base)).decompress(frame)
    except zstandard.ZstdError as error:
        raise UpdateRefused(f"{pieces[0].path} cannot be unpacked: {error}") from error
