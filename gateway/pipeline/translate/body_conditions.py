"""The directives that make a part of a document body conditional, or give it variables. See `body.py`."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple

from gateway.core.documents.document import ABSENT, ANY_NULL, NodeKind
from gateway.pipeline.translate.body_code import Code, call, code, function_of
from gateway.pipeline.translate.body_fields import FieldPath
from gateway.pipeline.translate.body_parts import CompiledPart, Needs, needs_of, unless_skipped
from gateway.pipeline.translate.body_scope import Scope
from gateway.pipeline.translate.steps import to_text

_TIME: Final = re.compile(
    r"(\d{4})(?:-?(\d\d)(?:-?(\d\d)(?:T?(\d\d)(?::?(\d\d)(?::?(\d\d)(?:\.\d+)?)?)?)?)?)?(Z|[+-]\d\d:?\d\d)?",
    re.ASCII,
)


class Condition(NamedTuple):
    """One entry of a `$when`: a field, and the texts that it may have."""

    field: CompiledPart
    fixed: frozenset[str]
    computed: Sequence[CompiledPart]  # further texts, from the document


def _if(part: CompiledPart, test: Code, needs: Needs) -> CompiledPart:
    return part.rendered_by(code("($ if $ else ABSENT)", part.expression, test), needs)


def if_allowed(part: CompiledPart, condition: Condition) -> CompiledPart:
    """Return a part that is written only if the condition holds."""
    field, fixed, computed = condition
    others = [function_of(other.expression) for other in computed]

    def is_allowed(actual: Any, scope: Scope) -> bool:
        texts = list(map(to_text, actual)) if isinstance(actual, list) else [to_text(actual)]
        return not fixed.isdisjoint(texts) or any(to_text(other.render(scope)) in texts for other in others)

    if computed:
        test = code("$($, scope)", is_allowed, unless_skipped(field))
    else:
        test = code(
            "(value in $ if type(value := $) is str or value is ABSENT else $(value, scope))",
            fixed | {ABSENT} if "" in fixed else fixed,
            unless_skipped(field),
            is_allowed,
        )
    may_be_absent = "" in fixed or computed
    return _if(part, test, needs_of([field, *computed, part]) if may_be_absent else field.needs)


def if_present(part: CompiledPart, field: CompiledPart) -> CompiledPart:
    """Return a part that is written only if the field has a value."""
    return _if(part, code("$ is not ABSENT", unless_skipped(field)), field.needs)


def if_null(part: CompiledPart, paths: Sequence[FieldPath], source: NodeKind) -> CompiledPart:
    """Return a part that is written only if one of the field paths has an explicit null."""

    def has_null(scope: Scope) -> bool:
        return any(source.value(node) is None for path in paths for node in path.find(scope.node))

    is_sparse = all(path.needs for path in paths)
    return _if(part, call(has_null), frozenset({ANY_NULL}) if is_sparse else None)


def if_later(part: CompiledPart, first: CompiledPart, second: CompiledPart) -> CompiledPart:
    """Return a part that is written only if the first time is later than the second."""
    test = code("$(to_text($), to_text($))", is_later, first.expression, second.expression)
    return _if(part, test, None)


def with_variables(part: CompiledPart, variables: Mapping[str, CompiledPart]) -> CompiledPart:
    """Return a part in which the variables are set, also for the shapes that it uses."""
    inner = function_of(part.expression)
    values = {name: function_of(value.expression) for name, value in variables.items()}

    def make(scope: Scope) -> Any:
        return inner.render(
            scope.with_variables({name: value.render(scope) for name, value in values.items()})
        )

    return part.rendered_by(call(make), None)


def is_later(first: str, second: str) -> bool:
    """Return whether both are times, in ISO 8601 or as YYYYMMDDHHMMSS, and the first is later.

    Unless both have an hour and a zone, only the parts of the date that both have are compared.
    """
    match, other = _TIME.fullmatch(first), _TIME.fullmatch(second)
    if match is None or other is None:
        return False
    instant, other_instant = _instant(match), _instant(other)
    if instant and other_instant:
        return instant > other_instant
    common = [number for number in (1, 2, 3) if match[number] and other[number]]
    return [match[number] for number in common] > [other[number] for number in common]


def _instant(time: re.Match[str]) -> datetime | None:
    year, month, day, hour, minute, second, zone = time.groups()
    if not hour or not zone:
        return None
    try:
        return datetime.fromisoformat(f"{year}-{month}-{day}T{hour}:{minute or '00'}:{second or '00'}{zone}")
    except ValueError:  # a leap second, for example; the dates are compared instead
        return None
