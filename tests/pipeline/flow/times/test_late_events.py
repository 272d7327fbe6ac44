"""Events that are older than the current value still reach alarms and calculated tags."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Value
from gateway.pipeline.flow.times.source_times import TimePolicy
from tests.disk.faulty import FaultyFileSystem
from tests.features.alarms.alarm_rig import AlarmRig, compile_config
from tests.pipeline.flow.hub_rig import MS, S
from tests.support.virtual_time import run

HOUR = 3600 * S
YEAR = 365 * 24 * HOUR
SITE = """
version: 1
gateway: {name: gw, site: north}
links: {rtu: {driver: iec104, host: 127.0.0.1}}
devices:
  bay:
    link: rtu
    common_address: 1
    tags:
      trip:   {at: 1, type: single, alarm: {when: true}}
      slow:   {at: 2, type: single, alarm: {when: true, on_delay: 5s}}
      u:      {at: 3, type: float, alarm: {high: 90}}
      meter:  {at: 4, type: float}
      double: {expr: 2 * u, alarm: {high: 150}}
      starts: {expr: prev + (1 if trip and not prev(trip) else 0), start: 0}
      group:  {expr: "any(trip, slow)", alarm: {when: true}}
      rise:   {expr: "prev + max(0, meter - prev(meter))", start: 0}
"""


class Bay(AlarmRig):
    """A station with alarms and calculated tags that has just responded to an interrogation."""

    async def open(self, folder: Path) -> Bay:
        site, hub = compile_config(folder, SITE), self.rig.hub
        self.rig.clock.now_ns = 56 * YEAR
        await self.start(site)
        hub.source_times.configure({self.layouts["bay/trip"]: TimePolicy(link="rtu")}, hub.image)
        hub._calculate(site.virtual)
        self.changes: list[tuple[str, bool]] = []
        self.service.subscribe(lambda state: self.changes.append((state.name, state.is_active)))
        for tag, value in {"trip": False, "slow": False, "u": 10.0, "meter": 100.0}.items():
            self.put(tag, value)
        return self

    def put(self, tag: str, value: Value, age_ns: int | None = None) -> None:
        """Put an event of age `age_ns`, or an interrogation response if it is None."""
        position, now_ns = self.rig.hub.image.place("bay", tag), self.rig.clock.now_ns
        assert position is not None
        batch = Batch(
            layout=position[0], columns=(position[1],), values=(value,), kind=BatchKind.EVENT,
            cause=BatchCause.INTERROGATION if age_ns is None else BatchCause.EVENT,
            source_time_ns=None if age_ns is None else now_ns - age_ns,
            received_ns=now_ns, monotonic_ns=now_ns,
        )  # fmt: skip
        self.rig.hub.put(batch)

    def value(self, tag: str) -> Value:
        reading = self.rig.hub.image.find("bay", tag)
        assert reading is not None
        return reading.value

    def activity(self, tag: str) -> list[bool]:
        return [is_active for name, is_active in self.changes if name.startswith(f"bay/{tag}")]


@pytest.mark.parametrize("age_ns", [5 * S, HOUR, 26 * YEAR])
@pytest.mark.parametrize("after_ns", [0, 2 * S])
def test_a_short_trip_raises_its_alarm_and_is_counted(tmp_path: Path, age_ns: int, after_ns: int) -> None:
    async def main() -> None:
        bay = await Bay(FaultyFileSystem()).open(tmp_path)
        bay.rig.clock.now_ns += after_ns
        bay.put("trip", value=True, age_ns=age_ns)
        bay.rig.clock.now_ns += 300 * MS
        bay.put("trip", value=False, age_ns=age_ns)
        assert bay.activity("trip") == [True, False]
        assert {state.is_acknowledged for state in bay.alarms_by_name().values()} == {False}
        assert (bay.value("trip"), bay.value("starts")) == (False, 1)

    run(main())


def test_an_older_excursion_raises_each_alarm_once(tmp_path: Path) -> None:
    async def main() -> None:
        bay = await Bay(FaultyFileSystem()).open(tmp_path)
        for second, value in enumerate([95.0, 96.0, 97.0, 20.0]):
            bay.put("u", value, HOUR - second * S)
            assert (bay.value("u"), bay.value("double")) == (10, 20)
        assert bay.activity("u") == bay.activity("double") == [True, False]

    run(main())


def test_an_older_event_clears_no_alarm_and_corrupts_no_sum(tmp_path: Path) -> None:
    async def main() -> None:
        bay = await Bay(FaultyFileSystem()).open(tmp_path)
        bay.put("trip", value=True)
        bay.put("trip", value=False, age_ns=HOUR)
        bay.put("meter", 101.0)
        bay.put("meter", 90.0, HOUR)
        assert (bay.activity("trip"), bay.value("rise")) == ([True], 1)

    run(main())


@pytest.mark.parametrize(("seconds", "expected"), [(4, []), (6, [True, False])])
def test_the_delay_is_measured_with_the_times_of_older_events(
    tmp_path: Path, seconds: int, expected: list[bool]
) -> None:
    async def main() -> None:
        bay = await Bay(FaultyFileSystem()).open(tmp_path)
        bay.put("slow", value=True, age_ns=HOUR)
        bay.put("slow", value=False, age_ns=HOUR - seconds * S)
        assert bay.activity("slow") == expected

    run(main())


@pytest.mark.parametrize(("is_on", "expected"), [(False, [True, False]), (True, [True])])
def test_a_late_result_raises_the_alarm_of_a_group_and_ends_none(
    tmp_path: Path, *, is_on: bool, expected: list[bool]
) -> None:
    async def main() -> None:
        bay = await Bay(FaultyFileSystem()).open(tmp_path)
        bay.put("trip", value=is_on)
        bay.put("trip", value=True, age_ns=HOUR)
        bay.put("trip", value=False, age_ns=HOUR - S)
        bay.rig.run_until(bay.rig.clock.now_ns + 4 * S)
        assert bay.activity("group") == expected

    run(main())
