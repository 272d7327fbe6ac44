"""Checks for the invariants that definitions express in FHIRPath."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any, Final

from drivers.fhir.definitions.structure import Constraint
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.errors import ExpressionError, UndecidableError
from drivers.fhir.fhirpath.expressions import compile_invariant
from drivers.fhir.fhirpath.temporal import Temporal
from drivers.fhir.validation.common_rules import COMMON_RULES, SHORTCUTS
from drivers.fhir.validation.examination import Examination
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.objects import Check, has_sibling, sibling_of
from gateway.aio.environment import current_environment
from gateway.core.clock import NS_PER_S

if TYPE_CHECKING:
    from drivers.fhir.validation.compiler import Compiler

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
    """Return the local time, or None if the clock is not synchronised."""
    clock = current_environment().clock
    now = datetime.fromtimestamp(clock.wall_ns() / NS_PER_S, UTC).astimezone()
    return Temporal.read(now.isoformat(timespec="milliseconds")) if clock.is_synchronised() else None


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
