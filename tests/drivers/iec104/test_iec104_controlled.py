"""The controlled station: requests from control centres and reports to them, through the full gateway."""

from __future__ import annotations

from pathlib import Path

import pytest

from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.apci import Framer
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.elements import Freeze, command
from drivers.iec104.wire.settings import Settings
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from tests.drivers.iec104.controlled import EXPOSED, STATION, ControlledSite, Master
from tests.drivers.iec104.dissector import clean, dissect
from tests.drivers.iec104.driver_rig import CON, TERM, run_with_server, spontaneous
from tests.support.virtual_time import now_ns, run

pytestmark = pytest.mark.slow

POINT = "{{d1/level: {{at: {}, type: float}}}}"
MANY = "".join(
    f"  - {{link: scada, common_address: 47, points: {POINT.format(1000 + 2 * n)}}}\n" for n in range(100)
)
NO_TYPE, NO_OBJECT = Cause.UNKNOWN_TYPE, Cause.UNKNOWN_OBJECT_ADDRESS


# Interrogations


def test_interrogation_is_a_snapshot_and_events_wait_for_its_end(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        master.delay_s = lambda: 0.4  # one-way delay, during which values change several times
        master.interrogate(originator=9)
        (confirmed,) = await master.wait_for_responses(TypeId.C_IC_NA_1, CON)
        (ended,) = await master.wait_for_responses(TypeId.C_IC_NA_1, TERM)
        assert (confirmed.negative, confirmed.originator, ended.originator) == (False, 9, 9)
        await master.rest(5)
        causes = [item.cause for item in master.inbox]
        first = causes.index(Cause.INTERROGATED_BY_STATION)
        count = causes.count(Cause.INTERROGATED_BY_STATION)
        assert set(causes[first : first + count]) == {Cause.INTERROGATED_BY_STATION}, "nothing in between"
        snapshot = {
            address: item.columns[0][index]
            for item in master.inbox[first : first + count]
            for index, address in enumerate(item.addresses)
        }
        assert set(snapshot) == {1, 2, 3, 100, 101}, "counters are asked for by counter interrogations"
        assert snapshot[101] == 2 * snapshot[100], "both of one scan"
        before = [item.columns[0][0] for item in master.inbox[:first] if item.addresses == (100,)]
        after = [item.columns[0][0] for item in master.inbox[first + count :] if item.addresses == (100,)]
        assert all(value <= snapshot[100] for value in before)
        assert after[0] == snapshot[100] + 1, "every change since the snapshot follows"
        assert after == list(range(after[0], after[0] + len(after)))
        assert len(after) > 3

    run_with_server(tmp_path, work, server="k: 1, sizes: {asdu: 32}", settings=Settings(w=1))


def test_interrogation_response_that_starts_early_is_not_interrupted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(DeliveryQueue, "window", 1000)  # most are evicted from memory before they are sent

    async def work(site: ControlledSite, master: Master) -> None:
        master.delay_s = lambda: 0.3
        master.interrogate()
        await master.wait_for_responses(TypeId.C_IC_NA_1, TERM)
        causes = [item.cause for item in master.inbox]
        first, count = causes.index(Cause.INTERROGATED_BY_STATION), causes.count(20)
        assert count > 20
        assert set(causes[first : first + count]) == {Cause.INTERROGATED_BY_STATION}

    run_with_server(
        tmp_path, work, server="k: 1, sizes: {asdu: 32}", settings=Settings(w=1), exposed=EXPOSED + MANY
    )


def test_group_interrogation_and_deactivation(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        master.interrogate(22)
        await master.wait_for_responses(TypeId.C_IC_NA_1, TERM)
        addresses = [item.addresses for item in master.inbox if item.cause == Cause.INTERROGATED_BY_GROUP_2]
        assert addresses == [(2,), (3,)]
        master.interrogate(36)
        await master.wait_for_responses(TypeId.C_IC_NA_1, CON, CON, TERM)
        master.interrogate(37)
        (rejection,) = await master.wait_for_responses(TypeId.C_IC_NA_1, CON)
        assert rejection.negative, "there are 16 groups"
        master.interrogate(cause=Cause.DEACTIVATION)
        (rejection,) = await master.wait_for_responses(TypeId.C_IC_NA_1, Cause.DEACTIVATION_CONFIRMATION)
        assert rejection.negative, "there is none to end"
        master.delay_s = lambda: 0.5
        master.interrogate()
        master.interrogate(cause=Cause.DEACTIVATION)
        (ended,) = await master.wait_for_responses(TypeId.C_IC_NA_1, Cause.DEACTIVATION_CONFIRMATION)
        assert not ended.negative
        await master.rest(20)
        assert not [item for item in master.inbox if item.cause == TERM]
        assert len([item for item in master.inbox if item.cause == Cause.INTERROGATED_BY_STATION]) < 20

    server = "k: 1, sizes: {asdu: 32}"
    run_with_server(tmp_path, work, server=server, settings=Settings(w=1), exposed=EXPOSED + MANY)


def test_counters_can_be_frozen_and_never_reset(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        def reading() -> int:
            counters = [item for item in master.inbox if item.type_id == TypeId.M_IT_NA_1]
            master.inbox.clear()
            (asdu,) = counters
            assert (asdu.addresses, asdu.cause) == ((200,), Cause.REQUESTED_BY_GENERAL_COUNTER)
            return int(asdu.columns[0][0])

        site.plant.registers[1] |= {24: 0, 25: 1000}
        await master.rest(2)
        master.interrogate_counters()
        await master.wait_for_responses(TypeId.C_CI_NA_1, CON, TERM)
        assert reading() == 1000
        master.interrogate_counters(freeze=Freeze.FREEZE)
        await master.wait_for_responses(TypeId.C_CI_NA_1, CON, TERM)
        site.plant.registers[1][25] = 2000
        await master.rest(2)
        master.inbox.clear()
        master.interrogate_counters()
        await master.wait_for_responses(TypeId.C_CI_NA_1, TERM)
        assert reading() == 1000, "as it was frozen"
        other = Master(site, "10.0.0.6")
        await other.start()
        other.interrogate_counters()
        await other.wait_for_responses(TypeId.C_CI_NA_1, TERM)
        live = [item.columns[0] for item in other.inbox if item.type_id == TypeId.M_IT_NA_1]
        assert live == [(2000,)], "without a freeze, a master reads the live value"
        master.interrogate_counters(freeze=Freeze.FREEZE)
        await master.wait_for_responses(TypeId.C_CI_NA_1, TERM)
        master.interrogate_counters(request=3)
        await master.wait_for_responses(TypeId.C_CI_NA_1, TERM)
        (group,) = [item for item in master.inbox if item.cause == Cause.REQUESTED_BY_COUNTER_GROUP_3]
        assert group.columns[0] == (2000,)
        master.inbox.clear()
        for freeze in (Freeze.RESET, Freeze.FREEZE_AND_RESET):
            master.interrogate_counters(freeze=freeze)
            (rejection,) = await master.wait_for_responses(TypeId.C_CI_NA_1, CON)
            assert rejection.negative, "the counters are the device's"

    run_with_server(tmp_path, work, server="clients: {main: 10.0.0.5, backup: 10.0.0.6}")


# Parameters of measured values


def test_each_freeze_advances_the_sequence_number(tmp_path: Path) -> None:
    async def work(_site: ControlledSite, master: Master) -> None:
        await master.rest(2)
        numbers = []
        for freeze in [Freeze.FREEZE, Freeze.READ, Freeze.READ, *[Freeze.FREEZE, Freeze.READ] * 32]:
            master.inbox.clear()
            master.interrogate_counters(freeze=freeze)
            await master.wait_for_responses(TypeId.C_CI_NA_1, CON, TERM)
            numbers += [item.columns[1][0] for item in master.inbox if item.type_id == TypeId.M_IT_NA_1]
        assert numbers == [1, *range(1, 32), 0, 1]

    run_with_server(tmp_path, work)


def test_threshold_is_a_deadband_per_client_group(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        other = Master(site, "10.0.0.6")
        await other.start()

        async def reported(*raw: int) -> list[float]:
            """Set the level to each value (in tenths) in turn and return what is reported."""
            master.inbox.clear()
            other.inbox.clear()
            for value in raw:
                site.plant.registers[1][22] = value
                await master.rest(2.5)
                await other.rest(0.5)
            assert len(levels(other)) == len(raw), "another group receives every change"
            return levels(master)

        def levels(centre: Master) -> list[float]:
            return [round(item.columns[0][0], 3) for item in spontaneous(centre) if item.addresses == (3,)]

        async def request(type_id: int, *columns: float, address: int = 3, off: bool = False) -> Asdu:
            cause = Cause.DEACTIVATION if off else Cause.ACTIVATION
            master.request(type_id, *columns, address=address, cause=cause)
            (back,) = await master.wait_for_responses(
                type_id, Cause.DEACTIVATION_CONFIRMATION if off else CON
            )
            return back

        load, activate = TypeId.P_ME_NC_1, TypeId.P_AC_NA_1
        back = await request(load, 2.0, 1)
        assert (back.negative, back.columns) == (False, ((2.0,), (1,)))
        assert await reported(100, 110, 119, 121, 105, 100) == [10.0, 12.1, 10.0]
        assert not (await request(activate, 1, address=0, off=True)).negative
        assert await reported(102, 103) == [10.2, 10.3]
        assert not (await request(activate, 2)).negative
        assert await reported(104, 105) == [10.4]
        back = await request(load, 50.0, 0x81)
        assert (back.negative, back.columns) == (False, ((50.0,), (0x81,))), "loaded, not in operation"
        assert await reported(106, 107) == [10.6, 10.7]
        back = await request(load, 50.0, 4)
        assert (back.negative, back.columns) == (False, ((50.0,), (0x84,))), (
            "a limit is kept, and does nothing"
        )
        assert await reported(108, 109) == [10.8, 10.9]

    run_with_server(tmp_path, work, server="clients: {main: 10.0.0.5, backup: 10.0.0.6}")


# Rejections and their causes


@pytest.mark.parametrize(
    ("asked", "cause"),
    [
        (Asdu(TypeId.F_SC_NB_1, Cause.REQUEST, STATION, (0,), ((1,), (bytes(7),), (bytes(7),))), NO_TYPE),
        (Asdu(TypeId.P_ME_NC_1, Cause.REQUEST, STATION, (3,), ((1.0,), (1,))), Cause.UNKNOWN_CAUSE),
        (Asdu(TypeId.P_ME_NC_1, Cause.ACTIVATION, STATION, (9,), ((1.0,), (1,))), NO_OBJECT),
        (Asdu(TypeId.P_ME_NB_1, Cause.ACTIVATION, STATION, (3,), ((1,), (1,))), NO_OBJECT),
        (Asdu(TypeId.P_ME_NC_1, Cause.ACTIVATION, STATION, (3,), ((1.0,), (5,))), CON),
        (Asdu(TypeId.P_ME_NC_1, Cause.ACTIVATION, STATION, (3,), ((-1.0,), (1,))), CON),
        (Asdu(TypeId.P_AC_NA_1, Cause.ACTIVATION, STATION, (0,), ((1,),)), CON),
        (Asdu(TypeId.P_AC_NA_1, Cause.ACTIVATION, STATION, (3,), ((3,),)), CON),
        (Asdu(TypeId.P_AC_NA_1, Cause.ACTIVATION, STATION, (9,), ((2,),)), NO_OBJECT),
        (Asdu(TypeId.M_SP_NA_1, Cause.SPONTANEOUS, STATION, (3,), ((1,),)), Cause.UNKNOWN_TYPE),
        (Asdu(200, Cause.ACTIVATION, STATION, raw=b"\1\0\0\7", count=1), Cause.UNKNOWN_TYPE),
        (Asdu(TypeId.C_IC_NA_1, Cause.SPONTANEOUS, STATION, (0,), ((20,),)), Cause.UNKNOWN_CAUSE),
        (Asdu(TypeId.C_SC_NA_1, Cause.REQUEST, STATION, (5001,), ((1,),)), Cause.UNKNOWN_CAUSE),
        (Asdu(TypeId.C_IC_NA_1, Cause.ACTIVATION, 48, (0,), ((20,),)), Cause.UNKNOWN_COMMON_ADDRESS),
        (Asdu(TypeId.C_SC_NA_1, Cause.ACTIVATION, 0xFFFF, (5001,), ((1,),)), Cause.UNKNOWN_COMMON_ADDRESS),
        (Asdu(TypeId.C_IC_NA_1, Cause.ACTIVATION, STATION, (7,), ((20,),)), Cause.UNKNOWN_OBJECT_ADDRESS),
        (Asdu(TypeId.C_SC_NA_1, Cause.ACTIVATION, STATION, (1,), ((1,),)), Cause.UNKNOWN_OBJECT_ADDRESS),
        (Asdu(TypeId.C_DC_NA_1, Cause.ACTIVATION, STATION, (5001,), ((1,),)), Cause.UNKNOWN_OBJECT_ADDRESS),
        (Asdu(TypeId.C_RD_NA_1, Cause.REQUEST, STATION, (999,)), Cause.UNKNOWN_OBJECT_ADDRESS),
        (Asdu(TypeId.C_SC_NA_1, Cause.ACTIVATION, STATION, (1, 2), ((1, 1),)), CON),
        (Asdu(TypeId.C_DC_NA_1, Cause.ACTIVATION, STATION, (2,), ((command(3),),)), CON),
        (Asdu(TypeId.C_CS_NA_1, Cause.ACTIVATION, STATION, (0,), ((Zone().write(10**18),),)), CON),
        (Asdu(TypeId.C_RP_NA_1, Cause.ACTIVATION, STATION, (0,), ((1,),)), CON),
    ],
)
def test_unsupported_request_is_mirrored_with_negative_cause(tmp_path: Path, asked: Asdu, cause: int) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        master.send(asked)
        (back,) = await master.wait_for_responses(asked.type_id, cause)
        assert back.negative
        assert (back.common_address, back.addresses, back.columns, back.raw) == (
            asked.common_address, asked.addresses, asked.columns, asked.raw,
        )  # fmt: skip
        assert sum(site.server.exceptions.values()) == 1
        assert not master.is_cut

    run_with_server(tmp_path, work)


def test_read_and_test_commands(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        site.plant.registers[1][22] = 0x10000 - 15
        await master.rest(2)
        master.request(TypeId.C_RD_NA_1, address=3, cause=Cause.REQUEST)
        (read,) = await master.wait_for_responses(TypeId.M_ME_NC_1, Cause.REQUEST)
        assert (read.addresses, read.columns[0][0], read.columns[1]) == ((3,), pytest.approx(-1.5), (0,))
        now = Zone().write(site.clock.wall_ns())
        master.request(TypeId.C_TS_TA_1, 0x1234, now)
        (back,) = await master.wait_for_responses(TypeId.C_TS_TA_1, CON)
        assert (back.columns, back.negative) == (((0x1234,), (now,)), False)

    run_with_server(tmp_path, work)


def test_bad_value_of_type_without_quality_is_not_sent(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        site.plant.registers[1][22] = 5
        await master.rest(2)
        master.request(TypeId.C_RD_NA_1, address=9, cause=Cause.REQUEST)
        (read,) = await master.wait_for_responses(TypeId.M_ME_ND_1, Cause.REQUEST)
        assert read.columns == ((0x4000,),)
        site.plant.silent.add(1)
        await master.rest(30)
        master.request(TypeId.C_RD_NA_1, address=9, cause=Cause.REQUEST)
        (rejection,) = await master.wait_for_responses(TypeId.C_RD_NA_1, Cause.REQUEST)
        assert rejection.negative
        master.interrogate()
        await master.wait_for_responses(TypeId.C_IC_NA_1, TERM)
        snapshot = [item for item in master.inbox if item.cause == Cause.INTERROGATED_BY_STATION]
        assert snapshot
        assert TypeId.M_ME_ND_1 not in {item.type_id for item in snapshot}

    run_with_server(tmp_path, work, exposed=EXPOSED + "      d1/lev*: {at: 9, type: M_ME_ND_1}\n")


def test_clock_sync_and_reset_are_accepted_if_allowed(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        before_ns = site.clock.step_ns
        master.request(TypeId.C_CS_NA_1, Zone().write(site.clock.wall_ns() + 90 * 10**9), station=0xFFFF)
        (back,) = await master.wait_for_responses(TypeId.C_CS_NA_1, CON)
        assert (back.negative, back.common_address) == (False, STATION)
        apart_ns = site.server.state.clock_apart_ns
        assert apart_ns is not None
        assert abs(apart_ns - 90 * 10**9) < 10**9
        assert site.clock.step_ns == before_ns, "a master cannot set the gateway's clock"
        master.switch(2, 1, select=True, double=True)
        await master.wait_for_responses(TypeId.C_DC_NA_1, CON)
        master.request(TypeId.C_RP_NA_1, 1)
        await master.wait_for_responses(TypeId.C_RP_NA_1, CON)
        (initialised,) = await master.wait_for_responses(TypeId.M_EI_NA_1, Cause.INITIALIZED)
        assert initialised.columns == ((2,),), "by a remote reset"
        master.switch(2, 1, double=True)
        (rejection,) = await master.wait_for_responses(TypeId.C_DC_NA_1, CON)
        assert rejection.negative, "the selection went with it"
        master.request(TypeId.C_RP_NA_1, 2)
        (rejection,) = await master.wait_for_responses(TypeId.C_RP_NA_1, CON)
        assert rejection.negative, "events that wait are not given up"

    run_with_server(tmp_path, work, server="clock: accept, reset: accept")


def test_frames_are_described_and_backlog_is_counted(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        assert site.gateway.status.watch_frames("scada", 10**11) is not None
        master.interrogate()
        await master.wait_for_responses(TypeId.C_IC_NA_1, TERM)
        frame_log = site.gateway.status.frames("scada", 0)
        assert frame_log is not None
        assert any("C_IC_NA_1" in frame.text and "10.0.0.5:40000" in frame.text for frame in frame_log.frames)
        assert site.gateway.status.frames("plc2", 0) is None
        master.cut()
        await master.rest(20)
        (server,) = site.gateway.status.status().servers
        assert (server.connections, server.backlog >= 20, server.points) == (0, True, 6)

    run_with_server(tmp_path, work)


@pytest.mark.interop
def test_wireshark_decodes_all_station_output(tmp_path: Path) -> None:
    frames: list[bytes] = []

    async def work(site: ControlledSite, master: Master) -> None:
        master.interrogate()
        master.interrogate_counters()
        master.switch(5001, 1)
        master.switch(2, 2, select=True, double=True)
        master.request(TypeId.C_SE_NC_1, 1.5, 0, address=3)
        master.request(TypeId.C_RD_NA_1, address=100, cause=Cause.REQUEST)
        master.request(TypeId.C_CS_NA_1, Zone().write(site.clock.wall_ns()))
        master.request(TypeId.P_ME_NC_1, 1.0, 1, address=3)
        master.request(TypeId.P_AC_NA_1, 2, address=3)
        master.request(TypeId.C_IC_NA_1, 20, station=9)
        await master.rest(30)
        Framer().feed(master.octets, frames)

    run_with_server(tmp_path, work)
    layers = dissect(tmp_path, frames)
    data = [clean(layer) for layer, frame in zip(layers, frames, strict=True) if not frame[2] & 1]
    types = {int(layer["iec60870_asdu.typeid"]) for layer in data}
    assert types >= {1, 3, 7, 13, 15, 30, 31, 33, 36, 37, 45, 46, 50, 70, 100, 101, 103, 112, 113}
    assert len(data) > 30


# Event delivery


def test_each_group_gets_all_events_over_its_started_connection(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        standby, other = Master(site, "10.0.0.6"), Master(site, "10.9.1.1")
        assert not Master(site, "10.0.0.7").connect(), "in no group"
        assert standby.connect()
        await other.start()
        await master.rest(3)
        await standby.rest(3)
        assert standby.inbox == []
        standby.session.start()
        standby.flush()
        await standby.until(lambda: len(standby.inbox) >= 3)
        assert master.is_cut, "one at a time"
        counts = [
            item.columns[0][index]
            for item in (*spontaneous(master), *spontaneous(standby))
            for index, address in enumerate(item.addresses)
            if address == 100
        ]
        assert sorted(set(counts)) == list(range(counts[0], counts[0] + len(set(counts))))
        await other.rest(3)
        assert {address for item in spontaneous(other) for address in item.addresses} >= {1, 2, 3, 100, 200}

    run_with_server(tmp_path, work, server="clients: {main: [10.0.0.5, 10.0.0.6], other: 10.9.0.0/16}")


def test_second_unnamed_control_centre_cannot_take_over_events(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        other = Master(site, "10.0.0.6")
        for _ in range(3):
            assert other.connect()
            other.session.start()
            other.flush()
            await other.rest(1)
            assert other.is_cut
            other.session.lost(now_ns())
        assert not spontaneous(other)
        await master.until(lambda: len(spontaneous(master)) > 10)
        reconnected = Master(site)  # the same client, whose old connection is half open
        await reconnected.start()
        assert master.is_cut
        reconnected.cut()
        await other.start()

    run_with_server(tmp_path, work)
    (record,) = [record for record in caplog.records if "second control centre" in record.message]
    assert (record.client, record.has_it) == ("10.0.0.6", "10.0.0.5")  # type: ignore[attr-defined]  # of `extra`


def test_cyclic_and_background_transmission(tmp_path: Path) -> None:
    site = ControlledSite(
        tmp_path,
        server=", cyclic: 2s, background: 1m",
        exposed="expose: [{link: scada, common_address: 1, points: {d1/count: {at: 1, type: bitstring, send: "
        "cyclic}, d1/energy: {at: 2, type: float, send: background}}}]\n",
    )

    async def main() -> None:
        async with site.serving():
            master = Master(site)
            await master.start()
            await master.rest(121)
            causes = [(item.addresses[0], item.cause) for item in master.inbox if item.type_id != 70]
            assert causes.count((1, Cause.PERIODIC)) == 60
            assert causes.count((2, Cause.BACKGROUND_SCAN)) == 2
            assert causes.count((2, Cause.SPONTANEOUS)) == 1
            assert len(causes) == 63

    run(main())


# Failures


def test_while_stopped_events_wait_and_a_command_ends_the_connection(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        master.session.stop()
        master.flush()
        await master.until(lambda: master.session.state.value == "stopped")
        last = [item.columns[0][0] for item in master.inbox if item.addresses == (100,)]
        master.inbox.clear()
        await master.rest(10)
        assert master.inbox == []
        master.session.start()
        master.flush()
        await master.until(lambda: len(master.inbox) >= 3)
        counts = [n for item in master.inbox if 100 in item.addresses for n in item.columns[0]]
        assert counts[0] == (last[-1] if last else counts[0] - 1) + 1
        assert len(counts) >= 10
        assert master.wire is not None
        master.session.stop()
        master.flush()
        await master.until(lambda: master.session.state.value == "stopped")
        master.wire.feed(bytes.fromhex("68 0e 00 00 00 00 2d 01 06 00 2f 00 89 13 00 01"))
        await master.until(lambda: master.is_cut)
        assert site.plant.registers[1][20] == 7, "nothing was switched"

    run_with_server(tmp_path, work)


def test_request_flood_without_reading_ends_the_connection(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        assert master.wire is not None
        request = Asdu(TypeId.C_RD_NA_1, Cause.REQUEST, STATION, (3,))
        codec = master.session.codec
        first = master.session._outgoing.next
        master.delay_s = lambda: 3600.0  # the master reads nothing
        for number in range(first, first + 3000):
            frame = codec.encode(request)
            data = bytes((0x68, 4 + len(frame), number << 1 & 0xFF, number >> 7, 0, 0)) + frame
            master.wire._arrive(data)
        await master.rest(1)
        assert master.is_cut
        assert site.server.requests < 1500
        reconnected = Master(site)
        await reconnected.start()
        reconnected.interrogate()
        await reconnected.wait_for_responses(TypeId.C_IC_NA_1, CON, TERM)

    run_with_server(tmp_path, work)


def test_vanished_client_is_disconnected_and_missed_events_are_resent(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        await master.rest(5)
        master.is_held = True
        before = [n for item in master.inbox if 100 in item.addresses for n in item.columns[0]]
        await master.until(lambda: master.is_cut, within_s=40)
        master.cut()
        await master.rest(30)
        reconnected = Master(site)
        await reconnected.start()
        await reconnected.rest(5)
        after = [n for item in reconnected.inbox if 100 in item.addresses for n in item.columns[0]]
        assert after[0] <= before[-1] + 1
        assert after == list(range(after[0], after[0] + len(after)))

    run_with_server(tmp_path, work)


def test_connection_storm_leaks_nothing(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        for _ in range(300):
            client = Master(site, settings=Settings())
            if client.connect():
                client.session.start()
                client.flush()
                await client.rest(0.01)
                client.cut()
        await master.rest(1)
        assert len(site.server.clients) <= 1
        assert len(site.server.listener.connections) <= 1
        last = Master(site)
        await last.start()
        await last.rest(3)
        counts = [n for item in last.inbox if 100 in item.addresses for n in item.columns[0]]
        assert counts == list(range(counts[0], counts[0] + len(counts)))

    run_with_server(tmp_path, work)


@pytest.mark.parametrize(
    ("type_id", "body", "answers"),
    [
        (TypeId.C_SC_NA_1, "c80000 01 00", [(CON, True)]),  # one octet too many
        (TypeId.C_SC_NA_1, "c800", []),
        (TypeId.C_IC_NA_1, "000000 14 14 14", [(CON, True)]),
        (TypeId.M_ME_NC_1, "c80000", []),
        (200, "c80000 01", [(NO_TYPE, True)]),
    ],
)
def test_malformed_asdu_does_not_end_the_connection(
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    type_id: int,
    body: str,
    answers: list[tuple[int, bool]],
) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        master.send(Asdu(type_id, Cause.ACTIVATION, STATION, raw=bytes.fromhex(body), count=1))
        await master.rest(2)
        assert [(item.cause, item.negative) for item in master.inbox if item.type_id == type_id] == answers
        assert master.session.in_flight == 0, "acknowledged: else it would come again"
        master.interrogate()
        await master.wait_for_responses(TypeId.C_IC_NA_1, CON, TERM)
        assert not master.is_cut

    run_with_server(tmp_path, work)
    logged = [record for record in caplog.records if "cannot parse frame" in record.message]
    assert len(logged) == (type_id != 200)  # an unknown type gets a response instead
    assert all(bytes.fromhex(body).hex(" ") in record.octets for record in logged)  # type: ignore[attr-defined]  # of `extra`


def test_freeze_changes_only_the_named_counter_group(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        for count, group in (100, 1), (200, 2), (300, 3):
            site.plant.registers[1] |= {24: 0, 25: count}
            await master.rest(2)
            master.interrogate_counters(request=group, freeze=Freeze.FREEZE)
            await master.wait_for_responses(TypeId.C_CI_NA_1, CON, TERM)
        site.plant.registers[1][25] = 400
        await master.rest(2)
        for group, expected in (1, {201: 100}), (5, {200: 400, 201: 100, 202: 200}):
            master.inbox.clear()
            master.interrogate_counters(request=group)
            await master.wait_for_responses(TypeId.C_CI_NA_1, CON, TERM)
            rows = [row for asdu in master.inbox for row in zip(asdu.addresses, asdu.columns[0], strict=True)]
            assert dict(rows) == expected

    rules = [
        f"  - {{link: scada, common_address: 47, points: {{d1/energy: {{type: counter, {keys}}}}}}}\n"
        for keys in ("at: 200", "at: 201, group: 1", "at: 202, group: 2")
    ]
    run_with_server(tmp_path, work, exposed="expose:\n" + "".join(rules))
