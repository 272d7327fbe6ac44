"""The outstation through the whole gateway: time, restarts, freezes, deadbands, classes and files."""

from __future__ import annotations

from itertools import pairwise
from pathlib import Path

import pytest

from drivers.dnp3.wire import files, requests
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.events import Received
from drivers.dnp3.wire.file_transfer import Download, information
from drivers.dnp3.wire.files import FileStatus
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.link import Deframer, Frame
from drivers.dnp3.wire.master import Request
from drivers.dnp3.wire.terms import (
    Function,
    Indications,
)
from tests.drivers.dnp3.outstation_rig import (
    frame,
    freeze_at,
    is_consecutive,
    run_with_server,
    without_duplicates,
)
from tests.drivers.dnp3.outstation_site import ControlCentre, OutstationSite
from tests.support.virtual_time import now_ns, run

pytestmark = pytest.mark.slow


def test_outstation_requests_time_and_uses_it_for_events(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("drivers.dnp3.serving.peer.TIME_VALID_NS", 60 * 10**9)

    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        site.clock.synchronised = False
        await centre.rest(3)
        response = await centre.request(requests.events())
        assert response.indications == Indications.NEED_TIME
        true_ms = site.clock.wall_ns() // 1_000_000 + 86_400_000
        wall_ns = site.clock.wall_ns()
        await centre.request(requests.record_time())
        assert not (await centre.request(requests.write_recorded_time(true_ms))).rejection
        assert not (await centre.request(requests.events())).indications & Indications.NEED_TIME
        centre.received_values.clear()
        await centre.rest(5)
        times = [point.time_ms for point in centre.received_values if point.index == 0]
        assert times
        assert all(time_ms is not None and true_ms <= time_ms < true_ms + 6000 for time_ms in times)
        assert site.clock.wall_ns() - wall_ns < 10e9, "the gateway's clock was not set"
        await centre.rest(70)
        assert (await centre.request(requests.events())).indications & Indications.NEED_TIME

    run_with_server(tmp_path, work, outstation="clock: accept")


def test_binary_events_indicate_an_unsynchronised_clock(tmp_path: Path) -> None:
    exposed = """\
expose:
  - {link: scada, points: {d1/count: {at: "ctr:0"}, d1/flag: {at: "bi:1"}}}
"""

    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        for is_good in (True, False):
            site.clock.synchronised = is_good
            await centre.rest(3)
            before = len(centre.events)
            site.plant.registers[1][20] ^= 1
            await centre.rest(3)
            reports = [event for event in centre.events[before:] if isinstance(event, Received)]
            (binary_events,) = [
                header for report in reports for header in report.objects if header.group == 2
            ]
            if is_good:
                assert (binary_events.variation, binary_events.common) == (2, None)
            else:
                assert binary_events.common is not None
                assert (binary_events.variation, binary_events.common.synchronized) == (3, False)
            (time_ms,) = binary_events.times_ms() or ()
            assert 0 <= site.clock.wall_ns() // 1_000_000 - time_ms < 4000

    run_with_server(tmp_path, work, exposed=exposed)


def test_frames_are_decoded_as_text(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        frames = site.outstation.frames
        frames.watch(now_ns(), 10**10)
        await centre.request(requests.integrity())
        texts = [entry.text for entry in frames.read(0)[0]]
        assert any("READ" in text and "class 0" in text for text in texts)
        assert any("RESPONSE" in text and "counter 0" in text for text in texts)

    run_with_server(tmp_path, work)


def test_a_restart_loses_nothing(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        response = await centre.request(requests.cold_restart())
        assert [(header.group, header.columns) for header in response.objects] == [(52, ((1000,),))]
        await centre.rest(5)
        indications = (await centre.request(requests.events())).indications
        assert indications & Indications.DEVICE_RESTART
        await centre.request(requests.clear_restart())
        await centre.request(requests.enable_unsolicited())
        await centre.rest(5)
        assert is_consecutive(centre.events_of(22, 0))

    run_with_server(tmp_path, work, outstation="restart: accept")


def test_counters_are_frozen(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        before = site.plant.counts[1]
        assert not (await centre.request(requests.freeze())).rejection
        await centre.rest(10)
        centre.received_values.clear()
        await centre.request(requests.read(codec.all_points(21)))
        frozen = {point.index: point.fields[1] for point in centre.received_values if point.group == 21}
        assert set(frozen) == {0, 7}
        assert before <= frozen[0] <= before + 1
        assert site.plant.counts[1] > before + 5

    run_with_server(tmp_path, work)


def test_no_ack_request_is_executed_before_the_next_read(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        await centre.request(requests.disable_unsolicited())
        centre.octets = b""
        freeze = Fragment(Function.FREEZE_NO_ACK, 8, codec.encode([codec.all_points(20)]))
        read = Fragment(Function.READ, 9, codec.encode([codec.all_points(21)]))
        centre.send_raw(frame(freeze) + frame(read, 1))
        await centre.rest(0.5)
        received: list[Frame] = []
        Deframer().feed(centre.octets, received)
        response = fragments.decode(received[0].data[1:])
        frozen = codec.decode(response.objects, Function.RESPONSE)
        assert ([header.group for header in frozen], response.indications) == ([21, 21], Indications(0))

    run_with_server(tmp_path, work)


@pytest.mark.integration
def test_counters_are_frozen_at_the_requested_time(tmp_path: Path) -> None:
    """Times and intervals as CODESYS documents them for its master (`FreezeTimeDateField`)."""

    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        clock = site.clock
        second = 1_000_000_000

        async def ask(at_ns: int, every_s: int = 0, *points: codec.Objects) -> Indications:
            return (await centre.request(freeze_at(at_ns // 1_000_000, every_s * 1000, *points))).rejection

        async def frozen() -> dict[int, float]:
            """Return the freeze time of each counter, in seconds."""
            centre.received_values.clear()
            await centre.request(requests.read(codec.all_points(21, 5)))
            return {
                point.index: point.time_ms / 1000
                for point in centre.received_values
                if point.group == 21 and point.time_ms
            }

        assert await ask(clock.wall_ns() - 5 * second) == Indications.PARAMETER_ERROR, "it has passed"
        assert await ask(0, 60, codec.span(20, 3, 4)) == Indications.PARAMETER_ERROR, "no such counters"
        assert await ask(0, 60, codec.all_points(30)) == Indications.OBJECT_UNKNOWN
        assert not await frozen()
        due_ns = clock.wall_ns() // second * second + 7 * second
        assert not await ask(due_ns, 0, codec.span(20, 0, 0))
        assert not await ask(0, 60, codec.span(20, 7, 7))
        await centre.rest(6)
        assert 0 not in await frozen()
        await centre.rest(2)
        assert (await frozen())[0] == pytest.approx(due_ns / 1e9, abs=0.01)
        await centre.rest(150)
        freeze_times = await frozen()
        assert freeze_times[0] == pytest.approx(due_ns / 1e9, abs=0.01), "once"
        assert freeze_times[7] % 60 == pytest.approx(0, abs=0.01), "on the minute, counted from the hour"
        assert clock.wall_ns() / 1e9 - freeze_times[7] < 60, "again and again"
        assert not await ask(((1 << 48) - 1) * 1_000_000, 0, codec.all_points(20))  # all ones: cancel
        await centre.rest(120)
        assert await frozen() == freeze_times
        assert not await ask(0), "at once"
        await centre.rest(0.1)
        assert min((await frozen()).values()) > freeze_times[7] + 60

    run_with_server(tmp_path, work)


def test_each_freeze_is_an_event_for_every_master(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in ("peer", "reporting"):
        monkeypatch.setattr(f"drivers.dnp3.serving.{module}.WINDOW", 5)
    exposed = """\
expose:
  - link: scada
    points:
      d1/count: {at: "ctr:0", frozen_class: 1}
      d1/energy: {at: "ctr:7"}
"""

    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        other = ControlCentre(site, "10.0.0.6", local=2)
        await other.start()
        await centre.request(requests.disable_unsolicited())
        for _ in range(5):
            await centre.rest(2)
            assert not (await centre.request(requests.freeze())).rejection
        await centre.request(requests.read(codec.all_points(21)))
        last = centre.events_of(21, 0)[-1]
        assert (await centre.request(requests.events(1))).indications == Indications.CLASS_3_EVENTS
        frozen = centre.events_of(23, 0)
        assert len(set(frozen)) == 5
        assert frozen[-1] == last
        assert all(point.time_ms for point in centre.received_values if point.group == 23)
        assert not centre.events_of(23, 7), "it has no class for them"
        await other.until(lambda: other.events_of(23, 0) == frozen)
        for _ in range(12):
            await centre.request(requests.freeze())
        while (await centre.request(requests.events(1))).indications & Indications.CLASS_1_EVENTS:
            pass
        assert len(centre.events_of(23, 0)) == 17, "those without room in memory waited on disk"

    run_with_server(tmp_path, work, "masters: {main: 1, backup: 2}", exposed=exposed)


def test_last_event_only_and_event_deadband(tmp_path: Path) -> None:
    exposed = """\
expose:
  - link: scada
    points:
      d1/count: {at: "ai:0", events: last, event_variation: 1}
      d1/double: {at: "ai:1", event_deadband: 9, event_class: 1}
      d1/energy: {at: "ctr:0"}
"""

    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        await centre.request(requests.disable_unsolicited())
        await centre.request(requests.events())
        centre.received_values.clear()
        await centre.rest(40)
        await centre.request(requests.events())
        counts, doubles = centre.events_of(32, 0), centre.events_of(32, 1)
        assert len(counts) == 1
        assert counts[0] >= site.plant.counts[1] - 1
        assert {after - before for before, after in pairwise(doubles)} == {10}
        centre.received_values.clear()
        await centre.request(requests.read(codec.all_points(34)))
        assert [(point.index, point.fields) for point in centre.received_values] == [(0, (0.0,)), (1, (9.0,))]

    site = OutstationSite(tmp_path, exposed=exposed)

    async def main() -> None:
        async with site.serving():
            centre = ControlCentre(site)
            await centre.start()
            await work(site, centre)

    run(main())


def test_a_deadband_never_hides_a_state_that_is_sent_again(tmp_path: Path) -> None:
    """The gateway does that after a takeover, when the master has the partner's value."""
    exposed = """\
expose:
  - link: scada
    points:
      d1/double: {at: "ai:1", event_deadband: 999, event_class: 1}
      d1/count: {at: "ctr:0"}
"""

    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        await centre.rest(5)
        centre.received_values.clear()
        await centre.rest(5)
        assert centre.events_of(32, 1) == []
        for delivery in site.gateway._core.deliveries.every():
            site.gateway._core.hub.resend(delivery.stream)
        await centre.rest(5)
        assert len(centre.events_of(32, 1)) == 1

    run_with_server(tmp_path, work, exposed=exposed)


def test_a_master_sets_deadbands(tmp_path: Path) -> None:
    exposed = """\
expose:
  - link: scada
    points:
      d1/count: {at: "ctr:0"}
      d1/double: {at: "ai:1", scale: 2}
"""

    async def steps(centre: ControlCentre) -> set[float]:
        """Return the differences between successive events, ignoring those already in flight."""
        await centre.rest(5)
        centre.received_values.clear()
        await centre.rest(60)
        return {after - before for before, after in pairwise(centre.events_of(32, 1))}

    async def write(centre: ControlCentre, *columns: codec.Objects) -> Indications:
        return (await centre.request(requests.write_deadbands(*columns))).rejection

    async def work(_site: OutstationSite, centre: ControlCentre) -> None:
        assert await steps(centre) == {1}
        assert not await write(centre, codec.indexed_objects(34, 3, [1], [4.5]))
        assert await steps(centre) == {5}
        unknown_point = codec.indexed_objects(34, 1, [1, 2], [9, 9])
        assert await write(centre, unknown_point) == Indications.PARAMETER_ERROR, "there is no point 2"
        for invalid in (-1.0, float("nan"), float("inf")):
            assert (
                await write(centre, codec.indexed_objects(34, 3, [1], [invalid]))
                == Indications.PARAMETER_ERROR
            )
        await centre.request(requests.read(codec.all_points(34)))
        assert [point.fields for point in centre.received_values if point.group == 34] == [(4.5,)]
        assert not await write(centre, codec.indexed_objects(34, 2, [1], [0]))
        assert await steps(centre) == {1}

    run_with_server(tmp_path, work, "deadbands: accept", exposed=exposed)


def test_a_master_assigns_classes_to_its_own_events(tmp_path: Path) -> None:
    counters, first = codec.all_points(20), codec.span(20, 0, 0)

    async def heard(centre: ControlCentre, number: int) -> list[int]:
        """Wait, then return the first counter's events in this class."""
        await centre.rest(10)
        centre.received_values.clear()
        await centre.request(requests.events(number))
        return centre.events_of(22, 0)

    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        async def assign(number: int, *points: codec.Objects) -> Indications:
            return (await centre.request(requests.assign_class(number, points))).rejection

        other = ControlCentre(site, "10.0.0.6", local=2)
        await other.start()
        await centre.request(requests.disable_unsolicited())
        before = await heard(centre, 3)
        assert not await assign(1, first)
        before += await heard(centre, 3)  # events from just before the assignment
        after = await heard(centre, 1)
        assert len(after) > 15
        assert is_consecutive(before[-1:] + after)
        assert not await heard(centre, 3)
        assert not await assign(0, counters)
        await heard(centre, 1)  # events from just before the assignment
        for number in (1, 2, 3):
            assert not await heard(centre, number)
        for invalid in (codec.all_points(30), codec.span(20, 0, 1), codec.all_points(3)):
            assert await assign(2, first, invalid) == Indications.PARAMETER_ERROR
        assert not await heard(centre, 2), "nothing of a request that is refused is taken"
        assert not await assign(3, first)
        assert is_consecutive(await heard(centre, 3))
        assert is_consecutive(without_duplicates(other.events_of(22, 0))), (
            "the other master still receives its events"
        )
        assert other.events_of(22, 0)[-1] > site.plant.counts[1] - 3

    run_with_server(tmp_path, work, "classes: accept, masters: {main: 1, backup: 2}")


def test_files_can_be_downloaded(tmp_path: Path) -> None:
    record = tmp_path / "last.dat"
    record.write_bytes(bytes(range(256)) * 20)
    exposed = f"""\
expose:
  - link: scada
    files: {{last.dat: {record}, gone.dat: /nowhere}}
    points: {{d1/count: {{at: "ctr:0"}}}}
"""

    async def fetch(centre: ControlCentre, name: str) -> Download:
        download = Download(name)
        request: Request | None = download.start()
        while request is not None:
            request = download.handle_response(await centre.request(request))
        return download

    async def work(_site: OutstationSite, centre: ControlCentre) -> None:
        result = await fetch(centre, "last.dat")
        assert (result.status, result.data) == (FileStatus.SUCCESS, record.read_bytes())
        for name in ("gone.dat", "other", "/etc/passwd"):
            assert (await fetch(centre, name)).status is FileStatus.FILE_NOT_FOUND
        (entry,) = files.entries((await fetch(centre, "/")).data)
        assert (entry.name, entry.size) == ("last.dat", 256 * 20)
        assert "last.dat" in str(await centre.request(information("last.dat")))

    run_with_server(tmp_path, work, exposed=exposed)


def test_unrelated_reload_keeps_the_connection(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        path = site.config / "gateway.yaml"
        path.write_text(path.read_text().replace("keep: 1h", "keep: 2h"))
        await site.gateway._reloader._run()
        await centre.rest(5)
        assert not centre.is_cut
        path.write_text(path.read_text().replace('d1/energy: {at: "ctr:7"', 'd1/energy: {at: "ctr:8"'))
        await site.gateway._reloader._run()
        await centre.until(lambda: centre.is_cut)
        centre.cut()
        await centre.start()
        await centre.rest(5)
        assert is_consecutive(sorted(set(centre.events_of(22, 0))))
        assert centre.events_of(20, 8)

    run_with_server(tmp_path, work)
