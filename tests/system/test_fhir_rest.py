"""Resources through a real gateway to FHIR servers that nobody here wrote, over a line that loses answers."""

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
from tests.patience import patience
from tests.peers import require
from tests.system.document_rig import command
from tests.system.lossy_proxy import LossyProxy
from tests.system.process import Gateway
from tests.system.waiting import Background, until

HAPI = Path(__file__).parents[1] / "drivers" / "fhir" / "rest" / "hapi_peer"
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
    """Half of them have an identifier of their own."""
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
    """What the server has, as it says it."""
    with urllib.request.urlopen(f"{url}/Observation?_count=1000", timeout=patience(10)) as answer:
        bundle = json.load(answer)
    return sorted(one["resource"]["code"]["text"] for one in bundle.get("entry", ()))


@contextmanager
def node_server(folder: Path) -> Iterator[str]:
    """node-fhir-server-core, which ignores conditions: its address."""
    port, said = free_port(), folder / "node.txt"
    with said.open("wb") as output:
        command = ["node", "server.js", str(port)]
        server = subprocess.Popen(
            command, cwd=require("fhir-rest"), stdout=output, env={**os.environ, "DELAY": "20"}
        )
    try:
        until(lambda: "READY" in said.read_text(), "the server listens")
        yield f"http://127.0.0.1:{port}/4_0_1"
    finally:
        server.kill()
        server.wait()


def deliver_all(gateway: Gateway, folder: Path, proxy: LossyProxy, url: str, *, kills: int = 0) -> None:
    """Until the server has each resource once; the gateway is killed now and then."""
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
    said = command(gateway, "replay", "emr", "--from", "-1h")
    assert f"{RESOURCES} documents" in said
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
@pytest.mark.parametrize("write", ["create", pytest.param("update", marks=pytest.mark.long)])
def test_nothing_is_lost_or_there_twice_on_a_line_that_loses_answers(
    write: str, tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    with node_server(tmp_path) as url:
        proxy = LossyProxy(background, int(url.split(":")[2].partition("/")[0]), lost=0.2, seed=7)
        folder = tmp_path / "in"
        gateway = make_gateway(site(folder, f"http://127.0.0.1:{proxy.port}/4_0_1", write=write))
        deliver_all(gateway, folder, proxy, url, kills=KILLS)


@contextmanager
def hapi_server(folder: Path) -> Iterator[str]:
    """HAPI's server, as most Java systems use it: its address."""
    if shutil.which("mvn") is None or shutil.which("javac") is None:
        pytest.skip("Maven or a JDK is missing")
    copy = ["mvn", "-q", "-B", "-f", HAPI, "dependency:copy-dependencies", f"-DoutputDirectory={folder}/lib"]
    subprocess.run(copy, check=True, timeout=patience(240))
    path, port, said = f"{folder}/lib/*:{folder}", free_port(), folder / "hapi.txt"
    compile_ = ["javac", "-cp", path, "-d", folder, HAPI / "HapiServer.java"]
    subprocess.run(compile_, check=True, timeout=patience(60))
    with said.open("wb") as output:
        server = subprocess.Popen(["java", "-cp", path, "HapiServer", str(port)], stdout=output, cwd=folder)
    try:
        until(lambda: "READY" in said.read_text(), "HAPI listens", within_s=60)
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
