"""Recognises the members of a structure and the elements of an array by their addresses.

A member's path continues that of its structure. So does its string NodeId on most controllers:
`"DB"."Recipe"."Speed"`, `MAIN.zones[2]`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import UNSET, UnsetType

from drivers.opcua.client.addressing.address import NodeAddress
from gateway.core.outputs import ANY, overlap, part_of, split_output
from gateway.core.point import Value

_NAME: Final = re.compile(r'"([^"]*)"|([^."\[\]]+)')
SCALAR: Final = "$"  # ends the output of a variable whose child nodes are not parts of its value


def member_outputs(
    addresses: Iterable[NodeAddress], root: NodeAddress | None, *, has_members: bool
) -> list[str]:
    """Return an output for each path and string NodeId, with one step for each name."""
    outputs = []
    end = () if has_members else (SCALAR,)
    for address in addresses:
        if address.path:
            start = "" if root is None or root.path else root.canonical()
            outputs.append(part_of(f"path {start}", *(root.path if root else ()), *address.path, *end))
        elif isinstance(address.identifier, str):
            # Only the server knows which URI an index stands for.
            namespace = (ANY, str(address.namespace)) if address.uri is None else (address.uri, ANY)
            names = [quoted or plain for quoted, plain in _NAME.findall(address.identifier)]
            outputs.append(part_of("name", *namespace, *names, *end))
    return outputs


def is_member(output: str, whole: str) -> bool:
    """Return whether an output of `OpcUaDevice.field_outputs` can be a member or element of another."""
    (address, namespace), (start, whole_namespace) = split_output(output), split_output(whole)
    separators = (".", "[") if namespace else ("/",)
    return address.startswith(tuple(start + mark for mark in separators)) and overlap(
        namespace, whole_namespace
    )


def member_value(outputs: Sequence[str], written_outputs: Sequence[str], value: Value) -> Value | UnsetType:
    """Return the part of a written value that belongs to a tag, or `UNSET` if there is none.

    For an element, that is the whole array, because the server's first index is unknown.
    """
    written = dict(map(split_output, written_outputs))
    for kind, steps in map(split_output, outputs):
        if kind in written:
            for name in steps[len(written[kind]) :]:
                if isinstance(value, dict):
                    if name not in value:
                        return UNSET
                    value = value[name]
                elif isinstance(value, list) and any(isinstance(element, dict) for element in value):
                    members = (element.get(steps[-2]) for element in value if isinstance(element, dict))
                    return [member for member in members if member is not None] or None
            break
    return value
