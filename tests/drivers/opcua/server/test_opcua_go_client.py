"""Interoperability of the server with gopcua, an independent client written in Go."""

from __future__ import annotations

import asyncio
import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives import serialization

from tests.drivers.opcua.live_plant import live_plant
from tests.drivers.opcua.running_server import url_of
from tests.drivers.opcua.scripted_client import certificate_of, der, key_of
from tests.support.timeouts import scaled_timeout, within

GOOD = "The operation succeeded. StatusGood (0x0)"
PROGRAM = Path(__file__).parents[1] / "go_peer"


@pytest.mark.interop
@pytest.mark.long
@pytest.mark.timeout(600)
def test_gopcua_browses_writes_calls_subscribes_and_reads_history(tmp_path):
    go = shutil.which("go")
    if go is None:
        pytest.skip("go is missing")
    peer = tmp_path / "peer"
    subprocess.run([go, "build", "-o", str(peer), "."], cwd=PROGRAM, check=True, timeout=scaled_timeout(120))
    key = key_of("client").private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.TraditionalOpenSSL,
        serialization.NoEncryption(),
    )
    (tmp_path / "key.pem").write_bytes(key)
    (tmp_path / "certificate.der").write_bytes(der(certificate_of("client")))

    async def run_client(url: str, policy: str, mode: str) -> Any:
        process = await asyncio.create_subprocess_exec(
            peer,
            url,
            policy,
            mode,
            tmp_path / "certificate.der",
            tmp_path / "key.pem",
            stdout=subprocess.PIPE,
        )
        try:
            out, _ = await within(30, process.communicate())
        finally:
            if process.returncode is None:
                process.kill()
        return json.loads(out)

    async def scenario() -> list[Any]:
        async with live_plant(tmp_path, has_journal=True) as server:
            return [
                await run_client(url_of(server), policy, "None" if policy == "None" else "SignAndEncrypt")
                for policy in ("None", "Basic256Sha256", "Aes256_Sha256_RsaPss")
            ]

    for seen in asyncio.run(scenario()):
        values = seen.pop("values")
        assert values == [values[0] + count for count in range(20)]
        assert seen == {
            "names": ["Ramp", "Plain", "Name", "Setpoint"],
            "written": GOOD,
            "called": 10,
            "history": GOOD,
        }
