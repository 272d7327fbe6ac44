"""Decides from its outermost operation whether an expression is true or false."""

from __future__ import annotations

import ast
import functools
import re
import warnings
from collections.abc import Sequence
from typing import Final

from gateway.core.expression_tokens import RESERVED_WORDS, TOKEN

_BOOLEAN_FUNCTIONS: Final = frozenset({"all", "any", "bit", "bool", "good", "vote"})


@functools.lru_cache(maxsize=4096)
def is_boolean(expr: str) -> bool | str:
    """Return whether an expression is true or false, or else the name of the tag whose type it has."""
    names: list[str] = []

    def placeholder(match: re.Match[str]) -> str:
        if match["pattern"]:
            return f"{match['over']}0"
        name = match["of"] or match["tag"] or match["name"]
        if name is None or match[0] in RESERVED_WORDS or expr[match.end() :].lstrip().startswith("("):
            return match[0]
        names.append(name)
        return f"_{len(names) - 1}"

    try:
        with warnings.catch_warnings(action="ignore"):
            tree = ast.parse(TOKEN.sub(placeholder, expr).replace("\n", " ").strip(), mode="eval").body
    except (SyntaxError, ValueError, RecursionError, MemoryError):  # the compiler reports it
        return False
    return _is_boolean(tree, names)


def _is_boolean(tree: ast.expr, names: Sequence[str]) -> bool | str:
    tags = {f"_{index}": name for index, name in enumerate(names)}
    alike = [tree]  # in a valid expression, either all of these are booleans or none is
    while alike:
        match alike.pop():
            case ast.Compare() | ast.BoolOp() | ast.UnaryOp(op=ast.Not()) | ast.Constant(value=bool()):
                return True
            case ast.Call(func=ast.Name(id=function)) if function in _BOOLEAN_FUNCTIONS:
                return True
            case ast.Name(id="prev"):  # it has the type of the result
                continue
            case ast.Name(id=name):
                return tags.get(name, False)
            case ast.Subscript(value=array):
                alike.append(array)
            case (
                ast.IfExp(body=first, orelse=second)
                | ast.BinOp(left=first, op=ast.BitAnd() | ast.BitOr() | ast.BitXor(), right=second)
                | ast.Call(func=ast.Name(id="fallback"), args=[first, second])
            ):
                alike += second, first
            case _:
                return False
    return False
