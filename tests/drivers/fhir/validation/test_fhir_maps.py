"""Maps between HL7 v2 messages and FHIR transactions produce valid, idempotent results."""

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
from gateway.config.mapfiles.documents import load_document_map
from gateway.core.documents.document import BinaryKind, Document
from gateway.core.documents.patients import Patient
from gateway.pipeline.maps.document_cases import PatientsOfCase
from gateway.pipeline.plan.documents import as_bytes, document_translator
from tests.drivers.fhir.validation.map_rig import (
    MAPS,
    bundle,
    conditions,
    errors_in,
    faults,
    resources,
    translator,
)
from tests.support.outside_data import SHARED
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.slow

HL7_DATA = SHARED / "medical" / "hl7"
SAMPLES = HL7_DATA / "v2-to-fhir" / "samples"
HEADER = r"MSH|^~\&|{app}|{facility}|GW||20260131080000||{type}|{id}|P|2.5.1"
needs_messages = pytest.mark.outside_data(HL7_DATA)


def header(type_: str, *, id_: str = "1", facility: str = "CLINIC") -> str:
    return HEADER.format(app="APP", facility=facility, type=type_, id=id_)


@cache
def shared_bundles() -> dict[str, bytes]:
    """Return the bundles for all shared ADT, ORU and ORM messages.

    Two messages have lines that are not segments, and one has all its segments on one line.
    """
    bundles, rejections, empty = {}, [], []
    for path in sorted(HL7_DATA.rglob("*")):
        if not path.is_file() or path.suffix in {".json", ".csv", ".tsv", ".md"}:
            continue
        for number, message in enumerate(split(path.read_bytes())):
            for name in ("adt", "oru", "orm"):
                converter = translator(f"hl7/{name}-to-fhir")
                try:
                    if converter.applies_to(message):
                        several = converter.forward(Document.of("hl7v2", message))
                        bundles |= {
                            f"{path.name} {number}": output.document.data or b"" for output in several
                        }
                        empty += [] if several else [path.name]
                except ValueError as error:
                    rejections.append(str(error))
    assert (len(rejections), empty) == (6, ["healthcare-it-systems-adt-example.hl7"])
    assert all("found no segment name" in rejection for rejection in rejections)
    return bundles


@pytest.mark.integration
@needs_messages
def test_every_message_becomes_a_consistent_transaction() -> None:
    bundles = shared_bundles()
    assert len(bundles) > 50
    for name, data in bundles.items():
        transaction = json.loads(data)
        urls = [entry["fullUrl"] for entry in transaction["entry"]]
        references = set(re.findall(rb'"reference":"([^"]*)"', data))
        assert len(set(urls)) == len(urls), name
        assert {reference.decode() for reference in references} <= set(urls), name
        assert max(Counter(conditions(transaction)).values()) == 1, name


@pytest.mark.integration
@needs_messages
def test_every_bundle_is_valid() -> None:
    assert {name: errors for name, data in shared_bundles().items() if (errors := errors_in(data))} == {}


@pytest.mark.diagonal
@pytest.mark.parametrize(
    "path",
    [
        map_path
        for map_path in sorted(MAPS.glob("*/*.yaml"))
        if "type: fhir\n    body" in map_path.read_text()
    ],
    ids=lambda map_path: map_path.stem,
)
@pytest.mark.parametrize("site", ["clinic", ""])
def test_map_test_cases_produce_valid_resources(path: Path, site: str) -> None:
    document_map, patients = load_document_map(path), PatientsOfCase()
    maker = document_translator(document_map, gateway="gw", site=site, patients=patients)
    kind: Any = maker.kind
    valid_count = 0
    for case, _ in document_map.cases:
        if case.refused is None:
            patients.patient = Patient(**case.patient) if case.patient else None
            payload = kind.example(case.given) if isinstance(kind, BinaryKind) else as_bytes(case.given)
            for written in maker.forward(Document.of(document_map.read.type, payload)):
                assert errors_in(written.document.data or b"") == []
                valid_count += 1
    assert valid_count


def observation(map_: Path, **message: Any) -> Any:
    """Translate a device value, validate it and return the Observation."""
    converter = document_translator(
        load_document_map(map_), gateway="gw", site="s", patients=PatientsOfCase()
    )
    payload = {"device": "monitor-3", "tag": "ecg", "t": "2026-01-31T08:00:00Z", **message}
    (written,) = converter.forward(Document.of("json", json.dumps(payload).encode()))
    assert errors_in(written.document.data or b"") == []
    (result,) = resources(json.loads(written.document.data or b""), "Observation")
    return result


def test_a_list_with_a_known_period_is_a_series(tmp_path: Path) -> None:
    shipped = MAPS / "devices" / "value-to-fhir.yaml"
    custom_map = tmp_path / "own.yaml"
    custom_map.write_text(shipped.read_text().replace("tables:\n", "tables:\n  periods: {ecg: 4}\n", 1))
    result = observation(custom_map, v=[0.5, 1, None, -2.25], q="good", u="mV")
    assert result["valueSampledData"] == {
        "origin": {"value": 0, "unit": "mV", "system": "http://unitsofmeasure.org", "code": "mV"},
        "period": 4,
        "dimensions": 1,
        "data": "0.5 1 E -2.25",
    }
    assert "component" not in result
    assert observation(custom_map, v=[1, 2], q="good")["valueSampledData"]["origin"] == {"value": 0}
    with pytest.raises(ValueError, match="expected a number"):
        observation(custom_map, v=[1, "high"], q="good")
    assert [
        component["code"]["text"] for component in observation(shipped, v=[1, 2], q="good")["component"]
    ] == [
        "ecg 1",
        "ecg 2",
    ]


@pytest.mark.diagonal
@pytest.mark.parametrize("value", [72, True, "open", [1, 2], None])
@pytest.mark.parametrize("quality", [{}, {"q": ""}, {"q": "fine"}, {"q": "uncertain"}])
def test_only_good_quality_becomes_a_value(value: Any, quality: dict[str, str]) -> None:
    result = observation(MAPS / "devices" / "value-to-fhir.yaml", v=value, **quality)
    assert result["dataAbsentReason"]["coding"][0]["code"] == "unknown"
    assert not [key for key in result if key.startswith("value") or key == "component"]


@pytest.mark.interop
@needs_messages
def test_every_resource_passes_third_party_validator() -> None:
    several = [
        json.dumps(resource).encode()
        for data in shared_bundles().values()
        for resource in [json.loads(data), *(entry["resource"] for entry in json.loads(data)["entry"])]
    ]
    assert len(several) > 500
    assert [errors for errors in faults(several) if errors] == []


@pytest.mark.interop
@needs_messages
def test_resent_transaction_adds_nothing() -> None:
    """The third-party server limits the number of conditional entries per transaction."""
    done = subprocess.run(
        ["node", "transact.js"],
        cwd=require("fhir-repository"),
        input=b"\n".join(shared_bundles().values()),
        capture_output=True,
        check=True,
        timeout=scaled_timeout(60),
    )
    responses = [json.loads(line) for line in done.stdout.splitlines()]
    accepted = [response["counts"] for response in responses if not response["refused"]]
    assert len(accepted) > 40
    assert all(first == second > 0 for first, second in accepted)
    rejections = {reason for response in responses for reason in response["refused"]}
    assert all(
        "too many entries" in rejection or "more update operations than allowed" in rejection
        for rejection in rejections
    )


def test_same_id_from_two_hospitals_is_two_patients() -> None:
    names = ("123^^^NORTH", "123^^^SOUTH", "123", "123^^^NORTH&1.2.3&ISO")
    queries = [conditions(bundle("hl7/adt-to-fhir", header("ADT^A31"), f"PID|||{name}"))[0] for name in names]
    assert len(set(queries)) == 4
    other = bundle("hl7/adt-to-fhir", header("ADT^A31", facility="OTHER"), "PID|||123")
    assert conditions(other)[0] not in queries  # without an assigning authority, the sending facility is used
    assert queries[3] == "identifier=urn:oid:1.2.3|123"
    with_system = bundle(
        "hl7/adt-to-fhir", header("ADT^A31"), "PID|||123^^^NORTH", NORTH="https://north.example/mrn"
    )
    assert conditions(with_system) == ["identifier=https://north.example/mrn|123"]


@pytest.mark.diagonal
@pytest.mark.parametrize("number", ["7^^^A", "7^^^A&1.2.3&ISO", "7^^^&1.2.3&ISO", "7"])
@pytest.mark.parametrize("facility", ["NORTH", "NORTH^1.2.9^ISO", ""])
def test_device_value_refers_to_admitted_patient(number: str, facility: str) -> None:
    lines = [header("ADT^A01", facility=facility), f"PID|||{number}", "PV1||I|ICU"]
    (admission,) = KIND.admissions("\r".join(lines).encode())
    patients = PatientsOfCase()
    patients.patient = admission.patient
    document_map = load_document_map(MAPS / "devices" / "value-to-fhir.yaml")
    maker = document_translator(document_map, gateway="gw", site="site", patients=patients)
    payload = {"device": "d", "tag": "t", "v": 1, "q": "good", "t": "2026-01-31T08:00:00Z"}
    (value,) = maker.forward(Document.of("json", json.dumps(payload).encode()))
    condition = conditions(json.loads(value.document.data or b""))[0]
    assert condition == conditions(bundle("hl7/adt-to-fhir", *lines))[0]


def test_numbers_of_one_authority_have_one_system() -> None:
    transaction = bundle("hl7/adt-to-fhir", header("ADT^A31"), "PID||9^^^A|1^^^A~2^^^A||X")
    systems = [identifier["system"] for identifier in resources(transaction, "Patient")[0]["identifier"]]
    assert len(systems) == 3
    assert len(set(systems)) == 1


def test_repeated_patient_appears_once_in_transaction() -> None:
    lines = ["PID|||1^^^A", "OBR|1||F1", "OBX|1|ST|a||x", "PID|||1^^^A", "OBR|2||F2", "OBX|1|ST|b||y"]
    transaction = bundle("hl7/oru-to-fhir", header("ORU^R01"), *lines)
    (entry,) = [item for item in transaction["entry"] if item["resource"]["resourceType"] == "Patient"]
    assert [resource["subject"]["reference"] for resource in resources(transaction, "Observation")] == [
        entry["fullUrl"]
    ] * 2


def test_patient_without_id_is_never_matched_by_name() -> None:
    lines = [header("ADT^A31"), "PID|||||DOE^JANE"]
    first, repeated = bundle("hl7/adt-to-fhir", *lines), bundle("hl7/adt-to-fhir", *lines)
    other = bundle("hl7/adt-to-fhir", header("ADT^A31", id_="2"), lines[1])
    assert conditions(first) == conditions(repeated) != conditions(other)
    assert "DOE" not in conditions(first)[0]


def test_correction_updates_the_original_result() -> None:
    def message(id_: str, value: str, status: str) -> Any:
        return bundle(
            "hl7/oru-to-fhir",
            header("ORU^R01", id_=id_),
            "PID|||4711^^^CLINIC",
            "OBR|1|P1^HIS|F1^LAB|E^Electrolytes",
            f"OBX|1|NM|K^Potassium||{value}|mmol/l|||||{status}",
            "OBX|2|NM|K^Potassium||5|mmol/l|||||F",  # the same code again is a separate result
        )

    first, corrected = message("1", "10.10", "F"), message("2", "4.1", "C")
    assert conditions(first) == conditions(corrected)
    assert len(set(conditions(first))) == 5
    assert [resource["status"] for resource in resources(corrected, "Observation")] == ["corrected", "final"]


def test_texts_and_numbers_survive_round_trip() -> None:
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
    transaction = json.loads(written.document.data or b"")
    assert resources(transaction, "Patient")[0]["name"] == [{"family": "Johnson & Johnson", "given": ["Ann"]}]
    number, text, no_number, ucum = resources(transaction, "Observation")
    assert number["valueQuantity"] == {"value": 10.1, "unit": "mmol/l"}  # no code from an unknown system
    assert number["effectiveDateTime"] == "2026-01-31"  # no time zone, so date only
    assert text["valueString"] == "a & b\nsecond line"
    assert no_number["valueString"] == "negative"
    assert ucum["valueQuantity"]["code"] == "mg/dL"
    (back,) = translator("fhir/bundle-to-oru").forward(written.document)
    message = (back.document.data or b"").decode()
    assert r"|Johnson \T\ Johnson^Ann" in message
    assert "|NM|K||10.10|mmol/l|" in message
    assert r"|TX|R||a \T\ b\.br\second line|" in message


def test_merge_is_forwarded_and_self_merge_rejected() -> None:
    transaction = bundle("hl7/adt-to-fhir", header("ADT^A40"), "PID|||4711^^^A", "MRG|815^^^A")
    stays, ends = transaction["entry"]
    assert stays["resource"]["link"] == [{"other": {"reference": ends["fullUrl"]}, "type": "replaces"}]
    assert ends["resource"]["active"] is False
    assert ends["resource"]["link"] == [{"other": {"reference": stays["fullUrl"]}, "type": "replaced-by"}]
    assert ends["request"]["url"].endswith("|815")
    with pytest.raises(ValueError, match="MRG-1: expected another patient than that of PID-3") as raised:
        bundle("hl7/adt-to-fhir", header("ADT^A40"), "PID|||4711^^^A||DOE", "MRG|4711^^^A")
    assert "4711" not in str(raised.value)
    elsewhere = bundle("hl7/adt-to-fhir", header("ADT^A40"), "PID|||4711^^^A", "MRG|4711^^^B")
    assert len(elsewhere["entry"]) == 2  # the same id from another authority is a different patient
    messages = translator("fhir/bundle-to-adt").forward(Document.of("fhir", json.dumps(transaction).encode()))
    assert [message.document.data.split(b"|")[8] for message in messages if message.document.data] == [
        b"ADT^A31",
        b"ADT^A40^ADT_A39",
    ]


@pytest.mark.parametrize("at", ["PID-7", "OBR-8", "PV1-44", "OBX-14", "OBR-7"])
def test_rejection_names_field_but_not_its_content(at: str) -> None:
    segment, _, field = at.partition("-")
    names = dict.fromkeys(("PID", "PV1", "OBR", "OBX"), "")
    names[segment] = "|" * int(field) + "SECRET"
    with pytest.raises(ValueError, match=f"^{at}: expected a time such as") as raised:
        bundle("hl7/oru-to-fhir", header("ORU^R01"), *(f"{name}{rest}" for name, rest in names.items()))
    assert "SECRET" not in str(raised.value)


@pytest.mark.integration
@needs_messages
def test_damaged_messages_become_valid_bundles_or_are_rejected() -> None:
    """Error messages do not reveal the content."""
    chance = random.Random(22)
    messages = [
        (name, message)
        for path in sorted((HL7_DATA / "fhir-converter").rglob("*.hl7"))
        for message in split(path.read_bytes())
        for name in ("adt", "oru", "orm")
        if len(message) < 10_000 and message[:300].split(b"|")[8][:3].lower() == name.encode()
    ]
    valid_count, rejections = 0, list[str]()
    for name, message in chance.choices(messages, k=60):
        tokens = re.split(rb"([|^~&\r\n])", message)
        for _ in range(4):
            index = chance.randrange(20, len(tokens) - 1)
            tokens[index] = chance.choice(ODD) if tokens[index] not in {b"\r", b"\n"} else tokens[index]
        try:
            written = translator(f"hl7/{name}-to-fhir").forward(Document.of("hl7v2", b"".join(tokens)))
        except ValueError as error:
            rejections.append(str(error))
            continue
        for output in written:
            assert errors_in(output.document.data or b"") == []
            valid_count += 1
    assert valid_count > 15
    assert rejections
    assert "SECRET" not in "".join(rejections)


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


@pytest.mark.integration
@needs_messages
def test_official_sample_matches_official_patient() -> None:
    message = (
        (SAMPLES / "Message.hl7_MDM_T02.txt").read_bytes().replace(b"MDM^T02^MDM_T02", b"ORU^R01^ORU_R01")
    )
    (written,) = translator("hl7/oru-to-fhir").forward(Document.of("hl7v2", message))
    (actual,) = resources(json.loads(written.document.data or b""), "Patient")
    name = "{http://hl7.org/fhir}"
    official = next(ET.parse(SAMPLES / "FHIR_bundle.hl7_MDM_T02.json").iter(f"{name}Patient"))

    def official_values(path: str) -> list[str | None]:
        return [
            element.get("value")
            for element in official.iterfind("/".join(f"{name}{part}" for part in path.split("/")))
        ]

    assert [actual["name"][0]["family"]] == official_values("name/family")
    assert actual["name"][0]["given"] == official_values("name/given")
    assert [actual["gender"], actual["birthDate"]] == official_values("gender") + official_values("birthDate")
    assert actual["address"][0]["line"] == official_values("address/line")
    assert actual["identifier"][0]["value"] in official_values("identifier/value")


@pytest.mark.integration
@needs_messages
def test_official_bundle_becomes_adt_message() -> None:
    transaction = json.loads((SAMPLES / "FHIR_bundle.hl7_ADT_A01.json").read_bytes())
    transaction["entry"] = [
        item for item in transaction["entry"] if item["resource"]["resourceType"] == "Patient"
    ]
    data = json.dumps(transaction).encode()
    (person,) = translator("fhir/bundle-to-adt").forward(Document.of("fhir", data))
    assert b"\rPID|||1032702^^^V2FHIR^MR~" in (person.document.data or b"")
