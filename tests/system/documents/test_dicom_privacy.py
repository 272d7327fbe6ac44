"""Like `test_privacy`, for fetched studies, procedure steps and viewed documents."""

from __future__ import annotations

import getpass
import json
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from gateway.features.demo.ports import free_port
from tests.support.planted_patients import NUMBER
from tests.support.timeouts import scaled_timeout
from tests.system.documents.document_rig import (
    FAMILY,
    GIVEN,
    PLANTED,
    command_output,
    drop,
    printed_by_process,
)
from tests.system.process import Gateway
from tests.system.waiting import LOOPBACK, ROOT, until

NAME = f"{FAMILY}^{GIVEN}"
PEER = (sys.executable, "-m", "tests.drivers.dicom.talkative")


@contextmanager
def talkative_archive() -> Iterator[int]:
    """Run an archive that leaks patient data in its responses, and yield its port."""
    with subprocess.Popen([*PEER, "archive", NAME, NUMBER], stdout=subprocess.PIPE, cwd=ROOT) as archive:
        assert archive.stdout is not None
        try:
            yield int(archive.stdout.readline())
        finally:
            archive.kill()


def site(folder: Path, port: int, archive: int) -> dict[str, Any]:
    (folder / "requests").mkdir()
    destination = {"driver": "dicom", "host": f"{LOOPBACK}:{archive}", "title": "ARCHIVE", "timeout": "10s"}
    modality = {"CT1": []}
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "documents": {
            "readers": [getpass.getuser()],
            "sources": {
                "requests": {"driver": "folder", "path": str(folder / "requests"), "type": "json"},
                "images": {
                    "driver": "dicom", "listen": f"{LOOPBACK}:{port}", "title": "GATEWAY",
                    "query": modality, "worklist": modality,
                },
            },
            "destinations": {
                "got": {**destination, "fetch": {}},
                "moved": {**destination, "fetch": {"move_to": "NOBODY"}},
                "ris": {**destination, "procedure_steps": True},
                "pacs": destination,
            },
            "routes": [
                {"to": ["got", "moved"], "from": "requests"},
                {"to": ["ris", "pacs"], "from": "images"},
            ],
        },
    }  # fmt: skip


def listens(port: int) -> bool:
    try:
        socket.create_connection((LOOPBACK, port)).close()
    except OSError:
        return False
    return True


@pytest.mark.integration
def test_fetch_procedure_steps_and_viewing_leak_no_patient_data(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    port = free_port()
    with talkative_archive() as archive:
        gateway = make_gateway(site(tmp_path, port, archive), options=("--log-level", "debug"))
        gateway.start()
        until(lambda: listens(port), "the source")
        drop(tmp_path / "requests", f"{NUMBER}.json", json.dumps({"PatientID": NUMBER}).encode())

        def queues() -> dict[str, Any]:
            return {
                queue["name"]: queue for queue in gateway.status()["services"]["documents"]["destinations"]
            }

        until(lambda: queues()["got"]["delivered_total"], "the study on request")
        until(lambda: queues()["pacs"]["refused"], "an image that the archive refuses")
        until(
            lambda: queues()["moved"]["state"] != "ok" or queues()["moved"]["refused"], "a study for nobody"
        )
        modality = subprocess.run(
            [*PEER, "modality", NAME, NUMBER, str(port)],
            stdout=subprocess.PIPE, check=True, cwd=ROOT, timeout=scaled_timeout(60),
        )  # fmt: skip
        assert modality.stdout.split(b"\n")[:5] == [
            b"create 0000", b"create 0111", b"set 0000", b"set 0106", b"get FE00",
        ]  # fmt: skip
        until(lambda: queues()["ris"]["refused"] == 2, "steps that the RIS refuses")

        state = ("--state", gateway.state)
        outputs = {path: gateway.get(path).body for path in ("/metrics", "/v1/status", "/v1/documents/list")}
        listed = json.loads(command_output("documents", "list", "--json", *state).splitlines()[0])
        document = printed_by_process("documents", "show", listed["id"], "--why", "a question", *state)
        assert NUMBER.encode() in document, "an authorised user explicitly requested it"
        fetch = ("dicom", "fetch", f"{LOOPBACK}:{archive}", "ARCHIVE", f"PatientID={NUMBER}")
        for args in (
            (*fetch, "--into", tmp_path),
            ("dicom", "conformance"),
            ("documents", "status", *state),
            ("documents", "list", *state),
            ("documents", "log", *state),
            ("journal", "documents", gateway.state),
        ):
            outputs[" ".join(map(str, args[:2]))] = printed_by_process(*args)
        assert gateway.stop()[0] == 0
    outputs["log"] = gateway.logs().encode()
    outputs |= {str(file): file.read_bytes() for file in (gateway.state / "audit").iterdir()}
    assert b"20 sent" in outputs["dicom fetch"]
    assert b"a question" in outputs["documents log"]
    leaks = {origin: PLANTED.findall(text) for origin, text in outputs.items() if PLANTED.search(text)}
    assert not leaks, leaks
