"""FHIRPath in the validator: limits on time and memory, the clock and `conformsTo`."""

from __future__ import annotations

import itertools
from decimal import Decimal
from types import SimpleNamespace

import pytest

from drivers.fhir.definitions.definitions import CORE, Definitions
from drivers.fhir.fhirpath import context, limits
from drivers.fhir.validation.validator import Validator
from tests.drivers.fhir.validation.custom_profiles import URL, profile
from tests.support.declared_limits import reaches

PATIENT = {"resourceType": "Patient", "name": [{"given": [f"n{number}" for number in range(1000)]}]}


def outcome(expression, resource=PATIENT):
    """Return "met", "violated" or the reason why a profile's invariant is not checked."""
    name = resource["resourceType"]
    constraint = {"key": "own-1", "severity": "error", "human": "Own", "expression": expression}
    definitions = Definitions([profile(name, {"id": name, "constraint": [constraint]})])
    examination = Validator(definitions, [URL]).examine(resource)
    if any(fault.rule == "own-1" for fault in examination.faults):
        return "violated"
    return next((cause for subject, cause in examination.unchecked if subject == "rule own-1"), "met")


@reaches(
    "drivers.fhir.fhirpath.limits.ITEMS_MAX",
    "drivers.fhir.fhirpath.limits.CHARACTERS_MAX",
    "drivers.fhir.fhirpath.limits.DIGITS_MAX",
    "drivers.fhir.fhirpath.patterns.WORK_MAX",
)
@pytest.mark.parametrize(
    ("expression", "reason"),
    [
        ("2" + ".select($this * $this)" * 40, "more than 1000 digits"),
        ("2.5" + ".select($this * $this)" * 40, "more than 1000 digits"),
        ("10.0.power(900000).floor()", "more than 1000 digits"),
        ("(1 'g')" + ".select($this * $this)" * 40, "evaluation steps"),
        ("'a'" + ".select($this + $this)" * 40, "more than 16000000 characters"),
        ("'a'" + ".select($this & $this)" * 40, "more than 16000000 characters"),
        ("'a'" + ".replace('a', 'aaaaaaaaaa')" * 11, "more than 16000000 characters"),
        ("'a'" + ".encode('hex')" * 40, "evaluation steps"),
        ("name.given.join(%resource.name.given.join(%resource.name.given.join()))", "characters"),
        ("name.given.select(%resource.name.given)", "more than 500000 items"),
        ("name.given.select(%resource).name.given", "more than 500000 items"),
        ("'a'" + ".replace('a', 'aaaaaaaaaa')" * 6 + ".toChars()", "more than 500000 items"),
        ("'a'" + ".replace('a', 'aaaaaaaaaa')" * 6 + ".matches('(a|b){900}c')", "the text is too long"),
    ],
    ids=lambda text: text[:30],
)
def test_growing_values_are_not_checked(expression, reason):
    assert reason in outcome(f"({expression}).exists()")


def test_endless_repeat_is_not_checked(monkeypatch):
    monkeypatch.setattr(context, "STEPS_MAX", 1000)
    assert "evaluation steps" in outcome("1.repeat($this + 1).exists()")


@reaches("drivers.fhir.fhirpath.limits.CPU_S_MAX")
def test_nested_iteration_ends_at_the_time_limit(monkeypatch):
    monkeypatch.setattr(limits, "CPU_S_MAX", 0.02)
    assert "CPU time" in outcome("%context.name.given.all(" * 5 + "true" + ")" * 5)
    assert outcome("name.exists()") == "met"


@pytest.mark.parametrize(
    "comparison",
    [
        "isDistinct()", "distinct()", "repeat($this)", "subsetOf(%resource)", "exclude(%resource)",
        "intersect(%resource)", "union(%resource)", "exists() and (name | 1).exists()",
        "exists() and name = name", "exists() and name ~ name", "exists() and 1 in name",
        "where($this in %resource)",
    ],
)  # fmt: skip
def test_comparing_objects_counts_towards_the_time_limit(monkeypatch, comparison):
    """Twenty objects are too few to make the timer read its clock by their number alone."""
    readings = itertools.count(step=limits.CPU_S_MAX)
    monkeypatch.setattr(limits, "time", SimpleNamespace(thread_time=lambda: next(readings)))
    patient = {"resourceType": "Patient", "name": [{"text": "a"}] * 20}
    assert "CPU time" in outcome(f"(name.{comparison}).exists()", patient)


def test_huge_quantity_in_a_resource_is_not_converted():
    quantity = {"value": Decimal("1e999999"), "system": "http://unitsofmeasure.org", "code": "g"}
    observation = {"resourceType": "Observation", "valueQuantity": quantity}
    assert "indeterminate" in outcome("value < 1 'kg'", observation)


@pytest.mark.parametrize(("born", "expected"), [("1974-12-25", "met"), ("2999-01-01", "violated")])
@pytest.mark.parametrize("function", ["today()", "now()"])
@pytest.mark.usefixtures("synchronised_clock")
def test_rules_can_use_the_clock(function, born, expected):
    assert outcome(f"birthDate <= {function}", {"resourceType": "Patient", "birthDate": born}) == expected


def test_an_unsynchronised_clock_decides_nothing(monkeypatch, synchronised_clock):
    synchronised_clock.advance(5 * 365 * 86_400)  # a plausible year
    monkeypatch.setattr(synchronised_clock, "is_synchronised", lambda: False)
    patient = {"resourceType": "Patient", "birthDate": "1974-12-25"}
    assert "current time is not available" in outcome("birthDate <= today()", patient)


def test_conforms_to_uses_the_validator():
    assert outcome(f"conformsTo('{CORE}Patient')") == "met"
    assert outcome(f"conformsTo('{CORE}Person')") == "violated"
    assert outcome(f"name.conformsTo('{CORE}HumanName')") == "met"
    assert outcome(f"name.conformsTo('{CORE}Address')") == "violated"
    assert "not available" in outcome("conformsTo('http://example.org/missing')")
