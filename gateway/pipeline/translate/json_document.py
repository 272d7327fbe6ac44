"""JSON documents for the engine that translates them: payloads of messages, and whatever is built on JSON.

Places are `code.coding[0].system`; lists count from 0, as in JavaScript.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from decimal import Decimal
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from gateway.core.document import (
    ABSENT,
    ATTACHED_BYTES_MAX,
    Absent,
    DocumentTooLarge,
    Leaf,
    NotSeveral,
    Select,
)
from gateway.core.document_values import PopulatedValue
from gateway.core.large_json import count_values, decode_in_slices
from gateway.pipeline.translate.json_nodes import Find, Node, compile_nodes, value_of
from gateway.pipeline.translate.json_values import populated_values

INDEX_MAX: Final = 999  # of a list that is written
# Limit (Documents): Objects and lists in a JSON document that a map or `where` reads.
# Beyond: It is treated like a document that is too large.
CONTAINERS_MAX: Final = 1_000_000
_STEP: Final = re.compile(r"([A-Za-z_$][\w$-]*)((?:\[\d{1,3}\])*)", re.ASCII)
_encode: Final = msgspec.json.Encoder(decimal_format="number").encode
_decode: Final = msgspec.json.Decoder(float_hook=Decimal).decode

Steps: TypeAlias = tuple[str | int, ...]


class Part(NamedTuple):
    """A document, and the item of its list at `each` that counts here."""

    root: Any
    each: Steps = ()
    item: Any = None


class JsonDocuments:
    """Implements `DocumentKind`."""

    def parts(self, data: bytes, each: str) -> Sequence[Part]:
        """For each item of the list at `each`, in whose paths it stands without a number."""
        _check_containers(data)
        try:
            root = decode_in_slices(data, _decode)
        except (msgspec.DecodeError, ValueError, RecursionError):
            raise ValueError("found no JSON, expected a JSON object") from None
        if not isinstance(root, dict):
            raise ValueError("found other JSON, expected an object")
        if not each:
            return [Part(root)]
        steps = parse_steps(each)
        found = _follow(root, steps)
        if found is ABSENT:
            return []
        if not isinstance(found, list):
            raise ValueError(f"{each}: expected a list")
        return [Part(root, steps, item) for item in found]

    def split(self, data: bytes) -> Sequence[bytes]:
        """An object on each line, as bulk exports have them."""
        lines = [line for line in data.splitlines() if line.strip()]
        return lines if len(lines) > 1 and all(map(_is_object, lines)) else [data]

    def split_chunks(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        """As `StreamingKind.split_chunks`."""
        for line in _lines(chunks):
            if line.strip():
                if not _is_object(line):
                    raise NotSeveral
                yield line

    def look(self, data: bytes) -> Part:
        """The whole object."""
        return self.parts(data, "")[0]

    def title(self, part: Part) -> str:  # noqa: ARG002 - as `DocumentKind.title`
        """Nobody knows which of its texts may be seen."""
        return ""

    def select(self, path: str) -> Select:
        """A text, a number or a truth value; None for null."""
        steps = parse_steps(path)

        def find(part: Part) -> Leaf | Absent:
            each = part.each
            if each and steps[: len(each)] == each:
                found = _follow(part.item, steps[len(each) :])
            else:
                found = _follow(part.root, steps)
            if isinstance(found, dict | list):
                raise ValueError(f"{path}: expected a value, not an object or a list")
            return found  # type: ignore[no-any-return]  # what JSON has besides objects and lists is a Leaf

        return find

    def write(self, paths: Sequence[str]) -> Callable[[Sequence[Leaf | Absent]], bytes]:
        """An object with what is not absent, its keys in the order of the paths."""
        places = [parse_steps(path) for path in paths]
        _check_places(places)

        def make(values: Sequence[Leaf | Absent]) -> bytes:
            root: dict[str | int, Any] = {}
            for steps, value in zip(places, values, strict=True):
                if value is ABSENT:
                    continue
                here = root
                for step in steps[:-1]:
                    here = here.setdefault(step, {})
                here[steps[-1]] = value
            return _encode(_listed(root))

        return make

    def nodes_of(self, data: bytes, each: str) -> Sequence[Node]:
        """As `NodeKind.nodes_of`."""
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
            raise ValueError("found another body, expected an object")
        return _encode

    def time_from(self, text: str) -> str:
        """Times are ISO 8601 already."""
        return text

    def time_to(self, text: str) -> str:
        """As it is."""
        return text


def _has_too_many_containers(data: bytes) -> bool:
    """Each costs about 100 bytes, and time in every garbage collection, which cannot be sliced."""
    return len(data) > 2 * CONTAINERS_MAX and sum(count_values(data, b"[{")) > CONTAINERS_MAX


def _check_containers(data: bytes) -> None:
    if _has_too_many_containers(data):
        raise DocumentTooLarge(f"found more than {CONTAINERS_MAX} objects and lists, expected at most that")


def _check_places(places: Sequence[Steps]) -> None:
    """Each is a value once, and what lies between is an object or a list."""
    inner: dict[Steps, type] = {}
    for steps in places:
        for count in range(len(steps)):
            kind = type(steps[count])
            if inner.setdefault(steps[:count], kind) is not kind:
                raise ValueError(
                    f"found {_text(steps[:count])} as a list and as an object, expected one of them"
                )
    for steps in places:
        if steps in inner or places.count(steps) > 1:
            raise ValueError(
                f"found {_text(steps)} twice, or as a value and as an object, expected one of them"
            )


def _text(steps: Steps) -> str:
    text = "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in steps)
    return text.removeprefix(".")


def parse_steps(path: str) -> Steps:
    """`coding[0].code` as ("coding", 0, "code"). Raises ValueError, for people."""
    steps: list[str | int] = []
    for piece in path.split("."):
        found = _STEP.fullmatch(piece)
        if found is None:
            raise ValueError(f"found {path!r}, expected a place such as code.coding[0].system")
        steps.append(found[1])
        steps += [int(number) for number in re.findall(r"\d+", found[2])]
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
            raise DocumentTooLarge(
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


def _follow(found: Any, steps: Steps) -> Any:
    for step in steps:
        if isinstance(step, str):
            if not isinstance(found, dict) or step not in found:
                return ABSENT
        elif not isinstance(found, list) or step >= len(found):
            return ABSENT
        found = found[step]
    return found


def _listed(tree: Any) -> Any:
    """Objects whose keys are numbers are lists; what was absent leaves no hole."""
    if not isinstance(tree, dict):
        return tree
    if tree and all(isinstance(key, int) for key in tree):
        return [_listed(tree[key]) for key in sorted(tree)]
    return {key: _listed(inner) for key, inner in tree.items()}


KIND: Final = JsonDocuments()
