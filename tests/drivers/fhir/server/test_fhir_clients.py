"""Third-party clients against the gateway's FHIR server."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
from pathlib import Path

import pytest

from tests.drivers.fhir.server.fhir_callers import serving, token
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.lossy_proxy import LossyProxy
from tests.system.waiting import Background

FHIRPY = """
import asyncio, json, ssl, sys
import aiohttp
from fhirpy import AsyncFHIRClient

async def main(url, token, lossy, ca):
    tls = ssl.create_default_context(cafile=ca)
    client, other = (
        AsyncFHIRClient(one, authorization=f"Bearer {token}", aiohttp_config={"ssl": tls})
        for one in (url, lossy)
    )
    for number in range(10):  # until there is an answer: half of them created, the others with their ids
        code, own = {"coding": [{"system": "urn:lossy", "code": f"L{number}"}]}, {"id": f"l{number}"}
        numbers = [{"system": "urn:lossy", "value": str(number)}]
        result = other.resource(
            "Observation", status="final", code=code, identifier=numbers, **({} if number % 2 else own)
        )
        while True:
            try:
                await result.save()
                break
            except (aiohttp.ClientError, OSError):
                pass
    number = {"system": "urn:mrn", "value": "4711"}
    patient = client.resource("Patient", name=[{"family": "Doe"}], identifier=[number])
    await patient.save()
    for number in range(5):
        subject = patient.to_reference()
        result = client.resource("Observation", status="final", code={"text": f"K{number}"}, subject=subject)
        await result.save()
    patient["gender"] = "female"
    await patient.save()
    read = await client.resources("Patient").search(identifier="urn:mrn|4711").get()
    found = await client.resources("Observation").search(patient=patient.id).limit(2).fetch_all()
    kept = await client.resources("Observation").search(code="urn:lossy|").fetch_all()
    print(json.dumps({
        "read": read["gender"],
        "found": sorted(one["code"]["text"] for one in found),
        "kept": sorted(one["code"]["coding"][0]["code"] for one in kept),
    }))

asyncio.run(main(*sys.argv[1:]))
"""


KEPT = [f"L{number}" for number in range(10)]


def run_client(folder: Path, command: list[str], **environment: str) -> dict[str, object]:
    """Run a client and return its JSON output.

    It gets the URL, a token, a URL that drops responses, and the CA file.
    """
    background = Background()

    async def work() -> bytes:
        async with serving(folder, write=["Patient", "Observation"]) as site:
            proxy = LossyProxy(background, site.port, lost=0.3, seed=1)
            ports = site.port, proxy.port
            direct, lossy = (f"https://127.0.0.1:{port}/fhir" for port in ports)
            arguments = [direct, token("system/*.*"), lossy, str(site.ca)]
            done = await asyncio.to_thread(
                subprocess.run,
                [*command, *arguments],
                env={**os.environ, **environment},
                capture_output=True,
                timeout=scaled_timeout(40),
                check=False,
            )
            assert done.returncode == 0, done.stderr.decode()
            assert proxy.cuts
            codes = [
                document["code"].get("coding") for document in site.intake.documents if "code" in document
            ]
            assert sorted(coding[0]["code"] for coding in codes if coding) == KEPT  # each is forwarded once
            return done.stdout

    try:
        return json.loads(asyncio.run(work()))
    finally:
        background.close()


@pytest.mark.interop
def test_fhir_kit_client(tmp_path: Path) -> None:
    program = Path(require("fhir-rest")) / "client.js"
    output = run_client(tmp_path, ["node", str(program)], NODE_EXTRA_CA_CERTS=str(tmp_path / "ca.pem"))
    assert output == {
        "capabilities": "4.0.1", "made": "Doe", "again": True, "read": "female",
        "found": [f"K{number}" for number in range(5)], "kept": KEPT,
        "fault": [404, "OperationOutcome"],
    }  # fmt: skip


@pytest.mark.interop
def test_fhirpy(tmp_path: Path) -> None:
    output = run_client(tmp_path, [require("fhirpy"), "-c", FHIRPY])
    assert output == {"read": "female", "found": [f"K{number}" for number in range(5)], "kept": KEPT}
