"""Tests for CANopen nodes on a bus: tag values and detection of offline nodes."""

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
from tests.drivers.can.canopen_network import Network, good_values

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


def test_objects_are_read_and_nmt_state_is_received(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5))
    network.run(1.5)
    values = network.shown["drive"].now
    assert good_values(values, "status", "velocity", "name") == [0x0250, 0, "Simulated drive"]
    assert good_values(values, "state", "fault", "fault_code") == ["pre-operational", "0x0000 no error", 0]
    assert values["temperature"][0] == pytest.approx(25, abs=1)


def test_values_are_read_before_anything_else(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5))
    network.run(0.002)
    requested = [data[3:8] for identifier, data in network.log if identifier == 0x605]
    assert requested[:3] == ["41 60", "6c 60", "00 20"]


def test_objects_delivered_by_pdo_are_not_polled(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    assert network.write("drive", "state", "start") is None
    drive[TARGET_VELOCITY], drive[CONTROL_WORD] = 1000, 15
    network.run(3)
    network.log.clear()
    network.run(5)
    assert good_values(network.shown["drive"].now, "state", "status") == ["operational", 0x0237]
    assert network.shown["drive"].now["velocity"] == (drive[VELOCITY], "good")
    assert drive[VELOCITY] == 1000
    requested = {data[3:11] for identifier, data in network.log if identifier == 0x605}
    assert "41 60 00" not in requested or drive[STATUS_WORD] == 0x0237
    assert "64 60 00" not in requested  # no tag uses the position


def test_missing_pdo_falls_back_to_polling(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    network.write("drive", "state", "start")
    network.run(1)
    drive[STATUS_WORD] = 0x1234
    network.drops = lambda identifier, _data: identifier == 0x185
    network.run(4)
    assert good_values(network.shown["drive"].now, "status") == [0x0250]  # the drive has reset the value
    assert any(identifier == 0x605 and data.startswith("40 41 60") for identifier, data in network.log)


def test_points_go_bad_after_heartbeat_consumer_time(tmp_path: Path) -> None:
    """Field case: a node's heartbeat stopped unnoticed."""
    drive = simulated_drive(5, heartbeat_ms=200)
    network = drive_network(tmp_path, drive, "heartbeat: 1s")
    network.run(2)
    network.drops = lambda identifier, _data: identifier == 0x705
    network.run(0.9)
    assert good_values(network.shown["drive"].now, "state", "status") == ["pre-operational", 0x0250]
    network.run(0.2)
    assert network.reasons == {"drive": "node 5: no heartbeat for 1s"}
    assert {quality for _, quality in network.shown["drive"].now.values()} == {"bad/comm-lost"}
    network.run(20)  # the node would respond to SDOs, but the configuration requires its heartbeat
    assert {quality for _, quality in network.shown["drive"].now.values()} == {"bad/comm-lost"}
    network.drops = lambda _identifier, _data: False
    network.run(1.5)
    assert good_values(network.shown["drive"].now, "state", "status") == ["pre-operational", 0x0250]
    assert network.reasons == {"drive": ""}


def test_heartbeat_consumer_time_is_learnt(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5, heartbeat_ms=200), "sdo_timeout: 10s")
    network.run(3)
    network.drops = lambda _identifier, _data: True
    network.run(0.5)
    assert good_values(network.shown["drive"].now, "status") == [0x0250]
    network.run(0.2)
    assert network.reasons["drive"].startswith("node 5: no heartbeat for 6")  # slightly over 600 ms
    assert network.reasons["drive"].endswith("0ms")
    assert network.shown["drive"].now["status"] == (None, "bad/comm-lost")


def test_guarded_node_stays_online_when_its_master_stops(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5, heartbeat_ms=0))
    for state in (b"\x7f", b"\xff") * 5:  # node guarding responses, with the toggle bit
        network._queue.append((0x705, state, 0))
        network.run(0.1)
    network.run(10)
    assert network.reasons == {}
    assert good_values(network.shown["drive"].now, "status", "state") == [0x0250, "pre-operational"]


def test_dead_node_does_not_block_other_nodes(tmp_path: Path) -> None:
    text = """
devices:
  dead: {link: bus, node: 4, sdo_timeout: 100ms, tags: {status: {at: "0x6041/0:uint16"}}}
  drive: {link: bus, node: 5, sdo_timeout: 100ms, tags: {status: {at: "0x6041/0:uint16"}}}
"""
    network = Network(tmp_path, text, simulated_drive(5))
    network.run(0.05)
    assert good_values(network.shown["drive"].now, "status") == [0x0250]
    network.run(0.2)
    assert network.reasons["dead"] == "node 4: no response"
    assert network.shown["dead"].now["status"] == (None, "bad/comm-lost")
    network.requests(4)
    network.run(30)
    assert 4 <= network.requests(4) <= 14  # one attempt and one abort every 5 s
    network.nodes.append(simulated_drive(4))
    network.run(6)
    assert good_values(network.shown["dead"].now, "status") == [0x0250]


def test_stopped_node_reports_only_its_state(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5))
    network.run(1)
    assert network.write("drive", "state", "stop") is None
    network.run(1)
    values = network.shown["drive"].now
    assert values["state"] == ("stopped", "good")
    assert values["status"] == (None, "bad/blocked")
    result = network.write("drive", "target", 5)
    assert result is not None
    assert result.reason == "node 5 is stopped"
    network.log.clear()
    network.run(3)
    assert network.requests(5) == 0
    network.write("drive", "state", "pre-operational")
    network.run(1.5)
    assert good_values(values, "status") == [0x0250]


def test_nodes_are_started_only_if_configured(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    network.run(3)
    assert good_values(network.shown["drive"].now, "state") == ["pre-operational"]
    assert not [frame for frame in network.log if frame[0] == 0]
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive, "start_node: true")
    network.run(2)
    assert good_values(network.shown["drive"].now, "state") == ["operational"]
    network._queue += drive.start(network.clock.now_ns)  # a reset
    network.run(2)
    assert good_values(network.shown["drive"].now, "state") == ["operational"]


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
    network._queue += drive.emergency(0, 0b10001)  # the temperature error has cleared
    network.run(0)
    assert [fault.code for fault in network.faults["drive"]] == ["emcy 8130"]
    network._queue += drive.emergency(0, 0)
    network.run(0)
    assert network.faults["drive"] == []
    assert network.shown["drive"].events[-1] == {"fault": "0x0000 no error", "fault_code": 0}


def test_fault_present_before_startup_is_reported(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    drive.objects[0x1003, 1] = simulated_object("uint32", 0x0007_3210)
    drive.emergency(0x3210, 0b101)
    network = drive_network(tmp_path, drive)
    network.run(1)
    assert good_values(network.shown["drive"].now, "fault_code") == [0x3210]
    assert [fault.text for fault in network.faults["drive"]] == ["voltage inside the device"]


@pytest.mark.parametrize("is_started", [False, True], ids=["by SDO", "by PDO"])
def test_nan_gives_bad_quality(tmp_path: Path, *, is_started: bool) -> None:
    address = 0x2100, 1
    node = SimulatedNode(5, {address: simulated_object("float32", float("nan"))}, sent=[[address]])
    text = "devices: {tank: {link: bus, node: 5, tags: {level: {at: '0x2100/1:float32'}}}}"
    network = Network(tmp_path, text, node)
    if is_started:
        network._queue.append((0, b"\x01\x05", 0))
    network.run(3)
    assert network.shown["tank"].now == {"level": (None, "bad/invalid")}
    node[address] = 2.5
    network.run(2)
    assert network.shown["tank"].now == {"level": (2.5, "good")}


def test_node_identity_is_reported(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    network.run(1)
    identity = {"product": "0x00000192", "revision": "0x00000001", "serial": "5", "name": "Simulated drive"}
    assert network.identified == {"drive": (identity, "")}
    drive[0x1018, 1] = 0x1AB  # the node was replaced, and the data sheet describes the old one
    (tmp_path / "drive.eds").write_text("[DeviceInfo]\nVendorNumber=0x59\n[1000]\nDataType=7\n")
    network = drive_network(tmp_path, drive, "eds: drive.eds")
    network.run(1)
    assert network.identified == {
        "drive": (identity | {"vendor": "0x000001AB"}, "its data sheet is for devices from vendor 0x00000059")
    }


def test_missing_object_affects_only_its_own_tag(tmp_path: Path) -> None:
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
    values = network.shown["drive"].now
    assert values == {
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


def test_write_is_confirmed_and_updates_the_tag_immediately(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    network.run(1.001)
    assert network.write("drive", "target", -1500) is None
    assert drive[TARGET_VELOCITY] == -1500
    assert good_values(network.shown["drive"].now, "target") == [-1500]


def test_write_rejected_by_node_reports_the_reason(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5))
    network.run(1)
    result = network.write("drive", "velocity", 5)
    assert result is not None
    assert (result.outcome.value, result.reason) == (
        "rejected",
        "0x606C/0: the object is read-only (0x06010002)",
    )


def test_unconfirmed_write_has_unknown_outcome(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5))
    network.run(1)
    network.drops = lambda identifier, _data: identifier == 0x585
    result = network.write("drive", "target", 5)
    assert result is not None
    assert (result.outcome.value, result.reason) == ("unknown", "node 5 did not confirm the write")


def test_write_waits_on_full_transmit_queue_until_deadline(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = drive_network(tmp_path, drive)
    network.run(1.05)
    network.is_full = True
    result = network.write("drive", "target", 5, within_s=0.5)
    assert result is not None
    assert (result.outcome.value, result.reason) == (
        "rejected",
        "the request to the node could not be sent in time",
    )
    network.run(3)
    assert network.reasons == {}  # the node is not marked offline
    network.is_full = False
    network.run(2)
    assert drive[TARGET_VELOCITY] == 0
    assert good_values(network.shown["drive"].now, "status") == [0x0250]


def test_pdo_write_keeps_current_values_of_other_objects(tmp_path: Path) -> None:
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
    assert result.reason == "node 5 accepts PDOs only while it is operational"


@pytest.mark.parametrize(
    ("tag", "value", "why"),
    [
        ("control", 70000, "found 70000, expected 0 to 65535 for uint16"),
        ("control", 1.5, "found 1.5, expected an integer for uint16"),
        ("state", "run", "found 'run', expected start, stop, "),
        ("control", 15, ""),
        ("state", "reset", ""),
    ],
)
def test_invalid_value_is_rejected_before_sending(tmp_path: Path, tag: str, value: object, why: str) -> None:
    network = drive_network(tmp_path, simulated_drive(5))
    reason = network.protocol.rejection_reason("drive", tag, value)
    assert reason.startswith(why)
    assert bool(reason) == bool(why)


def test_position_is_updated_by_pdo_without_polling(tmp_path: Path) -> None:
    text = (
        'devices: {drive: {link: bus, node: 5, start_node: true, tags: {position: {at: "0x6064/0:int32"}}}}'
    )
    drive = simulated_drive(5, heartbeat_ms=100)
    drive[CONTROL_WORD], drive[TARGET_VELOCITY] = 15, 400
    network = Network(tmp_path, text, drive)
    network.run(3)
    network.requests(5)
    network.run(10)
    assert network.requests(5) == 0  # the node sends a PDO with every heartbeat
    assert good_values(network.shown["drive"].now, "position") == [drive[POSITION]]


def test_read_now_reads_node_regardless_of_scan_rate(tmp_path: Path) -> None:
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


def test_read_now_retries_offline_node(tmp_path: Path) -> None:
    network = drive_network(tmp_path, simulated_drive(5, heartbeat_ms=0))
    network.run(1)
    network.drops = lambda _identifier, _data: True
    network.run(5)
    assert network.reasons["drive"] == "node 5: no response"
    del network.reasons["drive"]
    network.protocol.read_now("drive", network.clock.now_ns)
    network.run(0.2)
    assert network.reasons == {"drive": "node 5: no response"}, "the failure is reported again"
    network.drops = lambda _identifier, _data: False
    network.protocol.read_now("drive", network.clock.now_ns)
    network.run(0.2)
    assert good_values(network.shown["drive"].now, "status") == [0x0250]
