"""The controlling station driver: requests, published values and acknowledgements."""

from __future__ import annotations

import asyncio
import logging

import pytest

from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.apci import i_frame
from drivers.iec104.wire.asdu import Asdu, Codec, confirmation
from drivers.iec104.wire.events import Confirmed, Started, Stopping
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.core import quality as q
from gateway.core.batch import BatchCause
from tests.aio.memory import until
from tests.drivers.iec104.driver_rig import breaker, site, voltage, wait_until_started, with_values
from tests.drivers.iec104.plant import RecordingSink, Rig, Station, driven

UTC = Zone("UTC")
DAY_NS = 86_400_000_000_000


def test_general_interrogation_at_start() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        assert rig.station.names() == ["C_IC_NA_1"]
        assert rig.shown.points == {"rtu/breaker": (True, "good"), "rtu/voltage": (230.5, "good")}
        assert {batch.cause for batch in rig.shown.batches} == {BatchCause.INTERROGATION}
        assert rig.driver.devices["rtu"].state == "ok"

    driven(site(), script, station=with_values)


def test_events_have_their_time_and_quality() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        at_ns = rig.clock.wall_ns() // 1_000_000 * 1_000_000 - 5_000_000_000
        tag = UTC.write(at_ns)
        rig.station.peer.send(
            Asdu(TypeId.M_ME_TF_1, Cause.SPONTANEOUS, 3, (1301, 1301), ((1.0, 2.5), (0, 0x10), (tag, tag)))
        )
        await asyncio.sleep(0.1)
        (batch,) = rig.shown.batches
        assert (batch.cause, batch.source_time_ns, batch.native) == (BatchCause.EVENT, at_ns, (0, 0x10))
        assert rig.shown.for_tag("voltage") == [(1.0, "good"), (2.5, "uncertain/blocked")]

    driven(site(), script)


def test_short_and_invalid_time_tags() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        wall_ns = rig.clock.wall_ns()
        short = UTC.write(wall_ns, q.CLOCK_NOT_SYNCHRONISED)[
            :3
        ]  # both formats start with milliseconds and minute
        none = b"\xff" * 7
        rig.station.peer.send(
            Asdu(TypeId.M_SP_TA_1, Cause.SPONTANEOUS, 3, (1,), ((1,), (short,))),
            Asdu(TypeId.M_SP_TB_1, Cause.SPONTANEOUS, 3, (1,), ((0,), (none,))),
        )
        await asyncio.sleep(0.1)
        (batch,) = rig.shown.batches
        assert batch.source_time_ns == (wall_ns // 1_000_000 * 1_000_000, None)
        assert batch.time_quality == (q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED, q.GOOD)

    driven(site(), script)


def test_value_before_startdt_confirmation_is_kept() -> None:
    station = Station()
    station.delay_s = 1.0

    async def script(rig: Rig) -> None:
        await until(lambda: bool(rig.station.network.wires and rig.station.network.wire.sent))
        rig.station.network.wire.feed(i_frame(0, 0, Codec().encode(voltage(7.0))))
        await asyncio.sleep(0.1)
        assert rig.shown.for_tag("voltage") == [(7.0, "good")]

    driven(site(), script, station=lambda: station)


def test_interrogation_response_without_confirmation_is_accepted(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def script(rig: Rig) -> None:
        rig.station.answers = lambda asdu: rig.station.confirm(asdu)[1:]
        await asyncio.sleep(200)
        assert rig.station.names() == ["C_IC_NA_1"]
        assert rig.driver.devices["rtu"].state == "ok"

    driven(site(), script, station=with_values)
    assert not [record for record in caplog.records if record.levelname == "WARNING"]


def test_several_frames_of_one_segment_are_one_batch() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.peer.send(*[voltage(float(number)) for number in range(8)])
        await asyncio.sleep(0.1)
        (batch,) = rig.shown.batches
        assert batch.values == tuple(map(float, range(8)))

    driven(site(), script)


def test_out_of_range_value_is_uncertain() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.peer.send(voltage(501.0))
        await asyncio.sleep(0.1)
        assert rig.shown.points["rtu/voltage"] == (501.0, "uncertain/out-of-range")

    driven(site(), script)


def test_an_interrogation_never_overwrites_a_newer_event() -> None:
    station = Station()

    def overtaken(asdu: Asdu) -> list[Asdu]:
        if asdu.type_id != TypeId.C_IC_NA_1:
            return []
        by = Cause.INTERROGATED_BY_STATION
        old = [breaker(on=False, cause=by), voltage(1.0, cause=by)]
        return [
            confirmation(asdu),
            breaker(on=True),  # changed during the interrogation
            *old,
            confirmation(asdu, cause=Cause.ACTIVATION_TERMINATION),
        ]

    async def script(rig: Rig) -> None:
        rig.station.answers = overtaken
        await wait_until_started(rig)
        assert rig.shown.for_tag("breaker") == [(True, "good")]
        assert rig.shown.for_tag("voltage") == [(1.0, "good")]

    driven(site(), script, station=lambda: station)


def test_read_response_overrides_earlier_event() -> None:
    async def script(rig: Rig) -> None:
        rig.station.answers = lambda asdu: [
            confirmation(asdu), breaker(on=True), breaker(on=False, cause=Cause.REQUEST),
        ]  # fmt: skip
        await wait_until_started(rig)
        assert rig.shown.for_tag("breaker") == [(True, "good"), (False, "good")]

    driven(site(), script)


def test_interrogates_again_after_buffered_events() -> None:
    async def script(rig: Rig) -> None:
        old = UTC.write(rig.clock.wall_ns() - DAY_NS)
        buffered = Asdu(TypeId.M_SP_TB_1, Cause.SPONTANEOUS, 3, (1,), ((0,), (old,)))
        first = [buffered]
        rig.station.answers = lambda asdu: [*[first.pop() for _ in first[:]], *rig.station.confirm(asdu)]
        await asyncio.sleep(5)
        assert rig.station.names() == ["C_IC_NA_1", "C_IC_NA_1"]
        assert rig.shown.points["rtu/breaker"] == (True, "good")
        assert rig.shown.for_tag("breaker")[0] == (False, "good")

    driven(site(), script, station=with_values)


def test_one_late_event_among_new_ones_is_noticed() -> None:
    async def script(rig: Rig) -> None:
        wall_ns = rig.clock.wall_ns()
        buffered = [
            Asdu(TypeId.M_SP_TB_1, Cause.SPONTANEOUS, 3, (1,), ((0,), (UTC.write(at_ns),)))
            for at_ns in (wall_ns - DAY_NS, wall_ns)
        ]
        rig.station.answers = lambda asdu: [
            *[buffered.pop(0) for _ in buffered[:]],
            *rig.station.confirm(asdu),
        ]
        await asyncio.sleep(5)
        assert rig.station.names() == ["C_IC_NA_1", "C_IC_NA_1"]

    driven(site(), script, station=with_values)


def test_all_stations_on_a_link_are_interrogated() -> None:
    more = "".join(
        f"  s{number}: {{link: line, common_address: {number}, tags: {{a: {{at: 1, type: single}}}}}}\n"
        for number in range(10, 60)
    )

    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        await asyncio.sleep(30)
        assert {asdu.common_address for _at, asdu in rig.station.asked} == {3, *range(10, 60)}
        assert {station.state for station in rig.driver.devices.values()} == {"ok"}

    driven(site() + more, script)


def test_interrogates_periodically_and_after_initialisation() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        await asyncio.sleep(3601)
        assert rig.station.names() == ["C_IC_NA_1"] * 2
        rig.station.peer.send(Asdu(TypeId.M_EI_NA_1, Cause.INITIALIZED, 3, (0,), ((0,),)))
        await asyncio.sleep(1)
        assert rig.station.names() == ["C_IC_NA_1"] * 3

    driven(site(), script)


def test_groups_are_interrogated_in_sequence() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        assert [asdu.column("qoi") for _at, asdu in rig.station.asked] == [(22,), (25,)]

    driven(site(device="interrogation: {groups: [2, 5]}"), script)


def test_counters_are_frozen_and_read_on_the_quarter_of_an_hour() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        await asyncio.sleep(1800)
        requests = [(at, asdu) for at, asdu in rig.station.asked if asdu.type_id == TypeId.C_CI_NA_1]
        assert [asdu.column("qcc")[0] for _at, asdu in requests] == [0x05] + [0x45, 0x05] * 2
        wall_ns = [at * 1_000_000 + rig.clock.wall_ns() - asyncio_ns() for at, _asdu in requests[1::2]]
        assert all(time_ns % (900 * 10**9) < 10**9 for time_ns in wall_ns)

    def asyncio_ns() -> int:
        return int(asyncio.get_running_loop().time() * 1e9) - 1000 * 10**9

    driven(site(device="counters: {every: 15m, freeze: freeze}"), script)


def test_station_clock_is_set_only_while_gateway_is_synchronised(caplog: pytest.LogCaptureFixture) -> None:
    async def script(rig: Rig) -> None:
        rig.clock.synchronised = False
        await wait_until_started(rig)
        await asyncio.sleep(200)
        assert "C_CS_NA_1" not in rig.station.names()
        rig.clock.synchronised = True
        await asyncio.sleep(60)
        (sync,) = [asdu for _at, asdu in rig.station.asked if asdu.type_id == TypeId.C_CS_NA_1]
        time_ns, _ = UTC.read(sync.column("time")[0])
        assert time_ns is not None
        assert 0 <= rig.clock.wall_ns() - time_ns < 60 * 10**9

    with caplog.at_level(logging.WARNING):
        driven(site(device="clock: {every: 1m}"), script, station=with_values)
    assert [record.message for record in caplog.records] == ["station clock was not set"]


def test_rejected_interrogation_is_reported_and_retried() -> None:
    async def script(rig: Rig) -> None:
        rig.station.answers = lambda asdu: [
            confirmation(asdu, negative=True, cause=Cause.UNKNOWN_COMMON_ADDRESS)
        ]
        await wait_until_started(rig)
        station = rig.driver.devices["rtu"]
        assert (station.state, station.reason) == (
            "degraded", "interrogation: unknown common address: check the device's common_address",
        )  # fmt: skip
        rig.station.answers = rig.station.confirm
        await asyncio.sleep(61)
        assert (station.state, station.reason) == ("ok", "")

    driven(site(), script)


def test_unterminated_interrogation_is_retried() -> None:
    async def script(rig: Rig) -> None:
        rig.station.answers = lambda asdu: [confirmation(asdu)]
        await wait_until_started(rig)
        await asyncio.sleep(61)
        assert rig.driver.devices["rtu"].reason == "interrogation: timed out waiting for termination"

    driven(site(), script)


def test_type_mismatch_makes_tag_bad(caplog: pytest.LogCaptureFixture) -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        for _ in range(3):
            rig.station.peer.send(Asdu(TypeId.M_ME_NB_1, Cause.SPONTANEOUS, 3, (1301,), ((7,), (0,))))
        await asyncio.sleep(0.1)
        assert rig.shown.for_tag("voltage") == [(None, "bad/config-fault")]

    driven(site(), script)
    (record,) = [record for record in caplog.records if "does not match the tag" in record.message]
    assert (record.found, record.expected) == ("M_ME_NB_1", "float")  # type: ignore[attr-defined]  # of `extra`


def test_unmapped_objects_and_stations_are_logged_and_acknowledged(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        unmapped = Asdu(TypeId.M_SP_NA_1, Cause.SPONTANEOUS, 3, (99,), ((1,),))
        rig.station.peer.send(unmapped, voltage(1.0, ca=4), Asdu(200, 3, 3, raw=b"xyz", count=1))
        rig.station.peer.send(voltage(2.0, ca=4))
        await asyncio.sleep(15)
        assert rig.driver.stations[3].intake.unmapped.count == 1
        assert rig.driver.unknown_stations == {4: 2}
        assert rig.station.peer.session.in_flight == 0

    driven(site(), script)
    (record,) = [record for record in caplog.records if "not configured as a device" in record.message]
    assert record.common_address == 4  # type: ignore[attr-defined]  # of `extra`


def test_tags_missing_from_interrogation_are_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    async def script(rig: Rig) -> None:
        rig.station.values = [breaker(on=True, cause=Cause.INTERROGATED_BY_STATION)]
        await wait_until_started(rig)
        await asyncio.sleep(3601)  # a second interrogation

    driven(site(), script)
    (record,) = [record for record in caplog.records if "some tags are missing" in record.message]
    assert record.tags == "voltage (1301)"  # type: ignore[attr-defined]  # of `extra`; counters are in none


def test_no_warning_if_interrogation_has_every_tag(caplog: pytest.LogCaptureFixture) -> None:
    driven(site(), wait_until_started, station=with_values)

    async def script(rig: Rig) -> None:  # some stations omit values that they send periodically
        rig.station.values = [voltage(1.0, cause=Cause.PERIODIC), breaker(on=True, cause=20)]
        await wait_until_started(rig)

    driven(site(), script)
    assert not [record for record in caplog.records if record.levelname == "WARNING"]


def test_deadband_applies_to_periodic_values() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        for value in (100.0, 100.5, 100.5):
            rig.station.peer.send(voltage(value, cause=Cause.PERIODIC))
        await asyncio.sleep(0.1)
        assert rig.shown.for_tag("voltage") == [(100.0, "good"), (100.5, "good")]
        assert [*rig.shown.batches[-1].deadbands.values()] == [1]

    driven(site().replace("range: [0, 500]", "deadband: 1"), script)


# --- acknowledgement ---------------------------------------------------------------------------------------


def acknowledged_count(station: Station) -> int:
    return sum(len(event.tokens) for event in station.events if isinstance(event, Confirmed))


def test_frames_are_acknowledged_when_the_journal_has_them() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.peer.send(*[voltage(float(number)) for number in range(20)])
        await asyncio.sleep(1)
        assert acknowledged_count(rig.station) == 2  # a confirmation and a termination, which need no disk
        assert rig.shown.hurries
        rig.shown.commit()
        await asyncio.sleep(0.1)
        assert acknowledged_count(rig.station) >= 10
        rig.shown.commit()
        await asyncio.sleep(0.1)
        assert rig.shown.for_tag("voltage") == [(float(number), "good") for number in range(20)]

    driven(site(), script, shown=RecordingSink(commits=False))


def test_slow_journal_stops_data_transfer_and_loses_nothing(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.peer.send(*[voltage(float(number)) for number in range(30)])
        await asyncio.sleep(11)  # t2
        assert [type(event) for event in rig.station.events if isinstance(event, Stopping)] == [Stopping]
        rig.shown.commit()
        await asyncio.sleep(3)
        assert len([event for event in rig.station.events if isinstance(event, Started)]) == 2
        for _ in range(10):
            rig.shown.commit()
            await asyncio.sleep(0.1)
        assert rig.shown.for_tag("voltage") == [(float(number), "good") for number in range(30)]
        assert len(rig.station.network.wires) == 1

    driven(site(), script, shown=RecordingSink(commits=False))
    levels = [record.levelno for record in caplog.records if "journal" in record.message]
    assert levels.count(logging.ERROR) == 1


def test_storage_backpressure_delays_values_and_keeps_the_link() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.shown.blocked = True
        rig.station.peer.send(*[voltage(float(number)) for number in range(5)])
        await asyncio.sleep(5)
        assert rig.shown.for_tag("voltage") == []
        rig.shown.blocked = False
        await asyncio.sleep(1)
        assert rig.shown.for_tag("voltage") == [(float(number), "good") for number in range(5)]
        rig.shown.blocked = True
        rig.station.peer.send(voltage(5.0))
        await asyncio.sleep(60)  # past t2 and t1: the station has timed out and keeps the value
        unacknowledged = rig.station.peers[rig.station.network.wires[0]].lost()
        assert unacknowledged[-1] == voltage(5.0)
        rig.shown.blocked = False
        await asyncio.sleep(5)
        assert rig.driver.offline_reason("rtu") == ""

    driven(site(), script)


def test_acknowledge_on_receipt_never_waits_for_the_disk() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.shown.batches.clear()
        rig.station.delay_s = 0.0001
        for number in range(0, 60, 6):
            rig.station.peer.send(*[voltage(float(number + more)) for more in range(6)])
            await asyncio.sleep(0.0002)
        rig.station.network.wire.reset()  # acknowledged values survive the loss of the link
        await asyncio.sleep(0.1)
        confirmed = [event for event in rig.station.events if isinstance(event, Confirmed)]
        acknowledged = sum(len(event.tokens) for event in confirmed) - 2  # responses to the interrogation
        assert acknowledged > 40
        assert rig.shown.for_tag("voltage")[:60] == [(float(number), "good") for number in range(60)]
        assert len(rig.shown.batches) < 8, "values that arrive within a millisecond share a batch"

    driven(site("acknowledge: received"), script, shown=RecordingSink(commits=False))


def test_frames_that_were_acknowledged_on_receipt_are_passed_on_at_a_stop(monkeypatch) -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        monkeypatch.setattr("drivers.iec104.polling.journal_writer.GATHER_NS", 10**10)
        for number in (1.0, 2.0):
            rig.station.peer.send(voltage(number))
            await asyncio.sleep(1)
        rig.shown.is_blocked = lambda: True
        assert rig.shown.for_tag("voltage") == [(1.0, "good")]

    assert driven(site("acknowledge: received"), script).shown.for_tag("voltage")[-1] == (2.0, "good")


def test_acknowledge_on_receipt_waits_while_storage_is_blocked() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.shown.blocked = True
        rig.station.peer.send(*[voltage(float(number)) for number in range(12)])
        await asyncio.sleep(5)
        assert rig.station.peer.session.in_flight == 12
        rig.shown.blocked = False
        await asyncio.sleep(1)
        assert rig.station.peer.session.in_flight == 0
        assert rig.shown.for_tag("voltage") == [(float(number), "good") for number in range(12)]

    driven(site("acknowledge: received"), script, shown=RecordingSink(commits=False))


def test_read_now_interrogates_immediately() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.driver.read_now("rtu")
        await asyncio.sleep(0.1)
        assert rig.station.names() == ["C_IC_NA_1"] * 2
        rig.station.network.is_listening = False
        rig.station.network.wire.reset()
        await asyncio.sleep(100)
        rig.station.network.is_listening = True
        rig.driver.read_now("rtu")
        await asyncio.sleep(0.2)
        assert rig.shown.points["rtu/voltage"] == (230.5, "good")

    driven(site(), script, station=with_values)


def test_a_value_that_waits_for_storage_keeps_the_time_of_its_arrival() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.shown.blocked = True
        rig.station.peer.send(voltage(7.0))
        await asyncio.sleep(6)
        rig.shown.blocked = False
        released_s = asyncio.get_running_loop().time()
        await asyncio.sleep(1)
        rig.station.peer.send(voltage(8.0))
        await asyncio.sleep(6)
        held, live = (next(batch for batch in rig.shown.batches if value in batch.values) for value in (7, 8))
        assert held.monotonic_ns < (released_s - 1) * 1e9
        assert held.received_ns - held.monotonic_ns == live.received_ns - live.monotonic_ns

    driven(site(), script)
