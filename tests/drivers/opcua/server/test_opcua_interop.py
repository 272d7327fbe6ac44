"""Third-party clients connect with every security policy, and Wireshark decodes the server's messages."""

from __future__ import annotations

import asyncio
import json
import logging
import subprocess
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives import serialization

from drivers.opcua.wire.security import SecurityMode
from gateway.api.users.store import Role
from tests.drivers.opcua.running_server import USER, VALUE, Reading, running, url_of
from tests.drivers.opcua.scripted_client import CLIENT_URI, certificate_of, der, key_of
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout, slowness, within

pytestmark = pytest.mark.interop

POLICIES = ("Basic256Sha256", "Aes128Sha256RsaOaep", "Aes256Sha256RsaPss")
NODE = "ns=2;s=d1/level"


@pytest.fixture
def files(tmp_path: Path) -> dict[str, str]:
    """Return the paths of certificates and keys in the formats that clients need, by file name."""
    paths = {}
    for name in ("client", "user"):
        key = key_of(name).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        pem = certificate_of(name).public_bytes(serialization.Encoding.PEM)
        for end, data in ((".der", der(certificate_of(name))), (".crt", pem), (".pem", key)):
            path = tmp_path / (name + end)
            path.write_bytes(data)
            paths[name + end] = str(path)
    return paths


async def read_with_asyncua(url: str, files: dict[str, str], policy: str, mode: str, login: str) -> object:
    from asyncua import Client, ua
    from asyncua.crypto import security_policies

    logging.getLogger("asyncua").setLevel(logging.ERROR)
    client = Client(url, timeout=scaled_timeout(4))
    client.application_uri = CLIENT_URI
    if login == "password":
        client.set_user(USER[0])
        client.set_password(USER[1])
    if login == "certificate":
        await client.load_client_certificate(files["user.der"])
        await client.load_private_key(files["user.pem"])
    if policy:
        kind = getattr(security_policies, f"SecurityPolicy{policy}")
        security_mode = ua.MessageSecurityMode[mode]
        await client.set_security(kind, files["client.der"], files["client.pem"], mode=security_mode)
    async with client:
        return await client.get_node_from_string(NODE).read_value()


@pytest.mark.diagonal
@pytest.mark.parametrize(
    "login",
    [
        "",
        "password",
        "certificate",
    ],
)
@pytest.mark.parametrize(
    ("policy", "mode"),
    [("", ""), *((policy, mode) for policy in POLICIES for mode in ("Sign", "SignAndEncrypt"))],
)
def test_asyncua_reads_over_every_policy(tmp_path, files, policy, mode, login):
    require("asyncua")
    reading = Reading()

    async def scenario() -> None:
        async with running(tmp_path / "pki", reading) as server:
            assert await read_with_asyncua(url_of(server), files, policy, mode, login) == VALUE

    asyncio.run(scenario())
    ((session, deletes),) = reading.closed
    assert deletes
    expected = {
        "": ("", Role.VIEWER),
        "password": (USER[0], Role.OPERATOR),
        "certificate": ("engineer", Role.ENGINEER),
    }
    assert (session.user, session.role) == expected[login]


def test_node_opcua_reads_over_every_policy_and_renews_its_token(tmp_path, files):
    peer = require("node-opcua")
    endpoints = [
        ("None", "None"),
        ("Aes128_Sha256_RsaOaep", "SignAndEncrypt"),
        ("Aes256_Sha256_RsaPss", "Sign"),
    ]
    endpoints.append(("Basic256Sha256", "SignAndEncrypt"))
    common = {
        "folder": str(tmp_path / "node"),
        "applicationUri": CLIENT_URI,
        "node": NODE,
        "lifetimeMs": round(1000 * slowness()),
    }
    common |= {"certificate": files["client.crt"], "key": files["client.pem"], "renewals": 0}
    configs: list[dict[str, Any]] = [common | {"policy": policy, "mode": mode} for policy, mode in endpoints]
    configs[1] |= {"user": USER[0], "password": USER[1]}
    configs[2] |= {"userCertificate": files["user.der"], "userKey": files["user.pem"]}
    configs[3] |= {"renewals": 2}
    reading = Reading()

    async def scenario() -> tuple[str, list[dict[str, Any]]]:
        async with running(tmp_path / "pki", reading) as server:
            url = url_of(server)
            node = await asyncio.create_subprocess_exec(
                "node",
                f"{peer}/client.js",
                json.dumps([config | {"url": url} for config in configs]),
                stdout=subprocess.PIPE,
            )
            try:
                out, _ = await within(30, node.communicate())
            finally:
                if node.returncode is None:
                    node.kill()
            return url, json.loads(out.splitlines()[-1])

    url, seen = asyncio.run(scenario())
    assert [(result.get("value"), result.get("error")) for result in seen] == [(VALUE, None)] * 4
    assert seen[3]["renewals"] >= 2
    assert set(seen[0]["endpoints"]) == {url}
    assert [session.user for session in reading.sessions] == ["", USER[0], "engineer", ""]


def test_wireshark_decodes_server_messages(tmp_path, files):
    require("asyncua")
    tshark, text2pcap = require("tshark"), require("text2pcap")
    sent: list[bytes] = []

    async def scenario() -> None:
        async with running(tmp_path / "pki", Reading(), modes=[SecurityMode.NONE]) as server:
            port = server.listener.bound[1]
            relay = await asyncio.start_server(
                lambda *near: relay_connection(*near, port, sent), "127.0.0.1", 0
            )
            async with relay:
                host, near_port = relay.sockets[0].getsockname()
                url = f"opc.tcp://{host}:{near_port}/"
                assert await read_with_asyncua(url, files, "", "", "") == VALUE

    asyncio.run(scenario())
    dump = tmp_path / "sent.txt"
    dump.write_text("".join(f"0000 {data.hex(' ')}\n" for data in sent))
    capture = str(tmp_path / "sent.pcap")
    subprocess.run([text2pcap, "-q", "-T", "4840,50000", str(dump), capture], check=True, capture_output=True)
    command = [tshark, "-r", capture, "-Y", "opcua", "-V"]
    output = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    for name in (
        "OpenSecureChannelResponse",
        "CreateSessionResponse",
        "ActivateSessionResponse",
        "ReadResponse",
    ):
        assert name in output
    assert "Malformed" not in output
    assert f"Double: {VALUE:g}" in output


async def relay_connection(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, port: int, sent: list[bytes]
) -> None:
    """Relay a connection to the server, and append the server's data to `sent`."""
    far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)

    async def pipe(source: asyncio.StreamReader, target: asyncio.StreamWriter, recorded: list[bytes]) -> None:
        while data := await source.read(65_536):
            recorded.append(data)
            target.write(data)
        target.close()

    await asyncio.gather(pipe(reader, far_writer, []), pipe(far_reader, writer, sent), return_exceptions=True)
