"""Scan scheduling in virtual time: no drift over hours, no overlapping scans of a device,
pause and resume.
"""

from __future__ import annotations

import asyncio
from itertools import pairwise

import pytest

from drivers.modbus.assemble import make_driver
from gateway.aio.clock import SystemClock
from tests.drivers.modbus.rig import Plc, RecordingSink, Rig, S, compile_link_parts, driven

ONE = """
links: {plc: {driver: modbus, host: 10.0.0.1, timeout: 500ms%s}}
scan: {normal: %s, slow: 10s}
devices:
  d: {link: plc, unit: 1, tags: {a: {at: "hr:0", type: uint16}%s}}
"""
TWO_CLASSES = ', s: {at: "hr:100", type: uint16, scan: slow}'
FIVE_BLOCKS = "".join(f', b{n}: {{at: "hr:{n * 20}", type: uint16}}' for n in range(1, 5))


@pytest.mark.integration
def test_scans_do_not_drift_over_hours() -> None:
    plc = Plc()
    plc.delay_s = 0.0373

    async def script(rig: Rig) -> None:
        await asyncio.sleep(1.5)
        first = plc.times()[-1]
        await asyncio.sleep(4 * 3600)
        times = [at for at in plc.times() if at >= first]
        assert times == list(range(first, first + 4 * 3600 * 1000 + 1, 1000))
        assert rig.driver.scanning.overruns() == {"d": 0}

    driven(ONE % ("", "1s", ""), script, plc=plc)


def test_scan_overrun_is_counted_and_does_not_overlap() -> None:
    plc = Plc()
    plc.delay_s = 0.25

    async def script(rig: Rig) -> None:
        await asyncio.sleep(60.05)
        assert plc.under_way_max == 1
        assert len(plc.asked) == pytest.approx(200, abs=2)  # every third slot of 100 ms
        assert rig.driver.scanning.overruns()["d"] == pytest.approx(400, abs=4)

    driven(ONE % ("", "100ms", ""), script, plc=plc)


def test_scan_classes_of_one_device_never_overlap() -> None:
    plc = Plc()
    plc.delay_s = 0.3

    async def script(rig: Rig) -> None:
        await asyncio.sleep(100)
        assert plc.under_way_max == 1
        assert all(later - sooner >= 300 for sooner, later in pairwise(plc.times()))
        assert len(rig.shown.history_of("d/s")) == 10

    driven(ONE % (", max_in_flight: 8", "1s", TWO_CLASSES), script, plc=plc)


def test_continuous_scan_runs_at_device_speed_without_starving_others() -> None:
    plc = Plc()
    plc.delay_s = 0.01

    async def script(rig: Rig) -> None:
        await asyncio.sleep(10)
        assert 650 <= len(rig.shown.history_of("d/a")) <= 1000  # 10 ms for the response, 1 ms in transit
        assert len(rig.shown.history_of("d/s")) == 1
        assert plc.under_way_max == 1

    driven(ONE % ("", "continuous", TWO_CLASSES), script, plc=plc)


@pytest.mark.integration
def test_continuous_scan_does_not_spin_while_device_is_offline() -> None:
    plc = Plc()
    plc.delay_s = 0.01  # otherwise no virtual time would pass between two scans

    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        plc.silent = {1}
        await asyncio.sleep(2)
        before = len(plc.asked)
        await asyncio.sleep(300)
        assert 40 <= len(plc.asked) - before <= 60  # 5 s after each timeout
        plc.network.is_listening = False
        plc.network.wire.reset()
        await asyncio.sleep(300)
        plc.network.is_listening, plc.silent = True, set()
        await asyncio.sleep(8)
        assert rig.shown.points["d/a"] == (7, "good")

    driven(ONE % ("", "continuous", ""), script, plc=plc)


def test_storage_backpressure_pauses_and_resumes_scans() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(5.5)
        count = len(rig.shown.batches)
        rig.shown.blocked = True
        await asyncio.sleep(60)
        assert len(rig.shown.batches) == count
        assert len(rig.plc.asked) == count
        assert rig.driver.scanning.paused_scans >= 60
        rig.shown.blocked = False
        await asyncio.sleep(0.3)
        # its slot passed during the pause: the scan is run late, not skipped
        assert len(rig.shown.history_of("d/s")) == 2
        await asyncio.sleep(10)
        assert len(rig.shown.history_of("d/a")) >= 16

    driven(ONE % ("", "1s", TWO_CLASSES), script)


def test_link_loss_during_backpressure_is_reported_afterwards() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(5.5)
        count = len(rig.shown.batches)
        rig.shown.blocked = True
        rig.plc.network.is_listening = False
        rig.plc.network.wire.reset()
        await asyncio.sleep(5)
        assert len(rig.shown.batches) == count
        rig.shown.blocked = False
        await asyncio.sleep(1.1)
        assert rig.shown.points["d/a"] == (None, "bad/comm-lost")

    driven(ONE % ("", "1s", ""), script)


@pytest.mark.parametrize("step_s", [-86_400, 3_600, 86_400 * 365])
def test_wall_clock_step_changes_only_timestamps(step_s: int) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(10.5)
        before = rig.shown.batches[-1].received_ns
        rig.clock.step_ns = step_s * S
        await asyncio.sleep(20)
        assert [later - sooner for sooner, later in pairwise(rig.plc.times()[2:])] == [1000] * (
            len(rig.plc.times()) - 3
        )
        assert {text for _at, _p, _v, text in rig.shown.history} == {"good"}
        assert len(rig.plc.network.wires) == 1
        moved_ns = rig.shown.batches[-1].received_ns - before
        assert abs(moved_ns - (20 + step_s) * S) <= S

    driven(ONE % ("", "1s", ""), script)


def test_gap_between_response_and_next_request_is_respected() -> None:
    plc = Plc()
    plc.delay_s = 0.02

    async def script(rig: Rig) -> None:
        await asyncio.sleep(10.5)
        assert len(plc.asked) >= 50
        # 20 ms response + 30 ms gap
        assert min(later - sooner for sooner, later in pairwise(plc.times())) == 50
        requests_before = len(plc.asked)
        result = await rig.command("d/a", 1)
        assert result.outcome.value == "sent"
        assert len(plc.asked) == requests_before + 1

    writable = ONE.replace("uint16}%s", "uint16, write: {}}%s")
    driven(writable % (", gap: 30ms", "1s", FIVE_BLOCKS), script, plc=plc)


def test_gap_causes_no_busy_wait_while_awaiting_a_response(monkeypatch: pytest.MonkeyPatch) -> None:
    plc = Plc()
    plc.delay_s = 0.4

    async def script(rig: Rig) -> None:
        ticks = 0
        tick = rig.driver._tick

        def counted(now_ns: int) -> None:
            nonlocal ticks
            ticks += 1
            tick(now_ns)

        monkeypatch.setattr(rig.driver, "_tick", counted)
        await asyncio.sleep(20)
        assert ticks < 200

    driven(ONE % (", gap: 30ms", "10s", FIVE_BLOCKS), script, plc=plc)


@pytest.mark.parametrize("depth", [1, 3, 16])
def test_requests_in_flight_reach_their_limit_and_never_exceed_it(depth: int) -> None:
    plc = Plc(count=2000)
    plc.delay_s = 0.05
    many = "".join(f', b{n}: {{at: "hr:{n * 20}", type: uint16}}' for n in range(1, 40))

    async def script(rig: Rig) -> None:
        await asyncio.sleep(10.5)
        assert plc.under_way_max == depth
        assert {text for _at, _p, _v, text in rig.shown.history} == {"good"}

    driven(ONE % (f", max_in_flight: {depth}", "5s", many), script, plc=plc)


def test_spread_distributes_devices_over_the_period() -> None:
    text = "links: {plc: {driver: modbus, host: 10.0.0.1}}\nscan: {normal: {every: 10s, spread: true}}\n"
    text += "devices:\n"
    for n in range(10):
        text += f"  d{n}: {{link: plc, unit: {n}, tags: {{a: {{at: 'hr:0', type: uint16}}}}}}\n"
    plc = Plc(*range(10))

    async def script(rig: Rig) -> None:
        await asyncio.sleep(60)
        last = sorted(plc.times(unit)[-1] for unit in range(10))
        assert all(900 <= later - sooner <= 1100 for sooner, later in pairwise(last))

    driven(text, script, plc=plc)


@pytest.mark.parametrize(
    ("in_flight", "every", "groups"), [(8, "1s", 5), (4, "1s", 10), (1, "1s", 20), (16, "20s", 20)]
)
def test_closely_spaced_devices_start_in_groups_on_pipelined_links(
    in_flight: int, every: str, groups: int
) -> None:
    text = f"links: {{plc: {{driver: modbus, host: 10.0.0.1, max_in_flight: {in_flight}}}}}\n"
    text += f"scan: {{normal: {{every: {every}, spread: true}}}}\ndevices:\n"
    for n in range(20):
        text += f"  d{n}: {{link: plc, unit: {n}, tags: {{a: {{at: 'hr:0', type: uint16}}}}}}\n"
    driver = make_driver(compile_link_parts(text), sink=RecordingSink(), clock=SystemClock())
    offsets_ns = [offset_ns for _scan, _every_ns, offset_ns in driver.scanning._times]
    assert len(set(offsets_ns)) == groups
    assert max(offsets_ns) >= 0.75 * driver.scanning._times[0][1]  # over the whole period


@pytest.mark.parametrize(("in_flight", "firsts_ms"), [(8, [0, 1, 0, 1]), (1, [0, 0, 0, 0])])
def test_groups_of_several_links_start_in_two_phases(in_flight: int, firsts_ms: list[int]) -> None:
    def first_ms(link: str) -> float:
        text = f"links: {{{link}: {{driver: modbus, host: 10.0.0.1, max_in_flight: {in_flight}}}}}\n"
        text += "scan: {normal: {every: 1s, spread: true}}\ndevices:\n"
        for n in range(20):
            text += f"  d{n}: {{link: {link}, unit: {n}, tags: {{a: {{at: 'hr:0', type: uint16}}}}}}\n"
        driver = make_driver(compile_link_parts(text, link), sink=RecordingSink(), clock=SystemClock())
        return min(offset_ns for _scan, _every_ns, offset_ns in driver.scanning._times) / 1e6

    assert [first_ms(f"plc{number}") for number in (1, 2, 3, 4)] == firsts_ms


def test_unchanged_values_are_the_same_objects_across_scans() -> None:
    """Later pipeline stages compare by identity first."""
    sink = RecordingSink()

    async def script(rig: Rig) -> None:
        await asyncio.sleep(3.5)
        assert len({id(batch.values) for batch in sink.batches}) == 1
        rig.plc.registers[1][0] = 8
        await asyncio.sleep(3)
        assert len({id(batch.values) for batch in sink.batches}) == 2

    driven(ONE % ("", "1s", FIVE_BLOCKS), script, shown=sink)


def test_multi_request_scan_has_the_timestamp_of_its_first_response() -> None:
    plc = Plc()
    plc.delay_s = 0.3

    async def script(rig: Rig) -> None:
        await asyncio.sleep(15)
        request_times = plc.times()[5:10]
        assert request_times[4] - request_times[0] == 4 * 300
        batch = rig.shown.batches[1]
        answered_ms = request_times[0] + 300
        assert (batch.monotonic_ns - 1000 * S) // 10**6 == answered_ms
        published_ms = rig.shown.history_of("d/a")[1][0]
        assert published_ms - answered_ms == 4 * 300
        wall_ns = rig.clock.wall_ns() - rig.clock.monotonic_ns() + batch.monotonic_ns
        assert batch.received_ns == wall_ns

    driven(ONE % ("", "10s", FIVE_BLOCKS), script, plc=plc)
