"""A channel is one tag's attribute in the relay, with the `q` and `t` that belong to it."""

from __future__ import annotations

import math
import struct
from collections.abc import Callable
from typing import Any, Final

from drivers.iec61850.client.requests import Client, ServiceError
from drivers.iec61850.quality import INVALID
from drivers.iec61850.references import READABLE, Reference
from drivers.iec61850.wire import data
from drivers.iec61850.wire.data import DataType, Path
from drivers.iec61850.wire.mms import Name
from gateway.kit.driver import Quality, rfc3339
from gateway.kit.driver import quality as q

UNREAD: Final = object()
MISSING: Final = q.BAD | q.NO_SUCH_ADDRESS
_MEASURED: Final = frozenset({"mag", "cVal", "instMag", "instCVal", "mxVal", "range", "har"})
_INSTANTANEOUS: Final = frozenset({"instMag", "instCVal"})
_INT64_MAX: Final = 2**63 - 1


def _float(content: bytes) -> float | None:
    if len(content) not in {5, 9}:
        return None
    value: float = struct.unpack_from(">f" if len(content) == 5 else ">d", content, 1)[0]
    return value if math.isfinite(value) else None


def _integer(content: bytes) -> int | None:
    value = int.from_bytes(content, signed=True)
    return value if content and -_INT64_MAX - 1 <= value <= _INT64_MAX else None


def _unsigned(content: bytes) -> int | None:
    value = int.from_bytes(content)  # some relays omit the leading zero
    return value if content and value <= _INT64_MAX else None


def _bits(content: bytes) -> int | None:
    value = data.bits(content) if content and content[0] < 8 else -1
    return value if 0 <= value <= _INT64_MAX else None


def _as_float(convert: Callable[[bytes], int | None]) -> Callable[[bytes], float | None]:
    return lambda content: None if (value := convert(content)) is None else float(value)


_CONVERTERS: Final[dict[tuple[str, int], Callable[[bytes], Any]]] = {  # the first for a tag is suggested
    ("bool", data.BOOLEAN): lambda content: content != b"\0" if len(content) == 1 else None,
    ("bits", data.BITS): _bits,
    ("double", data.BITS): lambda content: content[1] >> 6 if len(content) == 2 else None,
    ("float", data.FLOAT): _float,
    **{(kind, data.INTEGER): _integer for kind in ("int", "step", "counter")},
    **{(kind, data.UNSIGNED): _unsigned for kind in ("int", "step", "counter")},
    ("float", data.INTEGER): _as_float(_integer),
    ("float", data.UNSIGNED): _as_float(_unsigned),
    ("string", data.VISIBLE): data.text,
    ("string", data.UNICODE): data.text,
    ("string", data.OCTETS): bytes.hex,
    ("string", data.UTC_TIME): lambda content: rfc3339(data.time_ns(content)) if len(content) == 8 else None,
}


def decode(kind: str, tag: int, content: bytes) -> Any:
    """Return an element's value for a tag's `type`, or None if it has none."""
    convert = _CONVERTERS.get((kind, tag))
    return None if convert is None else convert(content)


def suggest_type(path: Path, leaf: DataType) -> str | None:
    """Return the `type` of a tag that reads an attribute, or None if none can."""
    if leaf.tag == data.BITS and leaf.size == 2:
        return "double"
    if leaf.tag == data.INTEGER and path[-1] in {"posVal", "actVal"}:
        return "step" if path[-1] == "posVal" else "counter"
    return next((kind for kind, tag in _CONVERTERS if tag == leaf.tag), None)


class Channel:
    """The state of one tag. Its paths start with the domain, the logical node and the constraint."""

    __slots__ = (
        "column", "constraint", "convert", "fault", "is_instantaneous", "is_single", "kind",
        "problem", "q", "q_path", "reference", "root", "t", "t_path", "value", "value_path",
    )  # fmt: skip

    def __init__(self, column: int, reference: Reference, kind: str, constraint: str | None) -> None:
        self.column: Final = column
        self.reference: Final = reference
        self.kind: Final = kind
        self.constraint: Final = constraint
        self.is_instantaneous: Final = not _INSTANTANEOUS.isdisjoint(reference.path)  # triggers no report
        self.root: tuple[Name, DataType] | None = None  # the variable that contains it, once resolved
        self.value_path: Path = ()
        self.q_path: Path = ()
        self.t_path: Path = ()
        self.convert: Callable[[bytes], Any] = bytes
        self.is_single = False
        self.value: Any = UNREAD  # None if it is unreadable
        self.q: bytes | None = b""  # empty if it is unreadable, and None if the object has none
        self.t = b""  # only while the report or response that had it is processed
        self.fault: Quality = MISSING  # the quality while it is not resolved
        self.problem = ""

    def fail(self, fault: Quality, problem: str) -> None:
        """Mark the channel as not resolved."""
        self.root, self.fault, self.problem = None, fault, f"{self.reference}: {problem}"

    def bind(self, name: Name, root: DataType, rest: Path) -> None:
        """Resolve the channel to the member `rest` of a variable, which must have it."""
        leaf = root.find(rest)
        assert leaf is not None
        convert = _CONVERTERS.get((self.kind, leaf.tag))
        if convert is None or (self.kind == "double" and leaf.size != 2):
            suggested = suggest_type(self.reference.path, leaf)
            advice = f"use type: {suggested}" if suggested else "name an attribute with a simple value"
            self.fail(q.BAD | q.CONFIG_FAULT, f"found {leaf.name}, expected {self.kind}: {advice}")
            return
        prefix = path_of(name)

        def nearest(sibling: str, tag: int) -> Path:
            paths = [(*rest[:depth], sibling) for depth in reversed(range(len(rest)))]
            return next(((*prefix, *p) for p in paths if (t := root.find(p)) and t.tag == tag), ())

        self.root, self.convert, self.problem = (name, root), convert, ""
        self.is_single = leaf.tag == data.FLOAT and leaf.size != 64
        self.value_path = (*prefix, *rest)
        self.q_path = () if rest[-1:] == ("q",) else nearest("q", data.BITS)
        time_name = "frTm" if rest[-1:] == ("frVal",) else "t"
        self.t_path = () if self.is_instantaneous else nearest(time_name, data.UTC_TIME)
        self.q = (self.q or b"") if self.q_path else None


def path_of(name: Name) -> Path:
    """Return the path of a variable, as channels have it."""
    return (name[0], *name[1].split("$"))


class Resolver:
    """Finds the channels' attributes in a relay. It reads types of data objects: a node's may be too big."""

    def __init__(self, client: Client) -> None:
        self._client: Final = client
        self._types: Final[dict[Name, DataType | str | None]] = {}  # a string is the relay's error

    async def resolve(self, channel: Channel) -> None:
        """Bind a channel, or record why that is impossible. Raises `LinkError`."""
        reference, error = channel.reference, ""
        constraints = READABLE if _MEASURED.isdisjoint(reference.path) else ("MX", "ST", *READABLE[2:])
        for constraint in [channel.constraint] if channel.constraint else constraints:
            # Only a data object or a part of it with its own `q` will do, or a value could lose its quality.
            for depth in (1, 2):
                name, rest = reference.variable(constraint, depth), reference.path[depth:]
                root = await self._type_of(name)
                if isinstance(root, str):
                    error = root
                    if rest and isinstance(rest[0], str):
                        continue
                elif root is not None and root.find(rest) and (depth == 1 or root.find(("q",))):
                    channel.bind(name, root, rest)
                    return
                break
        if error:
            channel.fail(INVALID, f"cannot read its type: {error}")
        else:
            channel.fail(MISSING, "the relay has no such attribute")

    async def _type_of(self, name: Name) -> DataType | str | None:
        if name not in self._types:
            try:
                self._types[name] = await self._client.type_of(name)
            except ServiceError as error:
                self._types[name] = str(error)
        return self._types[name]
