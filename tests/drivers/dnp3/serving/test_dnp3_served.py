"""The outstation through the whole gateway: reads, controls and events."""

from __future__ import annotations

from pathlib import Path

import pytest

from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.controls import analog_output, crob
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.link import Deframer, Frame
from drivers.dnp3.wire.master import Acknowledgement
from drivers.dnp3.wire.terms import (
    SELF_ADDRESS,
    Broadcast,
    Function,
    Indications,
    Operation,
    Status,
    TripClose,
)
from drivers.dnp3.wire.transport import FIR
from tests.drivers.dnp3.outstation_rig import frame, is_consecutive, run_with_server, without_duplicates
from tests.drivers.dnp3.outstation_site import ControlCentre, OutstationSite
from tests.support.virtual_time import now_ns, run

pytestmark = pytest.mark.slow


def test_master_receives_every_change_in_order_after_startup(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        await centre.rest(20)
        counts = centre.events_of(22, 0)
        assert counts == list(range(counts[0], counts[0] + len(counts)))
        assert len(counts) > 20
        assert not centre.events_of(32, 0), "without a class it has no events"
        centre.received_values.clear()
        response = await centre.request(requests.integrity())
        static = {
            (point.group, point.index): point.fields for point in centre.received_values if not point.is_event
        }
        assert set(static) == {(20, 0), (20, 7), (30, 0), (10, 1), (40, 2), (40, 3)}
        assert static[30, 0] == (1, 2 * static[20, 0][1] % 65536), "both of one scan"
        assert response.indications == Indications(0)

    run_with_server(tmp_path, work)


def test_controls_become_commands_and_return_their_status(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        plant = site.plant
        assert await centre.operate(crob(1, Operation.LATCH_ON)) == [Status.SUCCESS]
        assert plant.registers[1][20]
        assert await centre.operate(crob(1, Operation.PULSE_ON, trip_close=TripClose.TRIP), select=True) == [
            Status.SUCCESS
        ]
        assert not plant.registers[1][20]
        assert await centre.operate(analog_output(3, -12.5)) == [Status.SUCCESS]
        assert plant.registers[1][22] == 0x10000 - 125
        assert await centre.operate(analog_output(3, 101)) == [Status.OUT_OF_RANGE]
        assert await centre.operate(analog_output(2, 1)) == [Status.NO_SELECT]
        assert await centre.operate(analog_output(2, 1), select=True) == [Status.SUCCESS]
        assert plant.registers[1][21] == 1
        assert await centre.operate(analog_output(9, 1)) == [Status.NOT_SUPPORTED]
        assert await centre.operate(crob(1, Operation.PULSE_ON)) == [Status.NOT_SUPPORTED]

    run_with_server(tmp_path, work)


@pytest.mark.parametrize(("size", "count"), [(300, 23), (2048, 157)])
def test_controls_whose_echo_does_not_fit_are_rejected(tmp_path: Path, size: int, count: int) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        before = site.plant.registers[1][20]
        fields = [column * count for column in crob(1, Operation.LATCH_ON).columns]
        many = codec.indexed_objects(12, 1, [*[1] * (count - 1), 300], *fields)
        response = await centre.request(requests.direct_operate(many))
        assert response.rejection == Indications.PARAMETER_ERROR
        assert site.plant.registers[1][20] == before
        assert await centre.operate(crob(1, Operation.LATCH_ON)) == [Status.SUCCESS]

    run_with_server(tmp_path, work, f"fragment: {size}")


# --- nothing is lost ----------------------------------------------------------------------------------------


def test_unconfirmed_events_are_resent_after_reconnect(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        for _ in range(5):
            centre.is_held = True  # half-open: it neither receives nor sends
            await centre.rest(7)
            before = centre.wire
            centre.channel.lost(now_ns())
            assert centre.connect()
            await centre.request(requests.enable_unsolicited())
            await centre.rest(3)
            assert before is not None
            assert not before.is_open, "the older connection is closed"
        counts = centre.events_of(22, 0)
        assert is_consecutive(sorted(set(counts)))
        assert len(counts) - len(set(counts)) <= 5, "only events in flight at the disconnect repeat"
        assert counts[-1] > site.plant.counts[1] - 3

    run_with_server(tmp_path, work)


@pytest.mark.integration
def test_master_receives_backlog_after_an_hour_offline(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        centre.cut()
        await centre.rest(3600)
        await centre.start()
        await centre.until(lambda: centre.events_of(22, 0)[-1] > site.plant.counts[1] - 3)
        assert is_consecutive(without_duplicates(centre.events_of(22, 0)))
        assert len(centre.events_of(22, 0)) > 360

    run_with_server(tmp_path, work, scan="10s")


@pytest.mark.integration
def test_master_that_connects_for_one_poll_gets_its_events(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        for _ in range(3):
            centre.cut()
            await centre.rest(600)
            assert centre.connect()
            centre.received_values.clear()
            await centre.request(requests.integrity())
            counts = centre.events_of(22, 0)
            assert is_consecutive(counts)
            assert counts[-1] > site.plant.counts[1] - 3

    run_with_server(tmp_path, work, scan="5s")


def test_unpolled_class_does_not_block_other_classes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("drivers.dnp3.serving.peer.WINDOW", 50)

    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        await centre.request(requests.disable_unsolicited())
        centre.received_values.clear()
        for _ in range(12):
            await centre.rest(10)
            site.plant.registers[1][20] ^= 1
            await centre.rest(2)
            response = await centre.request(requests.events(1))
            assert response.indications == Indications.CLASS_3_EVENTS
        assert len(centre.events_of(11, 1)) == 12
        assert not centre.events_of(22, 0)
        response = await centre.request(requests.events(3))
        assert response.indications == Indications.CLASS_3_EVENTS, "there are more than fit in memory"
        while (await centre.request(requests.events(3))).indications:
            pass
        assert is_consecutive(centre.events_of(22, 0))
        assert len(centre.events_of(22, 0)) > 12 * 10

    run_with_server(tmp_path, work)


def test_each_master_receives_all_events(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        other = ControlCentre(site, "10.2.0.5", local=2)
        disallowed = ControlCentre(site, "10.3.0.5", local=2)
        await other.start()
        assert disallowed.connect()
        disallowed.session.submit(requests.integrity(), token=None)
        disallowed.flush()
        centre.cut()
        await other.rest(10)
        await centre.start()
        await centre.rest(10)
        await other.rest(1)
        assert is_consecutive(without_duplicates(centre.events_of(22, 0)))
        assert is_consecutive(other.events_of(22, 0))
        assert set(centre.events_of(22, 0)) <= {*other.events_of(22, 0), centre.events_of(22, 0)[-1]}
        assert not disallowed.events, "not from there"
        assert site.outstation.exceptions["unknown address"]

    run_with_server(tmp_path, work, outstation="masters: {main: 1, backup: {remote: 2, allow: 10.2.0.0/16}}")


def test_unconfirmed_unsolicited_response_is_retried_with_pauses(tmp_path: Path) -> None:
    async def work(site: OutstationSite, _centre: ControlCentre) -> None:
        centre = ControlCentre(site, acknowledgement=Acknowledgement.BY_OWNER, acknowledge_s=600)
        await centre.start_without_confirming()
        centre.octets = b""
        await centre.rest(60)
        frames: list[Frame] = []
        Deframer().feed(centre.octets, frames)
        sent = [link_frame.data[1:] for link_frame in frames if link_frame.data and link_frame.data[0] & FIR]
        assert {fragments.decode(octets).function for octets in sent} == {Function.UNSOLICITED_RESPONSE}
        assert 12 <= len(sent) <= 18, "three times in three seconds, then ten seconds nothing"
        assert max(map(sent.count, sent)) == 3, "octet for octet the same"
        assert site.outstation.exceptions["events not confirmed in time"] >= 4

    run_with_server(tmp_path, work, outstation="confirm: 1s, retries: 2, pause: 10s")


@pytest.mark.integration
def test_events_in_memory_survive_expiry_on_disk(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        centre.cut()
        await centre.rest(1200)
        assert centre.connect()
        assert not (await centre.request(requests.events())).indications & Indications.EVENTS_LOST
        assert is_consecutive(without_duplicates(centre.events_of(22, 0)))

    run_with_server(tmp_path, work, outstation="buffer: {keep: 3m}", scan="10s")


@pytest.mark.integration
def test_events_expired_on_disk_set_events_lost(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in ("peer", "reporting"):  # events in memory would survive expiry on disk
        monkeypatch.setattr(f"drivers.dnp3.serving.{module}.WINDOW", 50)

    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        centre.cut()
        await centre.rest(1200)
        assert centre.connect()
        response = await centre.request(requests.disable_unsolicited())
        assert response.indications & Indications.EVENTS_LOST
        while (await centre.request(requests.events())).indications:
            pass
        counts = without_duplicates(centre.events_of(22, 0))
        assert not is_consecutive(counts)
        assert counts == sorted(set(counts))
        assert counts[-1] > site.plant.counts[1] - 3

    run_with_server(tmp_path, work, outstation="buffer: {keep: 3m}", scan="10s")


# --- misbehaving masters ---


def test_two_masters_with_one_address(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        other = ControlCentre(site, "10.0.0.6")
        await other.start()
        assert centre.is_cut, "the newer one takes its place"
        await other.rest(5)
        assert site.outstation.exceptions["two masters with one address"] == 1
        for _ in range(20):
            centre.cut()
            assert centre.connect()
            await centre.request(requests.events(1))
            other.cut()
            assert other.connect()
            await other.request(requests.events(1))
        assert site.outstation.exceptions["two masters with one address"] > 20
        assert caplog.text.count("a second master with the same address") == 1, "logged once"
        await other.rest(5)
        together = centre.events_of(22, 0) + other.events_of(22, 0)
        assert is_consecutive(sorted(set(together)))

    run_with_server(tmp_path, work)


def test_master_that_waits_for_outstation_to_send_is_identified(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        other = ControlCentre(site, local=2)
        assert other.connect()
        await other.until(lambda: other.session.counters.unsolicited)  # the outstation announces its restart
        centre.is_held = True
        reconnected = ControlCentre(site)
        assert reconnected.connect()
        await reconnected.until(lambda: reconnected.session.counters.unsolicited)

    run_with_server(tmp_path, work, outstation="masters: {main: 1, backup: 2}")


def test_idle_connections_do_not_disturb_the_master(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        probes = [ControlCentre(site, "10.0.0.9", local=77) for _ in range(3)]
        for probe in probes:
            assert probe.connect()
        await centre.rest(5)
        assert not centre.is_cut
        assert all(len(probe.octets) == 10 for probe in probes), (
            "they only get a request to identify themselves"
        )
        assert is_consecutive(centre.events_of(22, 0))

    run_with_server(tmp_path, work)


def test_broadcasts_are_executed_and_self_address_is_answered(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        await centre.request(requests.disable_unsolicited())
        on = Fragment(Function.DIRECT_OPERATE_NO_ACK, 3, codec.encode([crob(1, Operation.LATCH_ON)]))
        centre.octets = b""
        centre.send_raw(frame(on, to=Broadcast.NO_CONFIRM))
        await centre.rest(1)
        assert site.plant.registers[1][20] == 1
        assert not centre.octets
        assert (await centre.request(requests.events(1))).indications & Indications.BROADCAST
        centre.octets = b""
        centre.send_raw(frame(Fragment(Function.DELAY_MEASURE, 7), to=SELF_ADDRESS))
        await centre.rest(1)
        assert fragments.decode(centre.octets[11:-2]).sequence == 7

    run_with_server(tmp_path, work, outstation="self_address: true")


def test_request_flood_without_reading_responses_is_bounded(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        assert centre.wire is not None
        centre.wire.is_stalled = True
        (master,) = site.outstation.masters.values()
        for number in range(1000):
            centre.send_raw(
                frame(
                    Fragment(Function.READ, number % 16, codec.encode(requests.integrity().objects)), number
                )
            )
            if not number % 100:
                await centre.rest(0.01)
        await centre.rest(1)
        assert centre.wire.get_write_buffer_size() < 1 << 20
        assert len(master.session._out) <= 32

    run_with_server(tmp_path, work)


@pytest.mark.parametrize(
    ("function", "octets", "refusal"),
    [
        (Function.READ, "1e 63 06", Indications.OBJECT_UNKNOWN),  # g30v99
        (Function.READ, "63 01 06", Indications.OBJECT_UNKNOWN),  # g99v1
        (Function.READ, "1e 00 00 64 c8", Indications.PARAMETER_ERROR),  # none of these points exists
        (Function.READ, "1e 00 00 05", Indications.PARAMETER_ERROR),  # truncated
        # the stop index is below the start index
        (Function.READ, "1e 00 00 05 01", Indications.PARAMETER_ERROR),
        (Function.READ, "14 03 06", Indications.OBJECT_UNKNOWN),  # deltas
        # deadbands are set in the configuration
        (Function.WRITE, "22 01 17 01 00 05 00", Indications.OBJECT_UNKNOWN),
        (
            Function.WRITE,
            "32 01 07 01 00 00 00 00 00 01",
            Indications.PARAMETER_ERROR,
        ),  # masters may not set the gateway's clock
        (Function.COLD_RESTART, "", Indications.NO_FUNCTION),
        (Function.FREEZE_CLEAR, "14 00 06", Indications.NO_FUNCTION),  # counters belong to the devices
        (Function.FREEZE, "1e 00 06", Indications.OBJECT_UNKNOWN),
        (Function.ASSIGN_CLASS, "3c 02 06 1e 00 06", Indications.NO_FUNCTION),
        (Function.OPEN_FILE, "", Indications.NO_FUNCTION),
    ],
)
def test_invalid_or_forbidden_request_is_rejected(
    tmp_path: Path, function: Function, octets: str, refusal: Indications
) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        await centre.request(requests.disable_unsolicited())
        centre.octets = b""
        centre.send_raw(frame(Fragment(function, 9, bytes.fromhex(octets))))
        await centre.rest(0.5)
        response = fragments.decode(centre.octets[11:-2])
        assert (response.sequence, response.indications & 0x700) == (9, refusal)
        await centre.request(requests.integrity())

    run_with_server(tmp_path, work)


# --- selections ---------------------------------------------------------------------------------------------


def test_selection_expires_and_operate_must_match_it(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        on, off = (
            codec.encode([crob(1, operation)]) for operation in (Operation.LATCH_ON, Operation.LATCH_OFF)
        )

        async def operate(select: bytes, operate: bytes, sequence: int, wait_s: float = 0.5) -> int:
            centre.send_raw(frame(Fragment(Function.SELECT, 3, select)))
            await centre.rest(wait_s)
            centre.octets = b""
            centre.send_raw(frame(Fragment(Function.OPERATE, sequence, operate)))
            await centre.rest(0.5)
            return fragments.decode(centre.octets[11:-2]).objects[-1]

        await centre.request(requests.disable_unsolicited())
        before = site.plant.registers[1][20]
        assert await operate(on, off, 4) == Status.NO_SELECT
        assert await operate(on, on, 5) == Status.NO_SELECT
        assert await operate(on, on, 4, 3.0) == Status.TIMEOUT
        assert site.plant.registers[1][20] == before
        assert await operate(on, on, 4) == Status.SUCCESS
        assert site.plant.registers[1][20] == 1
        site.plant.registers[1][20] = 0
        centre.octets = b""
        centre.send_raw(frame(Fragment(Function.OPERATE, 4, on)))  # as if the response was lost
        await centre.rest(0.5)
        assert fragments.decode(centre.octets[11:-2]).objects[-1] == Status.SUCCESS
        assert site.plant.registers[1][20] == 0, "answered, and not done again"

    run_with_server(tmp_path, work, outstation="select_timeout: 2s")


def test_a_scan_that_exceeds_the_free_buffer_arrives_completely(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in ("peer", "reporting"):
        monkeypatch.setattr(f"drivers.dnp3.serving.{module}.WINDOW", 1)
    exposed = 'expose: [{link: scada, points: {d1/count: {at: "ctr:0"}, d1/double: {at: "ctr:1"}}}]\n'
    site = OutstationSite(tmp_path, exposed=exposed)

    async def poll(times: int) -> ControlCentre:
        async with site.serving():
            centre = ControlCentre(site)
            await centre.rest(10)
            assert centre.connect()
            await centre.request(requests.disable_unsolicited())
            for _ in range(times):
                await centre.request(requests.events())
            await centre.rest(5)
            return centre

    before, after = run(poll(5)), run(poll(20))
    assert len(before.events_of(22, 0)) > len(before.events_of(22, 1)), "restarted in the middle of a scan"
    counts, doubles = (
        without_duplicates(before.events_of(22, index) + after.events_of(22, index))[:8] for index in (0, 1)
    )
    assert counts == list(range(counts[0], counts[0] + 8))
    assert doubles == [2 * count for count in counts]
