"""Turn a server's variable into a tag, for discovery, `gateway import` and "Find tags"."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple
from urllib.parse import quote

from drivers.opcua import structures
from drivers.opcua.client.addressing.address import path_text
from drivers.opcua.client.addressing.nodes import NAMESPACES
from drivers.opcua.client.addressing.variables import Source, Variable
from drivers.opcua.client.datatypes.type_finder import DATA_TYPE, VALUE_RANK, TypeFinder
from drivers.opcua.client.datatypes.values import REPLACEMENT, node_text, tag_type, uri_text
from drivers.opcua.native_types import native_name
from drivers.opcua.wire.values import (
    BuiltInType,
    DataValue,
    ExtensionObject,
    LocalizedText,
    NodeId,
    QualifiedName,
)
from gateway.config.resolve.discovered_tags import DISCOVERED_AT, DiscoveredPath
from gateway.core.errors import RemoteProtocolError

_BASE_DATA_TYPE: Final = NodeId(0, 24)
_NUMBER: Final = NodeId(0, 26)
_BROWSE_NAME: Final = 3
_DESCRIPTION: Final = 5


class VariableDetails(NamedTuple):
    """The namespaces, types and values that were read from a server for its variables and
    their properties.
    """

    uris: Sequence[str]  # namespace URIs
    types: dict[NodeId, str]  # tag type per variable; omits those whose type is unknown
    values: dict[NodeId, DataValue]
    default_type: str = "float"  # for variables that are not in `types`
    untyped: frozenset[NodeId] = frozenset()  # variables that allow any type, if the caller has checked that
    descriptions: Mapping[NodeId, str] = {}


async def read_details(source: Source, variables: Iterable[Variable]) -> VariableDetails:
    """Read the values, properties and types of these variables. Raises `GatewayError`."""
    listed = [*variables]
    (names,) = await source.read([NAMESPACES])
    nodes = [node for variable in listed for node in (variable.node, *variable.properties.values())]
    values = dict(zip(nodes, await source.read(nodes), strict=True))
    types: dict[NodeId, str] = {}
    for variable in listed:
        value = values[variable.node].value
        if value is not None and value.type:
            types[variable.node] = tag_type(value.type, is_array=value.is_array)
    empty = [variable.node for variable in listed if variable.node not in types]
    return VariableDetails(names.content or [], types | await _declared_types(source, empty), values)


async def _declared_types(source: Source, nodes: Sequence[NodeId]) -> dict[NodeId, str]:
    """Return the tag types that follow from DataType and ValueRank, for variables that currently have no
    value.
    """
    finder, tag_types = TypeFinder(source, {}), dict[NodeId, str]()
    data_types = await source.read(nodes, attribute=DATA_TYPE)
    ranks = await source.read(nodes, attribute=VALUE_RANK)
    for node, type_data, rank_data in zip(nodes, data_types, ranks, strict=True):
        data_type, rank = type_data.content, rank_data.content
        if not isinstance(data_type, NodeId):
            continue
        try:
            kind = await finder.resolve_encoding(data_type)
        except ValueError:
            continue  # the tag will report the error
        kind = kind if isinstance(kind, BuiltInType) else BuiltInType.EXTENSION_OBJECT
        if kind is not BuiltInType.VARIANT:
            tag_types[node] = tag_type(kind, is_array=isinstance(rank, int) and rank >= 0)
    return tag_types


async def with_abstract_types(source: Source, details: VariableDetails) -> VariableDetails:
    """Return `details` updated for variables with an abstract data type, whose next value may have a
    different type.
    """
    nodes, types, untyped = list(details.types), dict(details.types), set()
    for node, data in zip(nodes, await source.read(nodes, attribute=DATA_TYPE), strict=True):
        data_type = data.content
        if data_type == _NUMBER and types[node] == "int":
            types[node] = "float"
        elif data_type == _BASE_DATA_TYPE:
            untyped.add(node)
    return details._replace(types=types, untyped=frozenset(untyped))


async def with_descriptions(
    source: Source, details: VariableDetails, variables: Iterable[Variable]
) -> VariableDetails:
    """Return `details` with the variables' descriptions, except those that only repeat the name."""
    nodes, descriptions = [variable.node for variable in variables], {}
    names = await source.read(nodes, attribute=_BROWSE_NAME)
    for node, name, data in zip(nodes, names, await source.read(nodes, attribute=_DESCRIPTION), strict=True):
        text = data.content.text if isinstance(data.content, LocalizedText) else None
        if text and not (isinstance(name.content, QualifiedName) and name.content.name == text):
            descriptions[node] = _without_variables(" ".join(text.split()))[:250]
    return details._replace(descriptions=descriptions)


def tag_keys(variable: Variable, details: VariableDetails) -> dict[str, Any]:
    """Return the keys of a variable's tag, with its NodeId and its `DiscoveredPath`.

    `variable.names` must start at the device's `root`.
    """
    keys: dict[str, Any] = {"at": address_text(variable.node, details.uris)}
    if path := configured_path(variable.names):
        keys[DISCOVERED_AT] = DiscoveredPath(path, is_at_lasting=is_lasting(variable.node))
    kind = details.types.get(variable.node, details.default_type)
    if kind != "float":
        keys["type"] = kind
    for node in variable.properties.values():
        property_value = details.values[node].content
        if isinstance(property_value, ExtensionObject):
            with suppress(RemoteProtocolError):  # a malformed property only loses its own key
                property_value = structures.decode_extension(property_value)
        if isinstance(property_value, structures.EUInformation) and property_value.display_name.text:
            if REPLACEMENT not in property_value.display_name.text:
                keys["unit"] = _without_variables(property_value.display_name.text)[:32]
        elif isinstance(property_value, structures.Range) and kind in {"float", "int"}:
            if property_value.low < property_value.high and math.isfinite(
                property_value.high - property_value.low
            ):
                keys["range"] = [property_value.low, property_value.high]
        elif isinstance(property_value, list) and kind == "int":
            texts = [text.text or "" for text in property_value if isinstance(text, LocalizedText)]
            keys["enum"] = {number: _without_variables(text)[:128] for number, text in enumerate(texts)}
    return keys


def new_tag_keys(variable: Variable, details: VariableDetails, *, is_shared: bool = False) -> dict[str, Any]:
    """Return `tag_keys` as they are written to the configuration.

    A tag that `is_shared` by several machines has only its path. A lasting NodeId needs none, and a path
    would override a later edit of `at`. An ambiguous path could not be followed. Discovered tags do not get
    `native`, because it would change the data types of a running site.
    """
    keys, variant = tag_keys(variable, details), details.values[variable.node].value
    if is_shared:
        keys["at"] = keys.pop(DISCOVERED_AT).text
    elif DISCOVERED_AT in keys:
        keys[DISCOVERED_AT] = keys[DISCOVERED_AT].text
        if is_lasting(variable.node) or variable.is_ambiguous:
            del keys[DISCOVERED_AT]
    if description := details.descriptions.get(variable.node):
        keys["description"] = description
    if variant is not None and "type" in keys and variable.node not in details.untyped:
        return keys | ({"native": name} if (name := native_name(variant)) else {})
    return keys


def _without_variables(text: str) -> str:
    """Return a label that a configuration accepts."""
    return text.replace("${", "$ {")


def is_lasting(node: NodeId) -> bool:
    """Return whether a NodeId is a name. A new program can give any other kind to another node."""
    return isinstance(node.identifier, str)


def configured_path(names: Sequence[str]) -> str:
    """Format a browse path for the configuration. Return "" if a name is empty, which no path can express."""
    return path_text(names).replace("${", "$&{") if all(names) else ""  # a configuration rejects `${`


def address_text(node: NodeId, uris: Sequence[str]) -> str:
    """Format a NodeId for a tag's `at` key, using the namespace URI if it is known."""
    text = node_text(node._replace(namespace=0))
    if isinstance(node.identifier, str) and (text != text.rstrip() or "${" in text):
        # A configuration ignores spaces around an address, and rejects `${`.
        text = "s%=" + re.sub(r"[%$\s]", lambda match: quote(match[0]), node.identifier)
    if not node.namespace:
        return text
    if node.namespace >= len(uris) or "${" in uris[node.namespace]:
        return f"ns={node.namespace};{text}"
    return f"{uri_text(uris[node.namespace])};{text}"


def name_of_path(names: Iterable[str]) -> str:
    """Return a valid device or tag name derived from a path of browse names."""
    return re.sub(r"[^\w.\-]+", "_", ".".join(names)).strip("_.-") or "unnamed"
