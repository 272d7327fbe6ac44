"""The messages with which a fleet server obtains a gateway's log or support file.

The request is part of the response to a check-in, and the agent uploads the file in chunks, so the agent
only ever connects outwards.
"""

from __future__ import annotations

from typing import Annotated, Final, Literal, TypeAlias

import msgspec

from gateway.fleet.manifest import Count, Sha256

UPLOAD_PATH: Final = "/v1/diagnostics"
# Limit (Fleet): Size of a log or support file that is fetched from a gateway.
# Beyond: The request fails.
FILE_BYTES_MAX: Final = 4_000_000
CHUNK_BYTES: Final = 128_000  # still fits in the largest request when encoded as Base64
ERROR_CHARACTERS_MAX: Final = 500
TURNED_OFF: Final = "its configuration has `fleet: {remote_support: false}`"

FileKind: TypeAlias = Literal["log", "support"]
RequestId: TypeAlias = Annotated[str, msgspec.Meta(max_length=32)]


class FileRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request for a file. `kind` is a string, so that an agent can reject the kinds of a newer server."""

    id: RequestId
    kind: str
    by: str = ""  # the administrator, for the agent's log


class Chunk(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A part of the requested file, or the reason why there is no file. It may arrive twice."""

    id: RequestId
    offset: Count = 0
    data: bytes = b""
    total_bytes: Count = 0
    sha256: Sha256 | None = None  # digest of the complete file
    error: Annotated[str, msgspec.Meta(max_length=ERROR_CHARACTERS_MAX)] = ""


class FileView(msgspec.Struct, frozen=True, kw_only=True):
    """A requested log or support file, and the state of its transfer."""

    id: str
    gateway: str
    kind: FileKind
    by: str
    requested_ms: int
    state: Literal["waiting", "ready", "failed"] = "waiting"
    reason: str = ""  # what the request is waiting for, or why it failed
    size_bytes: int = 0
    file_name: str = ""


class FileContent(msgspec.Struct, frozen=True, kw_only=True):
    """A file that has arrived completely."""

    file_name: str
    data: bytes
