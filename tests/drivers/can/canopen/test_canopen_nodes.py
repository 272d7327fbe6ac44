"""CANopen nodes on a bus: what their tags show, and when they are gone."""

from __future__ import annotations

from pathlib import Path

import pytest

from drivers.can.canopen.simulated_node import (
    CONTROL_WORD,
    POSITION,
    STATUS_WORD,
    TARGET_VELOCITY,
    VELOCITY,
    SimulatedNode,
    simulated_drive,
    simulated_object,
)
from tests.drivers.can.canopen_network import Network, of

DRIVE = """
devices:
  drive:
    link: bus
    node: 5
    {keys}
    tags:
      status: {{at: "0x6041/0:uint16"}}
      velocity: {{at: "0x606C/0:int32", unit: rpm, write: {{}}}}
      temperature: {{at: "0x2000/1:float32", unit: °C}}
      name: {{at: "0x1008/0:string"}}
      state: {{at: nmt, write: {{}}}}
      fault: {{at: emcy}}
      fault_code: {{at: "emcy:code"}}
      target: {{at: "0x60FF/0:int32", write: {{}}}}
      control: {{at: "0x6040/0:uint16", write: {{}}}}
"""


def drive_network(folder: Path, drive: SimulatedNode, keys: str = "sdo_timeout: 100ms") -> Network:
    return Network(folder, DRIVE.format(keys=keys), drive)


def test_objects_are_read_and_the_state_is_heard(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5))
    network.run(1.5)
    shown = network.shown["drive"].now
    assert of(shown, "status", "velocity", "name") == [0x0250, 0, "Simulated drive"]
    assert of(shown, "state", "fault", "fault_code") == ["pre-operational", "0x0000 no error", 0]
    assert shown["temperature"][0] == pytest.approx(25, abs=1)


def test_values_are_read_before_anything_else(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5))
    network.run(0.002)
    asked = [data[3:8] for identifier, data in network.log if identifier == 0x605]
    assert asked[:3] == ["41 60", "6c 60", "00 20"]


def test_what_pdos_bring_is_not_read(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    assert network.write("drive", "state", "start") is None
    drive[TARGET_VELOCITY], drive[CONTROL_WORD] = 1000, 15
    network.run(3)
    network.log.clear()
    network.run(5)
    assert of(network.shown["drive"].now, "state", "status") == ["operational", 0x0237]
    assert network.shown["drive"].now["velocity"] == (drive[VELOCITY], "good")
    assert drive[VELOCITY] == 1000
    asked = {data[3:11] for identifier, data in network.log if identifier == 0x605}
    assert "41 60 00" not in asked or drive[STATUS_WORD] == 0x0237
    assert "64 60 00" not in asked  # no tag shows the position


def test_a_pdo_that_stays_away_is_replaced_by_reading(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    network.write("drive", "state", "start")
    network.run(1)
    drive[STATUS_WORD] = 0x1234
    network.drops = lambda identifier, _data: identifier == 0x185
    network.run(4)
    assert of(network.shown["drive"].now, "status") == [0x0250]  # as the drive has set it again
    assert any(identifier == 0x605 and data.startswith("40 41 60") for identifier, data in network.log)


def test_points_are_bad_once_the_heartbeat_is_gone_for_the_consumer_time(tmp_path: Path) -> None:
    """Field case: nobody noticed that a node's heartbeat had stopped."""
    drive = simulated_drive(5, heartbeat_ms=200)
    network = drive_network(tmp_path, drive, "heartbeat: 1s")
    network.run(2)
    network.drops = lambda identifier, _data: identifier == 0x705
    network.run(0.9)
    assert of(network.shown["drive"].now, "state", "status") == ["pre-operational", 0x0250]
    network.run(0.2)
    assert network.reasons == {"drive": "node 5: no heartbeat for 1s"}
    assert {quality for _, quality in network.shown["drive"].now.values()} == {"bad/comm-lost"}
    network.run(20)  # it would answer, but the configuration wants its heartbeat
    assert {quality for _, quality in network.shown["drive"].now.values()} == {"bad/comm-lost"}
    network.drops = lambda _identifier, _data: False
    network.run(1.5)
    assert of(network.shown["drive"].now, "state", "status") == ["pre-operational", 0x0250]
    assert network.reasons == {"drive": ""}


def test_the_consumer_time_is_learnt(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5, heartbeat_ms=200), "sdo_timeout: 10s")
    network.run(3)
    network.drops = lambda _identifier, _data: True
    network.run(0.5)
    assert of(network.shown["drive"].now, "status") == [0x0250]
    network.run(0.2)
    assert network.reasons["drive"].startswith("node 5: no heartbeat for 6")  # 600 ms and a little
    assert network.reasons["drive"].endswith("0ms")
    assert network.shown["drive"].now["status"] == (None, "bad/comm-lost")


def test_a_node_that_its_master_guards_is_not_gone_when_the_master_is(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5, heartbeat_ms=0))
    for state in (b"\x7f", b"\xff") * 5:  # answers to the master, which toggle a bit
        network._queue.append((0x705, state, 0))
        network.run(0.1)
    network.run(10)
    assert network.reasons == {}
    assert of(network.shown["drive"].now, "status", "state") == [0x0250, "pre-operational"]


def test_a_dead_node_blocks_nobody(tmp_path: Path) -> None:
    text = """
devices:
  dead: {link: bus, node: 4, sdo_timeout: 100ms, tags: {status: {at: "0x6041/0:uint16"}}}
  drive: {link: bus, node: 5, sdo_timeout: 100ms, tags: {status: {at: "0x6041/0:uint16"}}}
"""
    network = Network(tmp_path, text, simulated_drive(5))
    network.run(0.05)
    assert of(network.shown["drive"].now, "status") == [0x0250]
    network.run(0.2)
    assert network.reasons["dead"] == "node 4: it does not answer"
    assert network.shown["dead"].now["status"] == (None, "bad/comm-lost")
    network.requests(4)
    network.run(30)
    assert 4 <= network.requests(4) <= 14  # a try and an abort every 5 s
    network.nodes.append(simulated_drive(4))
    network.run(6)
    assert of(network.shown["dead"].now, "status") == [0x0250]


def test_a_stopped_node_shows_nothing_but_its_state(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5))
    network.run(1)
    assert network.write("drive", "state", "stop") is None
    network.run(1)
    shown = network.shown["drive"].now
    assert shown["state"] == ("stopped", "good")
    assert shown["status"] == (None, "bad/blocked")
    result = network.write("drive", "target", 5)
    assert result is not None
    assert result.reason == "node 5 is stopped"
    network.log.clear()
    network.run(3)
    assert network.requests(5) == 0
    network.write("drive", "state", "pre-operational")
    network.run(1.5)
    assert of(shown, "status") == [0x0250]


def test_nodes_are_started_only_where_the_configuration_says_so(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    network.run(3)
    assert of(network.shown["drive"].now, "state") == ["pre-operational"]
    assert not [one for one in network.log if one[0] == 0]
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive, "start_node: true")
    network.run(2)
    assert of(network.shown["drive"].now, "state") == ["operational"]
    network._queue += drive.start(network.clock.now_ns)  # a reset
    network.run(2)
    assert of(network.shown["drive"].now, "state") == ["operational"]


def test_emergencies_are_events_and_faults(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    network.run(1)
    network._queue += drive.emergency(0x4210, 0b1001, b"\x07")
    network._queue += drive.emergency(0x8130, 0b11001)
    network.run(0)
    assert [event["fault"] for event in network.shown["drive"].events] == [
        "0x4210 device temperature; register: generic, temperature; data: 07 00 00 00 00",
        "0x8130 life guard or heartbeat error; register: generic, temperature, communication",
    ]
    assert [fault.code for fault in network.faults["drive"]] == ["emcy 4210", "emcy 8130"]
    network._queue += drive.emergency(0, 0b10001)  # the temperature is right again
    network.run(0)
    assert [fault.code for fault in network.faults["drive"]] == ["emcy 8130"]
    network._queue += drive.emergency(0, 0)
    network.run(0)
    assert network.faults["drive"] == []
    assert network.shown["drive"].events[-1] == {"fault": "0x0000 no error", "fault_code": 0}


def test_a_fault_from_before_the_start_is_known(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    drive.objects[0x1003, 1] = simulated_object("uint32", 0x0007_3210)
    drive.emergency(0x3210, 0b101)
    network = drive_network(tmp_path, drive)
    network.run(1)
    assert of(network.shown["drive"].now, "fault_code") == [0x3210]
    assert [fault.text for fault in network.faults["drive"]] == ["voltage inside the device"]


@pytest.mark.parametrize("is_started", [False, True], ids=["by SDO", "by PDO"])
def test_a_number_that_is_none_is_no_value(tmp_path: Path, *, is_started: bool) -> None:
    place = 0x2100, 1
    node = SimulatedNode(5, {place: simulated_object("float32", float("nan"))}, sent=[[place]])
    text = "devices: {tank: {link: bus, node: 5, tags: {level: {at: '0x2100/1:float32'}}}}"
    network = Network(tmp_path, text, node)
    if is_started:
        network._queue.append((0, b"\x01\x05", 0))
    network.run(3)
    assert network.shown["tank"].now == {"level": (None, "bad/invalid")}
    node[place] = 2.5
    network.run(2)
    assert network.shown["tank"].now == {"level": (2.5, "good")}


def test_a_node_says_who_it_is(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    network.run(1)
    own = {"product": "0x00000192", "revision": "0x00000001", "serial": "5", "name": "Simulated drive"}
    assert network.identified == {"drive": (own, "")}
    drive[0x1018, 1] = 0x1AB  # another one took its place, and the data sheet is for the first
    (tmp_path / "drive.eds").write_text("[DeviceInfo]\nVendorNumber=0x59\n[1000]\nDataType=7\n")
    network = drive_network(tmp_path, drive, "eds: drive.eds")
    network.run(1)
    assert network.identified == {
        "drive": (own | {"vendor": "0x000001AB"}, "its data sheet is for devices of vendor 0x00000059")
    }


def test_an_object_that_is_not_there_is_bad_alone(tmp_path: Path) -> None:
    text = """
devices:
  drive:
    link: bus
    node: 5
    tags:
      status: {at: "0x6041/0:uint16"}
      absent: {at: "0x6042/0:uint16"}
      subindex: {at: "0x1018/9:uint32"}
      longer: {at: "0x6041/0:uint32"}
"""
    network = Network(tmp_path, text, simulated_drive(5))
    network.run(5)
    shown = network.shown["drive"].now
    assert shown == {
        "status": (0x0250, "good"),
        "absent": (None, "bad/no-such-address"),
        "subindex": (None, "bad/no-such-address"),
        "longer": (None, "bad/config-fault"),
    }
    assert network.unreadable == [
        ("drive/absent", "0x6042/0: no such object (0x06020000)"),
        ("drive/subindex", "0x1018/9: no such subindex (0x06090011)"),
        ("drive/longer", "0x6041/0: found 2 bytes for a uint32, which has 4"),
    ]
    network.nodes[0].objects[0x6042, 0] = simulated_object("uint16", 7)
    network.run(2)
    assert network.unreadable[3:] == [("drive/absent", "")]


# Commands


def test_a_write_is_confirmed_and_shown_at_once(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    network.run(1.001)
    assert network.write("drive", "target", -1500) is None
    assert drive[TARGET_VELOCITY] == -1500
    assert of(network.shown["drive"].now, "target") == [-1500]


def test_a_refusal_of_the_node_says_why(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5))
    network.run(1)
    result = network.write("drive", "velocity", 5)
    assert result is not None
    assert (result.outcome.value, result.reason) == (
        "rejected",
        "0x606C/0: the object is read-only (0x06010002)",
    )


def test_a_write_without_a_confirmation_is_unknown(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5))
    network.run(1)
    network.drops = lambda identifier, _data: identifier == 0x585
    result = network.write("drive", "target", 5)
    assert result is not None
    assert (result.outcome.value, result.reason) == ("unknown", "node 5 did not confirm it")


def test_a_write_waits_for_room_on_the_bus_until_its_deadline(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    network.run(1.05)
    network.is_full = True
    result = network.write("drive", "target", 5, within_s=0.5)
    assert result is not None
    assert (result.outcome.value, result.reason) == ("rejected", "the node could not be asked in time")
    network.run(3)
    assert network.reasons == {}  # the node is not to blame
    network.is_full = False
    network.run(2)
    assert drive[TARGET_VELOCITY] == 0
    assert of(network.shown["drive"].now, "status") == [0x0250]


def test_a_pdo_takes_the_other_objects_as_they_are(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive, "write_by: pdo")
    network.write("drive", "state", "start")
    network.run(2)
    drive[CONTROL_WORD] = 15
    network.log.clear()
    assert network.write("drive", "target", 700) is None
    assert (0x205, "0f 00 bc 02 00 00") in network.log
    assert (drive[CONTROL_WORD], drive[TARGET_VELOCITY]) == (15, 700)
    network.write("drive", "state", "pre-operational")
    network.run(1)
    result = network.write("drive", "target", 5)
    assert result is not None
    assert result.reason == "node 5 takes PDOs only while it is operational"


@pytest.mark.parametrize(
    ("tag", "value", "why"),
    [
        ("control", 70000, "found 70000, expected 0 to 65535 for uint16"),
        ("control", 1.5, "found 1.5, expected a whole number for uint16"),
        ("state", "run", "found 'run', expected start, stop, "),
        ("control", 15, ""),
        ("state", "reset", ""),
    ],
)
def test_a_value_that_cannot_be_written_is_refused_before(
    tmp_path: Path, tag: str, value: object, why: str
) -> None:
    network = drive_network(tmp_path, simulated_drive(5))
    objection = network.protocol.objection("drive", tag, value)
    assert objection.startswith(why)
    assert bool(objection) == bool(why)


def test_position_is_heard_at_its_pace(tmp_path: Path) -> None:
    text = (
        'devices: {drive: {link: bus, node: 5, start_node: true, tags: {position: {at: "0x6064/0:int32"}}}}'
    )
    drive = simulated_drive(5, heartbeat_ms=100)
    drive[CONTROL_WORD], drive[TARGET_VELOCITY] = 15, 400
    network = Network(tmp_path, text, drive)
    network.run(3)
    network.requests(5)
    network.run(10)
    assert network.requests(5) == 0  # each of its heartbeats brings a PDO
    assert of(network.shown["drive"].now, "position") == [drive[POSITION]]


def test_a_node_is_read_when_somebody_asks_whatever_its_scan_says(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    text = "scan: {slow: 1h}\n" + DRIVE.format(keys="defaults: {scan: slow}")
    network = Network(tmp_path, text, drive)
    network.run(5)
    drive[TARGET_VELOCITY] = 700
    network.run(1)
    assert network.shown["drive"].now["target"] == (0, "good")
    network.protocol.read_now("drive", network.clock.now_ns)
    network.run(0.1)
    assert network.shown["drive"].now["target"] == (700, "good")


def test_a_node_that_is_gone_is_asked_when_somebody_wants_it(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5, heartbeat_ms=0))
    network.run(1)
    network.drops = lambda _identifier, _data: True
    network.run(5)
    assert network.reasons["drive"] == "node 5: it does not answer"
    del network.reasons["drive"]
    network.protocol.read_now("drive", network.clock.now_ns)
    network.run(0.2)
    assert network.reasons == {"drive": "node 5: it does not answer"}, "whoever asked is told"
    network.drops = lambda _identifier, _data: False
    network.protocol.read_now("drive", network.clock.now_ns)
    network.run(0.2)
    assert of(network.shown["drive"].now, "status") == [0x0250]
