"""Checks of single values: fixed values, patterns, lengths and ranges. FHIR R4, "ElementDefinition"."""

from __future__ import annotations

import json
from functools import partial
from typing import Any, Final

from drivers.fhir.definitions.reduction import MIN_LENGTH, MUST_HAVE_VALUE, REGEX, VALUE_ALTERNATIVES
from drivers.fhir.definitions.structure import Element
from drivers.fhir.fhirpath.equality import compare
from drivers.fhir.fhirpath.errors import EvaluationError
from drivers.fhir.fhirpath.patterns import is_full_match
from drivers.fhir.fhirpath.quantity import from_element
from drivers.fhir.fhirpath.temporal import Temporal
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.objects import Check, has_sibling
from drivers.fhir.validation.primitives import PRIMITIVES
from drivers.fhir.validation.rules import rule_name
from gateway.core.formatting import truncate

_URNS: Final = {"urn:uuid:": "uuid", "urn:oid:": "oid"}


def matches_pattern(pattern: Any, value: Any) -> bool:
    """Return whether a value contains everything in the pattern.

    Each list item of the pattern may match any item of the value.
    """
    if isinstance(pattern, dict):
        return isinstance(value, dict) and all(
            name in value and matches_pattern(subpattern, value[name]) for name, subpattern in pattern.items()
        )
    if isinstance(pattern, list):
        return isinstance(value, list) and all(
            any(matches_pattern(subpattern, item) for item in value) for subpattern in pattern
        )
    return type(value) is not bool and pattern == value if type(pattern) is not bool else pattern is value


def fixed_check(element: Element) -> Check:
    """Return a check that a value equals the element's fixed value."""
    fixed = element.fixed
    expected = _format_json(fixed)

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        if value != fixed:
            examination.report(path, _format_json(value), expected, rule=rule_name(element, "fixed value"))

    return check


def pattern_check(element: Element) -> Check:
    """Return a check that a value matches the element's pattern."""
    pattern = element.pattern
    expected = _format_json(pattern)

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        if not matches_pattern(pattern, value):
            rule = rule_name(element, "pattern")
            examination.report(path, _format_json(value), f"at least {expected}", rule=rule)

    return check


def text_checks(element: Element) -> list[Check]:
    """Return the checks of a primitive value's length in characters, and of its regular expressions."""
    checks: list[Check] = []
    for part in (element, element.children.get("value")):
        if part is None:
            continue
        if part.max_length is not None:
            checks.append(partial(_check_length, part, "maxLength", part.max_length))
        checks += [partial(_check_length, part, "minLength", n) for n in part.extensions.get(MIN_LENGTH, ())]
        checks += [partial(_check_regex, part, pattern) for pattern in part.extensions.get(REGEX, ())]
    return checks


def _as_text(value: Any) -> str:
    return value if isinstance(value, str) else str(value).lower()


def _check_length(
    element: Element, name: str, limit: Any, value: Any, path: ElementPath, examination: Examination
) -> None:
    length, is_maximum = len(_as_text(value)), name == "maxLength"
    if type(limit) is not int:
        examination.cannot_check(path, rule_name(element, name), "its value is not an integer")
    elif length > limit if is_maximum else length < limit:
        expected, rule = f"at {'most' if is_maximum else 'least'} {limit}", f"{name} {limit}"
        examination.report(path, f"{length} characters", expected, rule=rule_name(element, rule))


def _check_regex(
    element: Element, pattern: Any, value: Any, path: ElementPath, examination: Examination
) -> None:
    rule = rule_name(element, "regex")
    try:
        is_match = is_full_match(_as_text(value), str(pattern))
    except EvaluationError as error:
        examination.cannot_check(path, rule, f"it is an {error}")
        return
    if not is_match:
        examination.report(path, format_value(value), f"a value that matches {pattern}", rule=rule)


def missing_value_check(element: Element) -> list[Check]:
    """Return the check, if any, for the `_name` entry of a primitive element that has no value."""
    inner = element.children.get("value")
    is_required = True in element.extensions.get(MUST_HAVE_VALUE, ()) or bool(inner and inner.min)
    alternatives = element.extensions.get(VALUE_ALTERNATIVES, ())
    if not is_required and not alternatives:
        return []

    def check(extras: Any, path: ElementPath, examination: Examination) -> None:
        if has_sibling(path, examination):
            return
        if is_required:
            examination.report(path, "only extensions", "a value", rule=rule_name(element, "mustHaveValue"))
        elif not any(extension.get("url") in alternatives for extension in extras.get("extension", ())):
            expected = f"a value, or the extension {' or '.join(map(str, alternatives))}"
            examination.report(path, "no value", expected, rule=rule_name(element, "valueAlternatives"))

    return [check]


def range_check(element: Element) -> Check:
    """Return a check of the minimum and maximum of numbers, quantities, dates and times."""
    bounds = [
        (rule_name(element, name), limit, sign, _comparable(limit))
        for name, limit, sign in (("minValue", element.min_value, -1), ("maxValue", element.max_value, 1))
        if limit is not None
    ]

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        for rule, limit, sign, bound in bounds:
            try:
                order = compare(_comparable(value), bound)
            except EvaluationError:
                order = None
            if order is None:
                examination.cannot_check(path, rule, "the units or precision prevent a comparison")
            elif order == sign:
                expected = f"at least {_format_json(limit)}" if sign < 0 else f"at most {_format_json(limit)}"
                examination.report(path, _format_json(value), expected, rule=rule)

    return check


def _comparable(value: Any) -> Any:
    """Convert a JSON value to the form that FHIRPath compares."""
    if isinstance(value, dict):
        return from_element(value)
    return (Temporal.read(value) or value) if isinstance(value, str) else value


def _format_json(value: Any) -> str:
    """Format a value for a message.

    Objects are shown as JSON, because the difference would be hard to find otherwise.
    """
    if not isinstance(value, dict | list):
        return format_value(value)
    text = json.dumps(value, ensure_ascii=False, default=str)
    return truncate(text, 200)


def check_uri(value: Any, path: ElementPath, examination: Examination) -> None:
    """Warn about a malformed urn:uuid or urn:oid.

    This is not an error because official examples have them.
    """
    if value.startswith("urn:"):
        for start, name in _URNS.items():
            if value.startswith(start) and not PRIMITIVES[name].is_valid(value):
                expected, rule = PRIMITIVES[name].expected, f"type {name}"
                examination.report(path, format_value(value), expected, rule=rule, is_warning=True)


def check_canonical(value: Any, path: ElementPath, examination: Examination) -> None:
    """Check that a canonical is an absolute URL or a local reference.

    FHIR R4, "References", "Canonical URLs".
    """
    if ":" not in value and not value.startswith("#"):
        expected = "an absolute URL: http://…"
        examination.report(path, format_value(value), expected, rule="type canonical", is_warning=True)
