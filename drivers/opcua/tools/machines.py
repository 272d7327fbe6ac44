"""Detection of machines among a server's objects: objects of a non-standard type, and siblings with identical
variables.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping
from typing import Final, NamedTuple, TypeAlias

from drivers.opcua.client.addressing.variables import Browsed, Variable
from drivers.opcua.wire.values import NodeId

Path: TypeAlias = tuple[str, ...]
TAGS_MIN: Final = 2  # minimum number of variables that siblings must share to count as machines of one type


class Machine(NamedTuple):
    """An object identified as a machine, with the variables below it."""

    node: NodeId
    names: Path
    type: str  # the server's type name, or the common prefix of the siblings' names
    variables: list[Variable]


def find_machines(browsed: Browsed, types: Mapping[NodeId, str]) -> tuple[list[Machine], list[Variable]]:
    """Return the machines and the variables outside any machine.

    `types` holds the names of non-standard types.
    """
    below: dict[Path, list[Variable]] = defaultdict(list)
    for variable in browsed.variables:
        for length in range(1, len(variable.names)):
            below[variable.names[:length]].append(variable)
    kinds = {path: types.get(branch.type, "") for path, branch in browsed.objects.items()}
    alike = _infer_sibling_types(browsed, below, kinds)
    machines: dict[Path, Machine] = {}
    for path in sorted(browsed.objects, key=len):
        if not any(path[:length] in machines for length in range(1, len(path))):
            kind, variables = kinds[path] or alike.get(path, ""), below.get(path, [])
            if kind and variables and _has_unique_paths(variables):
                machines[path] = Machine(browsed.objects[path].node, path, kind, variables)
    others = [
        variable
        for variable in browsed.variables
        if not any(variable.names[:n] in machines for n in range(1, len(variable.names)))
    ]
    return [*machines.values()], others


def _infer_sibling_types(
    browsed: Browsed, below: Mapping[Path, list[Variable]], kinds: Mapping[Path, str]
) -> dict[Path, str]:
    """Return a type name for each untyped object that has siblings with the same variables, such as `press-1`
    and `press-2`.
    """
    groups: dict[tuple[Path, frozenset[Path]], list[Path]] = defaultdict(list)
    for path in browsed.objects:
        relative_paths = frozenset(variable.names[len(path) :] for variable in below.get(path, ()))
        if len(relative_paths) >= TAGS_MIN and not kinds[path]:
            groups[path[:-1], relative_paths].append(path)
    return {path: _common_name(paths) for paths in groups.values() if len(paths) > 1 for path in paths}


def _common_name(paths: list[Path]) -> str:
    """Return the common prefix of the objects' names, without trailing digits or punctuation."""
    first, *others = [path[-1] for path in paths]
    size = next((n for n in range(len(first), 0, -1) if all(name[:n] == first[:n] for name in others)), 0)
    return re.sub(r"[\W\d_]+$", "", first[:size]) or first


def _has_unique_paths(variables: list[Variable]) -> bool:
    """Return whether every variable has a unique browse path without an empty name."""
    return len({variable.names for variable in variables if all(variable.names)}) == len(variables)
