"""The driver acts on an outstation's internal indications: restart, pending events, lost events and clock
state.
"""

from __future__ import annotations

import asyncio
import logging

import pytest

from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.events import Event
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.terms import Broadcast, Function, Indications
from gateway.core import quality as q
from tests.drivers.dnp3.master_rig import inject_fragment
from tests.drivers.dnp3.plant import ONLINE
from tests.drivers.dnp3.remote_end import Outstation, RemoteEnd, Rig, run_driver

SITE = """
links: {line: {driver: dnp3, host: 10.0.0.5%s}}
devices:
  rtu: {link: line, remote: 10, tags: {voltage: {at: "ai:2"}, alarm: {at: "bi:0"}}}
"""
UNSOLICITED = SITE % ", unsolicited: [1, 2, 3]"
WHEN_MS = 1_772_600_767_890


def unsolicited(sequence: int, indications: Indications, objects: bytes = b"") -> Fragment:
    return Fragment(
        Function.UNSOLICITED_RESPONSE, sequence, objects, indications, confirm=True, unsolicited=True
    )


def alarm(state: int) -> bytes:
    """Encode an event without a timestamp, so that its octets are identical each time."""
    return codec.encode_one(codec.indexed_objects(2, 1, (0,), (ONLINE | state,)))


# --- restarts -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("objects", [b"", alarm(0x80)], ids=["nothing else", "an event"])
def test_restart_identical_to_the_previous_one_is_detected(objects: bytes) -> None:
    async def script(rig: Rig) -> None:
        rtu = rig.driver.devices["rtu"]
        await asyncio.sleep(1)
        for scans in (2, 3, 4):
            rig.station.session.restart()  # behind a device server, so the connection stays open
            rig.station.session.enabled.clear()
            rig.shown.history.clear()
            inject_fragment(rig, unsolicited(0, Indications.DEVICE_RESTART, objects))
            await asyncio.sleep(2)
            assert rtu.scan_count == scans
            assert rig.station.session.enabled == {1, 2, 3}
            events = [value for tag, value, _text in rig.shown.history if tag == "alarm"]
            assert events == ([True, False] if objects else [False])

    run_driver(UNSOLICITED, script)


def test_duplicate_unsolicited_response_yields_one_event() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.shown.history.clear()
        for _ in range(3):  # its CONFIRM was lost
            inject_fragment(rig, unsolicited(5, Indications(0), alarm(0x80)))
            await asyncio.sleep(1)
        assert rig.shown.for_tag("alarm") == [(True, "good")]

    run_driver(UNSOLICITED, script)


class StuckIndicationsOutstation(Outstation):
    """Outstation that sets the given indications in its next `times` responses, whatever the master does."""

    def __init__(self, indications: Indications, times: int) -> None:
        super().__init__()
        self.added_indications, self.times = indications, times
        original = self.session.to_send

        def to_send(now_ns: int) -> list[bytes]:
            return [self._add_indications(fragment) for fragment in original(now_ns)]

        self.session.to_send = to_send  # type: ignore[method-assign]  # test stub

    def _add_indications(self, octets: bytes) -> bytes:
        if octets[1] < Function.RESPONSE or self.times <= 0:
            return octets
        self.times -= 1
        indications = (octets[2] | octets[3] << 8) | self.added_indications
        return octets[:2] + indications.to_bytes(2, "little") + octets[4:]


@pytest.mark.parametrize(("times", "scans"), [(4, 2), (1 << 30, 2)], ids=["a second restart", "for ever"])
def test_restart_before_previous_one_is_cleared_is_detected_without_looping(times: int, scans: int) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(300)
        assert rig.driver.devices["rtu"].scan_count == scans
        assert rig.shown.points["rtu/voltage"] == (0.0, "good")

    run_driver(
        SITE % "",
        script,
        far=lambda: RemoteEnd(StuckIndicationsOutstation(Indications.DEVICE_RESTART, times)),
    )


def test_stuck_events_lost_triggers_an_integrity_poll_every_ten_minutes() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(3590)
        assert 6 <= rig.driver.devices["rtu"].scan_count <= 9
        assert rig.driver.remotes["rtu"].events_lost <= 2

    run_driver(
        SITE % "", script, far=lambda: RemoteEnd(StuckIndicationsOutstation(Indications.EVENTS_LOST, 1 << 30))
    )


def test_each_event_loss_triggers_an_integrity_poll() -> None:
    async def script(rig: Rig) -> None:
        rtu = rig.driver.devices["rtu"]
        await asyncio.sleep(1)
        for scans in (2, 3, 4):
            inject_fragment(rig, unsolicited(scans, Indications.EVENTS_LOST))
            await asyncio.sleep(1)
            assert rtu.scan_count == scans

    run_driver(UNSOLICITED, script)


# Pending events


@pytest.mark.parametrize("event_class", [2, 3])
def test_events_of_other_classes_are_fetched_when_indicated(event_class: int) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(10)
        rig.station.event(7, point=2, event_class=event_class)
        rig.station.event(1, point=3, event_class=1)  # its report indicates the other pending event
        rig.far.flush()
        await asyncio.sleep(1)
        assert rig.shown.points["rtu/voltage"] == (7.0, "good")
        requests = rig.station.session.counters.requests
        await asyncio.sleep(40)
        assert rig.station.session.counters.requests <= requests + 2

    run_driver(SITE % ", unsolicited: [1]", script)


def test_classes_neither_polled_nor_unsolicited_are_requested_every_minute() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(10)
        rig.station.event(7, point=2, event_class=3)
        await asyncio.sleep(60)
        assert rig.shown.points["rtu/voltage"] == (7.0, "good")

    run_driver(SITE % ", unsolicited: [1]", script)


def test_configured_poll_interval_is_kept_despite_pending_events() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(10)
        rig.station.event(7, point=2, event_class=3)
        rig.station.event(8, point=3, event_class=2)
        await asyncio.sleep(60)
        assert rig.shown.points["rtu/voltage"] == (0.0, "good")
        assert rig.station.confirmed == [2], "class 2 has no period: it is read when events are indicated"
        await asyncio.sleep(600)
        assert rig.shown.points["rtu/voltage"] == (7.0, "good")

    run_driver(SITE % ", poll: {class1: 5s, class3: 10m}", script)


def test_pending_events_are_polled_if_unsolicited_report_is_missing() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(10)
        rig.station.session.enabled.clear()  # another master disabled them
        rig.station.event(7, point=2)
        inject_fragment(rig, unsolicited(3, Indications.CLASS_1_EVENTS))
        await asyncio.sleep(12)
        assert rig.shown.points["rtu/voltage"] == (7.0, "good")

    run_driver(UNSOLICITED, script)


# Outstation clock


def test_event_time_quality_follows_indications_of_its_own_response() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.shown.batches.clear()
        timed = codec.encode_one(codec.indexed_objects(2, 2, (0,), (ONLINE,), (WHEN_MS,)))
        common = codec.encode(
            [codec.single(51, 2, WHEN_MS), codec.indexed_objects(2, 3, (0,), (ONLINE,), (5,))]
        )
        untimed = alarm(0)
        for sequence, (indications, objects) in enumerate(
            [(Indications.NEED_TIME, timed), (Indications(0), timed), (Indications(0), common),
             (Indications.NEED_TIME, untimed)]
        ):  # fmt: skip
            inject_fragment(rig, unsolicited(sequence, indications, objects))
        await asyncio.sleep(0.0005)
        doubts = [
            quality
            for batch in rig.shown.batches
            for quality in per_row(batch.time_quality, len(batch.values))
        ]
        doubted = q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED
        assert doubts == [doubted, q.GOOD, doubted, q.GOOD], "the last one has no time of the outstation"

    run_driver(UNSOLICITED, script)


def per_row(value: int | tuple[int, ...], count: int) -> tuple[int, ...]:
    return value if isinstance(value, tuple) else (value,) * count


def test_timestamps_from_before_clock_was_set_stay_uncertain() -> None:
    async def script(rig: Rig) -> None:
        rig.station.session.state = Indications.NEED_TIME
        rig.station.session.restart()
        await asyncio.sleep(1)
        assert not rig.station.session.state, "it has the time now"
        rig.shown.batches.clear()
        now_ms = rig.clock.wall_ns() // 1_000_000
        rig.station.event(7, point=2, time_ms=60_000)  # one minute after the epoch
        rig.station.event(8, point=2, time_ms=now_ms)
        await asyncio.sleep(6)
        (batch,) = rig.shown.batches
        assert batch.time_quality == (q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED, q.GOOD)

    run_driver(SITE % "", script)


def test_time_is_written_directly_if_lan_procedure_is_unsupported(
    caplog: pytest.LogCaptureFixture,
) -> None:
    station = Outstation(functions=frozenset({Function.WRITE}))
    receive = station.session.receive

    def without_it(octets: bytes, now_ns: int, *broadcast: Broadcast | None) -> list[Event]:
        is_record = octets[1] == Function.RECORD_CURRENT_TIME
        unknown = octets[:1] + bytes([Function.ACTIVATE_CONFIGURATION])
        return receive(unknown if is_record else octets, now_ns, *broadcast)

    station.session.receive = without_it  # type: ignore[method-assign]  # test stub

    async def script(rig: Rig) -> None:
        station.session.state = Indications.NEED_TIME
        await asyncio.sleep(1)
        (written,) = station.asked
        assert (written.objects[0].group, written.objects[0].variation) == (50, 1)
        assert not station.session.state

    with caplog.at_level(logging.INFO):
        run_driver(SITE % "", script, far=lambda: RemoteEnd(station))
    assert "time_procedure: plain" in caplog.text
