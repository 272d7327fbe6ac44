"""The gateway as an OPC UA server for a plant: asyncua reads, writes and queries event history."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from drivers.opcua.security.application_certificate import make_certificate
from drivers.opcua.security.certificates import CertificateFolder
from tests.support.peers import LOOPBACK, require
from tests.support.timeouts import scaled_timeout, within
from tests.system.plant import ANSWERS_WITHIN, CountingUnits
from tests.system.process import Gateway
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills]

SETPOINT = "ns=1;s=d1/sp"
SERVER = "i=2253"


def site(plant: CountingUnits) -> dict[str, Any]:
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": f"{LOOPBACK}:0"},
        "journal": {"commit": "1ms", "history": {}},
        "scan": {"fast": "100ms"},
        "links": {
            "plc": {"driver": "modbus", "host": f"{LOOPBACK}:{plant.port}", "timeout": ANSWERS_WITHIN,
                    "reconnect": {"min": "50ms", "max": "200ms"}},
            "mes": {"driver": "opcua", "role": "server", "listen": f"{LOOPBACK}:0", "security": "none",
                    "anonymous": "operator"},
        },
        "devices": {
            "d1": {"link": "plc", "unit": 1, "defaults": {"scan": "fast"},
                   "tags": {"level": {"at": "hr:0", "type": "uint16"},
                            "sp": {"at": "hr:100", "type": "uint16", "write": {"max": 90},
                                   "alarm": {"high": 70}}}}
        },
        "expose": [{"link": "mes", "points": {"*/*": {}, "*/sp": {"write": True}}}],
    }  # fmt: skip


def with_client(gateway: Gateway, action: Callable[[Any], Any]) -> Any:
    """Connect an asyncua client and return the result of awaiting the given function with it."""
    from asyncua import Client

    logging.getLogger("asyncua").setLevel(logging.ERROR)
    port, server = gateway.server_port(), gateway.server()
    assert {"sessions", "subscriptions", "items"} <= server["limits"].keys()
    assert server["counters"].keys() == {"largest message in octets", "most chunks of a message"}
    assert all(server["counters"].values())

    async def connected() -> Any:
        async with Client(f"opc.tcp://{LOOPBACK}:{port}/", timeout=scaled_timeout(4)) as client:
            server = await asyncio.to_thread(gateway.server)
            assert (server["connections"], server["connections_limit"]) == (1, 64)
            return await action(client)

    return asyncio.run(connected())


def past_events(gateway: Gateway, node: str = SERVER) -> list[tuple[str, str, int]]:
    """Return the source, text and severity of all past events."""

    async def read(client: Any) -> list[Any]:
        return await client.get_node_from_string(node).read_event_history(
            datetime.now(UTC) - timedelta(hours=1)
        )

    return [(event.SourceName, event.Message.Text, event.Severity) for event in with_client(gateway, read)]


def ending_certificate(folder: Path) -> CertificateFolder:
    """Install a server certificate that expires in 60 days."""
    key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
    certificate = make_certificate(key, "urn:edge-gateway:gw", ["localhost"], time.time_ns(), years=60 / 365)
    (folder / "own").mkdir(parents=True)
    (folder / "own/certificate.der").write_bytes(certificate.public_bytes(Encoding.DER))
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (folder / "own/key.pem").write_bytes(pem)
    return CertificateFolder(folder)


def state_of(gateway: Gateway, alarm: str) -> str:
    """Return an alarm's displayed state, or an empty string if it is not listed."""
    return {entry["name"]: entry["state"] for entry in gateway.get("/v1/alarms").json["alarms"]}.get(
        alarm, ""
    )


def test_client_writes_and_reads_event_history_across_a_restart(
    plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    require("asyncua")
    gateway = make_gateway(site(plant))
    certificates = ending_certificate(gateway.state / "opcua" / "mes")
    gateway.start()
    until(
        lambda: all(point["quality"] == "good" for point in gateway.points().values()), "every point is read"
    )
    until(lambda: state_of(gateway, "link mes:certificate ends") == "active", "the alarm")

    async def write(client: Any) -> Any:
        from asyncua import ua

        node = client.get_node_from_string(SETPOINT)
        await node.write_value(80, ua.VariantType.Int64)
        with pytest.raises(ua.UaStatusCodeError, match="BadOutOfRange"):
            await node.write_value(91, ua.VariantType.Int64)

    with_client(gateway, write)
    until(lambda: gateway.points()["d1/sp"]["value"] == 80, "what was written is read")
    plant.stop()
    until(lambda: gateway.points()["d1/level"]["quality"] != "good", "the plant is gone")
    plant.start()
    until(lambda: gateway.points()["d1/level"]["quality"] == "good", "the plant is back")
    expected = [("d1", "d1 is not responding", 900), ("d1", "d1 is responding again", 100)]
    until(
        lambda: [event for event in past_events(gateway) if event[0] == "d1"][-2:] == expected,
        "both are recorded",
    )
    assert ("d1/sp", "d1/sp above 70", 500) in past_events(gateway)
    gateway.stop()
    certificates.retire()  # as `gateway opcua renew` does
    gateway.start()
    until(
        lambda: all(point["quality"] == "good" for point in gateway.points().values()), "every point is read"
    )
    assert expected[0] in past_events(gateway, "ns=1;s=d1")
    until(lambda: state_of(gateway, "link mes:certificate ends") == "cleared", "the alarm to clear")


def test_an_alarm_of_the_plant_is_acknowledged_by_a_client(
    plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    require("asyncua")
    gateway = make_gateway(site(plant))
    gateway.start()
    until(
        lambda: all(point["quality"] == "good" for point in gateway.points().values()), "every point is read"
    )

    class Events:
        def __init__(self) -> None:
            self.queue: asyncio.Queue[Any] = asyncio.Queue()

        def event_notification(self, event: Any) -> None:
            self.queue.put_nowait(event)

    async def work(client: Any) -> list[Any]:
        from asyncua import ua

        events = Events()
        subscription = await client.create_subscription(50, events)
        await subscription.subscribe_alarms_and_conditions(evtypes=[ua.NodeIds.AlarmConditionType])
        await client.get_node_from_string(SETPOINT).write_value(80, ua.VariantType.Int64)
        raised = await within(10, events.queue.get())
        await client.get_node(raised.NodeId).call_method(
            ua.NodeId(ua.ObjectIds.AcknowledgeableConditionType_Acknowledge),
            raised.EventId,
            ua.LocalizedText("on my way"),
        )
        seen = await within(10, events.queue.get())
        return [
            (event.SourceName, event.Severity, getattr(event, "AckedState/Id")) for event in (raised, seen)
        ]

    assert with_client(gateway, work) == [("d1/sp", 500, False), ("d1/sp", 500, True)]
    (alarm,) = gateway.get("/v1/alarms").json["alarms"]
    assert (alarm["name"], alarm["state"], alarm["comment"]) == ("d1/sp:high", "acknowledged", "on my way")
