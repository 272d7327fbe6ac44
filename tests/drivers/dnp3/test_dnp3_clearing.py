"""FREEZE_CLEAR resets the counter value reported to masters, but not the device's own counter."""

from __future__ import annotations

from itertools import pairwise
from pathlib import Path

import pytest

from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.terms import Flag, Function, Indications
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.pipeline.delivery.server_event_log import FILE
from tests.drivers.dnp3.outstation_rig import frame, run_with_server
from tests.drivers.dnp3.outstation_site import ControlCentre, OutstationSite
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

COUNTERS = """\
expose:
  - link: scada
    points:
      d1/count: {at: "ctr:0", clear: accept, frozen_class: 1}
      d1/energy: {at: "ctr:7"%s}
"""
EXPOSED = COUNTERS % ", clear: accept"


async def read(centre: ControlCentre, group: int) -> tuple[int, int]:
    """Return the flags and value of the first counter: current (group 20) or frozen (group 21)."""
    centre.received_values.clear()
    await centre.request(requests.read(codec.span(group, 0, 0)))
    (value,) = [item for item in centre.received_values if item.group == group]
    return value.fields[0], value.fields[1]


def test_freeze_clear_resets_the_counter_for_every_master(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        other = ControlCentre(site, "10.0.0.6", local=2)
        await other.start()
        await centre.rest(30)
        before = site.plant.counts[1]
        assert not (await centre.request(requests.freeze(clear=True))).rejection
        cleared_at = site.plant.counts[1]
        flags, frozen = await read(centre, 21)
        assert flags == Flag.ONLINE
        assert before - 1 <= frozen <= cleared_at
        centre.received_values.clear()
        other.received_values.clear()
        await centre.rest(10)
        for master in (centre, other):
            counts = master.events_of(22, 0)[1:]
            assert counts == list(range(counts[0], counts[0] + len(counts)))
            assert counts[0] <= 2
        _flags, now = await read(centre, 20)
        assert abs(now - (site.plant.counts[1] - frozen)) <= 1, "none is lost between"
        reading = site.gateway.hub.image.find("d1", "count")
        assert reading is not None
        assert reading.value == now + frozen, "the device's counter is as it was"
        request = Fragment(Function.FREEZE_CLEAR, 5, codec.encode([codec.all_points(20)]))
        centre.send_raw(frame(request))
        await centre.rest(3)
        centre.send_raw(frame(request))  # retry, as if the response was lost
        await centre.rest(0.5)
        _flags, frozen = await read(centre, 21)
        assert frozen >= now, "answered, and not done again"

    run_with_server(tmp_path, work, "masters: {main: 1, backup: 2}", exposed=EXPOSED)


def test_clear_and_frozen_value_survive_a_restart(tmp_path: Path) -> None:
    site = OutstationSite(tmp_path, exposed=EXPOSED)

    async def before() -> tuple[int, int]:
        async with site.serving():
            centre = ControlCentre(site)
            await centre.start()
            await centre.until(lambda: len(centre.events_of(22, 0)) > 20)
            await centre.request(requests.freeze(clear=True))
            await centre.rest(5)
            return (await read(centre, 21))[1], (await read(centre, 20))[1]

    async def after() -> tuple[int, int, int]:
        async with site.serving():
            centre = ControlCentre(site)
            assert centre.connect()
            await centre.rest(3)
            return (await read(centre, 21))[1], *await read(centre, 20)

    frozen, counted = run(before())
    frozen_after, flags, counted_after = run(after())
    assert frozen_after == frozen > 15
    assert flags == Flag.ONLINE
    assert counted <= counted_after < counted + 10


def test_lost_clear_state_is_flagged_as_discontinuity(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    site = OutstationSite(tmp_path, exposed=EXPOSED)

    async def serve(*, is_first: bool) -> list[tuple[int, int]]:
        async with site.serving():
            centre = ControlCentre(site)
            await centre.start()
            await centre.rest(20)
            if is_first:
                await centre.request(requests.freeze(clear=True))
                await centre.rest(2)
            return [item.fields[:2] for item in centre.received_values if (item.group, item.index) == (22, 0)]

    assert run(serve(is_first=True))[-1][1] < 5
    file = site.state / FILE
    file.write_bytes(file.read_bytes()[:-1])
    events = run(serve(is_first=False))
    (flags, count), *others = [event for event in events if event[1] > 15]
    assert flags == Flag.ONLINE | Flag.DISCONTINUITY
    assert count > 20
    assert others[-1][0] == Flag.ONLINE
    assert "cannot read the saved counter resets" in caplog.text


def test_device_counter_reset_is_flagged_as_discontinuity(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        await centre.rest(20)
        await centre.request(requests.freeze(clear=True))
        await centre.rest(10)
        centre.received_values.clear()
        await centre.rest(3)
        site.plant.counts[1] = 0
        await centre.rest(10)
        events = [item.fields[:2] for item in centre.received_values if (item.group, item.index) == (22, 0)]
        assert {after[1] - before[1] for before, after in pairwise(events)} <= {0, 1}, "the count continues"
        assert len([event for event in events if event[0] & Flag.DISCONTINUITY]) == 1
        assert (await read(centre, 20))[1] == pytest.approx(13 + site.plant.counts[1], abs=2)
        await centre.request(requests.freeze(clear=True))
        assert (await read(centre, 21))[0] == Flag.ONLINE | Flag.DISCONTINUITY, "it may have counted more"
        await centre.request(requests.freeze(clear=True))
        assert (await read(centre, 21))[0] == Flag.ONLINE

    run_with_server(tmp_path, work, exposed=EXPOSED)


def test_all_counters_are_cleared_or_none(tmp_path: Path) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        await centre.rest(10)
        everything = await centre.request(requests.freeze(clear=True))
        assert everything.rejection == Indications.PARAMETER_ERROR
        assert abs((await read(centre, 20))[1] - site.plant.counts[1]) <= 1
        assert not (await centre.request(requests.freeze(codec.span(20, 0, 0), clear=True))).rejection
        assert (await read(centre, 20))[1] <= 2

    run_with_server(tmp_path, work, exposed=COUNTERS % "")


def test_clear_is_rejected_if_it_cannot_be_persisted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def work(site: OutstationSite, centre: ControlCentre) -> None:
        def write(_self: AtomicFile, _body: bytes) -> None:
            raise StorageError("the disk is full")

        await centre.rest(10)
        with monkeypatch.context() as patched:
            patched.setattr(AtomicFile, "write", write)
            assert (
                await centre.request(requests.freeze(clear=True))
            ).rejection == Indications.PARAMETER_ERROR
        assert abs((await read(centre, 20))[1] - site.plant.counts[1]) <= 1

    run_with_server(tmp_path, work, exposed=EXPOSED)


@pytest.mark.parametrize(
    ("start", "is_cut", "flag"), [(0, True, Flag.DISCONTINUITY), (0, False, 0), (30_000, True, 0)]
)
def test_a_power_cut_is_flagged_if_it_can_hide_a_reset(
    tmp_path: Path, start: int, flag: int, *, is_cut: bool
) -> None:
    site = OutstationSite(tmp_path, exposed=EXPOSED)
    file = site.state / FILE

    async def before() -> bytes:
        site.plant.counts[1] = start
        async with site.serving():
            centre = ControlCentre(site)
            await centre.start()
            await centre.rest(10)
            await centre.request(requests.freeze(clear=True))
            await centre.rest(20)
            return file.read_bytes()

    async def after() -> list[int]:
        async with site.serving():
            centre, flags = ControlCentre(site), []
            await centre.start()
            for _ in range(2):
                await centre.rest(3)
                await centre.request(requests.freeze(clear=True))
                flags.append((await read(centre, 21))[0])
            return flags

    saved = run(before())
    if is_cut:
        file.write_bytes(saved)
    if flag:
        site.plant.counts[1] = 15  # it has counted from 0 again, past the saved reading
    assert run(after()) == [Flag.ONLINE | flag, Flag.ONLINE]
