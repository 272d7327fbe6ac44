"""Stored values are not mixed with those of a scale or unit that may be wrong."""

import asyncio

import pytest

from gateway.api.ports import Configuration
from tests.runtime.history_plant import A, device, play, text

pytestmark = pytest.mark.slow

PEAKS = {"direct": "max(a)", "inner": "max(a + 0)", "calculated": "max(copy)", "nested": "max(average)"}


def scaled(scale):
    peaks = {name: {"expr": expr, "every": "month", "so_far": True} for name, expr in PEAKS.items()}
    return device(
        a=A | {"scale": scale}, copy={"expr": "a"}, average={"expr": "mean(a)", "every": "10s"}, **peaks
    )


@pytest.mark.parametrize(("end", "peak"), [("rollback", 2500), ("restart", 2500), ("confirmation", 10_500)])
def test_a_monthly_maximum_omits_a_scale_that_was_rolled_back(tmp_path, end, peak):
    def peaks(plant):
        return {name: plant.gateway._core.read("d", name).value for name in PEAKS}

    async def story(plant):
        for scale in (2.5, 2.5, 2.5, 0.5):
            await plant.use(d=scaled(scale))
        transaction = plant.gateway._ports.host(Configuration).transaction
        files = {"gateway.yaml": text(d=scaled(10.5)).encode()}
        await plant.call(lambda: transaction().begin(files, by="erik", why=""))
        await asyncio.sleep(35)
        assert peaks(plant) == pytest.approx(dict.fromkeys(PEAKS, 10_500))
        if end == "rollback":
            await plant.call(lambda: transaction().roll_back("erik"))
        elif end == "confirmation":
            await plant.call(lambda: transaction().confirm("erik", is_forced=True))
            await asyncio.sleep(5)
        else:
            await plant.stop()
        await plant.use(d=scaled(0.5))
        await asyncio.sleep(25)
        assert peaks(plant) == pytest.approx(dict.fromkeys(PEAKS, peak))

    play(tmp_path, story, restarts=False)


def test_a_temperature_is_not_converted_because_it_may_be_a_difference(tmp_path):
    async def story(plant):
        await plant.use(d=device(a=A | {"unit": "°C"}))
        await plant.use(d=device(a=A | {"unit": "K"}))
        assert await plant.values() == {("d/a", 1000, "°C"), ("d/a", 1000, "K")}

    play(tmp_path, story, restarts=False)
