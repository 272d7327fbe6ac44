"""Checks codes against the value sets of their elements. FHIR R4, "Using Codes", "Binding Strengths"."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from drivers.fhir.definitions.code_forms import SYNTAX_CHECKS, UNITS
from drivers.fhir.definitions.structure import Binding
from drivers.fhir.definitions.value_sets import ValueSet, ValueSets, normalise_display
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.objects import Check

_UNITS_MAX: Final = 1000  # valid units that are cached
_UNIT_SIGNS: Final = str.maketrans({"\N{MICRO SIGN}": "u", "\N{GREEK SMALL LETTER MU}": "u", " ": None})
_CODES_SHOWN: Final = 12
_CODES: Final = frozenset({"code", "string", "uri", "url", "canonical"})
_CODED: Final = frozenset({"CodeableConcept", "Coding", "Quantity"})


def binding_check(value_sets: ValueSets, binding: Binding, type_name: str) -> list[Check]:
    """Return the checks for a binding.

    There are none if it is only a recommendation or does not apply to this type.
    """
    if type_name not in _CODED and type_name not in _CODES:
        return []
    checks = []
    if binding.strength in {"required", "extensible"}:
        rule = f"{binding.strength} binding {binding.value_set}"
        is_warning = binding.strength == "extensible"
        checks.append(_build_check(value_sets, binding.value_set, type_name, rule, is_warning=is_warning))
        if binding.strength == "required" and type_name in {"CodeableConcept", "Coding"}:
            checks.append(partial(_check_has_code, rule))
    if binding.max_value_set:
        rule = f"maxValueSet {binding.max_value_set}"
        checks.append(_build_check(value_sets, binding.max_value_set, type_name, rule, is_warning=False))
    for purpose, value_set, has_usage in map(msgspec.structs.astuple, binding.additional):
        if purpose not in {"required", "maximum", "extensible"}:
            continue
        rule = f"{'extensible' if purpose == 'extensible' else 'required'} additional binding {value_set}"
        checks.append(
            partial(_skip_conditional, value_set)
            if has_usage
            else _build_check(value_sets, value_set, type_name, rule, is_warning=purpose == "extensible")
        )
    return checks


def _skip_conditional(value_set: str, _value: Any, path: ElementPath, examination: Examination) -> None:
    examination.cannot_check(path, f"codes of {value_set}", "this binding applies only in certain contexts")


def _check_has_code(rule: str, value: Any, path: ElementPath, examination: Examination) -> None:
    """Check that a required binding has a code.

    Text alone is not enough, but an extension may explain a missing code.
    """
    codings = value.get("coding", (value,))
    if "extension" in value or any("code" in coding or "_code" in coding for coding in codings):
        return
    examination.report(path, "no code", "a code, because text alone is not sufficient here", rule=rule)


def _build_check(
    value_sets: ValueSets, canonical: str, type_name: str, rule: str, *, is_warning: bool
) -> Check:
    name = canonical.partition("|")[0].rpartition("/")[2]
    value_set = value_sets.find(canonical)
    if value_set is None:

        def check_nothing(_value: Any, path: ElementPath, examination: Examination) -> None:
            examination.cannot_check(
                path, f"codes of {canonical}", "this value set is unavailable or unreadable"
            )

        return check_nothing
    if type_name in _CODED:
        return _coded_check(value_sets, value_set, name, type_name, rule, is_warning=is_warning)
    codes = value_set.every_code

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        if value in codes:
            return
        is_member = value_set.contains(None, value)
        if is_member is None:
            _report_unavailable(value_sets, value_set.unknown, path, examination)
        elif not is_member:
            expected = _describe_expected(value_set, name, value, examination)
            examination.report(path, format_value(value), expected, rule=rule, is_warning=is_warning)

    return check


def _coded_check(
    value_sets: ValueSets, value_set: ValueSet, name: str, type_name: str, rule: str, *, is_warning: bool
) -> Check:
    """Return a check that at least one coding is in the value set. `code_check` reports unknown systems."""

    listed_codes = value_set.codes

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        codings = codings_of(value, type_name)
        for coding in codings:
            if coding.get("code") in listed_codes.get(coding.get("system", ""), ()):
                return
        codings = [coding for coding in codings if "code" in coding]
        if not codings:
            return  # only text, or a reason for the missing code
        results = [value_set.contains(coding.get("system", ""), coding["code"]) for coding in codings]
        if True in results:
            return
        if None in results:  # `code_check` and `unit_check` report systems that are unavailable
            if all(
                value_sets.has_code(coding.get("system", ""), coding["code"]) is not None
                for coding in codings
            ):
                examination.cannot_check(
                    path, f"codes of {name}", "its rules need definitions that are not available"
                )
            return
        actual = " and ".join(_format_coding(coding) for coding in codings)
        expected = _describe_expected(value_set, name, codings[0]["code"], examination)
        examination.report(path, actual, expected, rule=rule, is_warning=is_warning)

    return check


def code_check(value_sets: ValueSets, *, is_warning: bool = False) -> Check:
    """Return a check that a Coding's code exists in its system and that its display name matches."""

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        system, code = value.get("system"), value.get("code")
        if system is None or code is None:
            return
        if ":" not in system:
            check_system(value, path, examination)
            return
        has_code = value_sets.has_code(system, code)
        if has_code is None:
            _report_unavailable(value_sets, {system}, path, examination)
        elif not has_code:
            expected = f"a code from {system}{_suggest_code(value_sets, system, code, examination)}"
            rule = f"codes of {system}"
            examination.report((path, "code"), format_value(code), expected, rule=rule, is_warning=is_warning)
        elif "display" in value:
            _check_display(value_sets, value, path, examination)

    return check


def _suggest_code(value_sets: ValueSets, system: str, code: str, examination: Examination) -> str:
    """Return a "did you mean" hint.

    Units get no fuzzy match, because a similar one can be off by a factor of a million.
    """
    if system == UNITS:
        unit = code.translate(_UNIT_SIGNS)
        return examination.hint(unit, [unit] if value_sets.has_code(UNITS, unit) else [])
    called = partial(value_sets.code_for_display, system, code)
    return examination.hint(code, value_sets.available_codes(system), called)


def _check_display(
    value_sets: ValueSets, coding: Mapping[str, Any], path: ElementPath, examination: Examination
) -> None:
    """Check that `display` matches the code, so that readers are not misled.

    FHIR R4, "Data Types", "Coding".
    """
    system, code, name = coding["system"], coding["code"], coding["display"]
    names = value_sets.display_names(system, code)
    if not names:
        examination.cannot_check((path, "display"), f"display names of {system}", "they are not available")
        return
    if normalise_display(name) in map(normalise_display, names):
        return
    language = examination.scope.resource.get("language")
    if isinstance(language, str) and language[:2] != "en":
        subject = f"display names of {system} in the language {format_value(language)}"
        examination.cannot_check(
            (path, "display"), subject, "only some are available in languages other than English"
        )
        return
    expected, rule = f"{format_value(names[0])}, the display name of {code}", f"display in {system}"
    examination.report((path, "display"), format_value(name), expected, rule=rule, is_warning=True)


def check_system(value: Any, path: ElementPath, examination: Examination) -> None:
    """Check that `system` is an absolute URI, without which a code or identifier is meaningless."""
    system = value.get("system")
    if system is not None and ":" not in system:
        expected = "an absolute URI: http://… or urn:oid:…"
        rule = "definition of system"
        examination.report((path, "system"), format_value(system), expected, rule=rule)


def unit_check(value_sets: ValueSets) -> Check:
    """Return a check that a Quantity's unit exists.

    UCUM is open-ended, so only its common units are recognised.
    """
    valid_units: set[str] = set()
    check_code = code_check(value_sets, is_warning=True)  # official examples have units such as Tab for TAB

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        system, code = value.get("system"), value.get("code")
        if code is None or system is None or (system == UNITS and code in valid_units):
            return
        has_code = value_sets.has_code(UNITS, code) if system == UNITS else False
        if has_code is None:
            examination.cannot_check(
                path, f"unit {format_value(code)}", "it is not one of the common UCUM units"
            )
        elif not has_code:
            check_code(value, path, examination)
        elif len(valid_units) < _UNITS_MAX:
            valid_units.add(code)

    return check


def codings_of(value: Mapping[str, Any], type_name: str) -> Sequence[Mapping[str, Any]]:
    """Return the codings of a CodeableConcept. A Coding or Quantity is its own single coding."""
    return value.get("coding", ()) if type_name == "CodeableConcept" else (value,)


def _format_coding(coding: Mapping[str, Any]) -> str:
    system = coding.get("system")
    return (
        f"{format_value(coding['code'])} from {system}"
        if system
        else f"{format_value(coding['code'])} without a system"
    )


def _report_unavailable(
    value_sets: ValueSets, systems: Iterable[str], path: ElementPath, examination: Examination
) -> None:
    for system in sorted(systems):
        is_partly_here = system in SYNTAX_CHECKS or value_sets.available_codes(system)
        reason = "only some of them are available" if is_partly_here else "this code system is not available"
        examination.cannot_check(path, f"codes of {system}", reason)


def _describe_expected(value_set: ValueSet, name: str, code: str, examination: Examination) -> str:
    codes = value_set.every_code
    if len(codes) <= _CODES_SHOWN and not value_set.unknown:
        return f"one of {', '.join(sorted(codes))}"
    return f"a code from {name}{examination.hint(code, codes)}"
