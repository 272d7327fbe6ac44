"""The public interface for plug-in files: see docs/connect/python.md."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import TYPE_CHECKING, TypeVar

from gateway.core.documents.document_editing import Content

if TYPE_CHECKING:
    from gateway.core.documents.document_editing import Draft, EditableKind, EditPath, PathUse, Scope

__all__ = ["Drop", "Fields", "Message", "Reject", "Retry", "decoder", "step"]

_Decoder = TypeVar("_Decoder", bound=Callable[[bytes], object])
_Step = TypeVar("_Step", bound="Callable[[Message], None]")


def decoder(function: _Decoder) -> _Decoder:
    """Declare a function that takes a payload and returns its fields, as a dict or a list of dicts."""
    return function


def step(function: _Step) -> _Step:
    """Declare a function that changes a `Message`, or raises `Reject`, `Drop` or `Retry`."""
    return function


class Reject(Exception):
    """Raise it in a step to dead-letter the document, or in `write` if nothing was written."""


class Drop(Exception):
    """Raise it in a step if the document must not be sent. The audit log records that."""


class Retry(Exception):
    """Raise it in a step to be called again later. Later documents wait behind this one."""


class Fields:
    """The fields of a document or of one of its parts, by the paths of `edit` steps.

    Values are text, so `4.10` stays `4.10`. An invalid path or value raises `ValueError`.
    """

    def __init__(self, kind: EditableKind, draft: Draft, each: str = "", scope: Scope = None) -> None:
        self._kind = kind
        self._draft = draft
        self._each = each
        self._scope = scope

    def __getitem__(self, path: str) -> str:
        """Return the value of a field, or "" if it is empty or absent."""
        values = self.values(path)
        if len(values) > 1:
            raise ValueError(f"found {len(values)} values at {path}, expected one: use `values` or `each`")
        return values[0] if values else ""

    def __setitem__(self, path: str, text: str) -> None:
        """Set a field, which is created if necessary. Delimiters in the text are escaped."""
        if not isinstance(text, str):
            raise TypeError(f"found {type(text).__name__} for {path}, expected str")
        compiled = self._path(path, "write")
        self._kind.check_text(compiled, text)
        self._draft.set(compiled, text, self._scope)

    def __delitem__(self, path: str) -> None:
        """Remove a field, a segment or an item. `.` is the part itself."""
        self._draft.remove(self._path(path, "remove"), self._scope)

    def __contains__(self, path: str) -> bool:
        """Return whether a field has a value."""
        return any(self.values(path))

    def values(self, path: str) -> list[str]:
        """Return the values at a path with a wildcard, such as `PID-3[*].1`."""
        return list(self._draft.texts(self._path(path, "read"), self._scope))

    def _path(self, path: str, use: PathUse) -> EditPath:
        return _compile_path(self._kind, path, use, self._each)  # type: ignore[arg-type]  # hashed by identity


class Message(Fields):
    """A whole document. Bytes outside the changed fields stay as they are."""

    def __init__(self, kind: EditableKind, data: bytes) -> None:
        super().__init__(kind, kind.draft(Content.of(data)))

    def each(self, path: str) -> list[Fields]:
        """Return the segments or items at a path. In them, a path that starts with a dot is relative."""
        scopes = self._draft.scopes(self._path(path, "each"))
        return [Fields(self._kind, self._draft, path, scope) for scope in scopes]

    @property
    def data(self) -> bytes:
        """The whole document. After setting it, call `each` again."""
        return b"".join(self._draft.finish().chunks())

    @data.setter
    def data(self, data: bytes) -> None:
        if not isinstance(data, bytes):
            raise TypeError(f"found {type(data).__name__} as the document, expected bytes")
        self._draft = self._kind.draft(Content.of(data))


@lru_cache(maxsize=1000)
def _compile_path(kind: EditableKind, path: str, use: PathUse, each: str) -> EditPath:
    return kind.edit_path(path, use, each=each)
