"""Conversion of resources between XML and JSON, compared with the `fhir` package."""

from __future__ import annotations

import json
import re
import subprocess
import time
from decimal import Decimal
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.definitions.resource import UnreadableResourceError, read_json, write_json
from drivers.fhir.xml.lines import find_lines
from drivers.fhir.xml.reading import read_xml
from drivers.fhir.xml.writing import UnwritableResourceError, write_xml
from tests.support.outside_data import SHARED, require_data
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

EXAMPLES = SHARED / "medical" / "fhir" / "examples"
DEFINITIONS = Definitions()
FHIR = 'xmlns="http://hl7.org/fhir"'
XHTML = 'xmlns="http://www.w3.org/1999/xhtml"'


def read(xml: str) -> Any:
    parsed = read_xml(xml.encode(), DEFINITIONS)
    assert parsed.findings == []
    return parsed.resource


def examples() -> list[Any]:
    require_data(EXAMPLES)
    return [read_json(file.read_bytes()) for file in sorted(EXAMPLES.glob("*.json"))]


def sorted_json(resource: Any) -> bytes:
    """Serialise with sorted keys, keeping all digits."""
    if isinstance(resource, dict):
        return b"{%s}" % b",".join(
            b"%a:%s" % (name, sorted_json(resource[name])) for name in sorted(resource)
        )
    if isinstance(resource, list):
        return b"[%s]" % b",".join(map(sorted_json, resource))
    return write_json(resource)


@pytest.mark.integration
def test_every_example_round_trips() -> None:
    resources = examples()
    assert len(resources) == 400
    for resource in resources:
        written = write_xml(resource, DEFINITIONS)
        parsed = read_xml(written, DEFINITIONS)
        assert parsed.findings == []
        assert sorted_json(parsed.resource) == sorted_json(resource)
        assert write_xml(parsed.resource, DEFINITIONS) == written


def loosely(value: Any) -> Any:
    """Normalise for comparison with the peer, which writes numbers as strings, drops whitespace in narratives
    and omits empty values.
    """
    if isinstance(value, dict):
        inner = {name: loosely(item) for name, item in value.items() if name != "div"}
        return {name: item for name, item in inner.items() if item not in ({}, [], None)}
    if isinstance(value, list):
        return [loosely(item) for item in value]
    is_number = isinstance(value, str) and re.fullmatch(r"-?\d+(\.\d+)?", value)
    return (
        float(value)
        if is_number or (isinstance(value, int | Decimal) and not isinstance(value, bool))
        else value
    )


@pytest.mark.interop
def test_xml_interoperates_with_peer() -> None:
    resources = examples()
    lines = [write_json({"json": item, "xml": write_xml(item, DEFINITIONS).decode()}) for item in resources]
    done = subprocess.run(
        ["node", "convert.js"],
        cwd=require("fhir"),
        input=b"\n".join(lines),
        capture_output=True,
        check=True,
        timeout=scaled_timeout(60),
    )
    responses = [json.loads(line) for line in done.stdout.splitlines()]
    assert len(responses) == 400
    for resource, converted in zip(resources, responses, strict=True):
        assert loosely(converted["json"]) == loosely(resource)
        if (
            '"_event":[{"extension"' not in write_json(resource).decode()
        ):  # the peer writes it without its extension
            assert loosely(read(converted["xml"])) == loosely(resource)


def test_xml_preserves_all_json_features() -> None:
    resource = {
        "resourceType": "Patient",
        "id": "p",
        "text": {"status": "generated", "div": f"<div {XHTML}>a &amp; <b>b</b>\n é</div>"},
        "contained": [{"resourceType": "Organization", "id": "o", "name": 'A "quoted"\nname <&>'}],
        "extension": [{"url": "http://x.org/e", "valueDecimal": Decimal("10.10")}],
        "active": True,
        "name": [
            {"given": ["A", None, "B"], "_given": [None, {"id": "x", "extension": [{"url": "u"}]}, None]}
        ],
        "_birthDate": {"extension": [{"url": "http://x.org/unknown", "valueCode": "x"}]},
        "multipleBirthInteger": 2,
    }
    written = write_xml(resource, DEFINITIONS)
    assert read_xml(written, DEFINITIONS).resource == resource
    assert written.decode() == (
        '<?xml version="1.0" encoding="UTF-8"?>\n'
        f'<Patient {FHIR}><id value="p"/><text><status value="generated"/>'
        f"<div {XHTML}>a &amp; <b>b</b>\n é</div></text>"
        '<contained><Organization><id value="o"/><name value="A &quot;quoted&quot;&#10;name &lt;&amp;&gt;"/>'
        '</Organization></contained><extension url="http://x.org/e"><valueDecimal value="10.10"/></extension>'
        '<active value="true"/><name><given value="A"/><given id="x"><extension url="u"/></given>'
        '<given value="B"/></name><birthDate><extension url="http://x.org/unknown"><valueCode value="x"/>'
        '</extension></birthDate><multipleBirthInteger value="2"/></Patient>'
    )


def test_handwritten_xml_is_read() -> None:
    patient = {"resourceType": "Patient", "active": False, "name": [{"family": "Müller"}]}
    text = """<?xml version='1.0' encoding='{}'?>
        <!-- a comment --><f:Patient xmlns:f="http://hl7.org/fhir"
            xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
            xsi:schemaLocation="http://hl7.org/fhir patient.xsd">
        <f:active value="false"></f:active>
        <f:name><f:family value="Müller"/></f:name></f:Patient>
    """
    for encoding in ("utf-8", "UTF-16", "ISO-8859-1", "windows-1252"):
        assert read_xml(text.format(encoding).encode(encoding), DEFINITIONS) == (patient, [])
    assert read_xml(b"\xef\xbb\xbf" + text.format("utf-8").encode(), DEFINITIONS) == (patient, [])


def test_prefixed_narrative_becomes_self_contained() -> None:
    narrative = '<h:div>1 &lt; 2<h:p class="a&quot;">x</h:p></h:div>'
    parsed = read(
        f'<Basic {FHIR} xmlns:h="http://www.w3.org/1999/xhtml"><text>{narrative}</text><code/></Basic>'
    )
    assert parsed["text"]["div"] == f"<div {XHTML}>1 &lt; 2<p class='a\"'>x</p></div>"


def test_invalid_values_are_kept_for_validation() -> None:
    parsed = read(
        f'<Patient {FHIR}><colour value="red"/><active value="yes"/><name/><gender value="male"/>'
        '<gender value="female"/><multipleBirthInteger value="07"/></Patient>'
    )
    assert parsed == {
        "resourceType": "Patient",
        "colour": "red",
        "active": "yes",
        "name": [{}],
        "gender": ["male", "female"],
        "multipleBirthInteger": "07",
    }


@pytest.mark.parametrize(
    ("xml", "line", "place", "found"),
    [
        (f'<Patient {FHIR}>\n<birthDate value="2000"/>\n<active value="true"/></Patient>', 3, "Patient",
         "active after birthDate"),
        (f'<Patient {FHIR}>\n<active>true</active></Patient>', 2, "Patient.active", "the text 'true'"),
        (f'<Patient {FHIR}>\n<name/><name>\n<family text="x"/></name></Patient>', 3, "Patient.name[1].family",
         "the attribute 'text'"),
    ],
)  # fmt: skip
def test_xml_specific_errors_are_reported(xml: str, line: int, place: str, found: str) -> None:
    findings = read_xml(xml.encode(), DEFINITIONS).findings
    assert [(finding.line, finding.place, finding.found) for finding in findings] == [(line, place, found)]


@pytest.mark.parametrize(
    ("xml", "reason"),
    [
        (b"", "found an empty file, expected a resource as XML"),
        (b"<Patient>", "found Patient in no namespace, expected http://hl7.org/fhir"),
        (b'<Patient xmlns="urn:x"/>', "found Patient in the namespace 'urn:x', expected http://hl7.org/fhir"),
        (f"<Patient {FHIR}><name>".encode(), "found invalid XML (no element found)"),
        (b'<!DOCTYPE p [<!ENTITY a "b">]><p>&a;</p>', "found a DOCTYPE, which could declare entities"),
        (
            b'<!DOCTYPE p SYSTEM "http://127.0.0.1/x.dtd"><p/>',
            "found a DOCTYPE, which could declare entities",
        ),
        (
            b'<?xml version="1.0" encoding="zip"?><p/>',
            "found data that cannot be decoded as 'zip', expected UTF-8",
        ),
        (f"<Patient {FHIR}>&nbsp;</Patient>".encode(), "found invalid XML (undefined entity)"),
        (
            f"<Patient {FHIR}>{'<extension>' * 100_000}".encode(),
            "found too many levels of nesting, expected at most 100",
        ),
    ],
)
def test_unreadable_xml_is_reported(xml: bytes, reason: str) -> None:
    started = time.thread_time()
    with pytest.raises(UnreadableResourceError) as caught:
        read_xml(xml, DEFINITIONS)
    assert str(caught.value).startswith(reason)
    assert time.thread_time() - started < scaled_timeout(1)


@pytest.mark.parametrize(
    ("elements", "reason"),
    [
        ({"colour": "red"}, "Patient: found 'colour', expected an element of Patient"),
        ({"name": [{"family": ["x"]}]}, None),
        ({"name": ["x"]}, "Patient.name[0]: found 'x', expected an object"),
        (
            {"gender": "a\x00"},
            "Patient.gender: found a control character, expected characters that are allowed in XML",
        ),
        ({"text": {"div": "<div>&nbsp;</div>"}}, "Patient.text.div: found invalid XHTML: undefined entity"),
        ({"text": {"div": "</div><script>"}}, "Patient.text.div: found invalid XHTML"),
        ({"contained": [{}]}, "Patient.contained[0]: found a NoneType, expected a type such as Patient"),
    ],
)
def test_unwritable_resource_is_reported(elements: dict[str, Any], reason: str | None) -> None:
    if reason is None:
        write_xml({"resourceType": "Patient", **elements}, DEFINITIONS)
        return
    with pytest.raises(UnwritableResourceError) as caught:
        write_xml({"resourceType": "Patient", **elements}, DEFINITIONS)
    assert str(caught.value).startswith(reason)


def test_the_line_of_each_element_is_found() -> None:
    xml = f"""<Bundle {FHIR}>
        <entry><resource><Patient>
            <name><given value="A"/></name>
            <name>
                <given value="B"/>
                <given value="C"/></name>
        </Patient></resource></entry>
        <entry><resource><Observation>
            <valueQuantity>
                <unit value="x"/></valueQuantity></Observation></resource></entry>
    </Bundle>""".encode()
    expected = {
        ("Bundle",): 1,
        ("Bundle", "entry", 0, "resource", "name", 1, "given", 1): 6,
        ("Bundle", "entry", 0, "resource", "name", 1, "_given", 0): 5,
        ("Bundle", "entry", 0, "resource", "name", 1, "family"): 4,  # a missing element
        ("Bundle", "entry", 1, "resource", "valueQuantity", "unit"): 10,
        ("Bundle", "entry", 1, "resource", "valueQuantity"): 9,
        ("Bundle", "entry", 2): 1,
    }
    assert find_lines(xml, expected) == expected


@given(st.binary(max_size=60) | st.text(alphabet=f'<>/ ="{FHIR}Patientnme&;!-', max_size=60).map(str.encode))
def test_any_bytes_are_a_resource_or_an_error(data: bytes) -> None:
    for start in (b"", f"<Patient {FHIR}>".encode(), f"<Patient {FHIR}><text><div {XHTML}>".encode()):
        try:
            read_xml(start + data, DEFINITIONS)
        except UnreadableResourceError:
            pass
