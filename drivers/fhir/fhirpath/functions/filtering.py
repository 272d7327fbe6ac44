"""Functions that filter and project items.

FHIRPath N1, "Filtering and Projection"; `extension` is from FHIR.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from drivers.fhir.fhirpath.closures import Compiled, Function, Invocation, Items, Run, as_predicate, single
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.equality import equality_key, metered
from drivers.fhir.fhirpath.errors import ExpressionError
from drivers.fhir.fhirpath.limits import check_items
from drivers.fhir.fhirpath.model import TypedValue
from drivers.fhir.fhirpath.navigation import add_named
from drivers.fhir.fhirpath.syntax import Literal

_STEPS_PER_ROUND: Final = 10  # of repeat(), whose rounds cost more than their items


def _where(call: Invocation) -> Compiled:
    run, matches, spread = call.source.run, as_predicate(call.on_items(0)), call.spread()

    def where(this: Items, context: Context) -> Items:
        return [item[0] for item in spread(run(this, context), context) if matches(item, context)]

    return Compiled(where, call.source.kinds)


def _project(project: Run, items: Iterable[Items], context: Context) -> list[Any]:
    result: list[Any] = []
    for item in items:
        result += project(item, context)
        check_items(result)
    return result


def _select(call: Invocation) -> Compiled:
    run, projection, spread = call.source.run, call.on_items(0), call.spread()
    project = projection.run

    def select(this: Items, context: Context) -> Items:
        return _project(project, spread(run(this, context), context), context)

    return Compiled(select, projection.kinds)


def _repeat(*, is_distinct: bool) -> Function:
    def build(call: Invocation) -> Compiled:
        run, spread = call.source.run, call.spread()
        project = call.on_any(0).run

        def repeat(this: Items, context: Context) -> Items:
            result: list[Any] = []
            seen: set[Any] = set()
            waiting = run(this, context)
            while waiting:
                context.spend(len(waiting) + _STEPS_PER_ROUND)
                new = _project(project, spread(waiting, context), context)
                if is_distinct:
                    keys = {
                        equality_key(projected): projected
                        for projected in metered(reversed(new), context.timer)
                    }
                    new = [projected for key, projected in reversed(keys.items()) if key not in seen]
                    seen |= keys.keys()
                result += new
                waiting = new
            return result

        return Compiled(repeat)

    return Function(build, 1, 1, is_iterating=True)


def _extension(call: Invocation) -> Compiled:
    """Compile `extension('http://…')`, which is short for `extension.where(url = 'http://…')`."""
    run, run_url, types = call.source.run, call.at_call_site(0).run, call.types

    def extension(this: Items, context: Context) -> Items:
        url = single(run_url(this, context))
        if url is None:
            return ()
        extensions: list[Any] = []
        for item in run(this, context):
            if type(item) is TypedValue:
                add_named(types, extensions, item, "extension")
        return [candidate for candidate in extensions if candidate.value.get("url") == url]

    kind = call.types.find_by_name("Extension")
    return Compiled(extension, None if kind is None else frozenset({kind}))


def _define_variable(call: Invocation) -> Compiled:
    """Compile `defineVariable()`, which defines `%name` for the rest of the expression and returns its input.

    The variable's value is evaluated once, on the whole input collection.
    """
    name = call.arguments[0]
    if not isinstance(name, Literal) or not isinstance(name.value, str):
        raise ExpressionError("defineVariable() needs a string literal as the variable name")
    key, run = name.value, call.source.run
    value = call.on_items(1).run if len(call.arguments) > 1 else lambda this, _context: this

    def define(this: Items, context: Context) -> Items:
        items = run(this, context)
        context.variables[key] = tuple(value(items, context))
        context.spend(len(context.variables[key]))
        return items

    return Compiled(define, call.source.kinds)


FUNCTIONS: Final[Mapping[str, Function]] = {
    "where": Function(_where, 1, 1, is_iterating=True),
    "select": Function(_select, 1, 1, is_iterating=True),
    "repeat": _repeat(is_distinct=True),
    "repeatAll": _repeat(is_distinct=False),
    "defineVariable": Function(_define_variable, 1, 2),
    "extension": Function(_extension, 1, 1),
}
