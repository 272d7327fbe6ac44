"""The `sort()` function. FHIRPath release 3, "Filtering and Projection"."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cmp_to_key
from typing import Any, Final

from drivers.fhir.fhirpath.closures import Compiled, Function, Invocation, Items, single
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.equality import compare
from drivers.fhir.fhirpath.errors import UndecidableError
from drivers.fhir.fhirpath.syntax import Node, Sign, Variable

_KEYS_MAX: Final = 16


def _direction(key: Node) -> tuple[Node, int]:
    """Split a key into its expression and its direction. A leading minus sorts any type descending."""
    return (key.operand, -1) if isinstance(key, Sign) and key.operator == "-" else (key, 1)


def _sort(call: Invocation) -> Compiled:
    """Compile a stable sort. Items with an empty key come first in both directions."""
    run, spread = call.source.run, call.spread()
    keys = [_direction(key) for key in call.arguments or (Variable("$this"),)]
    selectors = [call.compile_on_items(node).run for node, _sign in keys]
    signs = [sign for _node, sign in keys]

    def sort(this: Items, context: Context) -> Items:
        def order(left: list[Any], right: list[Any]) -> int:
            context.timer.tick(1)
            for sign, first, second in zip(signs, left, right, strict=False):
                if first is None or second is None:
                    result: int | None = (second is None) - (first is None)
                elif isinstance(first, bool) and isinstance(second, bool):
                    result = sign * (first - second)
                else:
                    result = compare(first, second)
                    if result is None:
                        raise UndecidableError("the order of these values is indeterminate")
                    result *= sign
                if result:
                    return result
            return 0

        rows = [  # the keys, followed by the item
            [*(single(select(item, context)) for select in selectors), item[0]]
            for item in spread(run(this, context), context)
        ]
        return [row[-1] for row in sorted(rows, key=cmp_to_key(order))]

    return Compiled(sort, call.source.kinds)


FUNCTIONS: Final[Mapping[str, Function]] = {"sort": Function(_sort, 0, _KEYS_MAX, is_iterating=True)}
