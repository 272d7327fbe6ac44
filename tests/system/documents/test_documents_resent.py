"""Rejected documents are audited despite `kill -9`, and their senders can resend them."""

from __future__ import annotations

import json
import random
import socket
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from gateway.features.demo.ports import free_port
from tests.drivers.fhir.server.fhir_callers import source_keys
from tests.system.documents.document_rig import command, count_delivered_files, drop
from tests.system.documents.fhir_requests import send_request
from tests.system.documents.mllp_rig import Laboratory, message, sending, site
from tests.system.process import Gateway
from tests.system.waiting import Background, until

KILLS = 6
MESSAGES = 60  # before each kill


class StrictLaboratory(Laboratory):
    """Rejects every message whose control ID ends with 7."""

    async def serve(self, reader: Any, writer: Any) -> None:
        while True:
            try:
                parsed = await reader.readmessage()
            except (EOFError, ConnectionError):
                writer.close()
                return
            self.messages.append(str(parsed.segment("MSH")[10]))
            writer.writemessage(parsed.create_ack("AE" if self.messages[-1].endswith("7") else "AA"))


def queue(gateway: Gateway, name: str) -> Any:
    destinations = gateway.status()["services"]["documents"]["destinations"]
    return next(destination for destination in destinations if destination["name"] == name)


@pytest.mark.interop
@pytest.mark.kills
@pytest.mark.never_repeated
def test_every_acknowledgement_is_audited_despite_kills(
    background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    lab, port, chance = StrictLaboratory(background), free_port(), random.Random(3)
    lab.start()
    gateway = make_gateway(site(port, lab.port))
    with sending(port) as sender:
        for first in range(0, KILLS * MESSAGES, MESSAGES):
            gateway.start()
            command(gateway, "hold", "lab", "--why", "test")
            for number in range(first, first + MESSAGES):
                until(lambda number=number: sender.try_once(message(number)), "an answer")
            command(gateway, "release", "lab")
            target_id = f"C{first + chance.randrange(MESSAGES)}"
            until(lambda wanted=target_id: wanted in lab.messages, "some deliveries")
            gateway.kill()
    gateway.start()
    until(lambda: queue(gateway, "lab")["waiting"] == 0, "all deliveries")
    gateway.kill()
    lab.stop()

    lines = gateway.audit("traffic")
    control_ids = {
        record["id"]: record["label"].split()[1] for record in lines if record["did"] == "received"
    }
    audited = Counter(
        (control_ids[record["id"]], record["did"]) for record in lines if "destination" in record
    )
    acknowledged = Counter(
        (control_id, "refused" if control_id.endswith("7") else "delivered") for control_id in lab.messages
    )
    assert len(acknowledged) == KILLS * MESSAGES
    assert audited.keys() == acknowledged.keys()
    assert audited <= acknowledged  # a message that a kill interrupted is sent again


@pytest.mark.integration
def test_each_kind_of_source_can_send_a_discarded_document_again(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    fhir, mllp = free_port(), free_port()
    for name in ("in", "archive"):
        (tmp_path / name).mkdir()
    sources = {
        "api": source_keys(tmp_path, listen=f"127.0.0.1:{fhir}", write=["Observation"]),
        "his": {"driver": "hl7", "listen": f"127.0.0.1:{mllp}"},
        "ward": {"driver": "folder", "path": str(tmp_path / "in"), "type": "hl7v2", "settled": "100ms"},
    }
    folders = {name: {"driver": "folder", "path": str(tmp_path / name)} for name in ("lab", "archive")}
    gateway = make_gateway({**site(0, 0), "documents": {"sources": sources, "destinations": folders}})

    def write(method: str, path: str, text: str, more: dict[str, Any], **headers: str) -> None:
        code = {"coding": [{"system": "urn:lab", "code": text}]}
        result = {"resourceType": "Observation", **more, "status": "final", "code": code}
        assert send_request(fhir, tmp_path / "ca.pem", method, path, result, **headers)[0] in {200, 201}

    def send_all() -> None:
        with sending(mllp) as sender:
            until(lambda: sender.try_once(message(1)), "an answer")
        write("PUT", "Observation/a", "put", {"id": "a"})
        write("PUT", "Observation/b", "versioned", {"id": "b", "meta": {"versionId": "7"}})
        write("POST", "Observation", "post", {"identifier": [{"system": "urn:lab", "value": "c"}]})
        identified = {"identifier": [{"system": "urn:lab", "value": "d"}]}
        write("POST", "Observation", "conditional", identified, If_None_Exist="identifier=urn:lab%7Cd")

    gateway.start()
    until(lambda: is_listening(fhir), "the FHIR server")
    send_all()
    drop(tmp_path / "in", "2.hl7", message(2))
    until(lambda: count_delivered_files(tmp_path / "archive").total() == 6, "all in the archive")
    for _ in range(6):
        command(gateway, "skip", "lab")  # its folder does not exist yet
    command(gateway, "delete", "lab", json.loads(command(gateway, "list", "--json").splitlines()[1])["id"])
    assert gateway.stop()[0] == 0

    (tmp_path / "lab").mkdir()
    gateway.start()
    until(lambda: is_listening(fhir), "the FHIR server")
    first = count_delivered_files(tmp_path / "archive")
    send_all()
    send_all()
    drop(tmp_path / "in", "2.hl7", message(2))
    for name in ("lab", "archive"):  # the file comes last, and is a new document
        count = 1 + (name == "archive")
        until(
            lambda name=name, count=count: count_delivered_files(tmp_path / name)[message(2)] == count,
            "the file",
        )
    assert count_delivered_files(tmp_path / "lab") == first
    assert count_delivered_files(tmp_path / "archive") == first + Counter([message(2)])


def is_listening(port: int) -> bool:
    with socket.socket() as sock:
        return sock.connect_ex(("127.0.0.1", port)) == 0
