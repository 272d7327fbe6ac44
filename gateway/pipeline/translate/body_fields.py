"""The parts of a document body that follow a field path, to a value or to the nodes for a shape.

See `body.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

import msgspec

from gateway.core.documents.document import ABSENT, Absent, Leaf, SparseKind, own_node
from gateway.pipeline.translate.body_code import Code, Function, call, code, function_of
from gateway.pipeline.translate.body_parts import WEIGHT_CONTENT, WEIGHT_POINTER, CompiledPart, Needs
from gateway.pipeline.translate.body_scope import Render, Scope
from gateway.pipeline.translate.steps import NotScalarError, Step


class MissingPathError(ValueError):
    """An error at the field path `.` in a shape. The shape's caller adds the actual path."""


class FieldPath(NamedTuple):
    """A compiled field path."""

    text: str
    find: Callable[[Any], Sequence[Any]]
    needs: Needs = None

    @property
    def is_list(self) -> bool:
        """Whether it selects every item, instead of the first."""
        return "[*]" in self.text or "..]" in self.text


class Shape(NamedTuple):
    """A compiled shape."""

    name: str
    part: CompiledPart
    is_cached: bool = False  # see `_cached_text`
    uses_number: bool = False  # it has the placeholder {#}


def populated_inputs(kind: object) -> Callable[[Any], frozenset[str]]:
    """Return `SparseKind.populated`, or a substitute for a kind whose parts are never skipped."""
    return kind.populated if isinstance(kind, SparseKind) else lambda _node: frozenset()


def apply_steps(value: Leaf | Absent, steps: Sequence[Step], field_path: str) -> Any:
    """Apply conversion steps to a value. Raises ValueError prefixed with the field path."""
    result: Any = ABSENT if value is None or value == "" else value
    for step in steps:
        if result is ABSENT:
            return ABSENT
        try:
            result = step(result)
        except ValueError as error:
            raise ValueError(f"{field_path}: {error}") from None
    return result


def with_steps(value: Code, steps: Sequence[Step], field_path: str) -> Code:
    """Return an expression that applies the steps, if there are any, to the value of another."""
    return code("$($, $, $)", apply_steps, value, steps, field_path) if steps else value


def value_part(
    path: FieldPath, read: Callable[[Any], Leaf | Absent], steps: Sequence[Step], *, omits_containers: bool
) -> CompiledPart:
    """Return the value or values at a field path. `read` returns that of a node.

    An object or a list is an error, except with `omits_containers`.
    """
    text, find, needs = path
    key = (text,) if omits_containers else text

    def unreadable(error: ValueError) -> Absent:
        if omits_containers and isinstance(error, NotScalarError):
            return ABSENT
        raise (MissingPathError(error) if text == "." else ValueError(f"{text}: {error}")) from None

    def read_once(scope: Scope) -> Any:
        nodes = find(scope.node)
        try:
            value = read(nodes[0]) if nodes else ABSENT
        except ValueError as error:
            value = unreadable(error)
        value = scope.values[key] = ABSENT if value is None or value == "" else value
        return value

    def make_all(scope: Scope) -> Any:
        result = []
        for node in find(scope.node):
            try:
                value = read(node)
            except ValueError as error:
                value = unreadable(error)
            if (value := apply_steps(value, steps, text)) is not ABSENT:
                result.append(value)
        return result or ABSENT

    if path.is_list:
        return CompiledPart(call(make_all), WEIGHT_CONTENT, needs, is_many=True)
    value = code("(scope.values[$] if $ in scope.values else $(scope))", key, key, read_once)
    return CompiledPart(with_steps(value, steps, text), WEIGHT_CONTENT, needs)


def shape_part(
    path: FieldPath, shape: Shape, steps: Sequence[Step], populated: Callable[[Any], frozenset[str]]
) -> CompiledPart:
    """Return the result of a shape for the node or nodes at a field path."""
    text, find, needs = path
    expression, is_spliced = shape.part.expression, shape.part.is_many
    weight, is_many = max(shape.part.weight, WEIGHT_POINTER), path.is_list or is_spliced
    is_own_node = text == "." and find is own_node and not (is_many and steps)
    if shape.is_cached:
        expression = call(_cached_text(function_of(expression), is_own_node=is_own_node))
    expression = with_steps(expression, steps, shape.name if text == "." else text)
    if is_own_node:
        if shape.uses_number:
            expression = code(
                "$.render($(scope, number=1))", function_of(expression), msgspec.structs.replace
            )
        return CompiledPart(expression, weight, shape.part.needs, is_many)
    function = function_of(expression)

    def make(scope: Scope) -> Any:
        try:
            if is_many or (child := scope.children.get(text)) is None:
                nodes = find(scope.node)
                if len(nodes) != 1 or is_many:
                    return render_each(scope, nodes)
                child = scope.children[text] = scope.at(nodes[0], populated(nodes[0]), 1)
            return function.render(child)
        except MissingPathError as error:
            raise (error if text == "." else ValueError(f"{text}: {error}")) from None

    def render_each(scope: Scope, nodes: Sequence[Any]) -> Any:
        result: list[Any] = []
        for number, node in enumerate(nodes, 1):
            if (value := function.render(scope.at(node, populated(node), number))) is ABSENT:
                continue
            if not is_many:
                return value
            result += value if is_spliced else [value]
        return result or ABSENT

    return CompiledPart(call(make), weight, needs, is_many)


def _cached_text(shape: Function, *, is_own_node: bool) -> Render:
    """Cache a shape's string result per document node. Identifiers use the same strings many times.

    With `is_own_node`, the shape is applied to `.`, which is always number 1.
    """

    def cached(scope: Scope) -> Any:
        texts = scope.find_texts() if scope.texts is None else scope.texts
        key = shape if is_own_node or scope.number == 1 else (shape, scope.number)
        if key in texts:
            return texts[key]
        value = shape.render(scope)
        # objects and lists are not cached, since callers may modify them
        if value is ABSENT or isinstance(value, str):
            texts[key] = value
        return value

    return cached
