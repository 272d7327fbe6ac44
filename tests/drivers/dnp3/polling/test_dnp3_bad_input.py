"""Tests for how the master driver handles malformed, late or excessive outstation traffic."""

from __future__ import annotations

import asyncio
import logging

import pytest

from drivers.dnp3.polling.journal_writer import HELD, HELD_MAX
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.terms import Function, Indications
from gateway.core.command import Outcome
from tests.drivers.dnp3.link_frames import data_frame
from tests.drivers.dnp3.master_rig import inject_fragment
from tests.drivers.dnp3.plant import ONLINE
from tests.drivers.dnp3.remote_end import Outstation, RemoteEnd, Rig, run_driver
from tests.support.declared_limits import reaches

SITE = """
links: {line: {driver: dnp3, host: 10.0.0.5, unsolicited: [1, 2, 3]}}
devices:
  rtu:
    link: line
    remote: 10
    tags: {voltage: {at: "ai:2"}, current: {at: "ai:3"}, lamp: {at: "bo:1", write: {}}}
"""


def unsolicited(sequence: int, value: float, objects: bytes = b"") -> Fragment:
    events = codec.encode_one(codec.indexed_objects(32, 5, (2,), (ONLINE,), (value,)))
    return Fragment(Function.UNSOLICITED_RESPONSE, sequence, events + objects, confirm=True, unsolicited=True)


def test_frames_with_wrong_checksum_are_ignored() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        inject_fragment(rig, unsolicited(5, 7.0), spoil=True)
        await asyncio.sleep(1)
        assert rig.shown.points["rtu/voltage"] == (0.0, "good")
        inject_fragment(rig, unsolicited(5, 7.0))
        await asyncio.sleep(1)
        assert rig.shown.points["rtu/voltage"] == (7.0, "good")

    run_driver(SITE, script)


@pytest.mark.parametrize(
    ("rest", "doubted"),
    [
        ("20 05 28 05 00", set()),
        ("20 05 28 02 00 02 00 01 00 00 e0 40 03", {"voltage"}),
        ("20 09 17 01 02 01 00", {"voltage"}),
        ("20 09 17 02 07 01 00 02 01 00", {"voltage", "current"}),
        ("1e 09 00 02 03 01 00", {"voltage", "current"}),
        ("c8 01 17 01 02 81", set()),
        ("fe 01 06 00 00", set()),
        ("20 05", {"voltage", "current"}),
        ("20 05 17 ff 02", {"voltage"}),
    ],
    ids=[
        "a count that lies", "second of two truncated", "unknown variation", "two unknown objects",
        "static ones",
        "unknown group", "one without points", "a header that is cut", "count exceeds data",
    ],
)  # fmt: skip
def test_unparsable_objects_are_logged_and_trigger_an_integrity_poll(
    rest: str, doubted: set[str], caplog: pytest.LogCaptureFixture
) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rtu = rig.driver.devices["rtu"]
        for scans, sequence in ((2, 5), (2, 6)):  # the second integrity poll is delayed
            rig.shown.history.clear()
            inject_fragment(rig, unsolicited(sequence, 7.0, bytes.fromhex(rest)))
            await asyncio.sleep(0.0005)
            assert ("voltage", 7.0, "good") in rig.shown.history, "objects before the bad one are accepted"
            stale = {tag for tag, _value, text in rig.shown.history if text == "uncertain/stale"}
            assert stale == doubted
            rig.station.plant.points[30][1][2] = 8.0
            await asyncio.sleep(1)
            assert rtu.scan_count == scans
        assert rig.shown.points["rtu/voltage"] == (7.0, "uncertain/stale" if "voltage" in doubted else "good")
        assert rtu.state == "ok"
        await asyncio.sleep(600)
        assert rtu.scan_count == 3
        assert rig.shown.points["rtu/voltage"] == (8.0, "good")
        assert rig.shown.points["rtu/current"] == (0.0, "good")
        assert rtu.failure_count == 2

    with caplog.at_level(logging.ERROR):
        run_driver(SITE, script)
    records = [record for record in caplog.records if "cannot parse frame" in record.message]
    assert len(records) == 2
    assert all(record.octets and rest.endswith(record.octets) for record in records)  # type: ignore[attr-defined]  # set through extra


@pytest.mark.slow
def test_repeated_parse_errors_do_not_flood_the_log(caplog: pytest.LogCaptureFixture) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        for number in range(500):
            inject_fragment(rig, unsolicited(number % 16, float(number), b"\xc8\x01\x06\x00"))
            await asyncio.sleep(1)
        assert rig.shown.points["rtu/voltage"] == (499.0, "good")
        report = rig.driver.report(0)
        assert report.counters["unreadable responses"] == 500
        assert report.losses[0].startswith("unreadable response of rtu: ")
        assert rig.driver.devices["rtu"].scan_count == 2

    with caplog.at_level(logging.ERROR):
        run_driver(SITE, script)
    assert len([record for record in caplog.records if "cannot parse frame" in record.message]) == 10


def test_fragment_larger_than_the_mandatory_size_is_accepted() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        points, count = (2,) * 200, 200
        many = codec.encode_one(
            codec.indexed_objects(32, 8, points, (ONLINE,) * count, range(count), (1,) * count)
        )
        assert len(many) > 3000
        inject_fragment(rig, unsolicited(5, 7.0, many))
        await asyncio.sleep(0.0005)
        assert rig.shown.points["rtu/voltage"] == (199.0, "good")

    run_driver(SITE, script)


def test_unsolicited_response_with_truncated_header_is_confirmed_and_logged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        (sent,) = (wire.sent for wire in rig.far.network.wires)
        sent.clear()
        segment = b"\xc0\xf5\x82\x00"  # one octet of the indications is missing
        rig.far.network.wire.feed(data_frame(from_master=False, destination=1, source=10, segment=segment))
        await asyncio.sleep(0.0005)
        assert b"\xd5\x00" in b"".join(sent), "CONFIRM 5, unsolicited"
        await asyncio.sleep(1)
        assert rig.driver.devices["rtu"].scan_count == 2

    with caplog.at_level(logging.ERROR):
        run_driver(SITE, script)
    assert "cannot parse frame" in caplog.text


def test_trailing_octet_in_every_response_is_tolerated(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """This includes responses that carry only indications, and responses to controls."""

    class Chatty(Outstation):
        def __init__(self) -> None:
            super().__init__()
            to_send = self.session.to_send
            self.session.to_send = lambda now_ns: [  # type: ignore[method-assign]  # test stub
                fragment if fragment[1] != Function.RESPONSE else fragment + b"\0"
                for fragment in to_send(now_ns)
            ]

    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        assert rig.shown.points["rtu/voltage"] == (0.0, "good")
        assert (await rig.command("lamp", True)).outcome is Outcome.SENT
        assert rig.station.session.enabled == {1, 2, 3}
        await asyncio.sleep(100)
        assert rig.driver.devices["rtu"].is_responding
        assert rig.shown.points["rtu/voltage"] == (0.0, "good")

    with caplog.at_level(logging.ERROR):
        run_driver(SITE, script, far=lambda: RemoteEnd(Chatty()))


@pytest.mark.slow
def test_flood_uses_bounded_memory_and_does_not_block_commands() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.shown.commits = False
        for number in range(5000):
            inject_fragment(rig, unsolicited(number % 16, float(number)))
        await asyncio.sleep(1)
        assert len(rig.shown.batches) <= 3  # one awaits its commit; the rest were never confirmed
        assert (await rig.command("lamp", True)).outcome is Outcome.SENT

    run_driver(SITE, script)


@reaches("drivers.dnp3.polling.journal_writer.HELD_MAX")
def test_overflow_while_storage_is_blocked_triggers_an_integrity_poll() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.shown.blocked = True
        for number in range(600):  # no confirmation requested, so there is no flow control
            inject_fragment(rig, unsolicited(number % 16, float(number))._replace(confirm=False))
        await asyncio.sleep(1)
        (buffered,) = [level for level in rig.driver.levels() if level.bound is HELD]
        assert (buffered.depth, buffered.limit, buffered.lost) == (HELD_MAX, HELD_MAX, 600 - HELD_MAX)
        rig.station.plant.points[30][1][2] = 42.0
        rig.shown.blocked = False
        await asyncio.sleep(1)
        assert rig.shown.points["rtu/voltage"] == (42.0, "good")
        assert rig.driver.devices["rtu"].scan_count == 2

    run_driver(SITE, script)


def test_unrequested_or_foreign_response_is_ignored() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        static = codec.encode_one(codec.range_objects(30, 5, 2, (ONLINE,), (9.0,)))
        for sequence in range(16):
            inject_fragment(rig, Fragment(Function.RESPONSE, sequence, static))  # no request is in flight
        frame = data_frame(from_master=False, destination=1, source=11, segment=b"\xc0\xc0\x81\0\0" + static)
        rig.far.network.wire.feed(frame)
        await asyncio.sleep(1)
        assert rig.shown.points["rtu/voltage"] == (0.0, "good")
        counts = rig.driver.counts(0)
        assert (counts.late, counts.mismatched) == (16, 1)

    run_driver(SITE, script)


def test_non_dnp3_data_closes_the_connection() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.far.network.wire.feed(b"HTTP/1.1 400 Bad Request\r\n" * 3000)
        await asyncio.sleep(5)
        assert len(rig.far.network.wires) == 2
        assert "expected DNP3" in rig.driver.endpoint.last_error
        assert rig.shown.points["rtu/voltage"] == (0.0, "good")

    run_driver(SITE, script)


def test_outstation_restart_during_a_poll_repeats_the_startup() -> None:
    station = Outstation(fragment_size=300)

    async def script(rig: Rig) -> None:
        for number in range(400):
            station.event(number, point=2)
        await asyncio.sleep(0.01)  # the poll has many fragments
        rig.far.is_unresponsive = True
        await asyncio.sleep(1)
        station.session.lost(0)
        station.session.on_connect(0)
        station.session.restart()
        rig.far.is_unresponsive = False
        await asyncio.sleep(30)
        assert station.confirmed[-1] == 400
        assert set(station.confirmed) == set(range(1, 401))
        assert station.session.enabled == {1, 2, 3}
        assert not rig.driver.remotes["rtu"].session.indications

    run_driver(SITE, script, far=lambda: RemoteEnd(station))


def test_outstation_that_rejects_everything_is_not_flooded() -> None:
    async def script(rig: Rig) -> None:
        refusing = rig.station
        refusing.plant.read = lambda *_args: Indications.PARAMETER_ERROR  # type: ignore[method-assign]  # test stub
        await asyncio.sleep(600)
        assert "integrity poll: rejected with PARAMETER_ERROR" in rig.driver.devices["rtu"].reason
        assert rig.driver.devices["rtu"].state == "degraded"
        assert refusing.session.counters.requests < 40

    run_driver(SITE, script)
