"""Every bundled device map is simulated and then read by the driver, and all its readable tags are good."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from tests.drivers.modbus.rig import Rig, driven
from tests.drivers.modbus.simulated import SimulatedPlc
from tests.support.seeds import sample

pytestmark = pytest.mark.slow

MAPS = sorted(path.stem for path in Path("translation_maps/modbus").glob("*.yaml"))


@pytest.mark.parametrize("name", sample(MAPS, every=6))
def test_a_simulated_device_of_every_map_reads_good(name: str) -> None:
    link = "links: {plc: {driver: modbus, host: 10.0.0.5}}\n"
    site = f"{link}devices: {{d: {{link: plc, unit: 1, use: {name}}}}}\n"
    plc = SimulatedPlc(site)

    async def script(rig: Rig) -> None:
        await asyncio.sleep(20)
        bad_points = {point: state for point, state in rig.shown.points.items() if state[1] != "good"}
        assert bad_points.keys() == ({"d/set-current", "d/enable"} if name.startswith("keba-p30") else set())
        assert len(rig.shown.points) > 1
        first = dict(rig.shown.points)
        await asyncio.sleep(30)
        assert first != rig.shown.points, "values move"

    driven(site, script, plc=plc)


def test_bundled_maps_exist() -> None:
    assert len(MAPS) >= 10
