"""Checks of single values: fixed values, patterns, lengths and ranges. FHIR R4, "ElementDefinition"."""

from __future__ import annotations

import json
from typing import Any, Final

from drivers.fhir.definitions.structure import Element
from drivers.fhir.fhirpath.equality import compare
from drivers.fhir.fhirpath.errors import EvaluationError
from drivers.fhir.fhirpath.quantity import from_element
from drivers.fhir.fhirpath.temporal import Temporal
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.objects import Check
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


def length_check(element: Element, most: int) -> Check:
    """Return a check of a string's maximum length in characters."""

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        if len(value) > most:
            rule = rule_name(element, f"maxLength {most}")
            examination.report(path, f"{len(value)} characters", f"at most {most}", rule=rule)

    return check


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
