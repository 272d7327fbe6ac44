"""Third-party clients subscribe, and send requests that many servers handle incorrectly."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import re
import subprocess
import time
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization

from drivers.opcua.events.event import BASE, DEVICE_FAILURE, make_event
from drivers.opcua.server import OpcUaServer
from drivers.opcua.wire.values import NodeId
from tests.drivers.opcua.live_plant import live_plant
from tests.drivers.opcua.running_server import url_of
from tests.drivers.opcua.scripted_client import CLIENT_URI, certificate_of, der, key_of
from tests.drivers.opcua.served import Commands
from tests.support.outside_data import SHARED, require_data
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout, within

pytestmark = pytest.mark.interop

QUESTIONS = SHARED / "tools/opcua-check/check.js"
NODES = [f"{name.lower()}=ns=1;s=plant/{name}" for name in ("Ramp", "Plain", "Name", "Setpoint")]


class Seen:
    """An asyncua subscription handler that collects values."""

    def __init__(self, wanted: int) -> None:
        self.values: list[object] = []
        self.wanted = wanted
        self.has_enough = asyncio.Event()

    def datachange_notification(self, _node: object, value: object, _data: object) -> None:
        self.values.append(value)
        if len(self.values) == self.wanted:
            self.has_enough.set()


async def work_with_asyncua(url: str, folder: Path, policy: str) -> tuple[Seen, float, float]:
    """Return fifty received values, the value read after a write, and the result of a method call."""
    from asyncua import Client, ua
    from asyncua.crypto import security_policies

    logging.getLogger("asyncua").setLevel(logging.ERROR)
    client = Client(url, timeout=scaled_timeout(4))
    client.application_uri = CLIENT_URI
    if policy:
        key = key_of("client").private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        )
        (folder / "key.pem").write_bytes(key)
        (folder / "certificate.der").write_bytes(der(certificate_of("client")))
        await client.set_security(
            getattr(security_policies, f"SecurityPolicy{policy}"),
            str(folder / "certificate.der"),
            str(folder / "key.pem"),
            mode=ua.MessageSecurityMode.SignAndEncrypt,
        )
    seen = Seen(50)
    async with client:
        subscription = await client.create_subscription(50, seen)
        await subscription.subscribe_data_change(
            client.get_node_from_string("ns=1;s=plant/Ramp"), queuesize=1000, sampling_interval=0
        )
        await within(10, seen.has_enough.wait())
        await subscription.delete()
        setpoint = client.get_node_from_string("ns=1;s=plant/Setpoint")
        await setpoint.write_value(7.5, ua.VariantType.Double)
        async with asyncio.timeout(scaled_timeout(10)):
            while await setpoint.read_value() != 7.5:  # noqa: ASYNC110 - until the plant is read again
                await asyncio.sleep(0.02)
        plant = client.get_node_from_string("ns=1;s=plant")
        multiply = await plant.get_child_from_string("/1:Multiply")
        factors = [ua.Variant.double(2.5), ua.Variant.int32(4)]
        (product,) = await plant.call_method_with_variants(multiply.nodeid, factors)
        return seen, await setpoint.read_value(), product.Value


@pytest.mark.parametrize(
    "policy",
    [
        pytest.param("", marks=pytest.mark.long),
        "Basic256Sha256",
        pytest.param("Aes128Sha256RsaOaep", marks=pytest.mark.long),
        pytest.param("Aes256Sha256RsaPss", marks=pytest.mark.long),
    ],
)
def test_asyncua_reads_writes_subscribes_and_calls_over_each_policy(tmp_path, policy):
    require("asyncua")

    async def scenario() -> tuple[Seen, float, float]:
        commands = Commands()

        def read(count: int) -> tuple[object, ...]:
            return float(count), float(count), "pump", commands.seen[-1][2] if commands.seen else 1.0

        async with live_plant(tmp_path, values=read, commands=commands) as server:
            return await work_with_asyncua(url_of(server), tmp_path, policy)

    seen, read, product = asyncio.run(scenario())
    assert seen.values == [seen.values[0] + count for count in range(len(seen.values))]
    assert (read, product) == (7.5, 10.0)


async def happen(server: OpcUaServer) -> None:
    """Keep reporting the events that the conformance checks expect."""
    hub = server._point_services.events
    while True:
        for kind, name, severity in ((DEVICE_FAILURE, "pump 1", 900), (BASE, "door 1", 100)):
            node = NodeId(1, "plant")
            hub.report(
                make_event(
                    kind, id_=name.encode(), source=node, name=name, origin="plant", at_ns=time.time_ns(),
                    message=f"{name} again", severity=severity,
                )
            )  # fmt: skip
        await asyncio.sleep(0.4)


@pytest.mark.long  # repeats the tests of subscriptions with another client
@pytest.mark.timeout(600)
def test_conformance_checks_pass(tmp_path):
    """Run the shared conformance checks with node-opcua."""
    peer = require("node-opcua")
    require_data(QUESTIONS)

    async def scenario(folder: Path) -> bytes:
        async with live_plant(folder, has_journal=True) as server:
            happening = asyncio.create_task(happen(server))
            node = await asyncio.create_subprocess_exec(
                "node",
                str(QUESTIONS),
                url_of(server),
                *NODES,
                "trend=ns=1;s=plant/Ramp",
                "object=ns=1;s=plant",
                "method=ns=1;s=plant/Multiply()",
                "json",
                env=os.environ | {"NODE_PATH": f"{peer}/node_modules"},
                stdout=subprocess.PIPE,
            )
            try:
                out, _ = await within(120, node.communicate())
            finally:
                happening.cancel()
                if node.returncode is None:
                    node.kill()
            return out

    def wrong_answers(name: str) -> dict[str, dict]:
        (tmp_path / name).mkdir()
        results = json.loads(asyncio.run(scenario(tmp_path / name)))
        assert len(results) == 41
        return {result["question"]: result for result in results if not result["ok"]}

    # A count over real time is one short if the machine stalls for 0.3 s, so it must fail twice.
    failed = wrong_answers("first")
    if failed and all(re.search(r" in \d+ s", check) for check in failed):
        failed_again = wrong_answers("second")
        failed = {check: failed_again[check] for check in failed if check in failed_again}
    assert failed == {}
