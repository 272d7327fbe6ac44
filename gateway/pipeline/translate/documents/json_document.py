"""JSON support for the document translator: message payloads and any format based on JSON.

Paths have the form `code.coding[0].system`. List indices start at 0, as in JavaScript.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from decimal import Decimal
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from gateway.core.documents.document import (
    ABSENT,
    ATTACHED_BYTES_MAX,
    Absent,
    DocumentTooLargeError,
    Leaf,
    Select,
    SingleDocumentError,
)
from gateway.core.documents.document_editing import Content, PathUse
from gateway.core.documents.document_values import PopulatedValue
from gateway.core.encoding.large_json import count_values, decode_in_slices
from gateway.core.errors import FoundExpectedError
from gateway.pipeline.translate.documents.json_nodes import Find, Node, compile_nodes, value_of
from gateway.pipeline.translate.json_editing.draft import JsonDraft, check_character_set
from gateway.pipeline.translate.json_editing.paths import Path, compile_path
from gateway.pipeline.translate.json_editing.tree import encode_string
from gateway.pipeline.translate.json_values import populated_values

# Limit (Documents): Objects and lists in a JSON document that a map or `where` reads.
# Beyond: It is treated like a document that is too large.
CONTAINERS_MAX: Final = 1_000_000
_STEP: Final = re.compile(r"([A-Za-z_$][\w$-]*)((?:\[\d{1,3}\])*)", re.ASCII)
_encode: Final = msgspec.json.Encoder(decimal_format="number").encode
_decode: Final = msgspec.json.Decoder(float_hook=Decimal).decode

Steps: TypeAlias = tuple[str | int, ...]


class Part(NamedTuple):
    """A document and the current item of its list at `each`."""

    root: Any
    each: Steps = ()
    item: Any = None


class JsonDocuments:
    """Implements `DocumentKind` and `EditableKind`."""

    def parts(self, data: bytes, each: str) -> Sequence[Part]:
        """Return one part per item of the list at `each`. Paths refer to that item without an index."""
        _check_containers(data)
        try:
            root = decode_in_slices(data, _decode)
        except (msgspec.DecodeError, ValueError, RecursionError):
            raise FoundExpectedError("invalid JSON", "a JSON object") from None
        if not isinstance(root, dict):
            raise FoundExpectedError("another JSON type", "an object")
        if not each:
            return [Part(root)]
        steps = parse_steps(each)
        items = follow(root, steps)
        if items is ABSENT:
            return []
        if not isinstance(items, list):
            raise ValueError(f"{each}: expected a list")
        return [Part(root, steps, item) for item in items]

    def split(self, data: bytes) -> Sequence[bytes]:
        """Split data that has one JSON object per line, as bulk exports do.

        Other data is returned as one document.
        """
        lines = [line for line in data.splitlines() if line.strip()]
        return lines if len(lines) > 1 and all(map(_is_object, lines)) else [data]

    def split_chunks(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        """As `StreamingKind.split_chunks`."""
        count = 0
        for line in _lines(chunks):
            if line.strip():
                if not _is_object(line):
                    raise SingleDocumentError
                count += 1
                yield line
        if count == 1:
            raise SingleDocumentError

    def look(self, data: bytes) -> Part:
        """Parse the whole document as one part."""
        return self.parts(data, "")[0]

    def title(self, part: Part) -> str:  # noqa: ARG002 - as `DocumentKind.title`
        """Return an empty title, because any text in a generic JSON document may be confidential."""
        return ""

    def select(self, path: str) -> Select:
        """Return a function that reads the string, number or boolean at `path`, or None for null."""
        steps = parse_steps(path)

        def find(part: Part) -> Leaf | Absent:
            each_steps = part.each
            if each_steps and steps[: len(each_steps)] == each_steps:
                value = follow(part.item, steps[len(each_steps) :])
            else:
                value = follow(part.root, steps)
            if isinstance(value, dict | list):
                raise ValueError(f"{path}: expected a value, not an object or a list")
            return value  # type: ignore[no-any-return]  # any JSON value other than an object or list is a Leaf

        return find

    def write(self, paths: Sequence[str]) -> Callable[[Sequence[Leaf | Absent]], bytes]:
        """Return a function that encodes an object from the values that are not absent, in the order of
        `paths`.
        """
        parsed_paths = [parse_steps(path) for path in paths]
        _check_paths(parsed_paths)

        def make(values: Sequence[Leaf | Absent]) -> bytes:
            root: dict[str | int, Any] = {}
            for steps, value in zip(parsed_paths, values, strict=True):
                if value is ABSENT:
                    continue
                parent = root
                for step in steps[:-1]:
                    parent = parent.setdefault(step, {})
                parent[steps[-1]] = value
            return _encode(_with_lists(root))

        return make

    def parse_nodes(self, data: bytes, each: str) -> Sequence[Node]:
        """As `NodeKind.parse_nodes`."""
        return [Node(part.root, part.item if each else part.root) for part in self.parts(data, each)]

    def nodes(self, path: str) -> Find:
        """As `NodeKind.nodes`."""
        return compile_nodes(path)

    def value(self, node: Node) -> Leaf | Absent:
        """As `NodeKind.value`."""
        return value_of(node)

    def values(self, data: bytes, type_key: str | None = None) -> Iterable[PopulatedValue]:
        """As `ListingKind.values`. See `populated_values` for `type_key`."""
        return populated_values(self.look(data).root, _encode, type_key=type_key)

    def write_body(self, template: Any) -> Callable[[Any], bytes]:
        """As `BodyKind.write_body`."""
        if not isinstance(template, dict):
            raise FoundExpectedError("a body of another type", "an object")
        return _encode

    def edit_path(self, path: str, use: PathUse, *, each: str = "") -> Path:
        """Compile a path of an edit step. See `EditableKind.edit_path`."""
        return compile_path(path, use, each)

    def check_text(self, path: Path, text: str) -> None:  # noqa: ARG002 - as `EditableKind.check_text`
        """Check that the text can be a JSON string."""
        encode_string(text)

    def check_character_set(self, name: str) -> None:
        """Accept only UTF-8."""
        check_character_set(name)

    def draft(self, content: Content) -> JsonDraft:
        """Start to edit a document. See `EditableKind.draft`."""
        return JsonDraft(content)

    def time_from(self, text: str) -> str:
        """Return the time unchanged, since it is already ISO 8601."""
        return text

    def time_to(self, text: str) -> str:
        """Return the ISO 8601 time unchanged."""
        return text


def _has_too_many_containers(data: bytes) -> bool:
    """Return whether the data exceeds `CONTAINERS_MAX`.

    Each container costs about 100 bytes, and time in every garbage collection, which cannot be interrupted.
    """
    return len(data) > 2 * CONTAINERS_MAX and sum(count_values(data, b"[{")) > CONTAINERS_MAX


def _check_containers(data: bytes) -> None:
    if _has_too_many_containers(data):
        raise DocumentTooLargeError(
            f"found more than {CONTAINERS_MAX} objects and lists, expected no more than that"
        )


def _check_paths(parsed_paths: Sequence[Steps]) -> None:
    """Raise ValueError if a path occurs twice or is used as more than one of value, object and list."""
    inner: dict[Steps, type] = {}
    for steps in parsed_paths:
        for count in range(len(steps)):
            kind = type(steps[count])
            if inner.setdefault(steps[:count], kind) is not kind:
                raise FoundExpectedError(f"{_text(steps[:count])} as a list and as an object", "one of them")
    for steps in parsed_paths:
        if steps in inner or parsed_paths.count(steps) > 1:
            raise FoundExpectedError(f"{_text(steps)} twice, or as a value and as an object", "one of them")


def _text(steps: Steps) -> str:
    text = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in steps)
    return text.removeprefix(".")


def parse_steps(path: str) -> Steps:
    """Parse `coding[0].code` to ("coding", 0, "code"). Raises ValueError with a user-facing message."""
    steps: list[str | int] = []
    for segment in path.split("."):
        match = _STEP.fullmatch(segment)
        if match is None:
            raise FoundExpectedError(repr(path), "a field path such as code.coding[0].system")
        steps.append(match[1])
        steps += [int(number) for number in re.findall(r"\d+", match[2])]
    return tuple(steps)


def _lines(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the lines of a file without their ends. A CRLF between two chunks adds an empty line."""
    unfinished = bytearray()
    for chunk in chunks:
        stop = max(chunk.rfind(b"\n"), chunk.rfind(b"\r")) + 1
        if stop:
            yield from b"".join((unfinished, chunk[:stop])).splitlines()
            unfinished.clear()
        unfinished += chunk[stop:]
        if len(unfinished) > ATTACHED_BYTES_MAX:
            raise DocumentTooLargeError(
                f"found a line of more than {ATTACHED_BYTES_MAX} bytes, which is the limit for `split`"
            )
    yield bytes(unfinished)


def _is_object(data: bytes) -> bool:
    try:
        if _has_too_many_containers(data):  # check only the syntax: `split` keeps the bytes
            return bool(msgspec.json.decode(data, type=msgspec.Raw)) and data.lstrip().startswith(b"{")
        return isinstance(decode_in_slices(data, _decode), dict)
    except (msgspec.DecodeError, ValueError, RecursionError):
        return False


def follow(node: Any, steps: Steps) -> Any:
    """Return the value at `steps` below `node`, or `ABSENT`."""
    for step in steps:
        if isinstance(step, str):
            if not isinstance(node, dict) or step not in node:
                return ABSENT
        elif not isinstance(node, list) or step >= len(node):
            return ABSENT
        node = node[step]
    return node


def _with_lists(tree: Any) -> Any:
    """Convert dicts with integer keys to lists, recursively. Absent items leave no gaps."""
    if not isinstance(tree, dict):
        return tree
    if tree and all(isinstance(key, int) for key in tree):
        return [_with_lists(tree[key]) for key in sorted(tree)]
    return {key: _with_lists(inner) for key, inner in tree.items()}


KIND: Final = JsonDocuments()
