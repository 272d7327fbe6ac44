"""Bridges between Modbus and DNP3, both ways, and through from outstation to master, opendnp3 at each end."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from drivers.modbus.wire.pdu import Table
from gateway.features.demo.ports import free_port
from tests.peers import require
from tests.system.control_centre import Peer104
from tests.system.dnp3_master import PROGRAM, Dnp3Master
from tests.system.plant import ANSWERS_WITHIN, Plant
from tests.system.process import Gateway
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills]

HR = Table.HOLDING_REGISTERS


def site(plant: Plant, outstation: int) -> dict[str, Any]:
    """A bay and a PLC, each of which has what the other one shows, and a control room."""
    switch = {"write": {"mode": "sbo"}}
    operated = {"write": True, "select": True}
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "journal": {"commit": "1ms"},
        "scan": {"normal": "100ms"},
        "links": {
            "plc": {"driver": "modbus", "host": f"127.0.0.1:{plant.port}", "timeout": ANSWERS_WITHIN},
            "bay": {"driver": "dnp3", "host": f"127.0.0.1:{outstation}", "unsolicited": [1, 2, 3],
                    "reconnect": {"min": "50ms", "max": "200ms"}},
            "room": {"driver": "dnp3", "role": "outstation", "listen": f"127.0.0.1:{free_port()}"},
        },
        "devices": {
            "plc": {
                "link": "plc",
                "unit": 1,
                "tags": {
                    "level": {"at": "hr:100", "type": "uint16", "write": {}},
                    "limit": {"at": "hr:102", "type": "float32", "write": {}},
                    "volt": {"at": "hr:110", "type": "float32", "write": {}},
                },
            },
            "bay": {
                "link": "bay",
                "remote": 10,
                "tags": {
                    "volt": {"at": "ai:1"},
                    "target": {"at": "ao:1", "write": {}},
                    "breaker": {"at": "bo:2", **switch},
                    "stuck": {"at": "bo:4", "write": {}},
                    "locked": {"at": "ao:4", **switch},
                },
            },
        },
        "bridge": [
            {"from": "plc/level", "to": {"point": "room/ai:1"}, "expr": "value / 10"},
            {"from": "plc/limit", "to": {"point": "room/ao:2", "write": True}},
            {"from": "plc/level", "to": "bay/target", "expr": "value * 2"},
            {"from": "bay/volt", "to": "plc/volt"},
            {"from": "bay/volt", "to": {"point": "room/ai:5"}},
            {"from": "bay/breaker", "to": {"point": "room/bo:2", **operated}},
            {"from": "bay/stuck", "to": {"point": "room/bo:4", "write": True}},
            {"from": "bay/locked", "to": {"point": "room/ao:4", **operated}},
        ],
    }  # fmt: skip


@pytest.fixture
def bay() -> Iterator[tuple[Peer104, int]]:
    """opendnp3 as the outstation in the bay, and its port."""
    require("opendnp3")
    port = free_port()
    made = Peer104("outstation", port, program=PROGRAM)
    yield made, port
    made.close()


def test_a_bay_a_plc_and_a_control_room_share_values_and_controls(
    plant: Plant, bay: tuple[Peer104, int], make_gateway: Callable[..., Gateway]
) -> None:
    outstation, port = bay
    gateway = make_gateway(site(plant, port))
    gateway.start()
    room = Dnp3Master(gateway.server_port())
    try:
        until(lambda: room.has_done("ENABLE_UNSOLICITED"), "the room has started up")
        plant._write(1, 100, 215)
        until(lambda: 21.5 in room.values("Analog", 1, is_event=True), "PLC → room")
        until(lambda: any(one.get("value") == 430 for one in commands(outstation, 1)), "PLC → bay")
        assert room.order("direct AnalogOutputFloat32 2 2.25")["points"] == [[2, "SUCCESS", "SUCCESS"]]
        data = plant.read_registers(1, HR, 102, 2)
        assert isinstance(data, bytes)
        assert struct.unpack(">f", data) == (2.25,), "room → PLC"
        outstation.tell("set analog 1 3 9 0")  # online, remote forced; it sends whole numbers without a time
        (told,) = until(lambda: [one for one in events(room, 5) if one["is_"] == 3], "bay → room")
        assert told["flags"] == 9, "as the bay has them"
        outstation.tell("set analog 1 4 1 0")
        until(lambda: plant.setpoints.get((1, 110)) == 0x4080, "bay → PLC")
        controls_of_the_room(gateway, outstation, room)
    finally:
        room.close()


def controls_of_the_room(gateway: Gateway, outstation: Peer104, room: Dnp3Master) -> None:
    """The room's selection is confirmed after the bay's, and refusals are the bay's own."""
    assert room.order("sbo crob 2 3")["points"] == [[2, "SUCCESS", "SUCCESS"]]

    def did() -> list[str]:
        return [next(iter(one)) for one in outstation.said if 2 in (one.get("select"), one.get("operate"))]

    until(lambda: "operate" in did(), "the bay has told it")
    assert did() == ["select", "operate"]
    steps = [
        (one.get("step", ""), one["outcome"]) for one in gateway.audit() if one["target"] == "bay/breaker"
    ]
    assert steps[:2] == [("select", "accepted"), ("", "accepted")]
    assert room.order("direct crob 4 3")["points"] == [[4, "SUCCESS", "LOCAL"]], "of the operation"
    ((_index, state, said),) = room.order("sbo AnalogOutputInt32 4 1")["points"]
    assert (state, said) == ("SELECT_FAIL", "OUT_OF_RANGE"), "of the selection"
    assert gateway.get("/metrics").code == 200


def commands(outstation: Peer104, index: int) -> list[dict[str, Any]]:
    """What an output was told."""
    return [one for one in list(outstation.said) if one.get("operate") == index]


def events(room: Dnp3Master, index: int) -> list[dict[str, Any]]:
    """Of an analog input."""
    return [
        one
        for one in list(room.said)
        if one.get("value") == "Analog" and one["index"] == index and one["is_event"]
    ]
