"""A real gateway routes by the sender's address and the AE titles, also after a kill and on replay."""

from __future__ import annotations

import http.client
import subprocess
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from gateway.features.demo.ports import free_port
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.documents.document_rig import command, count_delivered_files, message
from tests.system.process import Gateway
from tests.system.waiting import until


def site(folder: Path, source: dict[str, Any], routes: list[dict[str, Any]]) -> dict[str, Any]:
    names = {route["to"] for route in routes}
    for name in names:
        (folder / name).mkdir(exist_ok=True)
    destinations = {name: {"driver": "folder", "path": str(folder / name)} for name in names}
    documents = {"sources": {"in": source}, "destinations": destinations, "routes": routes}
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "documents": documents,
    }


def post(port: int, data: bytes, host: str) -> bytes:
    connection = http.client.HTTPConnection("127.0.0.1", port, scaled_timeout(10), source_address=(host, 0))
    with closing(connection):
        try:
            connection.request("POST", "/", data)
        except ConnectionRefusedError:
            return b""
        return connection.getresponse().read()


@pytest.mark.kills
@pytest.mark.never_repeated
def test_addresses_of_hl7_over_http_survive_a_kill(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    port, first, second = free_port(), message("ADT^A01", 1), message("ADT^A01", 2)
    source = {"driver": "hl7", "protocol": "http", "listen": f"127.0.0.1:{port}"}
    ward = {"to": "ward", "where": {"$sender_address": "127.0.0.2/31"}}
    gateway = make_gateway(site(tmp_path, source, [ward]))
    gateway.start()
    assert b"MSA|AA|C1" in until(lambda: post(port, first, "127.0.0.2"), "a response")
    assert b"MSA|AA|C2" in post(port, second, "127.0.0.1")
    gateway.kill()

    edit = [{"set": {"MSH-5": "LOCAL"}, "when": {"$sender_address": "127.0.0.1"}}]
    gateway.configure(site(tmp_path, source, [ward, {"to": "later", "edit": edit}]))
    gateway.start()
    command(gateway, "replay", "later", "--from", "-1h")
    expected = {first, second.replace(b"|LAB|", b"|LOCAL|")}
    until(lambda: set(count_delivered_files(tmp_path / "later")) == expected, "the replayed messages")
    until(lambda: set(count_delivered_files(tmp_path / "ward")) == {first}, "the routed message")
    for _ in range(2):
        assert b"MSA|AA|C3" in post(port, message("ADT^A01", 3), "127.0.0.3")
    listed = command(gateway, "list", "--where", "$sender_address=127.0.0.2/31")
    assert [listed.count(f" C{number} ") for number in (1, 2, 3)] == [1, 0, 1]
    assert "expected an IP address" in command(gateway, "list", "--where", "$sender_address=ward", code=1)
    until(lambda: "127.0.0.3" in command(gateway, "log"), "the sender in the audit log")
    assert gateway.stop()[0] == 0


@pytest.mark.interop
def test_ae_titles(tmp_path: Path, make_gateway: Callable[..., Gateway]) -> None:
    require("dcmtk")
    image = pytest.importorskip("pydicom.data").get_testdata_file("CT_small.dcm", download=False)
    port = free_port()
    routes = [
        {"to": "research", "where": {"$called_ae": "RESEARCH*"}},
        {
            "to": "pacs",
            "where": {"$called_ae": "PACS", "$calling_ae": "CT*", "$sender_address": "127.0.0.0/8"},
        },
    ]
    gateway = make_gateway(site(tmp_path, {"driver": "dicom", "listen": f"127.0.0.1:{port}"}, routes))

    def store(calling: str, called: str) -> None:
        sender = ["storescu", "-aet", calling, "-aec", called, "127.0.0.1", str(port), image]
        until(
            lambda: not subprocess.run(sender, check=False, timeout=scaled_timeout(30)).returncode, "C-STORE"
        )

    def count(*where: str) -> int:
        return command(gateway, "list", *(f"--where={text}" for text in where)).count(" dicom ")

    gateway.start()
    for calling, called in (("CT1", "PACS"), ("MR1", "PACS"), ("CT1", "RESEARCH1"), ("CT1", "PACS")):
        store(calling, called)
    until(lambda: all(count_delivered_files(tmp_path / name) for name in ("pacs", "research")), "delivery")
    gateway.kill()
    gateway.start()
    store("CT1", "RESEARCH1")  # a duplicate
    store("CT1", "RESEARCH2")  # the same destination, but another title
    assert (count(), count("$called_ae=RESEARCH*"), count("$calling_ae=MR1", "Modality=CT")) == (4, 2, 1)
    assert "pacs:" not in command(gateway, "list", "--where=$calling_ae=MR1")
    assert gateway.stop()[0] == 0
