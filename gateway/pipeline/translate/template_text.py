"""Payload templates: a sandboxed subset of Jinja with bounded run time and output size.

The allowed constructs are on an allowlist, so the cost is bounded by the template's length times the number
of values in a batch. There are no nested loops, calls, assignments or arithmetic on strings. Templates read
only plain mappings.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Final

from gateway.pipeline.translate.payload import encode

if TYPE_CHECKING:
    from jinja2 import Environment, nodes

# Limit (Configuration): Characters in a payload template.
# Beyond: The configuration is rejected.
TEMPLATE_CHARACTERS_MAX: Final = 16_384
# Limit (Configuration): Characters that a payload template produces.
# Beyond: Rendering fails with an error.
OUTPUT_CHARACTERS_MAX: Final = 1_048_576
INTEGER_BITS_MAX: Final = 1024
NODES: Final = frozenset(
    {
        "Template", "Output", "TemplateData", "Const", "Name", "Getattr", "Getitem", "Filter", "Test",
        "Compare", "Operand", "And", "Or", "Not", "Add", "Sub", "Mul", "Div", "FloorDiv", "Mod", "Neg", "Pos",
        "CondExpr", "If", "For", "List", "Tuple",
    }
)  # fmt: skip
FILTERS: Final = (
    "abs", "capitalize", "default", "first", "float", "int", "join", "last", "length", "lower", "max", "min",
    "round", "string", "sum", "tojson", "trim", "upper",
)  # fmt: skip
TESTS: Final = (
    "defined", "undefined", "none", "number", "string", "boolean", "integer", "float", "eq", "ne", "lt", "le",
    "gt", "ge", "in", "even", "odd", "true", "false",
)  # fmt: skip
_ARITHMETIC: Final = frozenset({"+", "-", "*", "/", "//", "%"})
_LOOP_FIELDS: Final = frozenset({"index", "index0", "first", "last", "length"})


class TemplateError(ValueError):
    """A template is invalid or fails for some values. `line` counts from 1."""

    def __init__(self, found: str, expected: str, *, line: int = 0) -> None:
        self.found = found
        self.expected = expected
        self.line = line
        super().__init__(f"found {found}, expected {expected}")


def compile_text(text: str) -> Callable[[Mapping[str, Any]], bytes]:
    """Compile a template to a function that renders it from a mapping of variables.

    Both raise `TemplateError`.
    """
    from jinja2 import TemplateSyntaxError

    if len(text) > TEMPLATE_CHARACTERS_MAX:
        raise TemplateError(f"{len(text)} characters", f"at most {TEMPLATE_CHARACTERS_MAX}")
    environment = _environment()
    try:
        tree = environment.parse(text)
        _check(tree, is_in_loop=False)
        template = environment.from_string(tree)
    except TemplateSyntaxError as error:
        raise TemplateError(
            (error.message or "").rstrip("."), "valid template syntax", line=error.lineno
        ) from None
    except RecursionError:
        raise TemplateError("a template nested too deeply", "less nesting") from None

    def write(names: Mapping[str, Any]) -> bytes:
        chunks: list[str] = []
        length = 0
        try:
            for chunk in template.root_render_func(template.new_context(dict(names))):
                chunks.append(chunk)
                length += len(chunk)
                if length > OUTPUT_CHARACTERS_MAX:
                    raise TemplateError("too much output", f"at most {OUTPUT_CHARACTERS_MAX} characters")
            return "".join(chunks).encode()
        except TemplateError:
            raise
        except Exception as error:  # noqa: BLE001 - operators can raise anything for unsuitable values
            raise TemplateError(
                str(error) or type(error).__name__, "a template that can render all values"
            ) from None

    return write


def _check(node: nodes.Node, *, is_in_loop: bool) -> None:
    """Raise `TemplateError` if the tree uses a construct, filter or test that is not allowed."""
    kind = type(node).__name__
    if kind not in NODES:
        raise TemplateError(f"{kind.lower()} in a template", "values, filters, if and for", line=node.lineno)
    if kind == "Name" and getattr(node, "name", "") == "self":
        raise TemplateError("'self'", "a variable name", line=node.lineno)
    if kind == "For":
        if is_in_loop or getattr(node, "recursive", False):
            raise TemplateError("a nested loop", "no nested loops", line=node.lineno)
        is_in_loop = True
    for node_kind, allowed in (("Filter", FILTERS), ("Test", TESTS)):
        name = getattr(node, "name", "")
        if kind == node_kind and name not in allowed:
            raise TemplateError(
                f"the {node_kind.lower()} {name!r}", f"one of {', '.join(allowed)}", line=node.lineno
            )
    for child in node.iter_child_nodes():
        _check(child, is_in_loop=is_in_loop)


@functools.cache
def _environment() -> Environment:
    """Return the sandboxed environment. Jinja is imported only if a rule has a template."""
    from jinja2 import StrictUndefined
    from jinja2.runtime import LoopContext
    from jinja2.sandbox import ImmutableSandboxedEnvironment

    class Closed(ImmutableSandboxedEnvironment):
        """A sandbox that exposes only items of mappings and sequences and fields of `loop`, never other
        attributes.
        """

        intercepted_binops = _ARITHMETIC

        def getattr(self, obj: Any, attribute: str) -> Any:
            return self.getitem(obj, attribute)

        def getitem(self, obj: Any, argument: Any) -> Any:
            if isinstance(obj, LoopContext) and argument in _LOOP_FIELDS:
                return getattr(obj, argument)
            if isinstance(obj, dict) and isinstance(argument, str) and argument in obj:
                return obj[argument]
            if isinstance(obj, list | tuple) and type(argument) is int and -len(obj) <= argument < len(obj):
                return obj[argument]
            return self.undefined(obj=obj, name=argument)

        def call_binop(self, context: Any, operator: str, left: Any, right: Any) -> Any:
            if not isinstance(left, int | float) or not isinstance(right, int | float):
                raise TypeError(
                    f"{_type_name(left)} {operator} {_type_name(right)}: arithmetic requires numbers"
                )
            result = super().call_binop(context, operator, left, right)
            if isinstance(result, int) and result.bit_length() > INTEGER_BITS_MAX:
                raise OverflowError(f"an integer of {result.bit_length()} bits")
            return result

    environment = Closed(
        undefined=StrictUndefined, finalize=_finalize, autoescape=False, keep_trailing_newline=True
    )
    environment.filters = {name: environment.filters[name] for name in FILTERS} | {
        "tojson": _json,
        "join": _join,
    }
    environment.tests = {name: environment.tests[name] for name in TESTS}
    environment.globals.clear()
    return environment


def _finalize(value: Any) -> Any:
    """Format an output value as the `raw` format does. None becomes an empty string."""
    if value is None:
        return ""
    return _json(value) if isinstance(value, bool | float | bytes | list | tuple | dict) else value


def _json(value: Any) -> str:
    return encode(value).decode()


def _join(values: Iterable[Any], separator: str = "") -> str:
    texts = [str(_finalize(value)) for value in values]
    length = sum(map(len, texts)) + len(separator) * len(texts)
    if length > OUTPUT_CHARACTERS_MAX:
        raise OverflowError(f"a string of {length} characters")
    return separator.join(texts)


def _type_name(value: Any) -> str:
    return "none" if value is None else type(value).__name__
