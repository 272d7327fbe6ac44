"""Malformed, partial or missing reports: affected values lose good quality, and nothing else is lost."""

from __future__ import annotations

import asyncio
import logging

import pytest

from drivers.iec104.wire.asdu import Asdu, confirmation
from drivers.iec104.wire.terms import Cause, TypeId
from tests.drivers.iec104.driver_rig import breaker, site, voltage, wait_until_started, with_values
from tests.drivers.iec104.plant import Rig, Station, driven

pytestmark = pytest.mark.slow

GI = Cause.INTERROGATED_BY_STATION
ONE_TOO_MANY = Asdu(TypeId.M_ME_NC_1, 3, 3, raw=bytes.fromhex("150500 0000803f 00 ff"), count=1)  # 1301
CUT_SHORT = Asdu(TypeId.M_SP_NA_1, 3, 3, raw=bytes.fromhex("010000 01"), count=5, sequence=True)  # 1 to 5
PRIVATE = Asdu(200, 3, 3, raw=bytes.fromhex("150500 0102"), count=1)


def matching_logs(caplog: pytest.LogCaptureFixture, part: str) -> list[logging.LogRecord]:
    return [record for record in caplog.records if part in record.message]


@pytest.mark.parametrize(
    ("wrong", "tag", "doubted", "reason"),
    [
        (ONE_TOO_MANY, "voltage", (230.5, "uncertain/stale"), "M_ME_NC_1: found 9 octets of objects"),
        (CUT_SHORT, "breaker", (True, "uncertain/stale"), "M_SP_NA_1: found 4 octets of objects"),
        (PRIVATE, "voltage", (230.5, "uncertain/stale"), "unknown type 200"),
    ],
)
def test_undecodable_asdu_affects_only_its_own_points(
    wrong: Asdu, tag: str, doubted: object, reason: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.answers = lambda _asdu: []  # a slow station
        rig.station.peer.send(wrong, Asdu(TypeId.M_IT_NA_1, 3, 3, (4001,), ((7,), (0,))))
        await asyncio.sleep(0.5)
        assert rig.shown.points[f"rtu/{tag}"] == doubted
        assert rig.shown.points["rtu/energy"] == (7, "good"), "the next ASDU is still processed"
        assert rig.station.names() == ["C_IC_NA_1"] * 2, "everything is asked for again"
        rig.station.answers = rig.station.confirm
        rig.station.peer.send(*rig.station.confirm(rig.station.asked[-1][1]))
        await asyncio.sleep(0.5)
        assert rig.shown.points[f"rtu/{tag}"] == (doubted[0], "good")  # type: ignore[index]  # a pair
        assert rig.driver.counts(0).errors
        assert rig.driver.report(0).losses[0].startswith(f"unreadable frame: {reason}")
        assert len(rig.station.network.wires) == 1
        await asyncio.sleep(15)
        assert rig.station.peer.session.in_flight == 0, "it is acknowledged"

    driven(site(), script, station=with_values)
    (record,) = matching_logs(caplog, "cannot parse frame")
    assert record.reason.startswith(reason)  # type: ignore[attr-defined]  # of `extra`, as below
    assert wrong.raw is not None
    assert wrong.raw.hex(" ") in record.octets  # type: ignore[attr-defined]  # of `extra`


def test_reinterrogation_happens_at_most_every_ten_minutes(caplog: pytest.LogCaptureFixture) -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        for _ in range(1200):
            rig.station.peer.send(ONE_TOO_MANY)
            await asyncio.sleep(1)
        assert [at // 600_000 for at, _ in rig.station.asked] == [0, 0, 1]
        assert rig.shown.points["rtu/voltage"] == (230.5, "uncertain/stale")
        await asyncio.sleep(605)
        assert rig.shown.points["rtu/voltage"] == (230.5, "good")

    driven(site(), script, station=with_values)
    assert len(matching_logs(caplog, "cannot parse frame")) <= 30


def test_undecodable_asdu_does_not_confirm_a_command() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.answers = lambda asdu: [Asdu(asdu.type_id, 7, 3, raw=b"\1\0\0\1\1", count=1)]
        result = await rig.command("breaker", True, within_s=5)
        assert result.outcome.value == "unknown"

    driven(site().replace("type: single", "type: single, write: {}"), script, station=with_values)


def test_point_missing_from_interrogation_is_bad(caplog: pytest.LogCaptureFixture) -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.values = [breaker(on=True, cause=GI)]
        rig.station.peer.send(Asdu(TypeId.M_EI_NA_1, Cause.INITIALIZED, 3, (0,), ((0,),)))
        await asyncio.sleep(1)
        assert rig.shown.points["rtu/voltage"] == (None, "bad/no-such-address")
        assert rig.shown.points["rtu/breaker"] == (True, "good")
        rig.station.network.wire.reset()
        await asyncio.sleep(5)
        assert rig.shown.points["rtu/voltage"] == (None, "bad/no-such-address"), "nor after a reconnect"
        rig.station.peer.send(voltage(5.0))
        await asyncio.sleep(3601)
        assert rig.shown.points["rtu/voltage"] == (5.0, "good"), "it is there, and in no interrogation"

    driven(site(), script, station=with_values)
    (record,) = matching_logs(caplog, "no longer reports these points")
    assert record.tags == "voltage (1301)"  # type: ignore[attr-defined]  # of `extra`


def without_an_end(asdu: Asdu) -> list[Asdu]:
    return [confirmation(asdu), breaker(on=True, cause=GI)]


def reject_at_termination(asdu: Asdu) -> list[Asdu]:
    end = confirmation(asdu, cause=Cause.ACTIVATION_TERMINATION, negative=True)
    return [confirmation(asdu), breaker(on=True, cause=GI), end]


def with_something_else(asdu: Asdu) -> list[Asdu]:
    """Respond with an undecodable ASDU, which might have been the voltage."""
    broken = Asdu(TypeId.M_ME_NC_1, GI, 3, raw=b"\1", count=1)
    return [confirmation(asdu), broken, confirmation(asdu, cause=Cause.ACTIVATION_TERMINATION)]


def with_an_event(asdu: Asdu) -> list[Asdu]:
    """Report the voltage as an event only, because it changed meanwhile."""
    return [confirmation(asdu), voltage(230.5), confirmation(asdu, cause=Cause.ACTIVATION_TERMINATION)]


def reject_activation(asdu: Asdu) -> list[Asdu]:
    return [confirmation(asdu, negative=True)]


@pytest.mark.parametrize(
    "answer", [without_an_end, reject_at_termination, with_something_else, with_an_event, reject_activation]
)
def test_incomplete_interrogation_does_not_mark_points_missing(answer: object) -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.answers = lambda asdu: answer(asdu) if asdu.type_id == TypeId.C_IC_NA_1 else []  # type: ignore[operator]  # by name
        await asyncio.sleep(3700)
        assert len(rig.station.asked) > 1
        assert rig.shown.points["rtu/voltage"] == (230.5, "good")

    driven(site(), script, station=with_values)


def test_missing_points_are_tracked_per_group() -> None:
    station = Station()
    members = {22: [breaker(on=True, cause=22)], 25: [voltage(230.5, cause=25)]}

    def respond(asdu: Asdu) -> list[Asdu]:
        end = confirmation(asdu, cause=Cause.ACTIVATION_TERMINATION)
        return [confirmation(asdu), *members[asdu.column("qoi")[0]], end]

    station.answers = respond

    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        await asyncio.sleep(3601)
        assert rig.shown.points == {"rtu/breaker": (True, "good"), "rtu/voltage": (230.5, "good")}
        members[25] = []
        await asyncio.sleep(3601)
        assert rig.shown.points["rtu/breaker"] == (True, "good")
        assert rig.shown.points["rtu/voltage"] == (None, "bad/no-such-address")

    driven(site(device="interrogation: {groups: [2, 5]}"), script, station=lambda: station)


def test_never_reported_point_is_not_marked_lost_after_reconnect() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.network.wire.reset()
        await asyncio.sleep(5)
        assert rig.shown.points == {
            "rtu/breaker": (True, "good"),
            "rtu/voltage": (230.5, "good"),
            "rtu/energy": (None, "bad/not-yet-read"),
        }
        assert rig.driver.points_read == 4, "two values, twice"

    driven(site(), script, station=with_values)


def test_unmapped_objects_are_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)

    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        for _ in range(3):
            many = Asdu(TypeId.M_SP_NA_1, 3, 3, (99, 7, 1, 8), ((1, 1, 1, 1),))
            rig.station.peer.send(many, Asdu(TypeId.M_ME_NB_1, 3, 3, (2000,), ((1,), (0,))))
            await asyncio.sleep(100)
        assert rig.shown.points["rtu/breaker"] == (True, "good"), "the one mapped object is accepted"

    driven(site(), script)
    (record,) = matching_logs(caplog, "points that are not mapped to a tag")
    assert record.addresses == "7-8, 99, 2000"  # type: ignore[attr-defined]  # of `extra`


OTHER = "  other: {link: line, common_address: 4, tags: {a: {at: 1, type: single}}}\n"


def test_unresponsive_station_among_several_turns_all_its_points_bad() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.answers = lambda asdu: (
            [confirmation(asdu), confirmation(asdu, cause=Cause.ACTIVATION_TERMINATION)]
            if asdu.common_address == 4
            else []
        )
        await asyncio.sleep(3700)
        assert {rig.shown.points[f"rtu/{tag}"] for tag in ("breaker", "voltage")} == {(None, "bad/comm-lost")}
        assert len(rig.station.network.wires) == 1
        rig.station.answers = rig.station.confirm
        await asyncio.sleep(70)
        assert rig.shown.points["rtu/voltage"] == (230.5, "good")

    driven(site() + OTHER, script, station=with_values)


def test_unresponsive_connection_is_replaced_once() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        first = rig.station.network.wire
        respond, rig.station.answers = rig.station.answers, lambda _asdu: []  # test frames are confirmed
        await asyncio.sleep(3600 + 120)
        assert len(rig.station.network.wires) == 2
        assert not first.is_open
        assert set(rig.shown.points.values()) == {(None, "bad/comm-lost")}
        await asyncio.sleep(3600)
        assert len(rig.station.network.wires) == 2, "a new one did not help"
        rig.station.answers = respond
        await asyncio.sleep(70)
        assert rig.shown.points["rtu/voltage"] == (230.5, "good")

    driven(site(), script, station=with_values)


def test_unknown_common_address_turns_all_points_bad() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.answers = lambda asdu: [
            confirmation(asdu, negative=True, cause=Cause.UNKNOWN_COMMON_ADDRESS)
        ]
        await asyncio.sleep(3601)
        assert set(rig.shown.points.values()) == {(None, "bad/no-such-address")}

    driven(site(), script, station=with_values)


def test_idle_close_keeps_quality_good_while_reconnects_succeed() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        for _ in range(5):
            await asyncio.sleep(15)
            rig.station.network.wire.close_by_peer()
        await asyncio.sleep(1)
        assert len(rig.station.network.wires) == 6
        assert not [text for _tag, _value, text in rig.shown.history if text != "good"]
        rig.station.network.is_listening = False
        await asyncio.sleep(15)
        rig.station.network.wire.close_by_peer()
        await asyncio.sleep(2.5)
        assert set(rig.shown.points.values()) == {(None, "bad/comm-lost")}

    driven(site(), script, station=with_values)


def test_stall_during_interrogation_soon_turns_all_points_bad() -> None:
    async def script(rig: Rig) -> None:
        def half(asdu: Asdu) -> list[Asdu]:
            asyncio.get_running_loop().call_later(0.1, setattr, rig.station.network.wire, "is_stalled", True)
            return [confirmation(asdu), breaker(on=True, cause=GI)]

        rig.station.answers = half
        await asyncio.sleep(1)
        assert rig.shown.points == {"rtu/breaker": (True, "good")}
        rig.station.network.is_listening = False
        await asyncio.sleep(21)  # 5 s and t1
        assert set(rig.shown.points.values()) == {(None, "bad/comm-lost")}

    driven(site(), script)


def test_station_that_confirms_the_start_and_closes_is_reconnected_with_the_backoff() -> None:
    async def script(rig: Rig) -> None:
        def close(_asdu: Asdu) -> list[Asdu]:
            asyncio.get_running_loop().call_later(0.02, rig.station.network.wire.close_by_peer)
            return []

        rig.station.answers = close
        await asyncio.sleep(0.4)
        assert len(rig.station.network.wires) == 1
        await asyncio.sleep(20)
        assert len(rig.station.network.wires) <= 10  # 1 s, doubling up to 5 s, each shortened by up to half
        assert set(rig.shown.points.values()) == {(None, "bad/comm-lost")}

    driven(site(), script, station=with_values)
