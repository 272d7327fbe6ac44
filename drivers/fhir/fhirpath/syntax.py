"""The syntax tree nodes that `parser.py` produces."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, TypeAlias

import msgspec


class Literal(msgspec.Struct, frozen=True):
    """A literal such as `true`, `5`, `4.10`, `'text'`, `@2026-01-31` or `4 days`.

    The value None means `{}`.
    """

    value: Any = None


class Variable(msgspec.Struct, frozen=True):
    """A variable such as `$this`, `$index`, `$total` or `%resource`. The name includes the `$` or `%`."""

    name: str


class Child(msgspec.Struct, frozen=True):
    """Access to a child element: `name` or `source.name`."""

    source: Node | None
    name: str


class Call(msgspec.Struct, frozen=True):
    """A function call: `name(…)` or `source.name(…)`."""

    source: Node | None
    name: str
    arguments: tuple[Node, ...] = ()


class Index(msgspec.Struct, frozen=True):
    """An index expression: `source[index]`."""

    source: Node
    index: Node


class Sign(msgspec.Struct, frozen=True):
    """A unary sign: `-operand` or `+operand`."""

    operator: str
    operand: Node


class Operation(msgspec.Struct, frozen=True):
    """A binary operation: `left operator right`."""

    operator: str
    left: Node
    right: Node


class Chain(msgspec.Struct, frozen=True):
    """Operands joined by one operator (`and`, `or` or `|`), as in `a and b and c`."""

    operator: str
    operands: tuple[Node, ...]


class TypeTest(msgspec.Struct, frozen=True):
    """A type test or cast: `operand is Type` or `operand as Type`."""

    operator: str
    operand: Node
    type_name: str


Node: TypeAlias = Literal | Variable | Child | Call | Index | Sign | Operation | Chain | TypeTest


def variable_names(node: Any) -> Iterator[str]:
    """Yield the name of each variable in a syntax tree."""
    if isinstance(node, Variable):
        yield node.name
    elif isinstance(node, tuple):
        for child in node:
            yield from variable_names(child)
    elif isinstance(node, msgspec.Struct) and not isinstance(node, Literal):
        for field in node.__struct_fields__:
            yield from variable_names(getattr(node, field))


def uses_input(node: Node) -> bool:
    """Return whether an operand of an expression is a path from its input, not from a variable or literal."""
    if isinstance(node, Child):
        return node.name[:1].islower() if node.source is None else uses_input(node.source)
    if isinstance(node, Call):
        if node.source is None and node.name in {"iif", "now", "timeOfDay", "today"}:
            return any(map(uses_input, node.arguments))
        return node.source is None or uses_input(node.source)
    if isinstance(node, Operation):
        return uses_input(node.left) or uses_input(node.right)
    if isinstance(node, Chain):
        return any(map(uses_input, node.operands))
    if isinstance(node, Sign | TypeTest):
        return uses_input(node.operand)
    return uses_input(node.source) if isinstance(node, Index) else node == Variable("$this")


def contains_variable(node: Any, name: str) -> bool:
    """Return whether the variable occurs anywhere in a syntax tree."""
    return name in variable_names(node)
