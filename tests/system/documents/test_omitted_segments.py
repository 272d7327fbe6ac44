"""The status counts the kinds of segment that a route's map leaves out."""

from __future__ import annotations

import pytest

from drivers.hl7.documents import Hl7Documents
from gateway.features.documents.map_contents import MapContents
from gateway.features.documents.omitted_segments import OmittedSegments
from tests.drivers.fhir.validation.map_rig import translator
from tests.support.planted_patients import NUMBER
from tests.system.process import Gateway
from tests.system.waiting import LOOPBACK, until

pytestmark = [pytest.mark.slow, pytest.mark.integration]


def test_status_counts_omitted_segments_without_a_warning(tmp_path) -> None:
    folders = {name: {"driver": "folder", "path": str(tmp_path / name)} for name in ("his", "ehr", "copy")}
    for name in folders:
        (tmp_path / name).mkdir()
    segments = ["MSH|^~\\&|A|B|||20200201080000+0100||ADT^A01|1|P|2.5", f"PID|||{NUMBER}", "PV1||I"]
    (tmp_path / "his" / "1.hl7").write_text("\r".join([*segments, "AL1|1", "AL1|2", "ZPI|1", "DOE|1", ""]))
    documents = {
        "sources": {"his": {**folders.pop("his"), "type": "hl7v2"}},
        "destinations": folders,
        "routes": [{"to": "ehr", "map": "adt-to-fhir"}, {"to": "copy"}],
    }
    config = {"version": 1, "gateway": {"name": "gw"}, "http": {"listen": f"{LOOPBACK}:0"}}
    gateway = Gateway(tmp_path / "gateway", {**config, "documents": documents})

    def queues():
        return gateway.status()["services"]["documents"]["destinations"]

    try:
        gateway.start()
        until(lambda: [queue["delivered_total"] for queue in queues()] == [1, 1], "both deliveries")
        counts = {"AL1": 2, "ZPI": 1, "unknown": 1}
        expected = {f"{name} segments left out by map adt-to-fhir": count for name, count in counts.items()}
        expected["AL1 segments that map hl7-to-fhir or lists-to-fhir would carry"] = 2
        assert {queue["name"]: queue["counters"] for queue in queues()} == {"ehr": expected, "copy": {}}
        assert str(gateway.status()).count("left out") == len(counts)
    finally:
        gateway.kill()


def test_the_grouping_segment_of_an_appointment_is_not_counted() -> None:
    message = b"MSH|^~\\&|A|B|||||SIU^S12|1|P|2.5\rSCH|1\rRGS|1\rAIP|1\r"
    assert list(Hl7Documents().segment_names(message)) == ["SCH", "AIP"]


@pytest.mark.parametrize(
    ("names", "type_", "segment", "counted"),
    [
        (["hl7-to-fhir"], "SIU^S12", "OBX", 1),
        (["hl7-to-fhir"], "VXU^V04", "OBX", 0),
        (["hl7-to-fhir"], "ORU^R01", "TXA", 1),
        (["hl7-to-fhir"], "MDM^T02", "TXA", 0),
        (["hl7-to-fhir"], "ADT^A01", "AIS", 1),
        (["hl7-to-fhir"], "SIU^S12", "AIS", 0),
        (["adt-to-fhir", "orm-to-fhir"], "ADT^A01", "DG1", 2),  # also with the name of the map that has it
        (["adt-to-fhir", "lists-to-fhir"], "ADT^A01", "DG1", 1),
        (["orm-to-fhir"], "ORM^O01", "DG1", 0),
    ],
)
def test_a_segment_that_only_other_messages_carry_is_counted(names, type_, segment, counted) -> None:
    maps = {name: translator(f"hl7/{name}") for name in names}
    contents = MapContents(
        {name: map_.spec for name, map_ in maps.items()}, [("ehr", name) for name in names]
    )
    omitted = OmittedSegments()
    omitted.count(
        contents, "ehr", names[0], maps[names[0]], f"MSH|^~\\&|||||||{type_}\r{segment}|1\r".encode()
    )
    assert [text.split()[0] for text in omitted.counters("ehr")] == [segment] * counted
