"""Functions that reduce a collection to one value. FHIRPath N1, "Aggregates", and release 3."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from decimal import Decimal
from functools import reduce
from typing import Any, Final

from drivers.fhir.fhirpath.closures import Compiled, Function, Invocation, Items
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.equality import compare
from drivers.fhir.fhirpath.errors import EvaluationError, UndecidableError
from drivers.fhir.fhirpath.model import system_value
from drivers.fhir.fhirpath.operators import add, divide


def _aggregate(call: Invocation) -> Compiled:
    run, step, spread = call.source.run, call.on_items(0).run, call.spread()
    start = call.at_call_site(1).run if len(call.arguments) > 1 else None

    def aggregate(this: Items, context: Context) -> Items:
        outer = context.total
        try:
            total: Items = start(this, context) if start else ()
            for item in spread(run(this, context), context):
                context.total = total
                total = step(item, context)
            return total
        finally:
            context.total = outer

    return Compiled(aggregate)


def _aggregate_function(calculate: Callable[[list[Any]], Any]) -> Function:
    def build(call: Invocation) -> Compiled:
        run = call.source.run

        def calculated(this: Items, context: Context) -> Items:
            values = [system_value(item) for item in run(this, context)]
            if calculate in {_sum, _average} and any(isinstance(value, str) for value in values):
                raise EvaluationError(f"found a string before {call.name}(), expected numbers or quantities")
            result = calculate(values) if values and None not in values else None
            return () if result is None else (result,)

        return Compiled(calculated, frozenset())

    return Function(build)


def _extreme(sign: int) -> Callable[[list[Any]], Any]:
    def choose(best: Any, item: Any) -> Any:
        order = compare(item, best)
        if order is None:
            raise UndecidableError("the order of these values is indeterminate")
        return item if order == sign else best

    return lambda items: reduce(choose, items)


def _sum(items: list[Any]) -> Any:
    return reduce(add, items)


def _average(items: list[Any]) -> Any:
    return divide(_sum(items), Decimal(len(items)))


FUNCTIONS: Final[Mapping[str, Function]] = {
    "aggregate": Function(_aggregate, 1, 2, is_iterating=True),
    "sum": _aggregate_function(_sum),
    "min": _aggregate_function(_extreme(-1)),
    "max": _aggregate_function(_extreme(1)),
    "avg": _aggregate_function(_average),
}
