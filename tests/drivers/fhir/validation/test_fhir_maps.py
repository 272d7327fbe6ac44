"""HL7 v2 messages as transactions for a FHIR server, and back: valid, and harmless when repeated."""

from __future__ import annotations

import json
import random
import re
import subprocess
import xml.etree.ElementTree as ET
from collections import Counter
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from drivers.hl7.documents import KIND
from drivers.hl7.wire.batches import split
from gateway.config.documents import load_document_map
from gateway.core.document import BinaryKind, Document
from gateway.core.patients import Patient
from gateway.pipeline.maps.document_cases import PatientsOfCase
from gateway.pipeline.plan.documents import as_bytes, document_translator
from tests.drivers.fhir.validation.map_rig import (
    MAPS,
    ROOT,
    bundle,
    conditions,
    errors_in,
    faults,
    resources,
    translator,
)
from tests.patience import patience
from tests.peers import require

SHARED = ROOT.parent / "shared" / "medical" / "hl7"
SAMPLES = SHARED / "v2-to-fhir" / "samples"
HEADER = r"MSH|^~\&|{app}|{facility}|GW||20260131080000||{type}|{id}|P|2.5.1"
needs_messages = pytest.mark.skipif(not SHARED.is_dir(), reason="no messages beside the checkout")


def header(type_: str, *, id_: str = "1", facility: str = "CLINIC") -> str:
    return HEADER.format(app="APP", facility=facility, type=type_, id=id_)


@cache
def shared_bundles() -> dict[str, bytes]:
    """Every ADT, ORU and ORM of the shared messages.

    Two have lines that are no segments, and one has all its segments on one line.
    """
    found, refused, empty = {}, [], []
    for path in sorted(SHARED.rglob("*")):
        if not path.is_file() or path.suffix in {".json", ".csv", ".tsv", ".md"}:
            continue
        for number, message in enumerate(split(path.read_bytes())):
            for name in ("adt", "oru", "orm"):
                one = translator(f"hl7/{name}-to-fhir")
                try:
                    if one.takes(message):
                        several = one.forward(Document.of("hl7v2", message))
                        found |= {f"{path.name} {number}": made.document.data or b"" for made in several}
                        empty += [] if several else [path.name]
                except ValueError as error:
                    refused.append(str(error))
    assert (len(refused), empty) == (6, ["healthcare-it-systems-adt-example.hl7"])
    assert all("found no name of a segment" in one for one in refused)
    return found


@needs_messages
def test_every_message_becomes_a_transaction_that_holds_together() -> None:
    made = shared_bundles()
    assert len(made) > 50
    for name, data in made.items():
        one = json.loads(data)
        urls = [entry["fullUrl"] for entry in one["entry"]]
        references = set(re.findall(rb'"reference":"([^"]*)"', data))
        assert len(set(urls)) == len(urls), name
        assert {reference.decode() for reference in references} <= set(urls), name
        assert max(Counter(conditions(one)).values()) == 1, name


@needs_messages
def test_every_bundle_is_valid() -> None:
    assert {name: found for name, data in shared_bundles().items() if (found := errors_in(data))} == {}


@pytest.mark.parametrize(
    "path",
    [one for one in sorted(MAPS.glob("*/*.yaml")) if "type: fhir\n    body" in one.read_text()],
    ids=lambda one: one.stem,
)
@pytest.mark.parametrize("site", ["clinic", ""])
def test_what_the_cases_of_a_map_write_is_valid(path: Path, site: str) -> None:
    one, patients = load_document_map(path), PatientsOfCase()
    maker = document_translator(one, gateway="gw", site=site, patients=patients)
    kind: Any = maker.kind
    made = 0
    for case, _ in one.cases:
        if case.refused is None:
            patients.patient = Patient(**case.patient) if case.patient else None
            given = kind.example(case.given) if isinstance(kind, BinaryKind) else as_bytes(case.given)
            for written in maker.forward(Document.of(one.read.type, given)):
                assert errors_in(written.document.data or b"") == []
                made += 1
    assert made


def observation(map_: Path, **message: Any) -> Any:
    """What a value of a device becomes, which is valid."""
    one = document_translator(load_document_map(map_), gateway="gw", site="s", patients=PatientsOfCase())
    given = {"device": "monitor-3", "tag": "ecg", "t": "2026-01-31T08:00:00Z", **message}
    (written,) = one.forward(Document.of("json", json.dumps(given).encode()))
    assert errors_in(written.document.data or b"") == []
    (found,) = resources(json.loads(written.document.data or b""), "Observation")
    return found


def test_a_list_with_a_known_period_is_a_series(tmp_path: Path) -> None:
    shipped = MAPS / "devices" / "value-to-fhir.yaml"
    own = tmp_path / "own.yaml"
    own.write_text(shipped.read_text().replace("tables:\n", "tables:\n  periods: {ecg: 4}\n", 1))
    made = observation(own, v=[0.5, 1, None, -2.25], q="good", u="mV")
    assert made["valueSampledData"] == {
        "origin": {"value": 0, "unit": "mV", "system": "http://unitsofmeasure.org", "code": "mV"},
        "period": 4,
        "dimensions": 1,
        "data": "0.5 1 E -2.25",
    }
    assert "component" not in made
    assert observation(own, v=[1, 2], q="good")["valueSampledData"]["origin"] == {"value": 0}
    with pytest.raises(ValueError, match="expected a number"):
        observation(own, v=[1, "high"], q="good")
    assert [one["code"]["text"] for one in observation(shipped, v=[1, 2], q="good")["component"]] == [
        "ecg 1",
        "ecg 2",
    ]


@pytest.mark.parametrize("value", [72, True, "open", [1, 2], None])
@pytest.mark.parametrize("quality", [{}, {"q": ""}, {"q": "fine"}, {"q": "uncertain"}])
def test_only_what_is_known_to_be_good_is_a_value(value: Any, quality: dict[str, str]) -> None:
    made = observation(MAPS / "devices" / "value-to-fhir.yaml", v=value, **quality)
    assert made["dataAbsentReason"]["coding"][0]["code"] == "unknown"
    assert not [key for key in made if key.startswith("value") or key == "component"]


@pytest.mark.interop
@needs_messages
def test_every_resource_is_valid_by_a_peer() -> None:
    several = [
        json.dumps(one).encode()
        for data in shared_bundles().values()
        for one in [json.loads(data), *(entry["resource"] for entry in json.loads(data)["entry"])]
    ]
    assert len(several) > 500
    assert [found for found in faults(several) if found] == []


@pytest.mark.long
@pytest.mark.interop
@needs_messages
def test_a_transaction_that_is_sent_again_adds_nothing() -> None:
    """To a peer, which takes only some entries with conditions at once."""
    done = subprocess.run(
        ["node", "transact.js"],
        cwd=require("fhir-repository"),
        input=b"\n".join(shared_bundles().values()),
        capture_output=True,
        check=True,
        timeout=patience(60),
    )
    answers = [json.loads(line) for line in done.stdout.splitlines()]
    taken = [one["counts"] for one in answers if not one["refused"]]
    assert len(taken) > 40
    assert all(first == second > 0 for first, second in taken)
    refused = {reason for one in answers for reason in one["refused"]}
    assert all("too many entries" in one or "more update operations than allowed" in one for one in refused)


def test_number_123_of_two_hospitals_is_two_patients() -> None:
    names = ("123^^^NORTH", "123^^^SOUTH", "123", "123^^^NORTH&1.2.3&ISO")
    asked = [conditions(bundle("hl7/adt-to-fhir", header("ADT^A31"), f"PID|||{name}"))[0] for name in names]
    assert len(set(asked)) == 4
    other = bundle("hl7/adt-to-fhir", header("ADT^A31", facility="OTHER"), "PID|||123")
    assert conditions(other)[0] not in asked  # without an authority it is the number of who sent it
    assert asked[3] == "identifier=urn:oid:1.2.3|123"
    known = bundle(
        "hl7/adt-to-fhir", header("ADT^A31"), "PID|||123^^^NORTH", NORTH="https://north.example/mrn"
    )
    assert conditions(known) == ["identifier=https://north.example/mrn|123"]


@pytest.mark.parametrize("number", ["7^^^A", "7^^^A&1.2.3&ISO", "7^^^&1.2.3&ISO", "7"])
@pytest.mark.parametrize("facility", ["NORTH", "NORTH^1.2.9^ISO", ""])
def test_a_value_of_a_device_is_of_the_patient_whom_admissions_name(number: str, facility: str) -> None:
    lines = [header("ADT^A01", facility=facility), f"PID|||{number}", "PV1||I|ICU"]
    (admission,) = KIND.admissions("\r".join(lines).encode())
    patients = PatientsOfCase()
    patients.patient = admission.patient
    one = load_document_map(MAPS / "devices" / "value-to-fhir.yaml")
    maker = document_translator(one, gateway="gw", site="site", patients=patients)
    given = {"device": "d", "tag": "t", "v": 1, "q": "good", "t": "2026-01-31T08:00:00Z"}
    (value,) = maker.forward(Document.of("json", json.dumps(given).encode()))
    found = conditions(json.loads(value.document.data or b""))[0]
    assert found == conditions(bundle("hl7/adt-to-fhir", *lines))[0]


def test_numbers_of_one_authority_have_one_system() -> None:
    made = bundle("hl7/adt-to-fhir", header("ADT^A31"), "PID||9^^^A|1^^^A~2^^^A||X")
    systems = [one["system"] for one in resources(made, "Patient")[0]["identifier"]]
    assert len(systems) == 3
    assert len(set(systems)) == 1


def test_a_patient_who_is_named_twice_is_in_a_transaction_once() -> None:
    lines = ["PID|||1^^^A", "OBR|1||F1", "OBX|1|ST|a||x", "PID|||1^^^A", "OBR|2||F2", "OBX|1|ST|b||y"]
    made = bundle("hl7/oru-to-fhir", header("ORU^R01"), *lines)
    (entry,) = [one for one in made["entry"] if one["resource"]["resourceType"] == "Patient"]
    assert [one["subject"]["reference"] for one in resources(made, "Observation")] == [entry["fullUrl"]] * 2


def test_somebody_without_a_number_is_never_found_by_name() -> None:
    lines = [header("ADT^A31"), "PID|||||DOE^JANE"]
    first, again = bundle("hl7/adt-to-fhir", *lines), bundle("hl7/adt-to-fhir", *lines)
    other = bundle("hl7/adt-to-fhir", header("ADT^A31", id_="2"), lines[1])
    assert conditions(first) == conditions(again) != conditions(other)
    assert "DOE" not in conditions(first)[0]


def test_a_correction_changes_the_result_that_it_corrects() -> None:
    def message(id_: str, value: str, status: str) -> Any:
        return bundle(
            "hl7/oru-to-fhir",
            header("ORU^R01", id_=id_),
            "PID|||4711^^^CLINIC",
            "OBR|1|P1^HIS|F1^LAB|E^Electrolytes",
            f"OBX|1|NM|K^Potassium||{value}|mmol/l|||||{status}",
            "OBX|2|NM|K^Potassium||5|mmol/l|||||F",  # the same once more: another result
        )

    first, corrected = message("1", "10.10", "F"), message("2", "4.1", "C")
    assert conditions(first) == conditions(corrected)
    assert len(set(conditions(first))) == 5
    assert [one["status"] for one in resources(corrected, "Observation")] == ["corrected", "final"]


def test_texts_and_numbers_arrive_as_they_were_meant() -> None:
    lines = [
        header("ORU^R01"),
        r"PID|||4711^^^CLINIC||Johnson \T\ Johnson^Ann",
        "OBR|1||F1^LAB|E",
        "OBX|1|NM|K||10.10|mmol/l^^ISO+|||||F|||20260131080000",
        r"OBX|2|TX|R||a \T\ b~second line",
        "OBX|3|NM|N||negative",
        "OBX|4|NM|U||1|mg/dL^^UCUM",
    ]
    data = "".join(f"{line}\r" for line in lines).encode()
    (written,) = translator("hl7/oru-to-fhir").forward(Document.of("hl7v2", data))
    assert b'"value":10.10,' in (written.document.data or b"")
    made = json.loads(written.document.data or b"")
    assert resources(made, "Patient")[0]["name"] == [{"family": "Johnson & Johnson", "given": ["Ann"]}]
    number, text, no_number, ucum = resources(made, "Observation")
    assert number["valueQuantity"] == {"value": 10.1, "unit": "mmol/l"}  # no code of a list that nobody knows
    assert number["effectiveDateTime"] == "2026-01-31"  # without a zone
    assert text["valueString"] == "a & b\nsecond line"
    assert no_number["valueString"] == "negative"
    assert ucum["valueQuantity"]["code"] == "mg/dL"
    (back,) = translator("fhir/bundle-to-oru").forward(written.document)
    message = (back.document.data or b"").decode()
    assert r"|Johnson \T\ Johnson^Ann" in message
    assert "|NM|K||10.10|mmol/l|" in message
    assert r"|TX|R||a \T\ b\.br\second line|" in message


def test_a_merge_is_passed_on_and_one_into_itself_refused() -> None:
    made = bundle("hl7/adt-to-fhir", header("ADT^A40"), "PID|||4711^^^A", "MRG|815^^^A")
    stays, ends = made["entry"]
    assert stays["resource"]["link"] == [{"other": {"reference": ends["fullUrl"]}, "type": "replaces"}]
    assert ends["resource"]["active"] is False
    assert ends["resource"]["link"] == [{"other": {"reference": stays["fullUrl"]}, "type": "replaced-by"}]
    assert ends["request"]["url"].endswith("|815")
    with pytest.raises(ValueError, match="MRG-1: expected another patient than that of PID-3") as refused:
        bundle("hl7/adt-to-fhir", header("ADT^A40"), "PID|||4711^^^A||DOE", "MRG|4711^^^A")
    assert "4711" not in str(refused.value)
    elsewhere = bundle("hl7/adt-to-fhir", header("ADT^A40"), "PID|||4711^^^A", "MRG|4711^^^B")
    assert len(elsewhere["entry"]) == 2  # the same number of another authority is somebody else
    messages = translator("fhir/bundle-to-adt").forward(Document.of("fhir", json.dumps(made).encode()))
    assert [one.document.data.split(b"|")[8] for one in messages if one.document.data] == [
        b"ADT^A31",
        b"ADT^A40^ADT_A39",
    ]


@pytest.mark.parametrize("at", ["PID-7", "PID-29", "PV1-44", "OBX-14", "OBR-7"])
def test_a_refusal_names_the_place_and_not_what_stands_there(at: str) -> None:
    segment, _, field = at.partition("-")
    names = dict.fromkeys(("PID", "PV1", "OBR", "OBX"), "")
    names[segment] = "|" * int(field) + "SECRET"
    with pytest.raises(ValueError, match=f"^{at}: expected a time such as") as refused:
        bundle("hl7/oru-to-fhir", header("ORU^R01"), *(f"{name}{rest}" for name, rest in names.items()))
    assert "SECRET" not in str(refused.value)


@needs_messages
def test_damaged_messages_become_valid_bundles_or_are_refused() -> None:
    """What is refused says nothing of what stood there."""
    chance = random.Random(22)
    messages = [
        (name, message)
        for path in sorted((SHARED / "fhir-converter").rglob("*.hl7"))
        for message in split(path.read_bytes())
        for name in ("adt", "oru", "orm")
        if len(message) < 10_000 and message[:300].split(b"|")[8][:3].lower() == name.encode()
    ]
    made, refused = 0, list[str]()
    for name, message in chance.choices(messages, k=60):
        pieces = re.split(rb"([|^~&\r\n])", message)
        for _ in range(4):
            place = chance.randrange(20, len(pieces) - 1)
            pieces[place] = chance.choice(ODD) if pieces[place] not in {b"\r", b"\n"} else pieces[place]
        try:
            written = translator(f"hl7/{name}-to-fhir").forward(Document.of("hl7v2", b"".join(pieces)))
        except ValueError as error:
            refused.append(str(error))
            continue
        for one in written:
            assert errors_in(one.document.data or b"") == []
            made += 1
    assert made > 15
    assert refused
    assert "SECRET" not in "".join(refused)


ODD = [
    *(
        b"",
        b'""',
        b" x ",
        b"A B  C",
        b"SECRET",
        b"x" * 300,
        b"5" * 45,
        b"-5",
        b"1e9",
        b"+5.",
        b"~~",
        b"^^^^",
        b"&&",
    ),
    *(b"20130231", b"0000", b"99991399", b"20260131235960", b"2400", b"0830.5", b"20260131080000.12345+0100"),
    *(b"\\X0D\\", b"\\X00\\", b"\\T\\", b"\\.br\\", b"<script>", b"ISO", b"LN", b"1.2.3", b"http://x y"),
]


@needs_messages
def test_the_sample_of_hl7_becomes_the_patient_that_hl7_made_of_it() -> None:
    message = (
        (SAMPLES / "Message.hl7_MDM_T02.txt").read_bytes().replace(b"MDM^T02^MDM_T02", b"ORU^R01^ORU_R01")
    )
    (written,) = translator("hl7/oru-to-fhir").forward(Document.of("hl7v2", message))
    (ours,) = resources(json.loads(written.document.data or b""), "Patient")
    name = "{http://hl7.org/fhir}"
    theirs = next(ET.parse(SAMPLES / "FHIR_bundle.hl7_MDM_T02.json").iter(f"{name}Patient"))

    def said(path: str) -> list[str | None]:
        return [
            one.get("value") for one in theirs.iterfind("/".join(f"{name}{part}" for part in path.split("/")))
        ]

    assert [ours["name"][0]["family"]] == said("name/family")
    assert ours["name"][0]["given"] == said("name/given")
    assert [ours["gender"], ours["birthDate"]] == said("gender") + said("birthDate")
    assert ours["address"][0]["line"] == said("address/line")
    assert ours["identifier"][0]["value"] in said("identifier/value")


@needs_messages
def test_the_other_sample_of_hl7_becomes_messages() -> None:
    made = json.loads((SAMPLES / "FHIR_bundle.hl7_ADT_A01.json").read_bytes())
    made["entry"] = [one for one in made["entry"] if one["resource"]["resourceType"] == "Patient"]
    data = json.dumps(made).encode()
    (person,) = translator("fhir/bundle-to-adt").forward(Document.of("fhir", data))
    assert b"\rPID|||1032702^^^V2FHIR^MR~" in (person.document.data or b"")
