"""The FHIR server of a gateway that is killed during writes stores each acknowledged resource
exactly once.
"""

from __future__ import annotations

import http.client
import json
import re
import shutil
import threading
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pydicom
import pytest

from gateway.features.demo.ports import free_port
from tests.drivers.fhir.server.fhir_callers import source_keys
from tests.support.dead_port import dead_port
from tests.system.documents.document_rig import count_delivered_files
from tests.system.documents.fhir_requests import send_request
from tests.system.process import Gateway
from tests.system.waiting import until

ADMISSION = "MSH|^~\\&|HIS||GW||20260131080000||ADT^A01|C1|P|2.5\rPID|||4711^^^CLINIC||DOE^JANE\rPV1||I\r"
HELD = (
    "Patient?family=doe",
    "Encounter?patient.identifier=4711",
    "ImagingStudy?modality=CT",
    "Device?device-name=pump",
    "Observation?subject:Device.device-name=pump&data-absent-reason=temp-unknown&_count=1&_sort=date",
)
WRITES = 15
KILLS = (5, 12)


def site(folder: Path, port: int, out: Path) -> dict[str, Any]:
    """Return a configuration that archives client writes and also serves messages, images and
    device values.
    """
    (folder / "ward").mkdir()
    (folder / "ward" / "1.hl7").write_text(ADMISSION)
    (folder / "scans").mkdir()
    shutil.copy(Path(pydicom.__file__).parent / "data" / "test_files" / "CT_small.dcm", folder / "scans")
    fields = {"device": "device", "tag": "tag", "v": "value", "q": "quality", "t": "time", "u": "unit"}
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "links": {"bus": {"driver": "modbus", "host": f"127.0.0.1:{dead_port()}"}},
        "scan": {"often": "1s"},
        "devices": {"pump": {"link": "bus", "unit": 1, "tags": {"flow": {"at": "hr:0", "type": "uint16"}}}},
        "uplinks": {"values": {"kind": "documents"}},
        "publish": [
            {"match": "*/*", "uplink": "values", "topic": "{tag}", "time": "rfc3339", "fields": fields}
        ],
        "documents": {
            "sources": {
                "api": source_keys(folder, listen=f"127.0.0.1:{port}", write=["Observation"]),
                "ward": {
                    "driver": "folder",
                    "path": str(folder / "ward"),
                    "type": "hl7v2",
                    "settled": "100ms",
                },
                "scans": {
                    "driver": "folder",
                    "path": str(folder / "scans"),
                    "type": "dicom",
                    "settled": "100ms",
                },
            },
            "destinations": {
                "archive": {"driver": "folder", "path": str(out)},
                "shown": {"driver": "fhir", "serve": True},
            },
            "routes": [
                {"from": "api", "to": "archive"},
                {"from": "ward", "to": "shown", "map": "adt-to-fhir"},
                {"from": "scans", "to": "shown", "map": "study-to-fhir"},
                {"from": "values", "to": "shown", "map": "value-to-fhir"},
            ],
        },
    }


@pytest.mark.kills
def test_acknowledged_resources_are_served_and_forwarded_once(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    port, out = free_port(), tmp_path / "out"
    out.mkdir()
    gateway = make_gateway(site(tmp_path, port, out))
    gateway.start()

    def write(number: int) -> int | None:
        """Attempt a conditional create, which is safe to retry. Return the status, or None on failure."""
        identifier = {"system": "urn:lab", "value": str(number)}
        code = {"text": f"K{number}", "coding": [{"system": "urn:lab", "code": "K"}]}
        result = {"resourceType": "Observation", "status": "final", "code": code, "identifier": [identifier]}
        condition = f"identifier=urn:lab%7C{number}"
        try:
            status, _ = send_request(
                port, tmp_path / "ca.pem", "POST", "Observation", result, If_None_Exist=condition
            )
        except (OSError, http.client.HTTPException):
            return None
        return status if status in {200, 201} else None

    for number in range(WRITES):
        if number in KILLS:
            under_way = threading.Thread(target=write, args=(number,))
            under_way.start()
            time.sleep(0.02)
            gateway.kill()
            under_way.join()
            gateway.start()
        until(lambda index=number: write(index), f"an answer to {number}")
    for query in HELD:  # these must survive the kills too
        until(lambda path=query: send_request(port, tmp_path / "ca.pem", "GET", path)[1]["total"], query)
    _, bundle = send_request(port, tmp_path / "ca.pem", "GET", "Observation?code=urn:lab%7C&_count=100")
    texts = Counter(entry["resource"]["code"]["text"] for entry in bundle["entry"])
    assert texts == {f"K{number}": 1 for number in range(WRITES)}
    until(lambda: count_delivered_files(out).total() >= WRITES, "every document")
    assert gateway.stop()[0] == 0
    assert not re.search(r"\bdoe\b", gateway.logs(), re.IGNORECASE)  # not even the name that was searched for
    arrived = Counter(json.loads(file.read_text())["code"]["text"] for file in out.iterdir())
    assert arrived == texts
    reads = [line for line in gateway.audit("traffic") if "code" in line.get("places", ())]
    assert len(reads[-1]["resources"]) == WRITES
