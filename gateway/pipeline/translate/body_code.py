"""Builds the Python functions that render document bodies. See `body.py`.

Source text comes only from string literals of this package. Everything from a map is a constant that the
function is given, so it can never become code.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any, Final, LiteralString, NamedTuple

from gateway.core.documents.document import ABSENT
from gateway.pipeline.translate.body_scope import Render, Scope
from gateway.pipeline.translate.steps import to_text

_GAP: Final = "$"
_CALL: Final = "$(scope)"
_FUNCTION_CALL: Final = "$.render(scope)"
_INLINE_LENGTH: Final = 400  # a longer expression becomes a function, because Python limits their nesting


class Code(NamedTuple):
    """An expression or a line of Python, with a `$` for each of its constants.

    It may use `scope`, `ABSENT` and `to_text`. Any expression may overwrite the variable `value`.
    """

    text: str
    constants: tuple[Any, ...]


def code(template: LiteralString, *arguments: Any) -> Code:
    """Fill in each `$` of a template. `Code` is inserted as an expression, all else as a constant."""
    text, *rests = template.split(_GAP)
    constants: list[Any] = []
    for argument, rest in zip(arguments, rests, strict=True):
        if type(argument) is Code:
            if len(argument.text) > _INLINE_LENGTH:
                argument = function_of(argument).call
            text += argument.text + rest
            constants += argument.constants
        else:
            text += _GAP + rest
            constants.append(argument)
    return Code(text, tuple(constants))


def call(render: Render) -> Code:
    """Return the expression that calls an ordinary function with the scope."""
    return Code(_CALL, (render,))


class Function:
    """A function of a scope. It is compiled at its first call, since a document needs few of a map's."""

    __slots__ = ("_lines", "render")

    def __init__(self, lines: Callable[[], Iterable[Code]]) -> None:
        self._lines = lines
        self.render: Render = self._first_call

    @property
    def call(self) -> Code:
        """The expression that calls this function."""
        return Code(_FUNCTION_CALL, (self,))

    def _first_call(self, scope: Scope) -> Any:
        lines = list(self._lines())
        bind = _compile("\n  ".join([line.text for line in lines]))
        self.render = bind(*[constant for line in lines for constant in line.constants])
        return self.render(scope)


def function_of(expression: Code) -> Function:
    """Return a function that evaluates an expression."""
    if expression.text == _FUNCTION_CALL:
        called: Function = expression.constants[0]
        return called
    function = Function(lambda: [expression._replace(text=f"return {expression.text}")])
    if expression.text == _CALL:  # there is nothing to compile
        function.render = expression.constants[0]
    return function


@lru_cache(maxsize=1024)  # parts of the same form differ only in their constants
def _compile(body: str) -> Callable[..., Render]:
    """Return a function that takes the constants, and returns the function with this body."""
    names = [f"c{number}" for number in range(body.count(_GAP))]
    body = "".join(map(str.__add__, body.split(_GAP), [*names, ""]))
    space: dict[str, Any] = {"ABSENT": ABSENT, "to_text": to_text}
    source = f"def bind({', '.join(names)}):\n def render(scope):\n  {body}\n return render"
    exec(source, space)  # noqa: S102 - it contains no text from a map
    bind: Callable[..., Render] = space["bind"]
    return bind
