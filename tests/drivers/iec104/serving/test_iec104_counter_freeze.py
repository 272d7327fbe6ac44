"""A station's counters are current at the control centre, or are marked."""

from __future__ import annotations

import pytest

from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.elements import FREEZE_SHIFT, CounterFlag, Freeze
from drivers.iec104.wire.terms import Cause, TypeId
from tests.drivers.iec104.controlled import Master
from tests.drivers.iec104.station_site import StationSite
from tests.support.virtual_time import run


class MeteredSite(StationSite):
    def __init__(self, folder, freeze):
        super().__init__(folder)
        self.edit("common_address: 3", f"common_address: 3\n    counters: {{every: 30d, freeze: {freeze}}}")
        self.edit("      volts:", "      energy: {at: 9, type: counter}\n      volts:")
        self.edit("      rtu/tap:", "      rtu/energy: {at: 9, type: counter}\n      rtu/tap:")
        self.total, self.station.answers = 100, self._answer

    def _answer(self, asdu):
        responses = self.station.confirm(asdu)
        if asdu.type_id == TypeId.C_CI_NA_1 and self.total is not None:
            cause = Cause.REQUESTED_BY_GENERAL_COUNTER
            responses.insert(1, Asdu(TypeId.M_IT_NA_1, cause, 3, (9,), ((self.total,), (0,))))
        return responses

    def freezes(self):
        requests = [asdu for _, asdu in self.station.asked if asdu.type_id == TypeId.C_CI_NA_1]
        return [asdu.columns[0][0] >> FREEZE_SHIFT for asdu in requests]


async def total(master, *, freezes):
    """Return the counter and whether it is valid. The read does not wait for the end of the freeze."""
    master.inbox.clear()
    if freezes:
        master.interrogate_counters(freeze=Freeze.FREEZE)
    master.interrogate_counters()
    await master.rest(4)
    (response,) = [asdu for asdu in master.inbox if asdu.type_id == TypeId.M_IT_NA_1]
    return response.columns[0][0], not response.columns[1][0] & CounterFlag.IV


def play(site, story):
    async def main():
        async with site.serving():
            master = Master(site)
            await master.start()
            await master.rest(2)
            await story(master)

    run(main())


@pytest.mark.parametrize("freeze", ["none", "freeze", "freeze_reset"])
def test_counters_are_read_after_connecting_unless_that_repeats_an_increase(tmp_path, freeze):
    site = MeteredSite(tmp_path, freeze)

    async def story(master):
        is_read = freeze != "freeze_reset"
        assert await total(master, freezes=False) == ((100, True) if is_read else (0, False))
        assert site.freezes() == [Freeze.READ] * is_read

    play(site, story)


@pytest.mark.parametrize(
    ("freeze", "now", "expected"),
    [("none", 150, (150, True)), ("none", None, (100, False)), ("freeze", 150, (100, False))],
)
def test_a_freeze_reads_the_station_first_or_marks_the_total(tmp_path, freeze, now, expected):
    site = MeteredSite(tmp_path, freeze)

    async def story(master):
        await master.rest(20)
        site.total = now
        assert await total(master, freezes=True) == expected
        assert set(site.freezes()) == {Freeze.READ}

    play(site, story)
