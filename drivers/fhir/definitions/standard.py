"""The file of standard definitions: JSON Lines, compressed in blocks.

Only the blocks that are needed are decompressed. The first block is a single line that indexes the others.
`script/fhir-definitions` writes the file, and `zstd -dc` prints it.
"""

from __future__ import annotations

import functools
from collections.abc import Mapping, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

FILE: Final = Path(__file__).with_name("r4.jsonl.zst")
BLOCK_BYTES: Final = 128 * 1024  # uncompressed size: larger blocks compress better, smaller ones load faster
_BLOCKS_CACHED: Final = 4
_decode: Final = msgspec.json.Decoder(float_hook=Decimal).decode


class Line(NamedTuple):
    """The location of a definition in the file."""

    block: int
    start: int
    size: int


class _Standard(NamedTuple):
    blocks: Sequence[bytes]  # compressed
    lines: Mapping[str, Line]  # by URL


def pack(lines: Mapping[str, bytes]) -> bytes:
    """Return the content of the file. `lines` maps URLs to definitions in JSON."""
    import zstandard

    blocks: list[dict[str, bytes]] = [{}]
    for url, line in lines.items():
        if sum(map(len, blocks[-1].values())) > BLOCK_BYTES:
            blocks.append({})
        blocks[-1][url] = line
    compress = zstandard.ZstdCompressor(level=19).compress
    packed = [compress(b"".join(line + b"\n" for line in block.values())) for block in blocks]
    head = [
        [len(data), [[url, len(line)] for url, line in block.items()]]
        for data, block in zip(packed, blocks, strict=True)
    ]
    return b"".join([compress(msgspec.json.encode(head) + b"\n"), *packed])


def standard_urls() -> Mapping[str, object]:
    """Return a mapping whose keys are the URLs of all standard definitions."""
    return _standard().lines


def read_standard(url: str) -> dict[str, Any] | None:
    """Return a standard definition as reduced by `reduction`, or None if the URL is unknown."""
    line = _standard().lines.get(url)
    if line is None:
        return None
    definition: dict[str, Any] = _decode(_decompress(line.block)[line.start : line.start + line.size])
    return definition


@functools.cache
def _standard() -> _Standard:
    import zstandard

    first = zstandard.ZstdDecompressor().decompressobj()
    head = _decode(first.decompress(FILE.read_bytes()))
    rest, at = first.unused_data, 0
    blocks, lines = [], {}
    for number, (packed, definitions) in enumerate(head):
        blocks.append(rest[at : at + packed])
        at += packed
        start = 0
        for url, size in definitions:
            lines[url] = Line(number, start, size)
            start += size + 1
    return _Standard(blocks, lines)


@functools.lru_cache(maxsize=_BLOCKS_CACHED)
def _decompress(block: int) -> memoryview:
    import zstandard

    return memoryview(zstandard.ZstdDecompressor().decompress(_standard().blocks[block]))
