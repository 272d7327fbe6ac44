"""Checks for the invariants that definitions express in FHIRPath.

`COMMON_RULES`, `SHORTCUTS`: Python implementations of the invariants that apply to nearly every element. As
FHIRPath they took half the run time.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from drivers.fhir.definitions.structure import Constraint
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.errors import ExpressionError, UndecidableError
from drivers.fhir.fhirpath.expressions import compile_invariant
from drivers.fhir.fhirpath.temporal import Temporal
from drivers.fhir.validation.examination import Examination
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.objects import Check, has_sibling, sibling_of
from drivers.fhir.validation.scope import Scope

if TYPE_CHECKING:
    from drivers.fhir.validation.compiler import Compiler

_EARLIEST_YEAR: Final = 2025  # a device without a battery-backed clock starts long before this
_ERRATA: Final[Mapping[str, str]] = {
    "operator = 'exists' implies (answer is Boolean)": (  # que-7
        "operator = 'exists' implies (answer is boolean)"
    ),
    "enableWhen.count() > 2 implies enableBehavior.exists()": (  # que-12
        "enableWhen.count() > 1 implies enableBehavior.exists()"
    ),
    "($this as dateTime).toString().length() >= 8": (  # vs-1, us-core-1
        "($this is dateTime and hasValue()) implies toString().length() >= 8"
    ),
}
"""Corrections for R4 expressions that contradict the description of their invariant."""

Rule: TypeAlias = Callable[[Mapping[str, Any], Scope], bool]
"""A predicate for whether an object satisfies an invariant.

The types of its elements have already been checked.
"""


def invariant_check(compiler: Compiler, type_name: str, constraint: Constraint) -> Check:
    """Return the check of an invariant for values of a type, or of the element at a path such as
    Patient.contact.
    """
    key, is_warning, human = constraint.key, constraint.is_warning, constraint.human
    if not constraint.expression:
        return _unsupported_check(key, "it has no expression")
    common = COMMON_RULES.get(constraint.expression)
    if common is not None:

        def check_common(value: Any, path: ElementPath, examination: Examination) -> None:
            if not common(value, examination.scope):
                examination.report(path, f"a violation of {key}", human, rule=key, is_warning=is_warning)

        return check_common
    try:
        expression = _ERRATA.get(constraint.expression, constraint.expression)
        is_met = compile_invariant(compiler.definitions, type_name, expression)
    except ExpressionError as error:
        return _unsupported_check(key, _reason(str(error)))

    is_surely_met = SHORTCUTS.get(constraint.expression)

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        if is_surely_met is not None and is_surely_met(value):
            return
        context = get_context(compiler, examination)
        try:
            extras = None if type(value) is dict else sibling_of(path, examination)
            holds = is_met(value, context, extras if type(extras) is dict else None)
        except UndecidableError as error:
            examination.cannot_check(path, f"rule {key}", _reason(str(error)))
            return
        if is_met.flaw and (holds or is_warning):
            examination.cannot_check(path, f"rule {key}", _reason(is_met.flaw))
        elif not holds:
            expected = f"{human} (its expression: {is_met.flaw})" if is_met.flaw else human
            examination.report(path, f"a violation of {key}", expected, rule=key, is_warning=is_warning)

    return check


def valueless_check(invariants: Sequence[Check]) -> Check:
    """Return a check that applies invariants to the `_name` entry of a primitive element without a value."""

    def check(_extras: Any, path: ElementPath, examination: Examination) -> None:
        if not has_sibling(path, examination):
            for invariant in invariants:
                invariant(None, _value_path(path), examination)

    return check


def _value_path(path: ElementPath) -> ElementPath:
    """Return the path of the value that belongs to a `_name` entry."""
    parent, step = path
    if isinstance(step, str):
        return parent, step.removeprefix("_")
    return parent and _value_path(parent), step


def _unsupported_check(key: str, reason: str) -> Check:
    def check_nothing(_value: Any, path: ElementPath, examination: Examination) -> None:
        examination.cannot_check(path, f"rule {key}", reason)

    return check_nothing


def _reason(text: str) -> str:
    """Turn an evaluation error into the reason that follows "because" in a finding."""
    return f"it cannot be evaluated: {text.removeprefix('found ')}"


def current_time() -> Temporal | None:
    """Return the local time, or None if the clock has obviously not been set."""
    now = datetime.fromtimestamp(time.time(), UTC).astimezone()
    return Temporal.read(now.isoformat(timespec="milliseconds")) if now.year >= _EARLIEST_YEAR else None


def get_context(compiler: Compiler, examination: Examination) -> Context:
    """Return the FHIRPath context of the current resource, creating it on first use."""
    scope = examination.scope
    if scope.context is None:

        def conforms(value: Mapping[str, Any], profile: str) -> bool | None:
            return examination.validator.conforms(value, profile, examination)

        scope.context = Context(
            scope.resource,
            root=scope.container,
            resolve=scope.follow,
            is_member=compiler.value_sets.is_member,
            conforms=conforms,
            now=current_time,
            timer=examination.conformance.timer,
        )
    context: Context = scope.context
    return context


def _contains_once(resource: Mapping[str, Any], _scope: Scope) -> bool:
    return "contained" not in resource or not any(
        "contained" in contained for contained in _contained_resources(resource)
    )


def _contains_no_versions(resource: Mapping[str, Any], _scope: Scope) -> bool:
    return "contained" not in resource or not _has_meta(resource, {"versionId", "lastUpdated"})


def _contains_no_labels(resource: Mapping[str, Any], _scope: Scope) -> bool:
    return "contained" not in resource or not _has_meta(resource, {"security"})


def _contained_resources(resource: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    return (contained for contained in resource["contained"] if isinstance(contained, dict))


def _has_meta(resource: Mapping[str, Any], names: set[str]) -> bool:
    """Return whether the meta of any contained resource has one of these elements."""
    metas = (contained.get("meta") for contained in _contained_resources(resource))
    return any(isinstance(meta, dict) and not names.isdisjoint(meta) for meta in metas)


def _has_narrative(resource: Mapping[str, Any], scope: Scope) -> bool:
    """Return whether a resource has a narrative. Contained resources are exempt."""
    return "div" in resource.get("text", ()) or scope.container is not scope.resource


def _local_reference_resolves(reference: Mapping[str, Any], scope: Scope) -> bool:
    address = reference.get("reference")
    return address is None or address[:1] != "#" or address == "#" or address[1:] in scope.contained()


def _has_value_or_extensions(extension: Mapping[str, Any], _scope: Scope) -> bool:
    has_value = any(key.startswith(("value", "_value")) for key in extension)
    return has_value is not ("extension" in extension)


def _has_system_of_code(quantity: Mapping[str, Any], _scope: Scope) -> bool:
    return "code" not in quantity or "system" in quantity


COMMON_RULES: Final[Mapping[str, Rule]] = {
    "contained.contained.empty()": _contains_once,  # dom-2
    "contained.meta.versionId.empty() and contained.meta.lastUpdated.empty()": _contains_no_versions,  # dom-4
    "contained.meta.security.empty()": _contains_no_labels,  # dom-5
    "text.`div`.exists()": _has_narrative,  # dom-6
    "reference.startsWith('#').not() or (reference.substring(1).trace('url') in "
    "%rootResource.contained.id.trace('ids'))": _local_reference_resolves,  # ref-1
    "extension.exists() != value.exists()": _has_value_or_extensions,  # ext-1
    "code.empty() or system.exists()": _has_system_of_code,  # qty-3
}
"""The implementations, keyed by expression because a user's invariant may reuse a standard key."""


def _is_in_order(period: Mapping[str, Any]) -> bool:
    """Return whether a period is certainly in order.

    Two times in the same format can be compared as strings.
    """
    start, end = period.get("start"), period.get("end")
    if start is None or end is None:
        return "_start" not in period and "_end" not in period
    return len(start) == len(end) and start[19:] == end[19:] and start <= end


SHORTCUTS: Final[Mapping[str, Callable[[Mapping[str, Any]], bool]]] = {
    "start.hasValue().not() or end.hasValue().not() or (start <= end)": _is_in_order,  # per-1
}
"""Shortcuts for invariants. If one returns False, the expression itself is evaluated."""
