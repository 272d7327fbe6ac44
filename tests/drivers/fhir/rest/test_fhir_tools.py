"""The commands `gateway probe fhir` and `gateway fhir`."""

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
from gateway.core.contracts.document_transport import RejectionStoringDestination
from gateway.core.errors import GatewayError, LinkError
from gateway.features.demo.ports import free_port
from tests.drivers.fhir.rest.fhir_servers import (
    BASE,
    FhirServerDouble,
    ReceivedRequest,
    StubResponse,
    destination,
    observation,
    outcome,
    outgoing,
    serving,
)
from tests.drivers.fhir.rest.keys import pem
from tests.support.dead_port import dead_port

CAPABLE = {
    "resourceType": "CapabilityStatement", "fhirVersion": "4.0.1",
    "software": {"name": "Test", "version": "3"},
    "rest": [{"resource": [{"type": "Patient", "interaction": [{"code": "read"}, {"code": "search-type"}],
                            "conditionalCreate": True, "searchParam": [{"name": "name"}]}]}],
}  # fmt: skip


def refuses(request: ReceivedRequest) -> StubResponse | None:
    if request.target.endswith("/metadata"):
        return StubResponse(200, CAPABLE)
    if b"refuse" in request.body:
        return StubResponse(422, outcome("invariant", "Jane Doe is not there", "Observation.subject"))
    return None


@pytest.fixture
def server() -> Iterator[FhirServerDouble]:
    """A server on its own thread, because the commands run their own event loops."""
    ready, handles = threading.Event(), []

    async def work() -> None:
        async with serving(refuses) as double:
            stop = asyncio.Event()
            handles.extend([double, asyncio.get_running_loop(), stop])
            ready.set()
            await stop.wait()

    thread = threading.Thread(target=lambda: asyncio.run(work()))
    thread.start()
    ready.wait()
    yield handles[0]
    handles[1].call_soon_threadsafe(handles[2].set)
    thread.join()


def run(*arguments: object) -> Result:
    return CliRunner().invoke(cli, list(map(str, arguments)), catch_exceptions=False)


def test_probe(server: FhirServerDouble, tmp_path: Path) -> None:
    url = f"http://127.0.0.1:{server.port}{BASE}"
    state = ("--state", tmp_path)
    result = run("probe", "fhir", url)
    assert "Test 3, FHIR 4.0.1" in result.output
    assert "read, search, conditional create" in result.output
    file = tmp_path / "result.json"
    file.write_text(json.dumps(observation(1)).replace("4.1", "4.10"))
    assert run("probe", "fhir", url, "--create", file, *state).exit_code == 1  # not confirmed with --yes
    assert not server.resources
    assert "stored the resource" in run("probe", "fhir", url, "--create", file, "--yes", *state).output
    assert '"value": 4.1' in run("probe", "fhir", url, "Observation/1", *state).output
    searched = run("probe", "fhir", url, "Observation?code:text=K1", *state)
    assert searched.output.count("resourceType") == 1
    assert run("probe", "fhir", url, "Observation/2", *state).exit_code == 1
    file.write_text(json.dumps(observation(1, language="refuse")))
    rejected = run("probe", "fhir", url, "--create", file, "--yes", *state)
    assert (rejected.exit_code, "at Observation.subject" in rejected.output) == (1, True)
    events = list(map(json.loads, run("fhir", "audit", *state).output.splitlines()))
    assert all(url in json.dumps(event["agent"]) for event in events)
    assert [(event["type"]["code"], event["outcome"]) for event in events] == [
        ("110106", "0"), ("rest", "0"), ("rest", "0"), ("110106", "0"), ("110106", "4")
    ]  # fmt: skip
    assert events[2]["entity"] == [
        {"what": {"reference": "Observation/1"}}, {"description": "searched by code:text"}
    ]  # fmt: skip


def test_action_that_cannot_be_audited_is_not_performed(server: FhirServerDouble, tmp_path: Path) -> None:
    file = tmp_path / "result.json"
    file.write_text(json.dumps(observation(1)))
    (tmp_path / "audit").write_text("in the way")
    url = f"http://127.0.0.1:{server.port}{BASE}"
    with pytest.raises(GatewayError, match="actions that cannot be audited are not performed"):
        run("probe", "fhir", url, "--create", file, "--yes", "--state", tmp_path)
    assert not server.resources


def test_unreachable_server() -> None:
    with pytest.raises(GatewayError, match="nothing is listening on that port"):
        run("probe", "fhir", f"http://127.0.0.1:{dead_port()}/r4")
    assert run("probe", "fhir", "fhir.example").exit_code == 2


def test_key_command_prints_the_public_key(tmp_path: Path) -> None:
    file = tmp_path / "emr.key"
    file.write_bytes(pem(ec.generate_private_key(ec.SECP384R1())))
    (jwk,) = json.loads(run("fhir", "key", file, "--key-id", "gw1").output)["keys"]
    assert (jwk["kid"], jwk["alg"], jwk["crv"]) == ("gw1", "ES384", "P-384")
    assert "d" not in jwk


def test_server_response_to_rejected_document_can_be_shown(tmp_path: Path) -> None:
    """Lists and logs omit the server's texts; only users who can read the state directory see them."""

    async def work() -> None:
        async with serving(refuses) as server, destination(server.port) as client:
            client.set_state_dir(tmp_path)
            rejection = await client.send(outgoing(observation(1, language="refuse"), 7))
            assert "Jane" not in rejection
            assert isinstance(client, RejectionStoringDestination)
            (text,) = client.rejections("1/7")  # shown in the console to users who may view the document
            assert "Jane Doe is not there" in text
            assert client.rejections("1/70") == []

    asyncio.run(work())
    result = run("fhir", "refusal", "1/7", "--state", tmp_path)
    assert "Jane Doe is not there" in result.output
    (event,) = map(json.loads, run("fhir", "audit", "--state", tmp_path).output.splitlines())
    assert event["entity"][0]["what"]["identifier"]["value"] == "1/7"
    with pytest.raises(GatewayError, match="1/70"):
        run("fhir", "refusal", "1/70", "--state", tmp_path)


@pytest.mark.slow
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
        async with destination(port) as client:
            for number, resource in enumerate((observation(1), observation(2), bundle, bundle, patient)):
                for is_retry in (False, True):
                    while True:
                        try:
                            result = await client.send(outgoing(resource, number, again=is_retry))
                            break
                        except LinkError:  # the server is still starting
                            await asyncio.sleep(0.01)
                    assert (refusal or "") in (result or ""), result
                    assert (result is None) is (refusal is None), result
        stored = (await server).kept
        assert len(stored) == (3 if status is None else 0)

    asyncio.run(work())
