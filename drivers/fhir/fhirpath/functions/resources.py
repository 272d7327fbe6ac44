"""Tree navigation functions, and the functions that FHIR adds to FHIRPath.

FHIR R4, "Additional functions".
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from drivers.fhir.fhirpath.closures import Compiled, Function, Invocation, Items, of_truth, single
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.errors import EvaluationError, UndecidableError
from drivers.fhir.fhirpath.model import TypedValue, Types, system_value
from drivers.fhir.fhirpath.narrative import is_narrative
from drivers.fhir.fhirpath.navigation import children, descendants
from drivers.fhir.fhirpath.targets import declared_type
from drivers.fhir.resource_types import RESOURCE_TYPES


def _children(call: Invocation) -> Compiled:
    run, types = call.source.run, call.types
    return Compiled(lambda this, context: children(types, run(this, context)))


def _descendants(call: Invocation) -> Compiled:
    run, types = call.source.run, call.types
    return Compiled(lambda this, context: descendants(types, run(this, context), context))


def _has_value(call: Invocation) -> Compiled:
    run = call.source.run

    def has_value(this: Items, context: Context) -> bool:
        items = run(this, context)
        if len(items) != 1:
            return False
        item = items[0]
        return type(item) is not TypedValue or (item.type.is_primitive and item.value is not None)

    return of_truth(has_value)


def _get_value(call: Invocation) -> Compiled:
    run = call.source.run

    def get_value(this: Items, context: Context) -> Items:
        items = run(this, context)
        value = system_value(items[0]) if len(items) == 1 else None
        return () if value is None or type(value) is TypedValue else (value,)

    return Compiled(get_value, frozenset())


def _resolve(call: Invocation) -> Compiled:
    """Compile `resolve()`. References that cannot be resolved are omitted."""
    return _resolver(call.types, call.source, lambda _reference: None)


def resolve_strictly(types: Types, source: Compiled, *, is_type_enough: bool = False) -> Compiled:
    """Compile `resolve()` for a rule. It raises `UndecidableError` if a target is outside the document.

    With `is_type_enough`, such a target is an empty resource of the type that its reference declares.
    """

    def substitute(reference: Any) -> Mapping[str, Any]:
        name = declared_type(reference) if is_type_enough else None
        if name not in RESOURCE_TYPES:
            raise UndecidableError("the referenced resource is neither contained nor in the same Bundle")
        return {"resourceType": name}

    return _resolver(types, source, substitute)


def _resolver(
    types: Types, source: Compiled, substitute: Callable[[Any], Mapping[str, Any] | None]
) -> Compiled:
    run = source.run
    any_resource = types.at("Resource")

    def resolve(this: Items, context: Context) -> Items:
        targets: list[Any] = []
        for item in run(this, context):
            value = item.value if type(item) is TypedValue else item
            reference = value.get("reference") if isinstance(value, dict) else value
            resource = context.resolve(value) if context.resolve else _find_contained(reference, context)
            if resource is None and not (isinstance(reference, str) and reference.startswith("#")):
                resource = substitute(value)
            if resource is not None:
                targets.append(TypedValue(types.actual(any_resource, resource), resource))
        return targets

    return Compiled(resolve)


def _find_contained(reference: Any, context: Context) -> Mapping[str, Any] | None:
    if not isinstance(reference, str) or not reference.startswith("#"):
        return None
    if reference == "#":
        return context.root
    contained = context.root.get("contained")
    candidates = contained if isinstance(contained, list) else ()
    return next(
        (
            candidate
            for candidate in candidates
            if isinstance(candidate, dict) and candidate.get("id") == reference[1:]
        ),
        None,
    )


def _member_of(call: Invocation) -> Compiled:
    run, value_set = call.source.run, call.at_call_site(0).run

    def member_of(this: Items, context: Context) -> bool | None:
        items, url = run(this, context), single(value_set(this, context))
        if not items or not isinstance(url, str):
            return None
        if len(items) > 1:
            raise EvaluationError(f"found {len(items)} items, expected one before memberOf()")
        item = items[0]
        result = context.is_member(url, item.value if type(item) is TypedValue else item)
        if result is None:
            raise UndecidableError(f"the codes of {url} are not available")
        return result

    return of_truth(member_of)


def _conforms_to(call: Invocation) -> Compiled:
    run, profile = call.source.run, call.at_call_site(0).run

    def conforms_to(this: Items, context: Context) -> bool | None:
        items, url = run(this, context), single(profile(this, context))
        if not items or not isinstance(url, str):
            return None
        if len(items) > 1 or type(items[0]) is not TypedValue:
            raise EvaluationError("expected one element or resource before conformsTo()")
        result = context.conforms(items[0].value, url)
        if result is None:
            raise UndecidableError(f"the profile {url} is not available")
        return result

    return of_truth(conforms_to)


def _html_checks(call: Invocation) -> Compiled:
    run = call.source.run

    def html_checks(this: Items, context: Context) -> bool:
        return all(_is_narrative(str(system_value(item)), context) for item in run(this, context))

    return of_truth(html_checks)


def _is_narrative(text: str, context: Context) -> bool:
    """Return whether a narrative is valid.

    The result is cached because two invariants check each narrative.
    """
    key = (is_narrative, text)
    if key not in context.constants:
        context.constants[key] = is_narrative(text)
    return bool(context.constants[key])


def _trace(call: Invocation) -> Compiled:
    """Compile `trace()`, which returns its input. It logs nothing, because the input may be patient data."""
    return call.source


FUNCTIONS: Final[Mapping[str, Function]] = {
    "children": Function(_children),
    "descendants": Function(_descendants),
    "hasValue": Function(_has_value),
    "getValue": Function(_get_value),
    "resolve": Function(_resolve),
    "memberOf": Function(_member_of, 1, 1),
    "conformsTo": Function(_conforms_to, 1, 1),
    "htmlChecks": Function(_html_checks),
    "trace": Function(_trace, 1, 2, is_iterating=True),
}
