"""Clients verify a gateway against the site's certificate authority, and reject any other."""

from __future__ import annotations

import asyncio
import json
import re
from pathlib import Path
from typing import Any

import edge_gateway as eg
import grpc
import pytest

from gateway.aio.clock import SystemClock
from gateway.api.certificates import AUTHORITY, prepare
from gateway.cluster.storage.authority.files import certify_local_ca
from gateway.cluster.storage.authority.record import Keyholder
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.rpc.storage_service import StorageService
from gateway.cluster.storage.server import RpcServer
from tests.clients.programs import CLIENTS, node
from tests.clients.writers import Writer
from tests.cluster.storage.applications.application_rig import in_loop
from tests.cluster.storage.local_authorizer import LocalAuthorizer
from tests.cluster.storage.store_engine import StoreEngine
from tests.support.certificates import Authority
from tests.support.timeouts import scaled_timeout

PROGRAM = """
import { Client } from "SDK";
const [address, authority] = process.argv.slice(1);
const client = new Client(address, { authority, timeoutMs: 1000 });
const found = await client.write("a", "1").then(
  () => "written",
  (error) => `${error.name}: ${error.message}`,
);
console.log(JSON.stringify(found));
client.close();
"""


async def javascript(address: str, authority: Path) -> Any:
    program = PROGRAM.replace("SDK", (CLIENTS / "javascript/lib/index.js").as_uri())
    # An IP address as the server name is deprecated in Node.js 20, and an error in later versions.
    command = [node(), "--throw-deprecation", "--input-type=module", "-e", program, address, str(authority)]
    process = await asyncio.create_subprocess_exec(*command, stdout=asyncio.subprocess.PIPE)
    output, _ = await process.communicate()
    return json.loads(output)


async def python(address: str, authority: Path) -> str:
    async with eg.AsyncClient(address, authority=authority, timeout_s=1) as client:
        try:
            await client.write("a", "1")
        except eg.EdgeGatewayError as error:
            return f"{type(error).__name__}: {error}"
        return "written"


def compile_program(language: str, folder: Path) -> Any:
    """Compile a Go or Rust program, and return a write function like those above."""
    writer = Writer(language, folder / language)

    async def write(address: str, authority: Path) -> str:
        await writer.start(address, authority=authority)
        result = await writer.write("recipes/1")
        await writer.stop()
        return (
            result.replace("recipes/1", "written")
            .replace("unavailable:", "Unavailable:")
            .replace("1s", "1 s")
        )

    return write


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("language", ["go", "rust"])
def test_compiled_clients_verify_the_gateway_certificate(language: str, tmp_path: Path) -> None:
    test_client_verifies_the_gateway_certificate(compile_program(language, tmp_path), tmp_path)


@pytest.mark.parametrize("write", [python, pytest.param(javascript, marks=pytest.mark.integration)])
def test_client_verifies_the_gateway_certificate(write: Any, tmp_path: Path) -> None:
    """The server has the chain that a gateway generates, and each file that a program may have works."""
    holder = Keyholder(1, bytes(range(32)), cluster="north")
    site, earlier = holder.replacement(None), tmp_path / "earlier.pem"
    site_key = holder.authority_key(site)
    assert site_key is not None
    for folder in (tmp_path / "partner", tmp_path / "own"):
        folder.mkdir()
        prepare(folder, ())
        earlier.write_bytes((folder / AUTHORITY).read_bytes())  # as earlier releases wrote it
        certify_local_ca(folder, site.certificate, site_key)
    info, other = prepare(tmp_path / "own", ()), Authority(tmp_path, "other")
    credentials = grpc.ssl_server_credentials(
        [(Path(info.key_file).read_bytes(), Path(info.file).read_bytes())]
    )

    @in_loop
    async def check() -> None:
        engine = StoreEngine()
        copy = StoreCopy(engine)
        following = asyncio.create_task(copy.run())
        server = RpcServer([StorageService(engine, copy, clock=SystemClock())], judge=LocalAuthorizer())
        address = f"127.0.0.1:{await server.start('127.0.0.1:0', credentials)}"
        async with asyncio.timeout(scaled_timeout(20)):
            for file in (tmp_path / "own" / AUTHORITY, tmp_path / "partner" / AUTHORITY, earlier):
                while (result := await write(address, file)) != "written":  # 1 s may be too short here
                    assert "certificate" not in result.lower(), file
            while "certificate" not in (result := await write(address, other.file)).lower():
                assert result != "written"
            assert re.match(r"Unavailable: no gateway (answered|responded) within 1 s", result)
        await server.stop()
        following.cancel()

    check()


@pytest.mark.integration
def test_javascript_rejects_a_certificate_for_another_address(tmp_path: Path) -> None:
    info = prepare(tmp_path, ())
    credentials = grpc.ssl_server_credentials(
        [(Path(info.key_file).read_bytes(), Path(info.file).read_bytes())]
    )

    @in_loop
    async def check() -> None:
        server = RpcServer([], judge=LocalAuthorizer())
        address = f"127.0.0.2:{await server.start('127.0.0.2:0', credentials)}"
        async with asyncio.timeout(scaled_timeout(20)):
            while "127.0.0.2 is not in the cert" not in (
                result := await javascript(address, tmp_path / AUTHORITY)
            ):
                assert result.startswith("Unavailable: no gateway"), result
        await server.stop()

    check()
