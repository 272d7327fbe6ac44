"""Parse the address of a value in a server: a NodeId, optionally with a namespace URI, or a browse path."""

from __future__ import annotations

import base64
import binascii
import re
import uuid
from collections.abc import Iterable
from typing import Annotated, Final, NamedTuple
from urllib.parse import unquote

from pydantic import PlainValidator, WithJsonSchema

from drivers.opcua.wire.values import Identifier
from gateway.config.parsing.scalars import format_value
from gateway.config.values import fault

EXPECTED: Final = "nsu=URI;s=NAME, ns=2;i=1234, i=2258, or a path such as /Press/Temperature"
_NAMESPACE: Final = re.compile(r"(?:nsu=(?P<uri>[^;]+);|ns=(?P<index>\d{1,5});)?")
_IDENTIFIER: Final = re.compile(r"(?P<type>[isgb]|s%)=(?P<id>.+)", re.DOTALL)
_NAMES: Final = re.compile(r"(?:&.|[^/&])+", re.DOTALL)


class NodeAddress(NamedTuple):
    """A node address from the configuration: either a NodeId, or a browse path relative to the device's
    `root`.
    """

    text: str
    uri: str | None = None  # namespace URI
    namespace: int = 0  # namespace index, used if there is no URI
    identifier: Identifier = 0
    path: tuple[str, ...] = ()

    def __str__(self) -> str:
        return self.text

    def canonical(self) -> str:
        """Return a text that is equal for all spellings of the address."""
        if self.path:
            return path_text(self.path)
        namespace = f"ns={self.namespace}" if self.uri is None else f"nsu={self.uri}"
        identifier = self.identifier
        if isinstance(identifier, bytes):
            return f"{namespace};b={base64.b64encode(identifier).decode()}"
        kind = "s" if isinstance(identifier, str) else "i" if isinstance(identifier, int) else "g"
        return f"{namespace};{kind}={identifier}"


class Location(NamedTuple):
    """Everything in the configuration that determines a tag's node."""

    address: NodeAddress
    root: NodeAddress | None = None
    discovered_at: NodeAddress | None = None  # takes precedence over `address`
    is_method: bool = False  # the path also selects the object on which it is called

    @property
    def has_path(self) -> bool:
        """Whether the node is found by browsing, so that a new program can give it another NodeId."""
        return bool(self.address.path or self.discovered_at)


def parse_address(text: str) -> NodeAddress:
    """Parse a NodeId or browse path.

    Raises ValueError. In a path, `&/` and `&&` escape `/` and `&` (Part 4, A.2).
    """
    if text.startswith("/"):
        return NodeAddress(text, path=parse_names(text))
    uri, namespace, rest = split_namespace(text)
    match = _IDENTIFIER.fullmatch(rest)
    if match is None:
        raise ValueError("not a NodeId")
    return NodeAddress(text, uri, namespace, _identifier(match["type"], match["id"]))


def parse_names(path: str) -> tuple[str, ...]:
    """Return the unescaped browse names of a path such as `/Press/Temperature`. Raises ValueError."""
    return tuple([re.sub("&(.)", r"\1", name, flags=re.DOTALL) for name in split_path(path)])


def split_path(path: str) -> list[str]:
    """Split a path into its browse names, keeping the `&` escapes. Raises ValueError."""
    if not path.startswith("/"):
        raise ValueError("the path does not start with /")
    names = _NAMES.findall(path)
    if not names or "/" + "/".join(names) != path:
        raise ValueError("the path contains an empty name")
    return names


def path_text(names: Iterable[str]) -> str:
    """Join browse names into a path, escaping special characters."""
    return "".join("/" + re.sub("([&/*?])", r"&\1", name) for name in names)


def has_wildcard(path: str) -> bool:
    """Return whether a path contains an unescaped `*`."""
    return "*" in re.sub("&.", "", path, flags=re.DOTALL)


def split_namespace(text: str) -> tuple[str | None, int, str]:
    """Split a NodeId string into its namespace URI (or None), its namespace index and the remaining text."""
    match = _NAMESPACE.match(text)
    assert match is not None  # the pattern also matches an empty string
    namespace = int(match["index"] or 0)
    if namespace > 0xFFFF:
        raise ValueError("the namespace index must be at most 65535")
    uri = match["uri"] and match["uri"].replace("%3B", ";").replace("%25", "%")  # Part 6, 5.1.12
    return uri, namespace, text[match.end() :]


def _identifier(kind: str, text: str) -> Identifier:
    if kind == "s":
        return text
    if kind == "s%":  # for names that a configuration cannot contain literally
        return unquote(text, errors="strict")
    if kind == "g":
        return uuid.UUID(text)
    if kind == "b":
        try:
            return base64.b64decode(text, validate=True)
        except binascii.Error as error:
            raise ValueError(f"invalid base64: {error}") from None
    if not text.isascii() or not text.isdigit() or int(text) > 0xFFFF_FFFF:
        raise ValueError("i= requires an integer from 0 to 4294967295")
    return int(text)


def _address(value: object) -> NodeAddress:
    if isinstance(value, NodeAddress):
        return value
    if not isinstance(value, str):
        raise fault(format_value(value), EXPECTED)
    try:
        return parse_address(value.strip())
    except ValueError as error:
        raise fault(f"{format_value(value)}: {error}", EXPECTED) from None


AddressField = Annotated[
    NodeAddress, PlainValidator(_address), WithJsonSchema({"type": "string", "minLength": 3})
]


def _path(value: object) -> NodeAddress:
    if isinstance(value, NodeAddress):
        return value
    try:
        return NodeAddress(str(value), path=parse_names(str(value)))
    except ValueError as error:
        raise fault(f"{format_value(value)}: {error}", "a path such as /Press/Temperature") from None


PathField = Annotated[NodeAddress, PlainValidator(_path), WithJsonSchema({"type": "string", "minLength": 2})]
