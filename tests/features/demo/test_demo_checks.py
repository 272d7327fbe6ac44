"""Tests of the demo's statistics and checks: gaps, duplicates, and the round trip of a set-point."""

from __future__ import annotations

import json
import socket
from pathlib import Path

import pytest

from gateway.core.errors import GatewayError
from gateway.features.demo import ports
from gateway.features.demo.message_stats import MessageStats
from gateway.features.demo.ports import DemoPorts, demo_config, prepare_config
from gateway.features.demo.write_back import MOVE_TIMEOUT_NS, RESPONSE_TIMEOUT_NS, Step, WriteBack, next_value
from gateway.kit.mqtt.wire.events import Message

MS_NS = 1_000_000


def message(topic: str, content: object, *, retained: bool = False) -> Message:
    payload = content if isinstance(content, bytes) else json.dumps(content).encode()
    return Message(f"plant/hall/{topic}", payload, 1, retained, False)


def scan(number: int, *, epoch: int = 1, device: str = "boiler", part: int | None = None) -> Message:
    fields = {"v": {"x": 1}, "e": epoch, "n": number}
    return message(device, fields if part is None else {**fields, "p": part})


def test_values_are_counted_and_kept() -> None:
    stats = MessageStats(site="hall")
    assert stats.record(message("boiler/water_temp", {"v": 65.2, "q": "good"})) == "boiler/water_temp"
    assert stats.record(message("boiler/pressure", {"v": None, "q": "bad/comm-lost"})) == "boiler/pressure"
    assert stats.record(scan(1)) is None
    assert (stats.messages, stats.scans, len(stats.tags), stats.good) == (3, 1, 2, 1)


def test_commands_acks_retained_messages_and_other_topics_are_not_values() -> None:
    stats = MessageStats(site="hall")
    stats.record(message("boiler/setpoint/set", {"v": 75}))
    stats.record(message("boiler/setpoint/ack", {"outcome": "verified"}))
    stats.record(message("boiler/water_temp", {"v": 1}, retained=True))
    stats.record(Message("gateway/demo/status", b'{"v": 1}', 1, False, False))
    assert (stats.messages, stats.tags) == (0, {})
    stats.record(message("boiler/water_temp", b"\xff"))
    stats.record(message("boiler/water_temp", {"value": 1}))
    assert stats.unreadable == 2


def test_gaps_are_counted_per_epoch_across_all_devices() -> None:
    stats = MessageStats(site="hall")
    for incoming in (
        scan(5),
        scan(7, device="tank"),
        scan(6, device="meter"),
        scan(10),
        scan(1, epoch=2),
        scan(2, epoch=2),
    ):
        stats.record(incoming)
    assert (stats.epochs, stats.gaps, stats.duplicates) == (2, 2, 0)


def test_filled_gap_is_not_counted_and_memory_stays_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.features.demo.message_stats.AHEAD_MAX", 10)
    monkeypatch.setattr("gateway.features.demo.message_stats.IDENTITIES_MAX", 10)
    stats = MessageStats(site="hall")
    for number in (1, 2, 5, 4):
        stats.record(scan(number))
    assert stats.gaps == 1
    stats.record(message("boiler/x", {"v": 1, "e": 1, "n": 3}))
    assert stats.gaps == 0, "one numbering over topics of scans and of single values"
    for number in range(8, 100):
        stats.record(scan(number))
    assert stats.gaps == 2
    assert len(stats._identities) == 10
    assert len(stats._numbers[1]._ahead) <= 10


def test_duplicate_has_the_same_topic_epoch_number_and_part() -> None:
    stats = MessageStats(site="hall")
    for incoming in (scan(5), scan(5, part=1), scan(5, device="tank"), scan(5, epoch=2)):
        stats.record(incoming)
    assert stats.duplicates == 0
    stats.record(scan(5, part=1))
    assert stats.duplicates == 1


class RoundTrip:
    """A set-point write-back to which the test feeds messages."""

    def __init__(self) -> None:
        self.tally = MessageStats(site="hall")
        self.tally.record(message("boiler/water_temp", {"v": 65.0}))
        self.write_back = WriteBack(
            stats=self.tally, value_c=75.0, id="demo-1", now_ns=0, wall_ms=1_777_636_800_000
        )

    def receive(self, topic: str, content: object, *, at_ms: int, retained: bool = False) -> None:
        incoming = message(topic, content, retained=retained)
        tag = self.tally.record(incoming)
        self.write_back.on_message(incoming, tag=tag, now_ns=at_ms * MS_NS)

    def acknowledge(self, outcome: str, *, at_ms: int, **more: object) -> None:
        self.receive("boiler/setpoint/ack", {"id": "demo-1", "outcome": outcome, **more}, at_ms=at_ms)


def test_setpoint_round_trip() -> None:
    trip = RoundTrip()
    write_back = trip.write_back
    assert write_back.topic == "plant/hall/boiler/setpoint/set"
    assert json.loads(write_back.payload) == {"id": "demo-1", "v": 75.0, "t": 1_777_636_800_000, "ttl": 5}
    trip.acknowledge("accepted", at_ms=2)
    trip.acknowledge("sent", at_ms=4)
    assert write_back.step is Step.ASKED
    trip.acknowledge("verified", at_ms=23)
    assert write_back.step is Step.ANSWERED
    assert not write_back.is_verified
    trip.receive("boiler/setpoint", {"v": 65.0}, at_ms=500)
    assert write_back.step is Step.ANSWERED, "the old value is not the new one"
    trip.receive("boiler/setpoint", {"v": 75.0}, at_ms=812)
    assert write_back.step is Step.RETURNED
    trip.receive("boiler/water_temp", {"v": 64.0}, at_ms=900)
    assert write_back.step is Step.RETURNED, "away from the set-point is not towards it"
    trip.receive("boiler/water_temp", {"v": 65.6}, at_ms=4000)
    assert write_back.step is Step.MOVED
    assert write_back.describe() == "set-point 75.0 °C verified 23 ms, back 812 ms, water 65.0 to 65.6 °C"


def test_value_may_be_read_back_before_the_ack() -> None:
    trip = RoundTrip()
    trip.receive("boiler/setpoint", {"v": 75.0}, at_ms=10)
    assert trip.write_back.step is Step.ASKED
    trip.acknowledge("verified", at_ms=12)
    assert trip.write_back.step is Step.RETURNED


@pytest.mark.parametrize("outcome", ["rejected", "expired", "unknown", "whatever"])
def test_any_other_outcome_is_a_failure_with_its_reason(outcome: str) -> None:
    trip = RoundTrip()
    trip.acknowledge(outcome, at_ms=5, reason="interlock is open")
    assert trip.write_back.step is Step.FAILED
    assert outcome in trip.write_back.describe()
    assert "interlock is open" in trip.write_back.describe()


def test_acks_of_other_commands_and_retained_acks_are_ignored() -> None:
    trip = RoundTrip()
    trip.receive("boiler/setpoint/ack", {"id": "other", "outcome": "verified"}, at_ms=5)
    trip.receive("boiler/setpoint/ack", {"id": "demo-1", "outcome": "verified"}, at_ms=5, retained=True)
    assert trip.write_back.step is Step.ASKED
    trip.receive("boiler/setpoint/ack", b"nonsense", at_ms=6)
    assert trip.write_back.step is Step.FAILED


def test_each_step_of_the_write_back_times_out() -> None:
    trip = RoundTrip()
    trip.write_back.on_time(RESPONSE_TIMEOUT_NS)
    assert trip.write_back.step is Step.ASKED
    trip.write_back.on_time(RESPONSE_TIMEOUT_NS + 1)
    assert "no final response" in trip.write_back.failure

    trip = RoundTrip()
    trip.acknowledge("verified", at_ms=1)
    trip.write_back.on_time(9_000 * MS_NS)
    assert "was not read back" in trip.write_back.failure

    trip = RoundTrip()
    trip.acknowledge("verified", at_ms=1)
    trip.receive("boiler/setpoint", {"v": 75.0}, at_ms=2)
    trip.write_back.on_time(MOVE_TIMEOUT_NS + 1)
    assert "did not follow" in trip.write_back.failure


def test_next_value_differs_from_the_current_one() -> None:
    assert [next_value(current) for current in (65.0, 75.0, 30, 90, None)] == [75.0, 65.0, 75.0, 65.0, 65.0]


def test_copy_keeps_the_ports_if_they_are_free(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ports, "_is_free", lambda _port: True)
    setup = prepare_config(demo_config(), copy_to=tmp_path / "copy")
    assert (setup.config, setup.ports, setup.remark) == (tmp_path / "copy", DemoPorts(), "")
    assert (setup.config / "gateway.yaml").read_text() == (demo_config() / "gateway.yaml").read_text()


def test_busy_port_causes_a_copy_with_other_ports(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ports, "_is_free", lambda port: port != 18830)
    setup = prepare_config(demo_config(), copy_to=tmp_path / "copy")
    assert setup.config == tmp_path / "copy"
    assert "18830" in setup.remark
    text = (setup.config / "gateway.yaml").read_text()
    for port, before in zip(
        (setup.ports.plant, setup.ports.mqtt, setup.ports.http), (15020, 18830, 18080), strict=True
    ):
        assert f"127.0.0.1:{port}" in text
        assert f"127.0.0.1:{before}" not in text
    assert "127.0.0.1:15020" in (demo_config() / "gateway.yaml").read_text(), "the original is left alone"


def test_configuration_without_the_demo_ports_is_an_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ports, "_is_free", lambda _port: False)
    (tmp_path / "gateway.yaml").write_text('http: {listen: "127.0.0.1:18080"}\n')
    with pytest.raises(GatewayError, match=r"127\.0\.0\.1:15020"):
        prepare_config(tmp_path, copy_to=tmp_path / "copy")


def test_port_with_a_listener_is_not_free() -> None:
    port = ports.free_port()
    assert ports._is_free(port)
    with socket.create_server((ports.HOST, port)):
        assert not ports._is_free(port)
