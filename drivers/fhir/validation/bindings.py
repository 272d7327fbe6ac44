"""Checks codes against the value sets of their elements. FHIR R4, "Using Codes", "Binding Strengths"."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from drivers.fhir.definitions.code_forms import BY_FORM, UNITS
from drivers.fhir.definitions.structure import Binding
from drivers.fhir.definitions.value_sets import ValueSet, ValueSets, plain_name
from drivers.fhir.validation.examination import Examination, shown
from drivers.fhir.validation.objects import Check
from drivers.fhir.validation.places import ElementPath

_UNITS_MAX: Final = 1000  # remembered
_UNIT_SIGNS: Final = str.maketrans({"\N{MICRO SIGN}": "u", "\N{GREEK SMALL LETTER MU}": "u", " ": None})
_CODES_SHOWN: Final = 12
_CODES: Final = frozenset({"code", "string", "uri", "url", "canonical"})
_CODED: Final = frozenset({"CodeableConcept", "Coding", "Quantity"})


def binding_check(value_sets: ValueSets, binding: Binding, type_name: str) -> list[Check]:
    """None for a binding that only recommends something, and for other types of the same element."""
    if type_name not in _CODED and type_name not in _CODES:
        return []
    checks = []
    if binding.strength in {"required", "extensible"}:
        rule = f"{binding.strength} binding {binding.value_set}"
        is_warning = binding.strength == "extensible"
        checks.append(_check_of(value_sets, binding.value_set, type_name, rule, is_warning=is_warning))
        if binding.strength == "required" and type_name in {"CodeableConcept", "Coding"}:
            checks.append(partial(_check_has_code, rule))
    if binding.max_value_set:
        rule = f"maxValueSet {binding.max_value_set}"
        checks.append(_check_of(value_sets, binding.max_value_set, type_name, rule, is_warning=False))
    return checks


def _check_has_code(rule: str, value: Any, place: ElementPath, examination: Examination) -> None:
    """Where a binding is required, a text alone is not enough; an extension can say why there is no code."""
    codings = value.get("coding", (value,))
    if "extension" in value or any("code" in one or "_code" in one for one in codings):
        return
    examination.report(place, "no code", "one: the element needs a code, not only a text", rule=rule)


def _check_of(value_sets: ValueSets, canonical: str, type_name: str, rule: str, *, is_warning: bool) -> Check:
    name = canonical.partition("|")[0].rpartition("/")[2]
    found = value_sets.find(canonical)
    if found is None:

        def check_nothing(_value: Any, place: ElementPath, examination: Examination) -> None:
            examination.cannot_check(
                place, f"codes of {canonical}", "this value set is not here, or cannot be read"
            )

        return check_nothing
    if type_name in _CODED:
        return _coded_check(value_sets, found, name, type_name, rule, is_warning=is_warning)
    codes = found.every_code

    def check(value: Any, place: ElementPath, examination: Examination) -> None:
        if value in codes:
            return
        is_member = found.contains(None, value)
        if is_member is None:
            _not_known(value_sets, found.unknown, place, examination)
        elif not is_member:
            expected = _expected(found, name, value, examination)
            examination.report(place, shown(value), expected, rule=rule, is_warning=is_warning)

    return check


def _coded_check(
    value_sets: ValueSets, value_set: ValueSet, name: str, type_name: str, rule: str, *, is_warning: bool
) -> Check:
    """One coding of the value set is enough. Those of unknown systems are reported by `code_check`."""

    known = value_set.codes

    def check(value: Any, place: ElementPath, examination: Examination) -> None:
        codings = codings_of(value, type_name)
        for one in codings:
            if one.get("code") in known.get(one.get("system", ""), ()):
                return
        codings = [one for one in codings if "code" in one]
        if not codings:
            return  # a text alone, or a reason why there is no code
        answers = [value_set.contains(one.get("system", ""), one["code"]) for one in codings]
        if True in answers:
            return
        if None in answers:  # where their systems are not here, `code_check` and `unit_check` say so
            if all(value_sets.has_code(one.get("system", ""), one["code"]) is not None for one in codings):
                examination.cannot_check(place, f"codes of {name}", "its rules ask for more than is here")
            return
        found = " and ".join(_coding_shown(one) for one in codings)
        expected = _expected(value_set, name, codings[0]["code"], examination)
        examination.report(place, found, expected, rule=rule, is_warning=is_warning)

    return check


def code_check(value_sets: ValueSets, *, is_warning: bool = False) -> Check:
    """The code system of a Coding has its code, and calls it so."""

    def check(value: Any, place: ElementPath, examination: Examination) -> None:
        system, code = value.get("system"), value.get("code")
        if system is None or code is None:
            return
        if ":" not in system:
            check_system(value, place, examination, is_warning=True)  # "should reference to some definition"
            return
        has_code = value_sets.has_code(system, code)
        if has_code is None:
            _not_known(value_sets, {system}, place, examination)
        elif not has_code:
            expected = f"a code of {system}{_code_meant(value_sets, system, code, examination)}"
            rule = f"codes of {system}"
            examination.report((place, "code"), shown(code), expected, rule=rule, is_warning=is_warning)
        elif "display" in value:
            _check_name(value_sets, value, place, examination)

    return check


def _code_meant(value_sets: ValueSets, system: str, code: str, examination: Examination) -> str:
    """A hint. A unit that is only written alike can be wrong by a factor of a million."""
    if system == UNITS:
        unit = code.translate(_UNIT_SIGNS)
        return examination.hint(unit, [unit] if value_sets.has_code(UNITS, unit) else [])
    called = partial(value_sets.code_called, system, code)
    return examination.hint(code, value_sets.some_codes_of(system), called)


def _check_name(
    value_sets: ValueSets, coding: Mapping[str, Any], place: ElementPath, examination: Examination
) -> None:
    """Who reads `display` must not take a code for another one. FHIR R4, "Data Types", "Coding"."""
    system, code, name = coding["system"], coding["code"], coding["display"]
    names = value_sets.names_of(system, code)
    if not names:
        examination.cannot_check((place, "display"), f"names of codes of {system}", "they are not here")
        return
    if plain_name(name) in map(plain_name, names):
        return
    language = examination.scope.resource.get("language")
    if isinstance(language, str) and language[:2] != "en":
        what = f"names of codes of {system} in the language {shown(language)}"
        examination.cannot_check((place, "display"), what, "only some are here in languages beside English")
        return
    expected, rule = f"{shown(names[0])}, as {code} is called", f"display in {system}"
    examination.report((place, "display"), shown(name), expected, rule=rule, is_warning=True)


def check_system(
    value: Any, place: ElementPath, examination: Examination, *, is_warning: bool = False
) -> None:
    """A code or number means nothing without the whole address of what it is from."""
    system = value.get("system")
    if system is not None and ":" not in system:
        expected = "a whole address: http://… or urn:oid:…"
        rule = "definition of system"
        examination.report((place, "system"), shown(system), expected, rule=rule, is_warning=is_warning)


def unit_check(value_sets: ValueSets) -> Check:
    """A Quantity has a unit that there is. Of UCUM, which has no end, only the usual ones are here."""
    known: set[str] = set()
    check_code = code_check(value_sets, is_warning=True)  # official examples have units such as Tab for TAB

    def check(value: Any, place: ElementPath, examination: Examination) -> None:
        system, code = value.get("system"), value.get("code")
        if code is None or code in known or system is None:
            return
        has_code = value_sets.has_code(UNITS, code) if system == UNITS else False
        if has_code is None:
            examination.cannot_check(place, f"unit {shown(code)}", "it is none of the usual ones of UCUM")
        elif not has_code:
            check_code(value, place, examination)
        elif len(known) < _UNITS_MAX:
            known.add(code)

    return check


def codings_of(value: Mapping[str, Any], type_name: str) -> Sequence[Mapping[str, Any]]:
    """Of a CodeableConcept; a Coding or Quantity is one itself."""
    return value.get("coding", ()) if type_name == "CodeableConcept" else (value,)


def _coding_shown(coding: Mapping[str, Any]) -> str:
    system = coding.get("system")
    return f"{shown(coding['code'])} of {system}" if system else f"{shown(coding['code'])} without a system"


def _not_known(
    value_sets: ValueSets, systems: Iterable[str], place: ElementPath, examination: Examination
) -> None:
    for system in sorted(systems):
        is_partly_here = system in BY_FORM or value_sets.some_codes_of(system)
        why = "only some of them are here" if is_partly_here else "this code system is not here"
        examination.cannot_check(place, f"codes of {system}", why)


def _expected(value_set: ValueSet, name: str, code: str, examination: Examination) -> str:
    codes = value_set.every_code
    if len(codes) <= _CODES_SHOWN and not value_set.unknown:
        return f"one of {', '.join(sorted(codes))}"
    return f"a code of {name}{examination.hint(code, codes)}"
