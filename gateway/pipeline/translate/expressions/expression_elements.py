"""Elements of arrays in expressions: `temperatures[3]` and `grid[1][2]`."""

from __future__ import annotations

import ast
import math
from collections.abc import Mapping
from typing import Any, Final

from gateway.core.values.raw_conversion import ValueForm

ELEMENT_FUNCTION: Final = "_element"
_CLASSES: Final = {"bool": (bool,), "int": (int,), "float": (int, float), "string": (str,)}


def element(array: Any, type_name: str, *indexes: int) -> Any:
    """Return an element. Raises `ValueError` if it is missing, invalid or of another type."""
    for index in indexes:
        array = array[index] if array.__class__ is list and index < len(array) else None
    if array.__class__ not in _CLASSES[type_name] or (array.__class__ is float and not math.isfinite(array)):
        raise ValueError("the element has no value")
    return array


def split_subscript(node: ast.expr) -> tuple[ast.expr, list[ast.expr]]:
    """Return the array and the indexes of `a[1][2]` or `a[1, 2]`."""
    indexes: list[ast.expr] = []
    while isinstance(node, ast.Subscript):
        indexes[:0] = node.slice.elts if isinstance(node.slice, ast.Tuple) else [node.slice]
        node = node.value
    return node, indexes


class ElementCalls(ast.NodeTransformer):
    """Replaces the subscripts in a validated tree with calls of `element`."""

    def __init__(self, arrays: Mapping[str, ValueForm]) -> None:
        self._arrays: Final = arrays

    def visit_Subscript(self, node: ast.Subscript) -> ast.Call:
        """Return the call for one element."""
        array, indexes = split_subscript(node)
        assert isinstance(array, ast.Name)
        arguments = [array, ast.Constant(self._arrays[array.id].type.value), *indexes]
        call = ast.Call(ast.Name(ELEMENT_FUNCTION, ast.Load()), arguments, [])
        return ast.fix_missing_locations(ast.copy_location(call, node))
