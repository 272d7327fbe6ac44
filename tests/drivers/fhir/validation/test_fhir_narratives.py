"""Rules for narratives. FHIR R4, "Narrative"."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.fhir.definitions.definitions import CORE
from drivers.fhir.fhirpath.narrative import Xhtml
from tests.drivers.fhir.validation.custom_profiles import profile
from tests.drivers.fhir.validation.findings_rig import narrative, outcome

DIV = ["text.div"]
SECTIONS = '<div xml:lang="de" lang="de">x</div><div xml:lang="en-GB" lang="en-GB">x</div>'


def patient(content: str, attributes: str = "", **more: Any) -> dict[str, Any]:
    return {"resourceType": "Patient", "text": narrative(content, attributes), **more}


@pytest.mark.parametrize(
    "content",
    [
        "<![CDATA[<script>]]>",
        '<img src="data:image/png;base64,AAAA" alt=""/>',
        '<p style="color: red">x<br/><kbd>y</kbd></p><address>z</address>',
        "<table><colgroup><col/></colgroup><tr><td><p>x</p><ul><li>y</li></ul></td></tr></table>",
        '<a href="https://clinic.example/javascript:guide">x</a><a href="#">top</a>',
        '<a href="#end">x</a><a name="end"/>',
        "<a href='#a%20b'>x</a><p id='a b'/>",
    ],
)
def test_valid_narrative(content: str) -> None:
    assert outcome(patient(content)) == ([], [], [])


@pytest.mark.parametrize(
    "content",
    [
        "",
        "<p> </p><!-- comment -->",
        "<script>x</script>",
        "<style>p {}</style>x",
        '<p onclick="f()">x</p>',
        '<a href=" Java&#9;Script:f()">x</a>',
        '<p style="width: expression (f())">x</p>',
        "<p><b><div>x</div></b></p>",
        "<li>x</li>",
        "<table>x</table>",
        "<br>x</br>",
        '<a href="#missing">x</a>',
    ],
)
def test_invalid_narrative(content: str) -> None:
    assert outcome(patient(content)).errors == DIV


def test_empty_narrative_of_a_definition_is_a_warning() -> None:
    value_set = {"resourceType": "ValueSet", "name": "Wards", "status": "draft", "text": narrative("")}
    assert outcome(value_set)[:2] == ([], DIV)


@pytest.mark.parametrize("image", ['<img src="#photo" alt=""/>', "<img src='#photo' alt=''/>"])
def test_image_refers_to_a_contained_resource(image: str) -> None:
    binary = {"resourceType": "Binary", "id": "photo", "contentType": "image/png", "data": "AAAA"}
    assert outcome(patient(image, contained=[binary]))[:2] == ([], [])
    assert outcome(patient("x", contained=[binary])).errors == ["contained[0]"]
    assert outcome(patient(image)).warnings == DIV


def test_link_may_lead_to_another_entry() -> None:
    entries = [
        {"fullUrl": "urn:oid:1.1", "resource": patient('<a href="#other">x</a>')},
        {"fullUrl": "urn:oid:1.2", "resource": patient('<p id="other">x</p>')},
    ]
    bundle = {"resourceType": "Bundle", "type": "collection", "entry": entries}
    assert outcome(bundle).errors == []
    assert outcome({**bundle, "entry": entries[:1]}).errors == ["entry[0].resource.text.div"]


@pytest.mark.parametrize(
    ("content", "attributes", "warnings"),
    [("x", 'lang="en"', []), ("x", 'xml:lang="de"', DIV), ("x", "", DIV), (SECTIONS, "", [])],
)
def test_narrative_states_the_language_of_its_resource(
    content: str, attributes: str, warnings: list[str]
) -> None:
    assert outcome(patient(content, attributes, language="en"))[:2] == ([], warnings)


@pytest.mark.parametrize(
    ("control", "code", "content", "errors", "warnings"),
    [
        ("language", "_no", "x", [], []),
        ("language", "_no", SECTIONS, DIV, []),
        ("language", "_yes", "x", DIV, []),
        ("language", "_yes", SECTIONS, [], []),
        ("language", "_resource", SECTIONS, [], []),
        ("language", "_resource", "x", DIV, []),
        ("language", "de", SECTIONS, [], []),
        ("language", "fr", SECTIONS, DIV, []),
        ("source", "error", '<p class="note original"><b class="generated">x</b>y</p>', [], []),
        ("source", "error", '<p class="original">x</p>y', DIV, []),
        ("source", "warning", "x", [], DIV),
    ],
)
def test_profile_controls_the_narrative(
    control: str, code: str, content: str, errors: list[str], warnings: list[str]
) -> None:
    extension = {"url": f"{CORE}narrative-{control}-control", "valueCode": code}
    custom = profile("Patient", {"id": "Patient.text", "extension": [extension]})
    assert outcome(patient(content, 'lang="en"', language="en"), custom)[:2] == (errors, warnings)


@given(
    st.lists(st.sampled_from(["<p>", "</p>", "<ul>", "</ul>", "<a href='", "'>", "<!--", "&"]) | st.text())
)
def test_a_script_is_found_after_any_markup(parts: list[str]) -> None:
    assert Xhtml(narrative("".join(parts) + "<script/>")["div"]).error
