"""FHIRPath evaluation, with examples from the specification and our own."""

from __future__ import annotations

import time
from contextlib import suppress
from decimal import Decimal
from itertools import product
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.errors import EvaluationError, ExpressionError, UndecidableError
from drivers.fhir.fhirpath.expressions import compile_invariant
from drivers.fhir.fhirpath.functions import FUNCTIONS
from drivers.fhir.fhirpath.quantity import Quantity
from drivers.fhir.fhirpath.temporal import Temporal
from tests.drivers.fhir.fhirpath.paths import compile_path
from tests.support.declared_limits import reaches
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.slow

DEFINITIONS = Definitions()
PATIENT = {
    "resourceType": "Patient",
    "id": "p1",
    "contained": [{"resourceType": "Organization", "id": "org", "name": "Ward"}],
    "active": True,
    "name": [
        {"use": "official", "family": "Chalmers", "given": ["Peter", "James"]},
        {"use": "usual", "given": ["Jim"]},
        {"given": ["Peter", None], "_given": [None, {"extension": [{"url": "http://x.org/none"}]}]},
    ],
    "birthDate": "1974-12-25",
    "_birthDate": {"extension": [{"url": "http://x.org/time", "valueDateTime": "1974-12-25T14:35:45-05:00"}]},
    "deceasedBoolean": False,
    "multipleBirthInteger": 2,
    "managingOrganization": {"reference": "#org"},
    "generalPractitioner": [{"reference": "Practitioner/1"}],
    "contact": [{"period": {"start": "2012", "end": "2012-03"}}],
}
OBSERVATION = {
    "resourceType": "Observation",
    "status": "final",
    "valueQuantity": {
        "value": Decimal("4.10"),
        "unit": "g",
        "system": "http://unitsofmeasure.org",
        "code": "g",
    },
    "component": [{"valueString": "a"}, {"valueInteger": 3}],
}


def evaluate(expression: str, resource: Any = PATIENT, **more: Any) -> list[Any]:
    values = compile_path(DEFINITIONS, resource["resourceType"], expression)(
        resource, Context(resource, **more)
    )
    return [str(value) if isinstance(value, Temporal | Quantity) else value for value in values]


@pytest.mark.parametrize(
    ("expression", "found"),
    [
        # Paths
        ("name.given", ["Peter", "James", "Jim", "Peter"]),
        ("Patient.name.family", ["Chalmers"]),
        ("name[1].given[0]", ["Jim"]),
        ("name.given.count()", [5]),  # one has extensions only
        ("name.given.hasValue()", [False]),
        ("birthDate.hasValue()", [True]),
        ("birthDate.extension('http://x.org/time').value.toTime()", []),
        ("birthDate.extension.value", ["1974-12-25T14:35:45-05:00"]),
        ("deceased", [False]),
        ("multipleBirth is integer", [True]),
        ("contained.name", ["Ward"]),
        ("managingOrganization.resolve().name", ["Ward"]),
        ("generalPractitioner.resolve()", []),
        ("%resource.id & %rootResource.id", ["p1p1"]),
        ("%ucum", ["http://unitsofmeasure.org"]),
        ("%`ext-birthPlace`", ["http://hl7.org/fhir/StructureDefinition/birthPlace"]),
        ("children().ofType(HumanName).count()", [3]),
        ("descendants().ofType(HumanName).family", ["Chalmers"]),
        ("type().name", ["Patient"]),
        # Filtering and subsetting
        ("name.where(use = 'usual').given", ["Jim"]),
        ("name.where($index > 0).given.first()", ["Jim"]),
        ("name.select(given.first())", ["Peter", "Jim", "Peter"]),
        ("name.given.getValue()", []),
        ("name.given.distinct().take(2)", ["Peter", "James"]),
        ("(1 | 2 | 3).skip(1)", [2, 3]),
        ("(1 | 2 | 2 | 1.0)", [1, 2]),
        ("(1 | 2).intersect(2 | 3)", [2]),
        ("(1 | 2 | 2).exclude(1)", [2]),
        ("name.first().given.combine(name.first().given).count()", [4]),
        ("(1 | 2 | 3).aggregate($this + $total, 0)", [6]),
        ("(1 | 5 | 3).max()", [5]),
        ("name.defineVariable('all').where(use = 'usual').select(%all.count())", [3]),
        ("name.select(defineVariable('of', given[0]).given.where($this = %of))", ["Peter", "Jim", "Peter"]),
        # Three-valued logic
        ("{} and true", []),
        ("{} and false", [False]),
        ("{} or true", [True]),
        ("{} implies true", [True]),
        ("false implies {}", [True]),
        ("true xor {}", []),
        ("name and active", None),
        ("name.first() and active", [True]),
        # Equality and order
        ("{} = {}", []),
        ("1 = 1.0", [True]),
        ("(1 | 2) = (2 | 1)", [False]),
        ("(1 | 2) ~ (2 | 1)", [True]),
        ("'Abc' ~ 'aBC'", [True]),
        ("'a' < 'b'", [True]),
        ("1 < 'b'", None),
        ("@2012 < @2013-01", [True]),
        ("@2012 = @2012-01", []),
        ("@2012 ~ @2012-01", [False]),
        ("@2012-01-01T10:00:00Z = @2012-01-01T12:00:00+02:00", [True]),
        ("@2012-01-01T10:00:00 < @2012-01-01T12:00:00+02:00", []),  # depends on the time zone
        ("@2012-01-01T10:00:00 < @2012-01-05T12:00:00+02:00", [True]),  # true in every time zone
        ("birthDate = '1974-12-25'", [True]),
        ("birthDate < today()", [True]),
        ("1 'g' = 1000 'mg'", [True]),
        ("1 'g' < 1 'm'", []),
        ("60 '/h' = 1 '/min'", [True]),
        ("37 'Cel' > 98 '[degF]'", [True]),
        ("7 days = 1 week", [True]),
        ("1 year = 365 days", []),
        ("4 'mmol/L' > 3 '10*3/uL'", []),  # a cell count is not an amount of substance
        # Exact decimals
        ("0.1 + 0.2 = 0.3", [True]),
        ("4.10", [Decimal("4.10")]),
        ("7 div 2 + 7 mod 2", [4]),
        ("1 / 0", []),
        ("-7 div 2", [-3]),
        ("2.5.round() + 1.25.round(1)", [Decimal("4.3")]),
        ("2.power(3)", [8]),
        ("(-1).sqrt()", []),
        # Times
        ("@2012-01-31 + 1 month", ["2012-02-29"]),
        ("@2012 + 24 months", ["2014"]),
        ("@2012-03-01T00:30:00Z - 1 hour", ["2012-02-29T23:30:00Z"]),
        ("@T23:30 + 1 hour", ["00:30"]),
        ("@9999-12-31 + 1 day", []),
        ("@2012-02.highBoundary()", ["2012-02-29"]),
        ("1.5.lowBoundary()", [Decimal("1.45000000")]),
        ("now()", ["2026-01-31T08:00:00Z"]),
        # Strings
        ("'abc'.substring(1, 1) + 'abc'.substring(3)", []),
        ("'a,b'.split(',').join('-')", ["a-b"]),
        ("'ab12'.matches('[0-9]+')", [True]),
        ("'AB'.matches('^ab$', 'i')", [True]),
        ("'é'.matches('^\\\\u00e9$')", [True]),
        ("'ab'.replaceMatches('', 'x')", ["ab"]),
        ("(3 | 1 | 2).sort()", [1, 2, 3]),
        ("name.given.sort($this desc)", ["Peter", "Peter", "Jim", "James"]),
        ("name.given.sort(length(), -$this)", ["Jim", "Peter", "Peter", "James"]),
        ("name.sort(use asc).select(given.first())", ["Peter", "Peter", "Jim"]),
        ("(1 'kg' | 2 'g').sort()", ["2 'g'", "1 'kg'"]),
        ("(1 'cm').comparable(1 '[in_i]')", [True]),
        ("(1 'cm').comparable(1 's')", [False]),
        ("4 'g' ~ 4040 'mg'", [True]),
        ("4.00 'g' ~ 4940 'mg'", [False]),
        ("name.use.ofType(string)", []),
        ("name.family as String", ["Chalmers"]),
        ("(1 | 2).select(defineVariable('n').select(%resource.name.skip(%n).count()))", [2, 1]),
        ("'ab12'.matchesFull('[0-9]+')", [False]),
        ("'2012-03'.replaceMatches('^(\\\\d+)-(\\\\d+)$', '$2/$1')", ["03/2012"]),
        ("'\\u00e9\\'\\\\'", ["é'\\"]),
        ("'1 \\'mg\\''.toQuantity()", ["1 'mg'"]),
        ("'x'.toInteger()", []),
        ("'1.50'.toDecimal()", [Decimal("1.50")]),
        ("'2012-13-01'.convertsToDate()", [False]),
        ("(1 'g').convertsToQuantity('mg')", [True]),
        ("(1 'g').convertsToQuantity('m')", [False]),
        ("(1 'g').toQuantity(1)", None),
        ("(1 'g').convertsToQuantity({})", []),
        ("(1 'g').convertsToQuantity(1)", None),
        ("(1.50 'g').precision()", [2]),
        ("true.toString()", ["true"]),
        ("iif(active, 'on', 1 / 'x')", ["on"]),
        # Operator precedence
        ("1 + 2 * 3 = 7 and true | false = true", [False]),
        ("2 + 2 // and more\n /* here */ = 4", [True]),
        ("name.exists() = true implies 1 > 2 or 3 in (3 | 4)", [True]),
    ],
)  # fmt: skip
def test_expressions(expression: str, found: list[Any] | None) -> None:
    now = Temporal.read("2026-01-31T08:00:00Z")
    if found is None:
        with pytest.raises(EvaluationError):
            evaluate(expression, now=now)
    else:
        result = evaluate(expression, now=now)
        assert result == found
        assert [str(value) for value in result] == [str(value) for value in found]  # 4.10 is not 4.1


@pytest.mark.parametrize(
    ("expression", "reason"),
    [
        ("nmae.exists()", "found 'nmae', expected an element of Patient (did you mean name?)"),
        ("name.given.first", "found 'first', expected an element of string"),
        ("name.frist()", "unknown function frist()"),
        ("name.where()", "found 0 arguments to where(), expected 1"),
        ("'1'.toInteger('x')", "found 1 arguments to toInteger(), expected 0"),
        ("'1'.convertsToInteger('x')", "found 1 arguments to convertsToInteger(), expected 0"),
        ("name.", "found the end at character 6, expected a name"),
        ("(active", "found the end at character 8, expected ')'"),
        ("active and", "found the end at character 11, expected a name, a function or a value"),
        ("active ? 1", "unexpected '? 1' at character 8"),
        ("active active", "found 'active' at character 8, expected an operator or the end"),
        ("@2012-13-01", "found '@2012-13-01' at character 1, expected a date or time"),
        ("value is Quantitty", "found 'value', expected an element of Patient"),
        ("active is Quantitty", "found the type 'Quantitty', expected a FHIR R4 or FHIRPath type"),
        ("(" * 60 + "1" + ")" * 60, "parentheses are nested more than 50 deep"),
        ("1" + " + 1" * 5_000, "operators and path steps are nested more than 100 deep"),
        ("'" + "x" * 70_000 + "'", "found 70002 characters, expected at most 65536"),
    ],
)
def test_compile_errors(expression: str, reason: str) -> None:
    with pytest.raises(ExpressionError) as caught:
        compile_path(DEFINITIONS, "Patient", expression)
    assert reason in str(caught.value)


@pytest.mark.parametrize("name", sorted(FUNCTIONS.keys() - {"repeatAll"}))  # slow with a constant argument
def test_wrong_arguments_raise_only_fhirpath_errors(name: str) -> None:
    sources = ("'1'", "'x'", "1.5", "(1 'g')", "@2012-03-04", "name.first()")
    for source, arguments in product(sources, ("", "'x'", "1", "name.first()", "'x', 1", "1, 'x'")):
        with suppress(ExpressionError, EvaluationError, UndecidableError):
            evaluate(f"{source}.{name}({arguments})")


def test_missing_value_has_no_text_and_no_type() -> None:
    """Three invariants of R4 rely on this; all others hold only if the result is true."""
    entry: dict[str, Any] = {"resource": {"resourceType": "Patient"}}
    assert is_met("Bundle.entry", "fullUrl.contains('/_history/').not()", entry)
    assert is_met("RiskAssessment.prediction", "probability is decimal implies probability <= 100", {})
    assert is_met("Reference", "reference.startsWith('#').not()", {"display": "x"})
    assert not is_met("Patient", "gender = 'female'", {"resourceType": "Patient"})


def test_invariant_may_refer_to_elements_of_an_older_fhir() -> None:
    """us-core-2 of US Core 3.1.0 does this. Such elements are empty, and a violation mentions them."""
    rule = compile_invariant(DEFINITIONS, "Observation", "related.empty() implies value.exists()")
    assert rule(OBSERVATION, Context(OBSERVATION))
    assert not rule({"resourceType": "Observation"}, Context(OBSERVATION))
    assert rule.flaw == "found 'related', expected an element of Observation"
    assert compile_invariant(DEFINITIONS, "Observation", "value.exists()").flaw == ""


def test_long_or_chains_do_not_count_as_nesting() -> None:
    many = " or ".join(f"id = '{number}'" for number in range(2_000))
    assert not compile_invariant(DEFINITIONS, "Patient", many)(PATIENT, Context(PATIENT))
    assert compile_invariant(DEFINITIONS, "Patient", f"{many} or id = 'p1'")(PATIENT, Context(PATIENT))


def is_met(type_name: str, expression: str, value: Any, **more: Any) -> bool:
    return compile_invariant(DEFINITIONS, type_name, expression)(value, Context(PATIENT, **more))


def test_invariant_is_evaluated_on_its_element() -> None:
    contact = PATIENT["contact"][0]
    assert is_met("Patient.contact", "period.exists() and name.empty()", contact)
    assert is_met("Patient.contact", "%context.period.start = %resource.contact.period.start", contact)
    assert is_met("string", "$this.length() < 3 and hasValue()", "ab")
    assert not is_met("string", "hasValue()", None)


def test_indeterminate_comparison_is_undecidable() -> None:
    period = PATIENT["contact"][0]["period"]
    with pytest.raises(UndecidableError, match="precision or units"):
        is_met("Period", "start <= end", period)
    assert is_met("Period", "start <= end or start.exists()", period)  # the other operand decides
    assert not is_met("Period", "start <= end and start.empty()", period)


def test_member_of_and_conforms_to_use_callbacks() -> None:
    value_sets = {"http://x.org/vs": {"a"}}

    def is_member(url: str, code: Any) -> bool | None:
        return code in value_sets[url] if url in value_sets else None

    assert is_met("code", "memberOf('http://x.org/vs')", "a", is_member=is_member)
    assert not is_met("code", "memberOf('http://x.org/vs')", "b", is_member=is_member)
    with pytest.raises(UndecidableError, match=r"the codes of http://x.org/other are not available"):
        is_met("code", "memberOf('http://x.org/other')", "b", is_member=is_member)
    assert is_met("Patient", "conformsTo('http://x.org/p')", PATIENT, conforms=lambda _value, _url: True)
    with pytest.raises(UndecidableError, match=r"the profile http://x.org/p is not available"):
        is_met("Patient", "conformsTo('http://x.org/p')", PATIENT)


def test_resolve_uses_the_callback() -> None:
    doctor = {"resourceType": "Practitioner", "gender": "female"}
    expression = "generalPractitioner.resolve().ofType(Practitioner).gender = 'female'"
    assert is_met("Patient", expression, PATIENT, resolve=lambda _reference: doctor)


def test_untrusted_patterns_do_not_backtrack() -> None:
    started = time.thread_time()
    text = "a" * 5_000 + "!"
    assert evaluate(f"'{text}'.matches('^(a+)+$')") == [False]
    assert evaluate(f"'{text}'.matches('^(a|a)*$')") == [False]
    for pattern in ("(a+)+$", "(a|a)*$", "a*a*a*a*a*$"):
        assert evaluate(f"'{text}'.replaceMatches('{pattern}', '')") == [text]
    with pytest.raises(EvaluationError, match="invalid pattern"):
        evaluate("'a'.matches('(')")
    assert time.thread_time() - started < scaled_timeout(1)


@pytest.mark.integration
@reaches("drivers.fhir.fhirpath.context.STEPS_MAX")
def test_evaluation_steps_are_limited() -> None:
    deep: dict[str, Any] = {"resourceType": "Questionnaire"}
    deep["item"] = [{"linkId": str(number), "item": [{"linkId": "x"}] * 10} for number in range(10_000)]
    started = time.thread_time()
    with pytest.raises(UndecidableError, match="evaluation steps"):
        evaluate("item.where(%context.descendants().count() = 0)", deep)
    assert time.thread_time() - started < scaled_timeout(30)


def test_intersecting_large_collections_is_fast() -> None:
    codes = [{"system": "http://x.org", "code": str(number)} for number in range(5_000)]
    resource: dict[str, Any] = {
        "resourceType": "Observation",
        "code": {"coding": codes},
        "valueInteger": 1,
        "component": [{"code": {"coding": [{"code": "x"}]}}] * 5_000,
    }
    obs_7 = compile_invariant(
        DEFINITIONS,
        "Observation",
        "value.empty() or component.code.where(coding.intersect(%resource.code.coding).exists()).empty()",
    )
    started = time.thread_time()
    assert obs_7(resource, Context(resource))
    resource["component"].append({"code": {"coding": codes[4_999:]}})
    assert not obs_7(resource, Context(resource))
    assert time.thread_time() - started < scaled_timeout(2)


def test_choice_types_are_distinguished() -> None:
    assert evaluate("value.value", OBSERVATION) == [Decimal("4.10")]
    assert evaluate("value > 4000 'mg'", OBSERVATION) == [True]
    assert evaluate("component.value.ofType(integer)", OBSERVATION) == [3]
    assert evaluate("component.value.ofType(uri)", OBSERVATION) == []


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=5),
    lambda inner: (
        st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(list(PATIENT)), inner, max_size=4)
    ),
)


@given(st.dictionaries(st.sampled_from([*PATIENT, "valueQuantity", "_id", "component"]), JSON, max_size=6))
def test_any_resource_content_can_be_evaluated(elements: dict[str, Any]) -> None:
    resource = {**elements, "resourceType": "Patient"}
    for expression in (
        "name.given.exists() and birthDate < @2020",
        "contained.contained.empty()",
        "descendants().where(reference = '#').exists()",
        "deceased.exists() or multipleBirth > 2",
    ):
        try:
            compile_invariant(DEFINITIONS, "Patient", expression)(resource, Context(resource))
        except UndecidableError:
            pass


@given(st.text(alphabet="ab.()[]'\"`@1T:-+*/&|<>=~!%${} ,\\", max_size=30) | st.text(max_size=20))
def test_any_text_is_an_expression_or_an_error(text: str) -> None:
    try:
        evaluate(text)
    except (ExpressionError, UndecidableError):
        pass


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("@2016 + 365 days", "2017"),
        ("@2016 - 364 days", "2016"),
        ("@2016-01 + 61 days", "2016-03"),
        ("@2016-02-28 + 47 hours", "2016-02-29"),
        ("@2016-03-01 - 47 hours", "2016-02-29"),
        ("@2016-01-01T23:59 + 61 seconds", "2016-01-02T00:00"),
        ("@T10 + 119 minutes", "11"),
    ],
)
def test_a_finer_unit_is_truncated_to_the_precision_of_the_value(expression, expected):
    assert evaluate(expression) == [expected]


def test_parts_of_a_computed_quantity():
    assert evaluate("(2 'g' + 3 'g').value | (2 'g').unit") == [5, "g"]
