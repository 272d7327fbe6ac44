"""`gateway probe fhir` and `gateway fhir` as people type them."""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result
from cryptography.hazmat.primitives.asymmetric import ec

from drivers.fhir.tools.simulation import simulate_server
from gateway.cli.main import cli
from gateway.config.values import HostPort
from gateway.core.document_transport import KeepsRefusals
from gateway.core.errors import GatewayError, LinkError
from gateway.features.demo.ports import free_port
from tests.dead_port import dead_port
from tests.drivers.fhir.rest.fhir_servers import (
    BASE,
    Asked,
    FhirServerDouble,
    Said,
    destination,
    observation,
    outcome,
    outgoing,
    serving,
)
from tests.drivers.fhir.rest.keys import pem

CAPABLE = {
    "resourceType": "CapabilityStatement", "fhirVersion": "4.0.1",
    "software": {"name": "Test", "version": "3"},
    "rest": [{"resource": [{"type": "Patient", "interaction": [{"code": "read"}, {"code": "search-type"}],
                            "conditionalCreate": True, "searchParam": [{"name": "name"}]}]}],
}  # fmt: skip


def refuses(asked: Asked) -> Said | None:
    if asked.target.endswith("/metadata"):
        return Said(200, CAPABLE)
    if b"refuse" in asked.body:
        return Said(422, outcome("invariant", "Jane Doe is not there", "Observation.subject"))
    return None


@pytest.fixture
def server() -> Iterator[FhirServerDouble]:
    """On a thread: the commands have loops of their own."""
    ready, found = threading.Event(), []

    async def work() -> None:
        async with serving(refuses) as one:
            stop = asyncio.Event()
            found.extend([one, asyncio.get_running_loop(), stop])
            ready.set()
            await stop.wait()

    thread = threading.Thread(target=lambda: asyncio.run(work()))
    thread.start()
    ready.wait()
    yield found[0]
    found[1].call_soon_threadsafe(found[2].set)
    thread.join()


def run(*words: object) -> Result:
    return CliRunner().invoke(cli, list(map(str, words)), catch_exceptions=False)


def test_probe(server: FhirServerDouble, tmp_path: Path) -> None:
    url = f"http://127.0.0.1:{server.port}{BASE}"
    state = ("--state", tmp_path)
    said = run("probe", "fhir", url)
    assert "Test 3, FHIR 4.0.1" in said.output
    assert "read, search, conditional create" in said.output
    file = tmp_path / "result.json"
    file.write_text(json.dumps(observation(1)).replace("4.1", "4.10"))
    assert run("probe", "fhir", url, "--create", file, *state).exit_code == 1  # nobody said yes
    assert not server.resources
    assert "has it" in run("probe", "fhir", url, "--create", file, "--yes", *state).output
    assert '"value": 4.1' in run("probe", "fhir", url, "Observation/1", *state).output
    found = run("probe", "fhir", url, "Observation?code:text=K1", *state)
    assert found.output.count("resourceType") == 1
    assert run("probe", "fhir", url, "Observation/2", *state).exit_code == 1
    file.write_text(json.dumps(observation(1, language="refuse")))
    refused = run("probe", "fhir", url, "--create", file, "--yes", *state)
    assert (refused.exit_code, "at Observation.subject" in refused.output) == (1, True)
    events = list(map(json.loads, run("fhir", "audit", *state).output.splitlines()))
    assert all(url in json.dumps(one["agent"]) for one in events)
    assert [(one["type"]["code"], one["outcome"]) for one in events] == [
        ("110106", "0"), ("rest", "0"), ("rest", "0"), ("110106", "0"), ("110106", "4")
    ]  # fmt: skip
    assert events[2]["entity"] == [
        {"what": {"reference": "Observation/1"}}, {"description": "searched by code:text"}
    ]  # fmt: skip


def test_what_cannot_be_audited_is_not_done(server: FhirServerDouble, tmp_path: Path) -> None:
    file = tmp_path / "result.json"
    file.write_text(json.dumps(observation(1)))
    (tmp_path / "audit").write_text("in the way")
    url = f"http://127.0.0.1:{server.port}{BASE}"
    with pytest.raises(GatewayError, match="what cannot be audited is not done"):
        run("probe", "fhir", url, "--create", file, "--yes", "--state", tmp_path)
    assert not server.resources


def test_a_server_that_is_not_there() -> None:
    with pytest.raises(GatewayError, match="nothing listens there"):
        run("probe", "fhir", f"http://127.0.0.1:{dead_port()}/r4")
    assert run("probe", "fhir", "fhir.example").exit_code == 2


def test_the_key_that_is_to_be_registered(tmp_path: Path) -> None:
    file = tmp_path / "emr.key"
    file.write_bytes(pem(ec.generate_private_key(ec.SECP384R1())))
    (found,) = json.loads(run("fhir", "key", file, "--key-id", "gw1").output)["keys"]
    assert (found["kid"], found["alg"], found["crv"]) == ("gw1", "ES384", "P-384")
    assert "d" not in found


def test_what_a_server_said_of_a_refused_document(tmp_path: Path) -> None:
    """The reason in lists and logs has no texts; whoever may read the state directory sees them."""

    async def work() -> None:
        async with serving(refuses) as server, destination(server.port) as one:
            one.store_in(tmp_path)
            refusal = await one.send(outgoing(observation(1, language="refuse"), 7))
            assert "Jane" not in refusal
            assert isinstance(one, KeepsRefusals)
            (shown,) = one.refusals("1/7")  # in the console, to who may look at the document
            assert "Jane Doe is not there" in shown
            assert one.refusals("1/70") == []

    asyncio.run(work())
    said = run("fhir", "refusal", "1/7", "--state", tmp_path)
    assert "Jane Doe is not there" in said.output
    (event,) = map(json.loads, run("fhir", "audit", "--state", tmp_path).output.splitlines())
    assert event["entity"][0]["what"]["identifier"]["value"] == "1/7"
    with pytest.raises(GatewayError, match="1/70"):
        run("fhir", "refusal", "1/70", "--state", tmp_path)


@pytest.mark.parametrize(("status", "refusal"), [(None, None), (422, "processing")])
def test_the_simulated_server_keeps_each_resource_once(status: int | None, refusal: str | None) -> None:
    port = free_port()
    patient = {"resourceType": "Patient", "identifier": [{"system": "urn:mrn", "value": "1"}]}
    request = {"method": "POST", "url": "Patient", "ifNoneExist": "identifier=urn:mrn|1"}
    bundle = {
        "resourceType": "Bundle",
        "type": "transaction",
        "entry": [{"resource": patient, "request": request}],
    }

    async def work() -> None:
        listen = HostPort("127.0.0.1", port)
        server = asyncio.create_task(simulate_server(listen, status=status, delay_s=0, for_s=3))
        async with destination(port) as one:
            for number, resource in enumerate((observation(1), observation(2), bundle, bundle, patient)):
                for again in (False, True):
                    while True:
                        try:
                            said = await one.send(outgoing(resource, number, again=again))
                            break
                        except LinkError:  # it begins to listen
                            await asyncio.sleep(0.01)
                    assert (refusal or "") in (said or ""), said
                    assert (said is None) is (refusal is None), said
        kept = (await server).kept
        assert len(kept) == (3 if status is None else 0)

    asyncio.run(work())
