"""A simulated hospital's messages reach HAPI's JPA server whole, and a second pass changes nothing."""

from __future__ import annotations

import json
import socket
from collections import Counter
from pathlib import Path

import pytest

from gateway.features.demo.ports import free_port
from tests.drivers.fhir.hapi_peer.engine import missing, validate_files
from tests.drivers.fhir.rest.fhir_servers import BASE
from tests.drivers.fhir.validation.map_rig import errors_in
from tests.drivers.fhir.verdict_cases import US_CORE
from tests.support.outside_data import SHARED, require_data
from tests.support.timeouts import scaled_timeout
from tests.system.hospital.hapi import hapi_server
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import LOOPBACK, until

MESSAGES = SHARED / "corpora" / "medical" / "simulated-hospital" / "messages.txt"


def count_in(messages: list[str]) -> dict[str, int]:
    """Count what the messages state, without the gateway's parser.

    No patient has two lists, and no order two reports.
    """
    names = Counter(
        ("MDM" in message.partition("\r")[0], line[:3])
        for message in messages
        for line in message.split("\r")
    )
    return {
        "AllergyIntolerance": names[False, "AL1"],
        "Condition": names[False, "DG1"],
        "DiagnosticReport": names[False, "OBR"],
        "Observation": names[False, "OBX"],
        "DocumentReference": names[True, "TXA"],
    }


def replay(
    folder: Path, messages: list[str], server_port: int, declared: tuple[str, ...] = ("complete_lists",)
) -> None:
    """Send the messages through a new gateway, and wait until it has delivered all of them."""
    port = free_port()
    documents = {
        "sources": {"his": {"driver": "hl7", "listen": f"{LOOPBACK}:{port}", "time_zone": "Europe/London"}},
        "destinations": {
            "ehr": {"driver": "fhir", "url": f"http://{LOOPBACK}:{server_port}{BASE}", "timeout": "60s"}
        },
        "routes": [{"to": "ehr", "map": "hl7-to-fhir", **dict.fromkeys(declared, True)}],
    }
    config = {"version": 1, "gateway": {"name": "gw"}, "http": {"listen": f"{LOOPBACK}:0"}}
    gateway = Gateway(folder, {**config, "documents": documents})

    def listens() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((LOOPBACK, port)) == 0

    def queue() -> dict[str, int]:
        return gateway.status()["services"]["documents"]["destinations"][0]

    try:
        gateway.start()
        until(listens, "the HL7 source listens")
        with socket.create_connection((LOOPBACK, port), timeout=scaled_timeout(20)) as sender:
            for message in messages:
                sender.sendall(b"\x0b" + message.encode() + b"\x1c\r")
                ack = b""
                while not ack.endswith(b"\x1c\r") and (data := sender.recv(4096)):
                    ack += data
                assert b"MSA|AA|" in ack or b"MSA|CA|" in ack, ack
        until(lambda: not queue()["waiting"], lambda: f"an empty queue: {queue()}", within_s=400)
        assert (queue()["delivered_total"], queue()["refused"]) == (len(messages), 0), queue()
    finally:
        gateway.kill()
    no_tracebacks([gateway])


@pytest.mark.interop
@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.never_repeated
def test_a_day_arrives_whole_and_only_once(tmp_path: Path) -> None:
    if missing():
        pytest.skip(missing())
    require_data(MESSAGES, US_CORE)
    messages = [text.strip() + "\r" for text in MESSAGES.read_bytes().decode().split("\n") if text.strip()]
    expected = count_in(messages)
    types = (*expected, "Patient", "Encounter", "ServiceRequest", "Specimen")
    with hapi_server(tmp_path) as server:
        replay(tmp_path / "first", messages, server.port)
        stored = server.read(types)
        replay(tmp_path / "second", messages, server.port)
        repeated = server.read(types)
    folder = tmp_path / "resources"
    folder.mkdir()
    files = {
        folder / f"{path.replace('/', '-')}.json": json.dumps(item).encode() for path, item in stored.items()
    }
    for file, data in files.items():
        file.write_bytes(data)
    counts = Counter(resource["resourceType"] for resource in stored.values())
    print(f"{len(messages)} messages: {dict(counts)}")
    assert {type_: counts[type_] for type_ in expected} == expected
    assert repeated == stored  # including each version number
    assert [error for data in files.values() for error in errors_in(data)] == []
    assert {error for verdict in validate_files(folder, files) for error in verdict.errors} == set()
