"""Edits of FHIR resources give the same valid resource in JSON and in XML, and keep all other bytes."""

from __future__ import annotations

import json
import re
from decimal import Decimal

import pytest

from drivers.fhir.definitions.definitions import standard_definitions
from drivers.fhir.documents import KIND
from drivers.fhir.xml.reading import read_xml
from drivers.fhir.xml.writing import write_xml
from gateway.pipeline.edit.steps import InvalidEditError
from gateway.pipeline.translate.json_editing import paths
from tests.support.edit_steps import apply_steps
from tests.support.outside_data import SHARED
from tests.support.seeds import seeds

EXAMPLES = SHARED / "medical" / "fhir" / "examples"
EXTRAS = {"extension": [{"url": "http://x.example", "valueString": "SECRET"}]}
DIV = '<div xmlns="http://www.w3.org/1999/xhtml">a<br/>b</div>'


def edit(data, *steps):
    return apply_steps(KIND, data, steps, {"M": "male"})


def patient(**elements):
    return {"resourceType": "Patient", **elements}


def observation(**elements):
    return {"resourceType": "Observation", **elements}


def bundle(*resources):
    return {"resourceType": "Bundle", "entry": [{"resource": resource} for resource in resources]}


def named(**name):
    return patient(name=[name])


@pytest.fixture(params=["json", "xml"])
def edited(request):
    """Return a function that edits a resource in one of the formats."""

    def apply(resource, *steps):
        if request.param == "json":
            return json.loads(edit(json.dumps(resource).encode(), *steps), parse_float=Decimal)
        result = read_xml(edit(write_xml(resource, standard_definitions()), *steps), standard_definitions())
        assert result.findings == []  # includes the order of elements
        return result.resource

    return apply


@pytest.mark.parametrize(
    ("steps", "before", "after"),
    [
        (
            [
                {
                    "set": {
                        "multipleBirthInteger": "2",
                        "active": "true",
                        "id": "007",
                        "name[0].given[0]": '<"&\n',
                    }
                }
            ],
            patient(gender="male"),
            patient(
                gender="male", multipleBirthInteger=2, active=True, id="007", name=[{"given": ['<"&\n']}]
            ),
        ),
        (
            [{"set": {"extension[+].url": "urn:a", "extension[-1].valueDecimal": "4.10"}}],
            patient(**EXTRAS),
            patient(extension=[*EXTRAS["extension"], {"url": "urn:a", "valueDecimal": Decimal("4.10")}]),
        ),
        (
            [{"set": {"text.div": DIV}}],
            patient(text={"div": DIV.replace("a<", "<")}),
            patient(text={"div": DIV}),
        ),
        ([{"set": {"gender": "male"}}], patient(_gender=EXTRAS), patient(gender="male", _gender=EXTRAS)),
        ([{"set": {"gender": ""}}], patient(gender="male", _gender=EXTRAS), patient(_gender=EXTRAS)),
        ([{"set": {"name[0].family": ""}}], named(family="A"), patient()),
        ([{"remove": "birthDate"}], patient(birthDate="1970", _birthDate=EXTRAS), patient()),
        ([{"remove": "_birthDate"}], patient(birthDate="1970", _birthDate=EXTRAS), patient(birthDate="1970")),
        ([{"remove": "_gender.extension[0]"}], patient(_gender=EXTRAS), patient()),
        ([{"remove": "name[*].given[*]"}], named(given=["A", "B"]), patient()),
        ([{"remove": ["birthDate", "name[*].text"]}], observation(id="1"), observation(id="1")),
        (
            [{"remove": "name[0].given[0]"}],
            named(given=["A", "B"], _given=[None, EXTRAS]),
            named(given=["B"], _given=[EXTRAS]),
        ),
        (
            [{"remove": "name[0].given[1]"}],
            named(given=["A", "B"], _given=[None, EXTRAS]),
            named(given=["A"]),
        ),
        (
            [{"set": {"name[0].given[1].id": "x", "name[0].given[+]": "C"}}],
            named(given=["A", "B"]),
            named(given=["A", "B", "C"], _given=[None, {"id": "x"}, None]),
        ),
        ([{"remove": "name"}, {"set": {"name[0].text": "B"}}], named(family="A"), named(text="B")),
        (
            [{"remove": "gender"}, {"set": {"gender": "other"}}],
            patient(_gender=EXTRAS),
            patient(gender="other"),
        ),
        (
            [{"copy": {"contact[0].name": "name[0]"}}],
            named(id="n", given=["A", None], _given=[None, EXTRAS]),
            patient(
                name=[{"id": "n", "given": ["A", None], "_given": [None, EXTRAS]}],
                contact=[{"name": {"id": "n", "given": ["A", None], "_given": [None, EXTRAS]}}],
            ),
        ),
        (
            [{"copy": {"name[0].prefix": "name[0].given"}}],
            named(given=["A", "B"], prefix=["1", "2", "3"]),
            named(given=["A", "B"], prefix=["A", "B"]),
        ),
        ([{"copy": {"name[0].text": "id"}}], named(text="A"), patient()),
        ([{"copy": {"id": "resourceType"}}], patient(), patient(id="Patient")),
        (
            [{"copy": {"valueQuantity.value": "valueString"}}, {"remove": "valueString"}],
            observation(valueString="4.10"),
            observation(valueQuantity={"value": Decimal("4.10")}),
        ),
        (
            [{"copy": {"name[*].text": "name[*].family"}}],
            patient(name=[{"family": "A"}, {"family": "B"}]),
            patient(name=[{"family": "A", "text": "A"}, {"family": "B", "text": "B"}]),
        ),
        (
            [{"copy": {"name[+].text": "id"}}, {"set": {"name[-1].use": "old"}}],
            named(use="usual"),
            patient(name=[{"use": "usual"}, {"use": "old"}]),
        ),
        (
            [{"copy": {"name[+].text": "id", "name[-1].family": "id"}}, {"set": {"name[*].use": "old"}}],
            named(family="A"),
            named(family="A", use="old"),
        ),
        ([{"set": {"name[+].text": "", "name[-1].family": ""}}], named(family="A"), named(family="A")),
        ([{"copy": {"meta.tag[+].code": "id"}}], patient(), patient()),
        (
            [{"when": {"name[*].text": "!A"}, "remove": "name[0]"}],
            patient(name=[{"text": "A"}, {"use": "old"}]),
            named(use="old"),
        ),
        (
            [
                {"each": "telecom", "when": {"gender": "male", "resourceType": "Patient"}, "remove": "."},
                {"when": {"resourceType": "Bundle"}, "remove": "id"},
            ],
            {**bundle(patient(id="1")), "id": "2"},
            bundle(patient(id="1")),
        ),
        (
            [
                {"when": {"gender": "male"}, "set": {"name[+].text": "B"}},
                {"when": {"gender": "male"}, "set": {"name[-1].use": "old"}},
            ],
            named(text="A"),
            named(text="A"),
        ),
        ([{"remove": "deceased"}], patient(deceasedBoolean=False), patient()),
        (
            [{"remove": "entry[*].resource.value[x]"}],
            bundle(observation(valueInteger=1)),
            bundle(observation()),
        ),
        ([{"remove": "extension[0].valueString"}], patient(**EXTRAS), patient()),
        ([{"lookup": {"gender": "t.csv"}}], patient(gender="M"), patient(gender="male")),
        (
            [
                {
                    "each": "entry",
                    "when": {".resource.resourceType": "Patient"},
                    "set": {".resource.active": "false"},
                }
            ],
            bundle(patient(id="1"), observation(id="2")),
            bundle(patient(id="1", active=False), observation(id="2")),
        ),
        (
            [{"each": "entry[*]", "when": {"entry.resource.id": "1"}, "remove": "."}],
            bundle(patient(id="1"), patient(id="1"), observation(id="2")),
            bundle(observation(id="2")),
        ),
        ([{"remove": "entry[*].resource.id"}], bundle(patient(id="1")), bundle(patient())),
        (
            [{"each": "extension[*]", "when": {".url": "http://x.example"}, "set": {".url": "urn:b"}}],
            patient(**EXTRAS),
            patient(extension=[{"url": "urn:b", "valueString": "SECRET"}]),
        ),
    ],
)
def test_steps(edited, steps, before, after):
    assert edited(before, *steps) == after


@pytest.mark.parametrize(
    ("step", "resource", "reason"),
    [
        (
            {"set": {"birthDate": "1970"}},
            observation(),
            "found Observation, expected a type with the element",
        ),
        ({"copy": {"birthDate": "name[0].text"}}, named(text="SECRET"), "invalid for the type date"),
        ({"set": {"valueString": "a"}}, observation(valueInteger=1), "expected one type for value[x]"),
        ({"set": {"name[2].text": "a"}}, named(text="SECRET"), "to append, use [+]"),
        ({"remove": "identifier.value"}, patient(identifier=[{"value": "SECRET"}]), "identifier[0] or"),
        ({"set": {"name[0].given": "a"}}, named(given=["SECRET", "B"]), "given[0] or given[*]"),
        (
            {"copy": {"address[0]": "name[0]"}},
            named(text="SECRET"),
            "found the type HumanName, expected Address",
        ),
        ({"copy": {"name[0].text": "name[0].given"}}, named(given=["SECRET", "B"]), "found 2 values"),
        ({"remove": "telecom"}, bundle(patient()), "start the path with entry[*].resource"),
        ({"each": "telecom", "remove": "."}, bundle(patient()), "start the path with"),
        ({"set": {"telecom[*].use": "home"}}, bundle(patient()), "start the path with"),
        ({"when": {"gender": "male"}, "remove": "entry"}, bundle(patient()), "start the path with"),
        ({"each": "identifier", "remove": "."}, bundle(patient(identifier=[{"value": "SECRET"}])), "too"),
        ({"remove": "id"}, bundle(patient(id="SECRET")), "whose resources have id too"),
        (
            {"remove": "modifierExtension[0].value[x]"},
            patient(modifierExtension=EXTRAS["extension"]),
            "without a value",
        ),
        ({"set": {"contained[0].id": "a"}}, patient(), "only a map can create it"),
        ({"lookup": {"name[0]": "t.csv"}}, named(text="SECRET"), "found the type HumanName"),
    ],
)
def test_a_step_that_cannot_apply_says_why_without_content(edited, step, resource, reason):
    with pytest.raises(ValueError, match=re.escape(reason)) as caught:
        edited(resource, step)
    assert "SECRET" not in str(caught.value)


@pytest.mark.parametrize(
    ("step", "expected"),
    [
        ({"remove": "birthdate"}, "did you mean birthDate?"),
        ({"remove": "entry[*].resource.name[0].famly"}, "did you mean family?"),
        ({"when": {"resourceType": "patient"}, "remove": "name"}, "did you mean Patient?"),
        ({"when": {"name[*].use": "old"}, "remove": "name[*].text"}, "would change other items"),
        ({"when": {"name[*].use": "old"}, "remove": "name"}, "would change other items"),
        ({"when": {"entry[*].link[*].url": "a"}, "each": "link", "remove": "entry"}, "change other items"),
        ({"remove": "Patient.name"}, "a path without Patient"),
        ({"remove": "name.family"}, "name[0] or name[*]"),
        ({"remove": "birthDate[0]"}, "without an index"),
        ({"set": {"resourceType": "Person"}}, "only a map"),
        ({"set": {"birthDate": "1970-02-30"}}, "a date such as"),
        ({"set": {"multipleBirthInteger": "1.0"}}, "an integer"),
        ({"set": {"valueQuantity": "1"}}, "such as .value"),
        ({"set": {"id": "a b"}}, "1 to 64 letters"),
        ({"set": {"text.div": "a"}}, "well-formed XHTML"),
    ],
)
def test_invalid_steps_are_found_without_a_resource(step, expected):
    with pytest.raises(InvalidEditError, match=re.escape(expected)):
        edit(b"", step)


@pytest.mark.parametrize("limit", [{"when": {"gender": "male"}}, {"each": "telecom"}])
def test_the_last_item_cannot_be_changed_after_an_append_that_may_be_skipped(limit):
    with pytest.raises(InvalidEditError, match="existing item if step 1 appends none"):
        edit(b"", {"set": {"name[+].text": "B"}, **limit}, {"set": {"name[-1].use": "old"}})


@pytest.mark.parametrize(
    ("limit", "expected"),
    [
        ({"each": "telecom"}, "only the last of the items"),
        ({"when": {"name[0].text": "!*"}}, "changes between"),
    ],
)
def test_the_same_limit_does_not_always_select_the_appended_item(limit, expected):
    with pytest.raises(InvalidEditError, match=expected):
        edit(b"", {"set": {"name[+].text": "B"}, **limit}, {"set": {"name[-1].use": "old"}, **limit})


def test_the_last_item_of_a_scope_or_of_another_list_can_be_changed(edited):
    steps = [
        {"each": "name", "set": {".given[+]": "A"}},
        {"each": "name", "set": {".given[-1]": "B"}},
        {"set": {"contact[0].name.given[-1]": "C"}},
    ]
    before = patient(name=[{"text": "T"}], contact=[{"name": {"given": ["D"]}}])
    after = patient(name=[{"text": "T", "given": ["B"]}], contact=[{"name": {"given": ["C"]}}])
    assert edited(before, *steps) == after


@pytest.mark.parametrize("types", ["!Observation", ["Patient", "Bundle"], "*"])
@pytest.mark.parametrize("each", ["identifier", "telecom"])
def test_a_condition_that_admits_bundles_does_not_hide_their_resources(types, each):
    data = json.dumps(bundle(patient(identifier=[{"value": "1"}], telecom=[{"value": "2"}]))).encode()
    with pytest.raises(ValueError, match="found a Bundle"):
        edit(data, {"each": each, "when": {"resourceType": types}, "remove": "."})


def test_xml_keeps_comments_prefixes_quotes_and_indentation():
    before = """\ufeff<?xml version="1.0"?>
<f:Patient xmlns:f='http://hl7.org/fhir'>
  <!-- a -->
  <f:id value = 'a&#62;' />
  <f:text><div xmlns="http://www.w3.org/1999/xhtml"><p>é</p><br/></div></f:text>
  <!-- b -->
  <f:gender value='male'/>
  <f:birthDate id=" value='1'" value="1970"></f:birthDate>
</f:Patient>
"""
    after = before.replace("\n  <f:gender value='male'/>", "").replace("1970", "1971")
    after = after.replace("</f:text>", '</f:text>\n  <f:active value="true"/>')
    steps = {"remove": "gender"}, {"set": {"active": "true", "birthDate": "1971"}}
    assert edit(before.encode(), *steps).decode() == after


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"<!DOCTYPE a><a/>", "DOCTYPE"),
        (b"<Patient/>", "another namespace"),
        (b'<Patient xmlns="http://hl7.org/fhir">', "invalid XML"),
        ('<Patient xmlns="http://hl7.org/fhir"/>'.encode("utf-16"), "expected UTF-8"),
        (b'<Patient xmlns="http://hl7.org/fhir">' + b"<extension>" * 200, "levels of nesting"),
    ],
)
def test_unusable_xml(data, reason):
    with pytest.raises(ValueError, match=reason):
        edit(data, {"remove": "id"})


def test_work_grows_with_the_number_of_entries(edited, monkeypatch):
    count = 300
    monkeypatch.setattr(paths, "VISITS_MAX", 30 * count)
    step = {"each": "entry", "when": {"entry[0].resource.id": "1"}, "copy": {".fullUrl": ".resource.id"}}
    result = edited(bundle(*[patient(id="1")] * count), step)
    assert [entry["fullUrl"] for entry in result["entry"]] == ["1"] * count


@pytest.mark.integration
@pytest.mark.outside_data(EXAMPLES)
@pytest.mark.parametrize("format_", ["json", "xml"])
@seeds(1, of=8, name="share")
def test_every_value_of_the_official_examples_can_be_read_copied_and_removed(format_, share):
    def load(data):
        is_json = format_ == "json"
        return json.loads(data, parse_float=Decimal) if is_json else read_xml(data, standard_definitions())[0]

    def edit_own(data, step):
        return edit(data, {**step, "when": {"resourceType": resource["resourceType"]}})  # in a Bundle too

    files = sorted(EXAMPLES.glob("*.json"))
    assert len(files) > 300
    for file in files[share::8]:
        data = file.read_bytes()
        if format_ == "xml":
            data = write_xml(json.loads(data, parse_float=Decimal), standard_definitions())
        resource = load(data)
        keys = [key for key in resource if key != "resourceType" and not key.startswith("_")]
        for key in keys:
            rest = {name: value for name, value in resource.items() if name.removeprefix("_") != key}
            assert load(edit_own(data, {"remove": key})) == rest, (file.name, key)
            if "resourceType" not in str(resource[key]):
                assert edit_own(data, {"copy": {key: key}}) == data, (file.name, key)
            if isinstance(resource[key], list) and "resourceType" not in str(resource[key]):
                longer = edit_own(data, {"copy": {f"{key}[+]": f"{key}[0]"}})
                assert load(longer)[key] == [*resource[key], resource[key][0]], (file.name, key)
                assert edit_own(longer, {"remove": f"{key}[-1]"}) == data, (file.name, key)


def test_element_id_is_removed(edited):
    """In XML it is an attribute."""
    assert edited(named(id="n", family="Doe"), {"remove": "name[0].id"}) == named(family="Doe")


def test_utf_8_is_the_only_character_set():
    data = json.dumps(named(family="Doe")).encode()
    assert edit(data, {"charset": "UTF-8"}) == data
    with pytest.raises(InvalidEditError, match=r"(?i)utf-8"):
        edit(data, {"charset": "latin-1"})
