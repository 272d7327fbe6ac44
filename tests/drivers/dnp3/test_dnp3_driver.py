"""Tests for the master driver: requests, tag values, confirmations and error handling."""

from __future__ import annotations

import asyncio
import logging

import pytest

from drivers.dnp3.wire.events import Received
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import STATE, Flag, Function, Indications, Qualifier, Status
from gateway.core.batch import BatchCause
from tests.drivers.dnp3.plant import ONLINE, point_event
from tests.drivers.dnp3.remote_end import Outstation, RemoteEnd, Rig, run_driver
from tests.drivers.iec104.plant import RecordingSink

pytestmark = pytest.mark.slow

SITE = """
links: {line: {driver: dnp3, host: 10.0.0.5%s}}
devices:
  rtu:
    link: line
    remote: 10
    %s
    tags:
      breaker: {at: "bi:4"}
      voltage: {at: "ai:2", range: [0, 500]}
      energy: {at: "ctr:1"}
      position: {at: "dbi:1"}
      trip: {at: "bo:2", write: {mode: sbo}}
      sp: {at: "ao:1", write: {min: 0, max: 3000}}
"""
WHEN_MS = 1_772_600_767_890


def site(link: str = "", device: str = "") -> str:
    return SITE % (f", {link}" if link else "", device)


def with_values() -> RemoteEnd:
    station = Outstation()
    station.plant.points[1][0][4] = ONLINE | 0x80
    station.plant.points[30][1][2] = 230.5
    station.plant.points[20][1][1] = 77
    station.plant.points[3][0][1] = ONLINE | 0x80
    return RemoteEnd(station)


def test_unmapped_points_are_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)

    async def script(rig: Rig) -> None:
        await asyncio.sleep(2 * 3600 + 60)
        assert rig.driver.devices["rtu"].scan_count == 3
        assert rig.shown.points["rtu/voltage"] == (230.5, "good")

    run_driver(site(), script, far=with_values)
    (line,) = [
        vars(record)
        for record in caplog.records
        if record.message == "device reports points that are not mapped to a tag"
    ]
    assert line["device"] == "rtu"
    assert "ai:0-1, 3" in line["addresses"]


def test_startup_reads_all_points_and_sets_the_clock() -> None:
    async def script(rig: Rig) -> None:
        rig.station.session.state = Indications.NEED_TIME
        await asyncio.sleep(1)
        assert rig.shown.points == {
            "rtu/breaker": (True, "good"), "rtu/voltage": (230.5, "good"), "rtu/energy": (77, "good"),
            "rtu/position": (2, "good"), "rtu/trip": (False, "good"), "rtu/sp": (0.0, "good"),
        }  # fmt: skip
        assert {batch.cause for batch in rig.shown.batches} == {BatchCause.INTEGRITY}
        (written,) = rig.station.asked
        (time_ms,) = written.objects[0].column("time")
        recorded_ns = rig.clock.wall_ns() - rig.clock.monotonic_ns() + written.recorded_ns
        assert abs(time_ms - recorded_ns // 1_000_000) <= 1
        assert not rig.driver.remotes["rtu"].session.indications
        assert rig.driver.devices["rtu"].state == "ok"

    run_driver(site(), script, far=with_values)


def test_events_keep_their_time_flags_and_order() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.shown.batches.clear()
        rig.station.event(1.5, point=2, time_ms=WHEN_MS)
        rig.station.event(2.5, point=2, time_ms=WHEN_MS + 1, flags=ONLINE | Flag.LOCAL_FORCED)
        rig.station.event(501, point=2, time_ms=WHEN_MS + 2)
        rig.station.event(0, point=2, time_ms=WHEN_MS + 3, flags=Flag.COMM_LOST)
        await asyncio.sleep(6)
        (batch,) = rig.shown.batches
        assert batch.cause is BatchCause.EVENT
        assert batch.source_time_ns == tuple((WHEN_MS + number) * 1_000_000 for number in range(4))
        assert batch.native == (1, 0x11, 1, 4)
        assert rig.shown.for_tag("voltage")[1:] == [
            (1.5, "good"), (2.5, "uncertain/substituted"), (501.0, "uncertain/out-of-range"),
            (None, "bad/comm-lost"),
        ]  # fmt: skip
        assert rig.station.confirmed == [1, 2, 3, 4]

    run_driver(site(), script)


def test_command_events_report_their_status_and_survive_connection_loss() -> None:
    tags = """      ordered: {at: "boc:2"}
      wanted: {at: "aoc:1"}
"""

    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        assert rig.shown.points.get("rtu/ordered") is None, "there is nothing to read"
        events = [
            point_event(13, 2, 2, STATE | Status.SUCCESS, 0, WHEN_MS),
            point_event(13, 2, 2, Status.LOCAL, 0, WHEN_MS + 1),
            point_event(43, 7, 1, Status.SUCCESS, 12.5, WHEN_MS),
            point_event(43, 7, 1, Status.UNDEFINED, 13.5, WHEN_MS + 1),
        ]
        rig.station.buffer.add(1, events, 0)
        await asyncio.sleep(6)
        assert rig.shown.for_tag("ordered") == [(True, "good"), (False, "uncertain/blocked")]
        assert rig.shown.for_tag("wanted") == [(12.5, "good"), (13.5, "uncertain")]
        assert rig.shown.batches[-1].native == (0, Status.LOCAL, 0, Status.UNDEFINED)
        rig.far.is_unresponsive = True
        rig.far.cut()
        await asyncio.sleep(30)
        assert rig.shown.points["rtu/trip"] == (None, "bad/comm-lost")
        assert rig.shown.points["rtu/ordered"] == (False, "uncertain/blocked")

    run_driver(site() + tags, script)


def test_timestamps_of_unsynchronised_outstation_are_uncertain() -> None:
    async def script(rig: Rig) -> None:
        rig.clock.synchronised = False
        rig.station.session.state = Indications.NEED_TIME
        rig.station.event(1.5, point=2, time_ms=WHEN_MS)
        await asyncio.sleep(1)
        assert rig.shown.batches[0].time_quality
        await asyncio.sleep(300)
        assert rig.station.names() == []  # never set the time while the gateway's clock is unsynchronised
        rig.clock.synchronised = True
        await asyncio.sleep(70)
        assert rig.station.names() == ["WRITE"]

    run_driver(site(), script)


def test_unsolicited_responses_are_enabled_last_and_need_no_poll() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        assert rig.station.session.enabled == {1, 2, 3}
        reads = rig.station.plant.reads
        rig.station.event(7, point=2)
        rig.far.flush()
        await asyncio.sleep(0.1)
        assert rig.shown.points["rtu/voltage"] == (7.0, "good")
        assert rig.station.confirmed == [1]
        assert rig.station.plant.reads == reads

    run_driver(site("unsolicited: [1, 2, 3]"), script)


def test_classes_are_polled_if_unsolicited_is_rejected() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        assert "rejected" in rig.driver.devices["rtu"].reason
        rig.station.event(7, point=2)
        await asyncio.sleep(11)
        assert rig.shown.points["rtu/voltage"] == (7.0, "good")

    run_driver(site("unsolicited: [1, 2, 3]"), script, far=lambda: RemoteEnd(Outstation(unsolicited=False)))


def test_outstation_restart_repeats_the_startup() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        assert rig.driver.devices["rtu"].scan_count == 1
        rig.station.session.restart()
        await asyncio.sleep(6)
        assert rig.driver.devices["rtu"].scan_count == 2
        assert not rig.driver.remotes["rtu"].session.indications
        classes = [request for request in rig.station.asked if request.function == Function.ASSIGN_CLASS]
        assert len(classes) == 2
        assert rig.station.session.enabled == set()

    text = site().replace('"ai:2",', '"ai:2", event_class: 2,')
    run_driver(text, script)


def test_lost_events_are_logged_and_all_values_read_again(caplog: pytest.LogCaptureFixture) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        for number in range(1200):
            rig.station.event(number, point=2)
        await asyncio.sleep(6)
        assert rig.driver.remotes["rtu"].events_lost == 1
        assert rig.driver.devices["rtu"].scan_count == 2
        assert rig.station.confirmed == list(range(201, 1201))

    with caplog.at_level(logging.ERROR):
        run_driver(site(), script)
    assert "buffer overflowed" in caplog.text


def test_broken_connection_marks_points_bad_and_reconnects() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.far.network.is_listening = False
        rig.far.cut()
        await asyncio.sleep(1)
        assert rig.shown.points["rtu/breaker"] == (True, "good")  # grace period for a quick reconnect
        await asyncio.sleep(2)
        assert {text for _value, text in rig.shown.points.values()} == {"bad/comm-lost"}
        assert "refused" in rig.driver.offline_reason("rtu")
        rig.far.network.is_listening = True
        await asyncio.sleep(61)
        assert rig.shown.points["rtu/breaker"] == (True, "good")
        assert rig.driver.offline_reason("rtu") == ""

    run_driver(site(), script, far=with_values)


def test_unresponsive_outstation_is_demoted_and_connection_reopened() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.far.is_unresponsive = True
        await asyncio.sleep(30)
        assert "demoted" in rig.driver.devices["rtu"].state
        assert rig.shown.for_tag("breaker")[-1] == (None, "bad/comm-lost")
        assert len(rig.far.network.wires) > 1
        rig.far.is_unresponsive = False
        await asyncio.sleep(70)
        assert rig.shown.points["rtu/breaker"] == (True, "good")
        assert rig.driver.devices["rtu"].state == "ok"

    run_driver(site(), script, far=with_values)


def test_unresponsive_outstation_does_not_delay_the_others() -> None:
    more = '  other: {link: line, remote: 11, tags: {a: {at: "ai:0"}}}\n'

    async def script(rig: Rig) -> None:
        await asyncio.sleep(60)
        assert rig.driver.devices["other"].state == "demoted"
        assert rig.shown.points["other/a"] == (None, "bad/comm-lost")
        assert len(rig.far.network.wires) == 1
        rig.station.event(7, point=2)
        await asyncio.sleep(5.1)
        assert rig.shown.points["rtu/voltage"] == (7.0, "good")

    run_driver(site() + more, script)


@pytest.mark.parametrize(("every", "share"), [("1m", 1 / 2), ("2s", 1 / 30)])
def test_offline_outstations_use_the_free_time_of_a_shared_line(every: str, share: float) -> None:
    more = "".join(
        f'  gone{number}: {{link: line, remote: {number}, tags: {{a: {{at: "ai:0"}}}}}}\n'
        for number in (11, 12, 13)
    )

    async def script(rig: Rig) -> None:
        await asyncio.sleep(100)
        before = rig.driver.counts(0).timeouts
        await asyncio.sleep(600)
        silent_s = (rig.driver.counts(0).timeouts - before) * 5
        assert 0.7 * share <= silent_s / 600 <= 1.05 * share
        assert rig.driver.devices["rtu"].state == "ok"

    run_driver(
        site(f"shared_line: true, integrity: 0s, poll: {{class1: {every}}}, keep_alive: 0s") + more, script
    )


def test_outstation_with_unresponsive_link_layer_is_still_retried() -> None:
    late = Outstation()

    async def script(rig: Rig) -> None:
        await asyncio.sleep(1000)  # the link layer's keep-alive is more frequent than the retries
        assert "demoted" in rig.driver.devices["late"].state
        rig.far.channel.join(late.session, local=11, remote=1, now_ns=0)
        rig.far.stations = (*rig.far.stations, late)
        await asyncio.sleep(310)
        assert rig.driver.devices["late"].state == "ok"

    more = '  late: {link: line, remote: 11, demote: {retry: 5m}, tags: {a: {at: "ai:0"}}}\n'
    run_driver(site("keep_alive: 10s") + more, script)


def test_device_trouble_indication_appears_in_the_status() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.session.state = Indications.DEVICE_TROUBLE
        await asyncio.sleep(5)
        assert rig.driver.devices["rtu"].reason == "the outstation reports: DEVICE_TROUBLE"
        assert "degraded" in rig.driver.devices["rtu"].state
        rig.station.session.state = Indications(0)
        await asyncio.sleep(5)
        assert rig.driver.devices["rtu"].state == "ok"

    run_driver(site(), script)


@pytest.mark.parametrize("says", [True, False])
def test_device_attributes_appear_in_the_status(says: bool) -> None:
    async def script(rig: Rig) -> None:
        if says:
            rig.station.plant.attributes = {252: "ACME", 250: "RTU 7", 242: "1.2", 233: 8}
        await asyncio.sleep(1)
        expected = {"manufacturer": "ACME", "product name and model": "RTU 7", "software version": "1.2"}
        assert rig.driver.devices["rtu"].identity == (expected if says else {})
        assert rig.driver.devices["rtu"].state == "ok"

    run_driver(site(device="identify: true"), script)


# Periodic tasks and outstation settings


def test_ranges_are_read_periodically_and_only_changes_reported() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.shown.batches.clear()
        await asyncio.sleep(100)
        assert rig.shown.batches == []
        rig.station.plant.points[30][1][2] = 1.2
        await asyncio.sleep(10)
        rig.station.plant.points[30][1][2] = 1.6  # change is within the deadband
        await asyncio.sleep(10)
        assert rig.shown.for_tag("voltage")[1:] == [(1.2, "good"), (1.6, "good")]
        assert [*rig.shown.batches[-1].deadbands.values()] == [0.5]
        assert {batch.cause for batch in rig.shown.batches} == {BatchCause.CYCLIC}

    text = site(device='read: [{points: "ai:0-5", every: 10s}]').replace('"ai:2",', '"ai:2", deadband: 0.5,')
    run_driver(text, script)


def test_counters_are_frozen_on_the_quarter_hour() -> None:
    async def script(rig: Rig) -> None:
        rig.station.plant.points[21] = ([ONLINE] * 4, [0, 99, 0, 0], [0] * 4)
        await asyncio.sleep(1800)
        frozen = [request for request in rig.station.asked if request.function == Function.FREEZE_CLEAR]
        wall_ns = [request.at_ns + rig.clock.wall_ns() - rig.clock.monotonic_ns() for request in frozen]
        assert len(wall_ns) == 2
        assert all(time_ns % (900 * 10**9) < 10**9 for time_ns in wall_ns)
        assert rig.shown.points["rtu/last"] == (99, "good")

    text = site(device="freeze: {every: 15m, clear: true}").replace(
        "      energy:", '      last: {at: "fctr:1"}\n      energy:'
    )
    run_driver(text, script)


def test_deadbands_and_classes_are_written_once_as_ranges() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(7300)
        assert rig.driver.devices["rtu"].scan_count == 3  # at startup, then hourly
        assigned, written = rig.station.asked
        assert [(header.group, list(header.indexes)) for header in assigned.objects[1:]] == [
            (1, [4]),
            (30, [2, 3]),
        ]
        (deadbands,) = written.objects
        assert (deadbands.group, deadbands.variation) == (34, 3)
        assert (tuple(deadbands.indexes), deadbands.columns) == ((2, 3), ((0.5, 2.0),))

    text = (
        site()
        .replace('"bi:4"', '"bi:4", event_class: 1')
        .replace('"ai:2",', '"ai:2", event_class: 1, event_deadband: 0.5,')
        .replace(
            "      energy:", '      more: {at: "ai:3", event_class: 1, event_deadband: 2}\n      energy:'
        )
    )
    run_driver(text, script)


@pytest.mark.parametrize("procedure", ["lan", "serial", "plain"])
def test_clock_is_set_with_each_time_procedure(procedure: str) -> None:
    async def script(rig: Rig) -> None:
        rig.far.delay_s = 0.3
        rig.station.session.state = Indications.NEED_TIME
        await asyncio.sleep(10)
        written = rig.station.asked[-1]
        (time_ms,) = written.objects[0].column("time")
        at_ns = written.recorded_ns or written.at_ns
        apart_ms = (at_ns + rig.clock.wall_ns() - rig.clock.monotonic_ns()) // 1_000_000 - time_ms
        # half the delay: only responses are delayed here
        assert apart_ms == (-150 if procedure == "serial" else 0)
        await asyncio.sleep(3600)
        assert len([request for request in rig.station.asked if request.function == Function.WRITE]) == 2

    run_driver(site(f"time_procedure: {procedure}, time_every: 1h"), script)


# Storage


def test_events_are_confirmed_once_they_are_on_disk() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.shown.commits = False
        rig.station.event(7, point=2)
        await asyncio.sleep(5.5)
        assert rig.shown.points["rtu/voltage"] == (7.0, "good")
        assert rig.station.confirmed == []
        rig.shown.commit()
        await asyncio.sleep(0.1)
        assert rig.station.confirmed == [1]

    run_driver(site(), script)


@pytest.mark.integration
def test_stalled_journal_stops_polls_and_unsolicited_responses() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.shown.commits = False
        rig.station.event(7, point=2)
        rig.far.flush()
        await asyncio.sleep(10)
        assert rig.station.session.enabled == set()
        reads = rig.station.plant.reads
        for number in range(900):
            rig.station.event(number, point=2)
            rig.far.flush()
        await asyncio.sleep(20)
        assert rig.station.plant.reads == reads
        await asyncio.sleep(3600)  # occasional retries, because live values may not need the journal
        assert 0 < rig.station.plant.reads - reads <= 3600 / 30
        assert rig.station.confirmed == []
        assert rig.station.buffer.lost == 0
        rig.shown.commits = True
        rig.shown.commit()
        await asyncio.sleep(1)
        assert rig.station.confirmed == list(range(1, 902))
        assert rig.station.session.enabled == {1, 2, 3}
        assert rig.shown.points["rtu/voltage"] == (0.0, "good")  # the static value, read last

    run_driver(site("unsolicited: [1, 2, 3]"), script)


def test_blocked_storage_defers_values_and_confirmations() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.shown.blocked = True
        rig.station.event(7, point=2)
        await asyncio.sleep(6)
        assert rig.station.confirmed == []
        rig.shown.blocked = False
        await asyncio.sleep(1)
        assert rig.shown.for_tag("voltage")[1] == (7.0, "good")
        assert rig.station.confirmed == [1]
        rig.shown.blocked = True
        rig.station.event(8, point=2)
        await asyncio.sleep(600)
        rig.shown.blocked = False
        await asyncio.sleep(1)
        assert rig.station.confirmed == [1, 2]
        assert [value for value, _ in rig.shown.for_tag("voltage") if value] == [7.0, 8.0]

    run_driver(site(), script, shown=RecordingSink())


def test_reconnected_link_waits_for_blocked_storage() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.shown.blocked = True
        rig.far.cut()
        await asyncio.sleep(60)
        assert rig.driver.devices["rtu"].scan_count == 1
        assert rig.shown.points["rtu/breaker"] == (True, "good")  # no update can be stored
        rig.shown.blocked = False
        await asyncio.sleep(1)
        assert rig.driver.devices["rtu"].scan_count == 2
        assert rig.shown.points["rtu/breaker"] == (True, "good")

    run_driver(site(), script, far=with_values)


def test_read_now_reconnects_a_down_link_immediately() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.far.network.is_listening = False
        rig.far.cut()
        await asyncio.sleep(100)
        rig.far.network.is_listening = True
        rig.driver.read_now("rtu")
        await asyncio.sleep(0.5)
        assert rig.shown.points["rtu/breaker"] == (True, "good")

    run_driver(site(), script, far=with_values)


def test_a_value_that_waits_for_storage_keeps_the_time_of_its_arrival() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.shown.blocked = True
        rig.station.event(7, point=2)
        await asyncio.sleep(6)
        rig.shown.blocked = False
        released_s = asyncio.get_running_loop().time()
        await asyncio.sleep(1)
        rig.station.event(8, point=2)
        await asyncio.sleep(6)
        held, live = (next(batch for batch in rig.shown.batches if value in batch.values) for value in (7, 8))
        assert held.monotonic_ns < (released_s - 1) * 1e9
        assert held.received_ns - held.monotonic_ns == live.received_ns - live.monotonic_ns

    run_driver(site(), script, shown=RecordingSink())


def test_held_static_values_outlast_a_lost_connection_without_overtaking_events() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.shown.batches.clear()
        device, writer = rig.driver.remotes["rtu"], rig.driver._writer
        analogs = Objects(30, 5, Qualifier.ALL, (2,), ((ONLINE,), (7.0,)))
        counters = Objects(20, 1, Qualifier.ALL, (1,), ((ONLINE,), (78,)))
        event = Objects(32, 5, Qualifier.ALL, (2,), ((ONLINE,), (7.0,)))
        rig.shown.blocked = True
        writer.submit(device, [Received([event, analogs, counters], 9)], rig.clock.monotonic_ns())
        writer.on_disconnect(rig.clock.monotonic_ns())
        rig.shown.blocked = False
        writer.write_buffered(rig.clock.monotonic_ns())
        assert [(point.tag, value) for batch in rig.shown.batches for point, value, *_ in batch.rows()] == [
            ("energy", 78)
        ]

    run_driver(site(), script, far=with_values)
