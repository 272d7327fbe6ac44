"""Resources sent through a real gateway to third-party FHIR servers, over a connection that
drops responses.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from gateway.features.demo.ports import free_port
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.documents.document_rig import command
from tests.system.lossy_proxy import LossyProxy
from tests.system.process import Gateway
from tests.system.waiting import Background, until

HAPI = Path(__file__).parents[2] / "drivers" / "fhir" / "rest" / "hapi_peer"
RESOURCES = 10
KILLS = 1


def site(folder: Path, url: str, **keys: Any) -> dict[str, Any]:
    folder.mkdir()
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "documents": {
            "sources": {
                "results": {"driver": "folder", "path": str(folder), "type": "fhir", "settled": "100ms"}
            },
            "destinations": {"emr": {"driver": "fhir", "url": url, "timeout": "5s", **keys}},
        },
    }


def result(number: int) -> dict[str, Any]:
    """Return an Observation. Odd-numbered ones have an identifier."""
    identifier = {"identifier": [{"system": "urn:lab", "value": f"R{number}"}]} if number % 2 else {}
    return {
        "resourceType": "Observation",
        "status": "final",
        "code": {"text": f"K{number} DOE"},
        **identifier,
    }


def drop(folder: Path, number: int) -> None:
    (folder / f".{number}").write_text(json.dumps(result(number)))
    (folder / f".{number}").rename(folder / f"{number}.json")


def observations(url: str) -> list[str]:
    """Return the code text of each Observation on the server."""
    with urllib.request.urlopen(f"{url}/Observation?_count=1000", timeout=scaled_timeout(10)) as response:
        bundle = json.load(response)
    return sorted(entry["resource"]["code"]["text"] for entry in bundle.get("entry", ()))


@contextmanager
def node_server(folder: Path) -> Iterator[str]:
    """Run node-fhir-server-core, which ignores conditional requests, and yield its URL."""
    port, log_path = free_port(), folder / "node.txt"
    with log_path.open("wb") as output:
        command = ["node", "server.js", str(port)]
        server = subprocess.Popen(
            command, cwd=require("fhir-rest"), stdout=output, env={**os.environ, "DELAY": "20"}
        )
    try:
        until(lambda: "READY" in log_path.read_text(), "the server listens")
        yield f"http://127.0.0.1:{port}/4_0_1"
    finally:
        server.kill()
        server.wait()


def deliver_all(gateway: Gateway, folder: Path, proxy: LossyProxy, url: str, *, kills: int = 0) -> None:
    """Deliver all resources, killing the gateway `kills` times, and check that the server has each once."""
    gateway.start()
    for number in range(RESOURCES):
        drop(folder, number)
    for part in range(1, kills + 1):
        count = part * RESOURCES // (kills + 2)
        until(lambda least=count: len(observations(url)) >= least, f"{count} resources", within_s=60)
        gateway.kill()
        gateway.start()
    expected = sorted(result(number)["code"]["text"] for number in range(RESOURCES))
    until(lambda: len(observations(url)) >= RESOURCES, "every resource", within_s=90)
    proxy.lost = 0
    until(
        lambda: gateway.status()["services"]["documents"]["destinations"][0]["waiting"] == 0,
        "an empty queue",
        within_s=60,
    )
    replay_output = command(gateway, "replay", "emr", "--from", "-1h")
    assert f"{RESOURCES} documents" in replay_output
    until(
        lambda: gateway.status()["services"]["documents"]["destinations"][0]["waiting"] == 0,
        "an empty queue",
        within_s=60,
    )
    assert observations(url) == expected
    assert proxy.cuts
    assert gateway.stop()[0] == 0
    assert "DOE" not in gateway.logs()


@pytest.mark.interop
@pytest.mark.kills
@pytest.mark.parametrize("write", ["create", pytest.param("update", marks=pytest.mark.integration)])
def test_lost_responses_cause_no_loss_or_duplicates(
    write: str, tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    with node_server(tmp_path) as url:
        proxy = LossyProxy(background, int(url.split(":")[2].partition("/")[0]), lost=0.2, seed=7)
        folder = tmp_path / "in"
        gateway = make_gateway(site(folder, f"http://127.0.0.1:{proxy.port}/4_0_1", write=write))
        deliver_all(gateway, folder, proxy, url, kills=KILLS)


@contextmanager
def hapi_server(folder: Path) -> Iterator[str]:
    """Run the HAPI FHIR server, which most Java systems use, and yield its URL."""
    if shutil.which("mvn") is None or shutil.which("javac") is None:
        pytest.skip("Maven or a JDK is missing")
    copy = ["mvn", "-q", "-B", "-f", HAPI, "dependency:copy-dependencies", f"-DoutputDirectory={folder}/lib"]
    subprocess.run(copy, check=True, timeout=scaled_timeout(240))
    path, port, log_path = f"{folder}/lib/*:{folder}", free_port(), folder / "hapi.txt"
    compile_ = ["javac", "-cp", path, "-d", folder, HAPI / "HapiServer.java"]
    subprocess.run(compile_, check=True, timeout=scaled_timeout(60))
    with log_path.open("wb") as output:
        server = subprocess.Popen(["java", "-cp", path, "HapiServer", str(port)], stdout=output, cwd=folder)
    try:
        until(lambda: "READY" in log_path.read_text(), "HAPI listens", within_s=60)
        yield f"http://127.0.0.1:{port}/r4"
    finally:
        server.kill()
        server.wait()


@pytest.mark.interop
@pytest.mark.kills
@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("write", ["create", "update"])
def test_hapi_has_each_resource_once(
    write: str, tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    with hapi_server(tmp_path) as url:
        proxy = LossyProxy(background, int(url.split(":")[2].partition("/")[0]), lost=0.2, seed=11)
        folder = tmp_path / "in"
        gateway = make_gateway(site(folder, f"http://127.0.0.1:{proxy.port}/r4", write=write))
        deliver_all(gateway, folder, proxy, url, kills=KILLS)
