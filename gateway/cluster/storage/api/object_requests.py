"""The requests with which `gateway cluster` lists and fetches objects through the storage platform."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

LIST_PATH: Final = "/sites/objects/list"  # the control socket forwards everything under /sites
READ_PATH: Final = "/sites/objects/read"


class ObjectListRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request for one page of the objects whose key begins with `prefix`."""

    prefix: str = ""
    start: bytes = b""  # `resume` of the previous page


class ListedObject(msgspec.Struct, frozen=True, kw_only=True):
    """The current version of an object."""

    key: str
    size_bytes: int
    content_type: str
    sha256: str
    revision: int
    written_ms: int
    application: str


class ObjectPage(msgspec.Struct, frozen=True, kw_only=True):
    """A page of objects in key order. Only the last one has an empty `resume`, but any may have no object."""

    objects: tuple[ListedObject, ...]
    resume: bytes = b""
    may_be_stale: bool = False


class ContentRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request for a piece of a key's content."""

    key: str
    revision: Annotated[int, msgspec.Meta(ge=1, le=1 << 62)] | None = None  # None: the current one
    offset: Annotated[int, msgspec.Meta(ge=0, le=1 << 62)] = 0


class ContentPiece(msgspec.Struct, frozen=True, kw_only=True):
    """A piece of an object, or a whole value."""

    data: bytes
    revision: int
    size_bytes: int
    sha256: bytes = b""  # of the whole object; empty for a value
    content_type: str = ""
    may_be_stale: bool = False
