"""Daily and monthly `delta` tags, and counters that a master clears each day, in the model of a building.

They agree with what was consumed or are marked, and a period that can be known exactly is not marked.
"""

from __future__ import annotations

import struct
from bisect import bisect_left
from collections import defaultdict
from itertools import groupby, pairwise

import msgspec
import pytest

from drivers.dnp3.wire import objects, requests
from drivers.dnp3.wire.terms import Flag
from gateway.config.load import load
from gateway.core.batch import Batch
from gateway.core.ports import FrozenCounter
from gateway.core.quality import BAD, COMM_LOST
from gateway.pipeline.flow.calculated.counters import Count as SavedState
from gateway.pipeline.flow.calculated.resettable_counters import Count, ResettableCounters
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.windows.engine import TimeWindows
from tests.drivers.dnp3.outstation_site import ControlCentre, OutstationSite
from tests.drivers.modbus.rig import frame
from tests.pipeline.journal.meter_model import MAKES, Building
from tests.support.virtual_time import run

SERVED = [make.name for make in MAKES if isinstance(make.per_count, int)]


class Gateway:
    """The windows and served counters of the building, without the ticks between scans."""

    def __init__(self, directory, now_ns):
        self._directory, self.compiled = directory, None
        self.results = defaultdict(dict)  # (value, whether it is exact) by tag and start
        self._compile(replaced=())
        self.start(now_ns, b"[[], {}]")

    def _compile(self, replaced):
        devices = {}
        for number, make in enumerate(MAKES, 1):
            device, tag = make.name.split("/")
            keys = {"at": "hr:0", "type": "uint32" if make.name in SERVED else "float64"}
            tags = {tag: keys | ({"range": [-1e9, 1e9]} if make.is_net else {})}
            tags |= {every: {"expr": f"delta({tag})", "every": every} for every in ("day", "month")}
            devices[device] = {"link": "bus", "unit": number + 100 * (make.name in replaced), "tags": tags}
        points = {name: {"at": f"ctr:{at}", "clear": "accept"} for at, name in enumerate(SERVED)}
        site = {
            "version": 1,
            "gateway": {"name": "g", "time_zone": "Europe/Berlin"},
            "scan": {"normal": "12m"},
            "links": {
                "bus": {"driver": "modbus", "host": "127.0.0.1"},
                "scada": {"driver": "dnp3", "role": "outstation", "listen": "127.0.0.1"},
            },
            "devices": devices,
            "expose": [{"link": "scada", "points": points}],
        }
        (self._directory / "gateway.yaml").write_bytes(msgspec.json.encode(site))
        known = () if self.compiled is None else self.compiled.layouts
        self.compiled = compile_site(load(self._directory, kinds()), layouts_known=known)
        self._layouts = {layout.points[0].name: layout for layout in self.compiled.links["bus"].layouts}

    def stop(self, now_ns):
        return msgspec.json.encode([list(self.windows.states_to_save(lambda: now_ns)), self.served.to_save()])

    def start(self, now_ns, saved):
        states, counts = msgspec.json.decode(saved, type=tuple[list[SavedState], dict[str, Count]])
        self.windows = TimeWindows(self.compiled.windows, wall_ns=now_ns, monotonic_ns=now_ns, counts=states)
        self.served, self._counts = ResettableCounters(self.compiled.tallies, counts), {}
        self.advance(now_ns)

    def replace_meter(self, name, now_ns):
        before = self.windows
        self._compile(replaced=(name,))
        self.windows = TimeWindows(self.compiled.windows, wall_ns=now_ns, monotonic_ns=now_ns)
        self.windows.adopt(before, now_ns)
        self.served = ResettableCounters(self.compiled.tallies, self.served.to_save())

    def advance(self, now_ns):
        for batch in self.windows.due(now_ns, now_ns):
            for point, value, quality, start_ns in batch.rows():
                self.results[point.name][start_ns] = value, not quality

    def read(self, name, value, now_ns):
        quality = BAD | COMM_LOST if value is None else 0
        layout = self._layouts[name]
        batch = Batch(
            layout=layout, values=(value,), quality=quality, received_ns=now_ns, monotonic_ns=now_ns
        )
        list(self.windows.after(batch))
        for counted in self.served.after(batch):
            self._counts[name] = counted.layout.points[0].name, counted.values[0]

    def freeze_and_clear(self, name, now_ns):
        """Return the frozen value and whether it is exact."""
        point, value = self._counts[name]
        is_exact = not self.served.counts[point].has_jumped
        frozen = {point: FrozenCounter(value=value, quality=0, at_ns=now_ns)}
        list(self.served.set([point], self.served.with_frozen(frozen, clear=True), now_ns, now_ns))
        return value, is_exact


def play(directory, building):
    """Return the results of the tags, and each served counter's (time, value, is_exact) at the midnights."""
    gateway, saved, frozen = Gateway(directory, building.times_ns[0]), None, defaultdict(list)
    midnights = [*reversed(building.days_ns)]
    for scan, now_ns in enumerate(building.times_ns):
        if scan in building.off and saved is None:
            saved = gateway.stop(building.times_ns[scan - 1] + 1)
        while midnights and midnights[-1] <= now_ns:
            at_ns = midnights.pop()
            if saved is None:
                gateway.advance(at_ns)
                for name in SERVED:
                    frozen[name].append((at_ns, *gateway.freeze_and_clear(name, at_ns)))
        if scan in building.off:
            continue
        if saved is not None:
            gateway.start(now_ns, saved)
            saved = None
        for name, meter in building.meters.items():
            if meter.make.event == "replaced" and scan == meter.event_at:
                gateway.replace_meter(name, now_ns)
            gateway.read(name, meter.readings[scan], now_ns)
    return gateway.results, frozen


def is_within_a_dropout(building, name, start_ns, end_ns):
    """Return whether a meter was wrong at both ends. It then looks like an idle one that was reset."""
    wrong = [building.times_ns[scan] for scan in building.meters[name].wrong]
    step_ns = building.times_ns.step
    return all(any(at_ns - step_ns < scan_ns <= at_ns for scan_ns in wrong) for at_ns in (start_ns, end_ns))


def check(building, name, start_ns, end_ns, value, is_exact):
    if is_exact and not is_within_a_dropout(building, name, start_ns, end_ns):
        assert value == pytest.approx(building.consumed(name, start_ns, end_ns), abs=1e-6), (
            name,
            start_ns,
        )
    assert is_exact or not building.is_knowable(name, start_ns, end_ns), (name, start_ns)


@pytest.mark.parametrize(
    ("seed", "first_day", "days"),
    [
        (1, "2025-10-23", 42),
        (2, "2026-02-26", 36),
        pytest.param(10, "2025-10-23", 42, marks=pytest.mark.long),  # a freeze in an outage after a dropout
        *[pytest.param(seed, "2025-10-23", 436, marks=pytest.mark.long) for seed in range(3, 6)],
    ],
)
def test_figures_are_exact_or_marked(tmp_path, seed, first_day, days):
    building = Building(seed, first_day, days)
    results, frozen = play(tmp_path, building)
    for name in building.meters:
        for every, boundaries in (("day", building.days_ns), ("month", building.months_ns)):
            spans = results[f"{name.partition('/')[0]}/{every}"]
            for start_ns, end_ns in pairwise(boundaries):
                check(building, name, start_ns, end_ns, *spans.get(start_ns, (None, False)))
    for name in SERVED:
        cleared = [row for row in frozen[name] if row[1] is not None]
        assert len(cleared) > days * 0.8
        for (start_ns, _, _), (end_ns, value, is_exact) in pairwise(cleared):
            check(building, name, start_ns, end_ns, value, is_exact)


async def bill_of_master(site, building):
    """Play each scan in about a second. Return the (time, value, is_exact) that a DNP3 master freezes."""
    frozen, midnights = defaultdict(list), {bisect_left(building.times_ns, at): at for at in building.days_ns}

    def show(scan):
        for unit, name in enumerate(SERVED, 2):
            shown[unit] = building.meters[name].readings[scan]

    def reply(plc, request):
        transaction, unit, _ = request
        if unit not in shown:
            return plc.normal_response(request)
        value = shown[unit]
        return frame(transaction, unit, b"\x83\x04" if value is None else struct.pack(">BBI", 3, 4, value))

    shown, site.plant.reply = {}, reply
    for is_off, group in groupby(range(len(building.times_ns)), building.off.__contains__):
        scans = list(group)
        if is_off:
            continue
        show(scans[0])
        async with site.serving():
            master = ControlCentre(site)
            await master.start()
            for scan in scans:
                if scan in midnights and scan != scans[0]:
                    assert not (await master.request(requests.freeze(clear=True))).rejection
                    master.received_values.clear()
                    await master.request(requests.read(objects.span(21, 0, len(SERVED) - 1)))
                    for item in master.received_values:
                        # a negative correction has only DISCONTINUITY, and ends its period too
                        if item.group == 21 and item.fields[0] & (Flag.ONLINE | Flag.DISCONTINUITY):
                            is_exact = item.fields[0] == Flag.ONLINE
                            frozen[SERVED[item.index]].append((midnights[scan], item.fields[1], is_exact))
                show(scan)
                await master.rest(1.2)
    return frozen


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "days"), [(1, 8), pytest.param(2, 436, marks=pytest.mark.long)])
def test_a_dnp3_master_gets_exact_or_marked_days(tmp_path, seed, days):
    building = Building(seed, "2025-10-23", days, scan_s=3600)
    cleared = building.meters["iem3155/energy"]  # no make with whole counts is reset, so reset this one
    cleared.event_at = at = next(
        scan for scan in range(len(building.times_ns) - 40, 0, -1) if building.is_read(cleared, scan)
    )
    later = enumerate(cleared.readings[at:], at)
    cleared.readings[at:] = [
        None if value is None or scan in cleared.wrong else value - cleared.readings[at]
        for scan, value in later
    ]
    assert building.off
    assert any(building.meters[name].wrong for name in SERVED)
    points = {name: {"at": f"ctr:{at}", "clear": "accept"} for at, name in enumerate(SERVED)}
    exposed = msgspec.json.encode([{"link": "scada", "points": points}]).decode()
    site = OutstationSite(tmp_path, exposed=f"expose: {exposed}\n")
    keys = "{at: 'hr:0', type: uint32, scan: slow}"
    devices = "".join(
        f"  {device}: {{link: plc, unit: {unit}, tags: {{{tag}: {keys}}}}}\n"
        for unit, (device, tag) in enumerate((name.split("/") for name in SERVED), 2)
    )
    file = site.config / "gateway.yaml"
    file.write_text(file.read_text().replace("devices:\n", f"devices:\n{devices}", 1))
    frozen = run(bill_of_master(site, building))
    for name in SERVED:
        assert len(frozen[name]) > days / 2
        for (start_ns, _, _), (end_ns, value, is_exact) in pairwise(frozen[name]):
            check(building, name, start_ns, end_ns, value, is_exact)
    assert {is_exact for rows in frozen.values() for _, _, is_exact in rows[1:]} == {False, True}
