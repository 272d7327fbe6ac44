"""Files in the replicated store: a key says which content it has, and members pass contents on in pieces.

The store holds one line for each file. So a reader finds the whole old file or the whole new one, and what
has tens of megabytes is neither in memory nor in snapshots.
"""

from __future__ import annotations

import re
from typing import Final, Self, TypeAlias

import msgspec

from gateway.core.errors import GatewayError

# Limit (Cluster): A file under a key.
# Beyond: The upload is refused, and nothing is stored.
FILE_BYTES_MAX: Final = 100_000_000
PIECE_BYTES_MAX: Final = 1 << 18
ANY_TYPE: Final = "application/octet-stream"
_TYPE: Final = re.compile(r"[A-Za-z0-9!#$&^_.+-]{1,100}/[A-Za-z0-9!#$&^_.+-]{1,100}(?:; ?[ -~]{1,100})?")
_LINE: Final = re.compile(rb"file of (\d{1,12}) bytes, sha256 ([0-9a-f]{64}), (.+)")


class FileReference(msgspec.Struct, frozen=True):
    """What a key of the store holds instead of the file itself."""

    digest: str  # SHA-256 of the content, in hex
    size: int
    content_type: str = ANY_TYPE

    @classmethod
    def of(cls, value: bytes | None) -> Self | None:
        """The file that a value stands for; None where it is an ordinary one."""
        found = None if value is None else _LINE.fullmatch(value)
        return (
            None
            if found is None
            else cls(found[2].decode(), int(found[1]), found[3].decode("ascii", "replace"))
        )

    def line(self) -> str:
        """As the store holds it."""
        return f"file of {self.size} bytes, sha256 {self.digest}, {self.content_type}"


def checked_type(text: str) -> str:
    """A content type as it may be kept (RFC 9110 §8.3). Raises `GatewayError`."""
    if not text:
        return ANY_TYPE
    if _TYPE.fullmatch(text) is None:
        raise GatewayError(f"found content type {text[:100]!r}, expected one such as application/pdf")
    return text


def checked_size(size: int) -> None:
    """Raises `GatewayError` where a file is too large."""
    if size > FILE_BYTES_MAX:
        raise GatewayError(f"found {size} bytes, expected at most {FILE_BYTES_MAX} in a file")


class KeepPiece(msgspec.Struct, frozen=True, array_like=True, tag=68):
    """A piece of a content, behind what the member has of it; without data it only tells how much that is.

    The answer's revision says how many bytes it has then; it is done once the whole content is on disk.
    """

    digest: str
    size: int
    offset: int = 0
    data: bytes = b""


class GetFromOthers(msgspec.Struct, frozen=True, array_like=True, tag=69):
    """Have a content sent by another member that has it. Answered at once, as `KeepPiece`.

    With `waits`, it first waits briefly for the transfer. The outcome has an error if no member has it.
    """

    digest: str
    size: int
    waits: bool = False


class ReadPiece(msgspec.Struct, frozen=True, array_like=True, tag=70):
    """Up to `count` bytes of a content: one `Held`, whose revision is the size of all, or none."""

    digest: str
    offset: int
    count: int


class SpreadFile(msgspec.Struct, frozen=True, array_like=True, tag=71):
    """From the storage process to its own member: copy a complete content to a majority of the members.

    Answered at once; the outcome is done once a majority has it. Repeat the request until then.
    """

    digest: str
    size: int


FileAsk: TypeAlias = KeepPiece | GetFromOthers | ReadPiece | SpreadFile
