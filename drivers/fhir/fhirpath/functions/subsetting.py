"""Functions that select from or combine collections. FHIRPath N1, "Subsetting" and "Combining"."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from drivers.fhir.fhirpath.closures import Compiled, Function, Invocation, Items, single
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.equality import distinct, equality_key, metered
from drivers.fhir.fhirpath.errors import EvaluationError
from drivers.fhir.fhirpath.limits import Timer


def _part(choose: Callable[[Items], Items]) -> Function:
    def build(call: Invocation) -> Compiled:
        run = call.source.run
        return Compiled(lambda this, context: choose(run(this, context)), call.source.kinds)

    return Function(build)


def _distinct(call: Invocation) -> Compiled:
    run = call.source.run
    return Compiled(lambda this, context: distinct(run(this, context), context.timer), call.source.kinds)


def _single(items: Items) -> Items:
    if len(items) > 1:
        raise EvaluationError(f"found {len(items)} items, expected one before single()")
    return items


def _count_function(choose: Callable[[Items, int], Items]) -> Function:
    def build(call: Invocation) -> Compiled:
        run, run_count = call.source.run, call.at_call_site(0).run

        def counted(this: Items, context: Context) -> Items:
            number = single(run_count(this, context))
            if not isinstance(number, int) or isinstance(number, bool):
                raise EvaluationError(f"the argument of {call.name}() is not an integer")
            return choose(run(this, context), max(0, number))

        return Compiled(counted, call.source.kinds)

    return Function(build, 1, 1)


def _combining_function(choose: Callable[[Items, Items, Timer], Items]) -> Function:
    def build(call: Invocation) -> Compiled:
        run, other = call.source, call.at_call_site(0)
        kinds = None if run.kinds is None or other.kinds is None else run.kinds | other.kinds

        def combined(this: Items, context: Context) -> Items:
            items, others = run.run(this, context), other.run(this, context)
            context.spend(len(others))  # this may run for each of many items, which makes the work quadratic
            return choose(items, others, context.timer)

        return Compiled(combined, kinds)

    return Function(build, 1, 2)


def _comparing_function(choose: Callable[[Items, frozenset[Any], Timer], Items]) -> Function:
    """Build a function that matches items against the keys of its argument.

    The keys are cached, because the argument is often the same across many evaluations.
    """

    def build(call: Invocation) -> Compiled:
        run, other = call.source.run, call.at_call_site(0).run

        def compared(this: Items, context: Context) -> Items:
            others = other(this, context)
            cached = context.constants.get(compared)
            if cached is None or cached[0] is not others:
                context.spend(len(others))
                keys = frozenset(map(equality_key, metered(others, context.timer)))
                cached = context.constants[compared] = (others, keys)
            return choose(run(this, context), cached[1], context.timer)

        return Compiled(compared, call.source.kinds)

    return Function(build, 1, 1)


def _intersect(items: Items, keys: frozenset[Any], timer: Timer) -> Items:
    return [item for item in metered(distinct(items, timer), timer) if equality_key(item) in keys]


def _exclude(items: Items, unwanted: frozenset[Any], timer: Timer) -> Items:
    return [item for item in metered(items, timer) if equality_key(item) not in unwanted]


def union(items: Items, others: Items, timer: Timer) -> Items:
    """Return the items of both collections without duplicates, as the `|` operator does."""
    return distinct([*items, *others], timer)


def _combine(items: Items, others: Items, _timer: Timer) -> list[Any]:
    return [*items, *others]


FUNCTIONS: Final[Mapping[str, Function]] = {
    "first": _part(lambda items: items[:1]),
    "last": _part(lambda items: items[-1:]),
    "tail": _part(lambda items: items[1:]),
    "single": _part(_single),
    "distinct": Function(_distinct),
    "skip": _count_function(lambda items, number: items[number:]),
    "take": _count_function(lambda items, number: items[:number]),
    "intersect": _comparing_function(_intersect),
    "exclude": _comparing_function(_exclude),
    "union": _combining_function(union),
    "combine": _combining_function(_combine),
}
