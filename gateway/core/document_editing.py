"""The interface through which the edits of a route change a document, whatever its type.

All methods raise `ValueError` with a message for users. It names field paths, never a field's value.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, Literal, NamedTuple, Protocol, TypeAlias, runtime_checkable

_CHUNK_BYTES: Final = 256 << 10

PathUse: TypeAlias = Literal["read", "write", "remove", "each"]
EditPath: TypeAlias = Any
"""A field path, compiled by `EditableKind.edit_path`."""
Scope: TypeAlias = Any
"""One result of `Draft.scopes`, or None for the whole document."""


class Content(NamedTuple):
    """The bytes of a document, which may be too large for memory."""

    size_bytes: int
    chunks: Callable[[], Iterator[bytes]]  # starts again on each call; may block and raise `StorageError`
    data: bytes | None = None  # all bytes, if they are in memory

    @classmethod
    def of(cls, data: bytes) -> Content:
        """Return the content of a document that is in memory."""
        return cls(len(data), lambda: iter((data,)), data)

    @classmethod
    def joined(cls, pieces: Sequence[bytes | memoryview]) -> Content:
        """Return the content that consists of these pieces. A large one is not copied into one block."""
        size_bytes = sum(map(len, pieces))
        if size_bytes <= _CHUNK_BYTES:
            return cls.of(b"".join(pieces))

        def chunks() -> Iterator[bytes]:
            chunk = bytearray()
            for piece in pieces:
                for start in range(0, len(piece), _CHUNK_BYTES):
                    chunk += piece[start : start + _CHUNK_BYTES]
                    if len(chunk) >= _CHUNK_BYTES:
                        yield bytes(chunk)
                        chunk.clear()
            if chunk:
                yield bytes(chunk)

        return cls(size_bytes, chunks)


class Draft(Protocol):
    """A document that is being edited. Bytes outside the named fields never change.

    Each call sees the result of the earlier ones. After an error, the draft is discarded.
    """

    def scopes(self, path: EditPath) -> Sequence[Scope]:
        """Return the segments, repetitions or items at a path, for a step that applies to each of them.

        A scope stays valid when another one is changed or removed.
        """
        ...

    def texts(self, path: EditPath, scope: Scope) -> Sequence[str]:
        """Return the unescaped values at a path: none if it is absent or empty, several for a wildcard."""
        ...

    def set(self, path: EditPath, text: str, scope: Scope) -> None:
        """Set a field to a text, which is escaped for the format. A missing field is created."""
        ...

    def copy(self, target: EditPath, source: EditPath, scope: Scope) -> None:
        """Copy a field with its components and repetitions."""
        ...

    def remove(self, path: EditPath, scope: Scope) -> None:
        """Remove everything at a path. It is not an error if there is nothing."""
        ...

    def transform(self, path: EditPath, function: Callable[[str], str], scope: Scope) -> None:
        """Replace each of `texts` by the function's result. An unchanged value keeps its bytes."""
        ...

    def recode(self, character_set: str) -> None:
        """Convert all text to another character set, and declare it in the document."""
        ...

    def finish(self) -> Content:
        """Return the edited document. Every error is raised here at the latest, not while it is read."""
        ...


@runtime_checkable
class CopyCheckingKind(Protocol):
    """An `EditableKind` in which some paths cannot be copied to others, whatever the document."""

    def check_copy(self, target: EditPath, source: EditPath) -> None:
        """Check the paths of a `copy` step."""
        ...


@runtime_checkable
class EditableKind(Protocol):
    """A `DocumentKind` whose documents can be edited."""

    def edit_path(self, path: str, use: PathUse, *, each: str = "") -> EditPath:
        """Compile a path of a step. `each` is the path over which the step iterates, if any.

        A path that starts with a dot is relative to the scope, and a single dot is the scope itself.
        """
        ...

    def check_text(self, path: EditPath, text: str) -> None:
        """Check that a text from the configuration can be a value of this field, as far as that is known."""
        ...

    def check_character_set(self, name: str) -> None:
        """Check that `Draft.recode` supports this character set."""
        ...

    def draft(self, content: Content) -> Draft:
        """Start to edit a document. May block."""
        ...


@runtime_checkable
class EscapingKind(Protocol):
    """An `EditableKind` with delimiters that users may mistakenly write into a text."""

    def text_warning(self, text: str) -> tuple[str, str] | None:
        """Return what was found and what was expected, if the text has delimiters that will be escaped."""
        ...


@runtime_checkable
class ConditionCheckingKind(Protocol):
    """An `EditableKind` that knows all values of some fields."""

    def check_condition(self, path: EditPath, patterns: Sequence[str]) -> None:
        """Check that each pattern of a `when` can match a value of this field."""
        ...


@runtime_checkable
class RepeatingKind(Protocol):
    """An `EditableKind` in which a path without an index means the first of several occurrences."""

    def all_occurrences(
        self, condition: EditPath, targets: Sequence[EditPath], *, has_each: bool
    ) -> EditPath | None:
        """Return the path of the values that must agree on a condition, if the targets span them."""
        ...


@runtime_checkable
class TypedKind(Protocol):
    """An `EditableKind` in which a step can be limited to one type of content."""

    def under_conditions(self, path: EditPath, conditions: Mapping[str, Sequence[str]]) -> EditPath:
        """Return a path as it applies in a step with this `when`."""
        ...
