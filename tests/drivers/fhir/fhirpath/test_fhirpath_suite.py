"""HL7's FHIRPath test suite for R4. An `invalid` case needs an error, any other the listed values."""

from __future__ import annotations

import json
import re
from decimal import Decimal
from functools import cache
from pathlib import Path
from xml.etree import ElementTree

import pytest

from drivers.fhir.definitions.definitions import standard_definitions
from drivers.fhir.fhirpath.compiler import Compiler
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.errors import ExpressionError, UndecidableError
from drivers.fhir.fhirpath.model import TypedValue, get_type_registry
from drivers.fhir.fhirpath.parser import parse
from drivers.fhir.validation.files import standard_validator
from drivers.fhir.validation.invariants import current_time
from tests.support.outside_data import SHARED

FOLDER = SHARED / "corpora" / "medical" / "fhir" / "fhirpath"
KNOWN_DIFFERENCES = {
    "testDollarOrderNotAllowed": "needs the optional strict mode",
    "testIif6": "needs the optional strict mode",
    "testFHIRPathAsFunction21": "dom-3 applies as() to several items",
    "testPlusDate19": "the suite drops fractions of a second",
    "LowBoundaryDecimal15": "the suite's low boundary is above the value",
    "HighBoundaryDecimal15": "the suite's high boundary is below the value",
    "HighBoundaryDecimal16": "as above, negated",
    "HighBoundaryDateTimeMillisecond1": "the suite ends an hour after its first minute",
    "HighBoundaryDateTimeMillisecond3": "as above",
}


def uncommented(element):
    """Drop the XML comments that the conversion to JSON kept, and elements that had nothing else."""
    return {key: value for key, value in element.items() if key != "fhir_comments" and value != {}}


@cache
def load(name):
    resource = json.loads(
        (FOLDER / f"{name}.json").read_bytes(), parse_float=Decimal, object_hook=uncommented
    )
    for parameter in resource.get("parameter", []):  # a flaw of the conversion from XML
        if isinstance(parameter.get("valueUuid"), dict):
            parameter["valueUuid"] = parameter["valueUuid"]["value"]
    return resource


def evaluate(resource, expression):
    def conforms(value, url):
        return standard_validator().conforms(value, url, standard_validator().examine(resource))

    types = get_type_registry(standard_definitions())
    type_ = types.at(resource["resourceType"])
    run = Compiler(types).compile(parse(expression), frozenset({type_})).run
    context = Context(resource, now=current_time, conforms=conforms)
    context.start = (TypedValue(type_, resource),)
    return [item.value if type(item) is TypedValue else item for item in run(context.start, context)]


def as_text(value):
    if isinstance(value, dict) and "value" in value:
        return f"{value['value']} '{value.get('code', value.get('unit'))}'"
    return json.dumps(value) if isinstance(value, bool) else str(value)


def is_same(value, expected):
    found = as_text(value)
    if expected.startswith("@"):
        return found.removeprefix("@").removeprefix("T") == expected[1:].removeprefix("T")
    if type(value) in {int, Decimal} and re.fullmatch(r"-?[\d.]+", expected):
        return value == Decimal(expected)
    return found == expected


def passes(case):
    expression = case.find("expression")
    outputs = [output.text or "" for output in case.findall("output")]
    is_invalid = expression.get("invalid") not in {None, "false"}
    try:
        found = evaluate(load(Path(case.get("inputfile") or "patient-example").stem), expression.text)
    except (ExpressionError, UndecidableError):
        return is_invalid
    if case.get("predicate") == "true":
        found = [bool(found)]
    if case.get("ordered") == "false":
        found, outputs = sorted(found, key=as_text), sorted(outputs)
    return not is_invalid and len(found) == len(outputs) and all(map(is_same, found, outputs))


@pytest.mark.integration
@pytest.mark.outside_data(FOLDER)
@pytest.mark.usefixtures("synchronised_clock")
def test_official_suite():
    cases = list(ElementTree.parse(FOLDER / "tests-fhir-r4.xml").iter("test"))
    assert len(cases) == 935
    assert sorted(case.get("name") for case in cases if not passes(case)) == sorted(KNOWN_DIFFERENCES)
