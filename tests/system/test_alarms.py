"""Alarms of a running gateway across kills, broker outages, device loss and reloads."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.drivers.can.slcan_wire import slcan_wire
from tests.kit.simulate.simulator import gateway as say
from tests.support.peers import mosquitto, require
from tests.support.timeouts import scaled_timeout, within
from tests.system.command_site import site
from tests.system.listeners import PahoListener, ReceivedMessage
from tests.system.plant import CountingUnits
from tests.system.process import Gateway
from tests.system.protocols.can_site import site as can_site
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills]


def config(plant: CountingUnits, port: int, **alarm: Any) -> dict[str, Any]:
    site_config = site(plant, port)
    device = site_config["devices"]["d1"]
    device["alarm"] = {"silent": "10s", "priority": "urgent"}
    device["tags"]["sp"] |= {"scan": "fast", "alarm": {"high": 90, "deadband": 5, **alarm}}
    site_config["alarms"] = {
        "publish": [{"uplink": "broker", "topic": "alarms/{device}/{tag}"}],
        "commands": [{"uplink": "broker", "topic": "people/{gateway}/do", "reply": "people/{gateway}/done"}],
    }
    board = {"uplink": "broker", "topic": "board/{gateway}"}
    site_config["notify"] = {"to": {"board": {"mqtt": board, "priority": "low"}}}
    return site_config


@pytest.mark.never_repeated
def test_alarms_survive_kill_device_loss_and_reload(
    tmp_path: Path, request: pytest.FixtureRequest, plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant.setpoints[1, 100] = 50
    with mosquitto(tmp_path) as broker:
        pager = PahoListener(broker.port, "alarms/#", name="pager")
        request.addfinalizer(pager.close)
        gateway = make_gateway(config(plant, broker.port))

        def run_alarms(*args: str) -> str:
            done = say("alarms", *args, "--state", str(gateway.state), "--by", "anna")
            return done.stdout + done.stderr

        def listed() -> dict[str, Any]:
            return {entry["name"]: entry for entry in gateway.get("/v1/alarms").json["alarms"]}

        def await_state(topic: str, state: str) -> ReceivedMessage:
            return pager.wait_for(
                lambda received: (received.topic, received.json["state"]) == (topic, state),
                f"{topic} {state}",
            )

        gateway.start()
        plant.setpoints[1, 100] = 95
        assert await_state("alarms/d1/sp", "active").json["value"] == 95
        assert "is acknowledged" in run_alarms("acknowledge", "d1/sp", "--why", "valve V3")
        gateway.kill()  # like a power cut right after the response
        gateway.start()
        until(lambda: listed()["d1/sp:high"]["quality"] == "good", "the value is read again")
        alarm = listed()["d1/sp:high"]
        assert (alarm["state"], alarm["comment"]) == ("acknowledged", "valve V3")
        assert "acknowledged" in say("alarms", "--state", str(gateway.state)).stdout

        plant.stop()
        await_state("alarms/d1", "active")
        until(lambda: listed()["d1/sp:high"]["quality"].startswith("bad/"), "the value is not known any more")
        until(lambda: gateway.status()["services"]["alarms"]["urgent"] == 1, "the urgent alarm")
        plant.setpoints[1, 100] = 50
        plant.start()
        await_state("alarms/d1", "cleared")
        pager.wait_for(lambda received: received.json.get("onset_value") == 95, "the end of the alarm")
        assert "d1/sp:high" not in listed()

        gateway.configure(config(plant, broker.port, high=40, text="Too full"))
        assert " links_restarted=0" in gateway.reload()
        updated = pager.wait_for(lambda received: received.json.get("text") == "Too full", "the new limit")
        assert updated.json["limit"] == 40
        assert gateway.metric('gateway_alarms_active_alarms{priority="medium"}') == 1
        sequences = [
            received.json["sequence"] for received in pager.heard if received.json["name"] == "d1/sp:high"
        ]
        assert list(dict.fromkeys(sequences)) == sorted(set(sequences))  # some are resent after a kill


def test_alarms_can_be_acknowledged_over_mqtt(
    tmp_path: Path, request: pytest.FixtureRequest, plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant.setpoints[1, 100] = 50
    with mosquitto(tmp_path) as broker:
        operator = PahoListener(broker.port, "alarms/#", "people/+/done", "board/+", name="people")
        request.addfinalizer(operator.close)
        gateway = make_gateway(config(plant, broker.port))
        gateway.start()
        gateway.await_connected()

        def send_request(identity: str, **fields: Any) -> Any:
            operator.publish("people/gw/do", {"id": identity, "name": "d1/sp:high", **fields})
            return operator.wait_for(
                lambda received: received.json.get("id") == identity, f"an answer to {identity}"
            ).json

        def seen(state: str, after: int = 0) -> int:
            def is_it(received: ReceivedMessage) -> bool:
                return received.json.get("state") == state and received.json["sequence"] > after

            return int(operator.wait_for(is_it, state).json["sequence"])

        plant.setpoints[1, 100] = 95
        first = seen("active")
        plant.setpoints[1, 100] = 50
        over = seen("cleared")
        plant.setpoints[1, 100] = 95
        second = seen("active", over)
        message = operator.wait_for(
            lambda received: received.topic == "board/gw", "a message for the board"
        ).json
        assert message["alarms"][0]["alarm"]["name"] == "d1/sp:high"
        assert "has become active again" in send_request("a", do="acknowledge", sequence=first)["error"]
        done = send_request("b", do="acknowledge", sequence=second, by="anna", why="seen")
        assert [entry["state"] for entry in done["alarms"]] == ["acknowledged"]
        assert gateway.audit("alarms")[-1]["by"] == "anna (uplink:broker)"
        assert "expected one of acknowledge" in send_request("c", do="destroy")["error"]
        operator.publish("people/gw/do", "no object")
        operator.wait_for(
            lambda received: "found another JSON type" in received.json.get("error", ""), "a refusal"
        )


def test_no_alarm_change_is_lost_during_broker_outage(
    tmp_path: Path, request: pytest.FixtureRequest, plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    require("paho")
    plant.setpoints[1, 100] = 50
    with mosquitto(tmp_path) as broker:
        gateway = make_gateway(config(plant, broker.port))
        gateway.start()
        gateway.await_connected()

    def is_active() -> bool:
        return any(entry["active"] for entry in gateway.get("/v1/alarms").json["alarms"])

    for _ in range(3):
        plant.setpoints[1, 100] = 95
        until(is_active, "the alarm")
        plant.setpoints[1, 100] = 50
        until(lambda: not is_active(), "its end")
    gateway.kill()
    (tmp_path / "again").mkdir()
    with mosquitto(tmp_path / "again") as broker:
        pager = PahoListener(broker.port, "alarms/#", name="pager")
        request.addfinalizer(pager.close)
        gateway.configure(config(plant, broker.port))
        gateway.start()

        def changes() -> list[str]:
            """Return the states in order, without the `normal` that a new broker gets."""
            states = {item.json["sequence"]: item.json["state"] for item in pager.on("alarms/d1/sp")}
            return [states[number] for number in sorted(states) if states[number] != "normal"]

        until(lambda: len(changes()) >= 6, "each change")
        assert changes()[:6] == ["active", "cleared"] * 3


def test_opc_ua_client_acknowledges_an_alarm(
    plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    require("asyncua")
    from asyncua import Client, ua

    plant.setpoints[1, 100] = 50
    site_config = config(plant, plant.port)  # without an uplink, see below
    site_config |= {"uplinks": {}, "publish": [], "commands": [], "alarms": {}, "notify": {}}
    server = {"driver": "opcua", "role": "server", "listen": "127.0.0.1:0", "security": "none"}
    site_config["links"]["hmi"] = {**server, "anonymous": "operator"}
    site_config["expose"] = [{"link": "hmi", "points": {"d1/sp": {}}}]
    gateway = make_gateway(site_config)
    gateway.start()
    port = gateway.server_port()
    events: asyncio.Queue[Any] = asyncio.Queue()

    class Handler:
        def event_notification(self, event: Any) -> None:
            events.put_nowait(event)

    async def next_of_tag() -> Any:
        while (event := await within(20, events.get())).SourceName != "d1/sp":
            pass
        return event

    async def acknowledge() -> None:
        async with Client(f"opc.tcp://127.0.0.1:{port}", timeout=scaled_timeout(4)) as client:
            subscription = await client.create_subscription(50, Handler())
            await subscription.subscribe_alarms_and_conditions(evtypes=[ua.NodeIds.AlarmConditionType])
            plant.setpoints[1, 100] = 95
            event = await next_of_tag()
            await client.get_node(event.NodeId).call_method(
                ua.NodeId(ua.ObjectIds.AcknowledgeableConditionType_Acknowledge),
                event.EventId,
                ua.LocalizedText("seen at the panel"),
            )
            event = await next_of_tag()
            assert getattr(event, "AckedState/Id") is True
            assert event.Comment.Text == "seen at the panel"
            await client.get_node(event.NodeId).call_method(
                ua.NodeId(ua.ObjectIds.ConditionType_AddComment), event.EventId, ua.LocalizedText("valve V3")
            )

    asyncio.run(acknowledge())
    [alarm] = gateway.get("/v1/alarms").json["alarms"]
    assert (alarm["state"], alarm["comment"]) == ("acknowledged", "valve V3")
    assert gateway.audit("alarms")[-1]["by"] == alarm["by"]


def test_j1939_faults_appear_as_alarms(make_gateway: Callable[..., Gateway]) -> None:
    low_oil, nothing = "00FF64000101FFFF", "00FF00000000FFFF"  # DM1: SPN 100, FMI 1; no fault
    with slcan_wire() as (gateway_end, engine_end):
        gateway = make_gateway(
            can_site(gateway_end, {"engine": {"source": 0, "tags": {"faults": {"at": "dm1"}}}})
        )
        gateway.start()
        until(lambda: gateway.link("truck")["state"] == "up", "the bus is open")

        def alarms_after(data: str) -> list[tuple[str, str]]:
            with Path(engine_end).open("wb", buffering=0) as bus:
                bus.write(f"T18FECA008{data}\r".encode())
            return [(entry["name"], entry["state"]) for entry in gateway.get("/v1/alarms").json["alarms"]]

        until(lambda: alarms_after(low_oil) == [("engine:spn 100 fmi 1", "active")], "the fault")
        until(lambda: alarms_after(nothing) == [("engine:spn 100 fmi 1", "cleared")], "its end")
        result = say("alarms", "acknowledge", "engine", "--state", str(gateway.state))
        assert result.stdout == "engine:spn 100 fmi 1 is normal\n"
        assert alarms_after(nothing) == []
