"""Fast path that accepts ordinary primitive values in one call.

All other values go through the full checks.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from drivers.fhir.definitions.structure import Element
from drivers.fhir.definitions.value_sets import ValueSets
from drivers.fhir.validation.primitives import PRIMITIVES

_WITH_MORE_CHECKS: Final = frozenset({"canonical", "xhtml"})


def fast_check_for(value_sets: ValueSets, element: Element, code: str) -> Callable[[Any], object] | None:
    """Return a predicate that is true if a value is certainly valid, or None if more than its format and code
    must be checked.
    """
    if code not in PRIMITIVES or code in _WITH_MORE_CHECKS or element.max == 0 or element.slices:
        return None
    restrictions = (element.fixed, element.pattern, element.min_value, element.max_value, element.max_length)
    has_more = element.constraints or element.children or element.is_list or element.extensions
    if any(restriction is not None for restriction in restrictions) or has_more:
        return None
    if any(type_.profiles for type_ in element.types) or (element.binding and element.binding.additional):
        return None
    is_valid = PRIMITIVES[code].is_valid
    if code == "uri":
        return lambda value: is_valid(value) and value[:4] != "urn:"
    binding = element.binding
    if binding is None or (binding.strength not in {"required", "extensible"} and not binding.max_value_set):
        return is_valid
    value_set = value_sets.find(binding.value_set)
    if value_set is None or binding.max_value_set:
        return None
    codes = value_set.every_code
    return lambda value: type(value) is str and value in codes
