"""The compiled parts of document bodies, and the objects, lists and strings made of them. See `body.py`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, LiteralString, NamedTuple, TypeAlias

from gateway.core.documents.document import ABSENT
from gateway.pipeline.translate.body_code import Code, Function, code
from gateway.pipeline.translate.body_scope import Scope

WEIGHT_CONSTANT, WEIGHT_POINTER, WEIGHT_CONTENT = range(3)
"""Weights for how much a body part depends on the document.

CONSTANT does not, POINTER only refers to a node of the document, and CONTENT carries its content. An object
or list is written only if one of its highest-weight parts is present.
"""

Needs: TypeAlias = frozenset[str] | None
"""The inputs of a part (see `SparseKind`), or None if the part must always be rendered.

If none of them is populated, rendering would give `ABSENT` and have no other effect, such as an error or a
warning. The part is then skipped, with all that it contains.
"""


class CompiledPart(NamedTuple):
    """One compiled part of a body."""

    expression: Code  # its value, or `ABSENT` to omit it
    weight: int
    needs: Needs = None
    is_many: bool = False  # renders a list whose items are spliced into the enclosing list
    literal: Any = ABSENT  # its value, if it has no placeholder or condition

    def rendered_by(self, expression: Code, needs: Needs) -> CompiledPart:
        """Return a part that stands for this one, with an expression that wraps its own."""
        return CompiledPart(expression, self.weight, needs, self.is_many)


NOTHING: Final = CompiledPart(code("ABSENT"), WEIGHT_CONTENT)
"""The stand-in for a part that has errors."""


def needs_of(parts: Iterable[CompiledPart]) -> Needs:
    """Return the needs of a part that can be skipped if all of `parts` can."""
    inputs: set[str] = set()
    for part in parts:
        if part.needs is None:
            return None
        inputs |= part.needs
    return frozenset(inputs)


def _weight_of(parts: Iterable[CompiledPart]) -> int:
    return max([part.weight for part in parts], default=WEIGHT_CONSTANT)


def _unless_absent(part: CompiledPart, result: LiteralString, *arguments: Any) -> Code:
    """Return an expression that renders a part, and computes a result from its `value` if it has one."""
    return code("(ABSENT if (value := $) is ABSENT else " + result + ")", part.expression, *arguments)


def unless_skipped(part: CompiledPart) -> Code:
    """Return an expression that renders a part, or is `ABSENT` if the part can be skipped."""
    if part.needs is None:
        return part.expression
    return code("($ if $ else ABSENT)", part.expression, _is_needed(part.needs))


def _is_needed(needs: frozenset[str]) -> Code:
    if len(needs) == 1:
        return code("$ in scope.populated", *needs)
    return code("not $.isdisjoint(scope.populated)", needs)


def _if_present(part: CompiledPart, statement: LiteralString, *arguments: Any) -> Code:
    """Return a line that renders a part, unless it can be skipped, and runs a statement with its `value`."""
    then = "(value := $) is not ABSENT: " + statement
    if part.needs is None:
        return code("if " + then, part.expression, *arguments)
    return code("if $ and " + then, _is_needed(part.needs), part.expression, *arguments)


def _if_present_append(part: CompiledPart, more: LiteralString = "") -> Code:
    return _if_present(part, ("result += value" if part.is_many else "result.append(value)") + more)


def _note_found(part: CompiledPart, weight: int) -> LiteralString:
    return "; is_found = True" if part.weight == weight else ""


def literal_part(value: Any) -> CompiledPart:
    """Return a part that is always this string, number or boolean."""
    return CompiledPart(code("$", value), WEIGHT_CONSTANT, literal=value)


def object_part(parts: Sequence[tuple[str, CompiledPart]]) -> CompiledPart:
    """Return an object with the keys whose parts are present."""
    variable = [(key, part) for key, part in parts if part.literal is ABSENT]
    weight, needs = _weight_and_needs([part for _, part in variable])
    template = {key: part.literal for key, part in parts}
    if weight and len(variable) == 1 and len(template) == len(parts):  # such as a code with its system
        key, part = variable[0]
        return CompiledPart(_unless_absent(part, "{**$, $: value}", template, key), weight, needs)

    def lines() -> Iterator[Code]:
        yield code("result = {}; is_found = False")
        for key, part in parts:
            if part.literal is ABSENT:
                yield _if_present(part, "result[$] = value" + _note_found(part, weight), key)
            else:
                yield code("result[$] = $" + _note_found(part, weight), key, part.literal)
        yield code("return result if is_found else ABSENT")

    literal = template if parts and not variable else ABSENT
    return CompiledPart(Function(lines).call, weight, needs, literal=literal)


def list_part(parts: Sequence[CompiledPart]) -> CompiledPart:
    """Return a list of the parts that are present."""
    variable = [part for part in parts if part.literal is ABSENT]
    weight, needs = _weight_and_needs(variable)
    if variable and len(parts) == 1:
        only = parts[0]
        return CompiledPart(
            only.expression if only.is_many else _unless_absent(only, "[value]"), weight, needs
        )

    def lines() -> Iterator[Code]:
        yield code("result = []; is_found = False")
        for part in parts:
            yield _if_present_append(part, _note_found(part, weight))
        yield code("return result if is_found else ABSENT")

    literal = [part.literal for part in parts] if parts and not variable else ABSENT
    return CompiledPart(Function(lines).call, weight, needs, literal=literal)


def _weight_and_needs(variable: Sequence[CompiledPart]) -> tuple[int, Needs]:
    """Return the weight and needs of an object or list, from those of its parts that are not literal."""
    weight = _weight_of(variable)
    return weight, needs_of(variable) if weight else None


def merged_part(included: CompiledPart, rest: CompiledPart) -> CompiledPart:
    """Return an object with the keys of both parts. Lists are joined; otherwise `rest` takes precedence."""

    def merge(value: Any, merged: Any) -> Any:
        if not isinstance(value, dict):
            return merged if rest.weight else ABSENT
        if merged is ABSENT:
            return value
        for key, item in value.items():
            before = merged.get(key, [])
            if isinstance(item, list) and isinstance(before, list):
                merged[key] = before + item
            else:
                merged.setdefault(key, item)
        return merged

    needs = included.needs if rest.literal is not ABSENT else needs_of([included, rest])
    expression = code("$($, $)", merge, included.expression, rest.expression)
    return CompiledPart(expression, _weight_of([included, rest]), needs)


def first_part(parts: Sequence[CompiledPart]) -> CompiledPart:
    """Return the first value that is present."""

    def lines() -> Iterator[Code]:
        for part in parts:
            yield _if_present(part, "return value[0]" if part.is_many else "return value")
        yield code("return ABSENT")

    return CompiledPart(Function(lines).call, _weight_of(parts), needs_of(parts))


def joined_part(parts: Sequence[CompiledPart], between: str) -> CompiledPart:
    """Return the texts of the parts that are present, joined with `between`."""

    def lines() -> Iterator[Code]:
        yield code("result = []")
        for part in parts:
            yield _if_present_append(part)
        yield code("return $.join(map(to_text, result)) if result else ABSENT", between)

    return CompiledPart(Function(lines).call, WEIGHT_CONTENT, needs_of(parts))


def text_part(parts: Sequence[CompiledPart], optional: Sequence[bool], fixed: Sequence[str]) -> CompiledPart:
    """Return a string with `parts` between the `fixed` texts. Only the optional parts may be absent."""

    def lines() -> Iterator[Code]:
        yield code("result = $", fixed[0])
        for part, is_optional, literal in zip(parts, optional, fixed[1:], strict=True):
            yield _if_present(part, "result += value if type(value) is str else to_text(value)")
            if not is_optional:
                yield code("else: return ABSENT")
            if literal:
                yield code("result += $", literal)
        yield code("return result")

    needs = None if all(optional) else needs_of(parts[: optional.index(False) + 1])
    return CompiledPart(Function(lines).call, _weight_of(parts), needs)


def uuid_part(text: CompiledPart, derive: Callable[[Any, Scope], str], weight: int) -> CompiledPart:
    """Return the UUID that one of the `UUID_DIRECTIVES` derives from a text."""
    return CompiledPart(_unless_absent(text, "$(value, scope)", derive), weight, text.needs)
