"""Block each component of a plant in turn: only it is reported, other data flows, and nothing is lost."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.features.alarms.notifications import outbox
from tests.matrix.plant import MatrixRig
from tests.matrix.plants import plant_of
from tests.matrix.rows import LINKS, RECOVERY_S, VIRTUAL, Fault, Named, cells, without_row
from tests.support.virtual_time import Outside, run

pytestmark = [pytest.mark.simulation, pytest.mark.integration, pytest.mark.timeout(600)]

WARM_UP_S = 20.4  # faults begin between two scans, so that the devices know which responses have arrived
HOLD_S = 80  # recipients get one message a minute
SHORT_INTERVAL_NS = 15 * 10**9  # between the messages to a recipient that the fault does not affect

# CI has a cell of each row, and each way in which a kind of component detects a fault. The others are `long`.
# A row that is not listed has all its cells in CI.
SAMPLE = {
    "link/boilers": {Fault.REFUSE, Fault.HANG},
    "server/building": {Fault.REFUSE, Fault.POISON},
    "source/ward": {Fault.HANG, Fault.RAISES},
    "uplink/cloud": {Fault.HANG, Fault.TRICKLE, Fault.CRASH},
    "destination/records": {Fault.REFUSE, Fault.RAISES},
    "recipient/pager": {Fault.REFUSE, Fault.HANG},
    "service/http": {Fault.REFUSE, Fault.TRICKLE},
    # The conformance laws silence the device of every driver, and cut it off unless it uses datagrams.
    **{key: {Fault.POISON} for key in LINKS},
    "link/iec104": {Fault.TRICKLE},
    "link/http": {Fault.TRICKLE},
    "link/snmp": {Fault.REFUSE},
    # One supervisor restarts all tasks, but two drivers also have a library's threads.
    "link/can": {Fault.CRASH},
    "link/s7": {Fault.CRASH},
    "link/mbus": set(),  # the tests of tests/drivers/mbus send cut, garbled and endless responses
    "recipient/mail": {Fault.POISON},
    "uplink/alerts": {Fault.REFUSE},
    "source/inbox": {Fault.REFUSE, Fault.HANG},
    "source/ct": {Fault.RAISES},
    "index/ct": {Fault.HANG, Fault.RAISES},
    "source/stow": {Fault.CRASH},
    "destination/stow-archive": {Fault.TRICKLE},
    "uplink/mes": {Fault.HANG},
    "record/cycle": {Fault.REFUSE, Fault.POISON},
    "link/presses": {Fault.REFUSE},
}
CELLS = [
    pytest.param(key, fault, marks=() if fault in SAMPLE.get(key, Fault) else pytest.mark.long)
    for key, fault in cells(VIRTUAL)
]


async def watch(plant: MatrixRig, for_s: int, *, allowed: set[str], required: set[str]) -> None:
    """Check the findings each second."""
    for second in range(for_s):
        await asyncio.sleep(1)
        findings = plant.findings()
        assert required <= findings.keys() <= allowed, f"after {second + 1} s: {findings}"


async def status_command(plant: MatrixRig) -> tuple[int, set[str]]:
    """Return the exit code and the findings of `gateway status --json`."""
    began_s = asyncio.get_running_loop().time()
    result = await asyncio.to_thread(CliRunner().invoke, cli, ["status", "--json", "--url", plant.url])
    await asyncio.sleep((began_s - asyncio.get_running_loop().time()) % 1)  # stay between two scans
    components = json.loads(result.stdout)["components"]
    return result.exit_code, {item["id"] for item in components if item["state"] in {"degraded", "down"}}


@pytest.mark.parametrize("hold_s_min", [20, pytest.param(HOLD_S, marks=pytest.mark.long)])
@pytest.mark.parametrize(("component", "fault"), CELLS)
def test_cell(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, component: str, fault: Fault, hold_s_min: int
) -> None:
    outcome = VIRTUAL[component][fault]
    named, stopped, within_s = set(), set(), 0
    allowed = {component, *outcome.may_name, *outcome.also_names} if isinstance(outcome, Named) else set()
    is_steady = not isinstance(outcome, Named) or outcome.is_steady
    if isinstance(outcome, Named):
        named, stopped = {component, *outcome.also_names}, {component, *outcome.stops}
        within_s = outcome.within_s
        if outcome.keeps_working:
            stopped = set()
    # The interval is part of a recipient's detection time. In the other cells, it only delays the witnesses.
    if hold_s_min < HOLD_S and not any(key.startswith("recipient/") for key in allowed | stopped):
        monkeypatch.setattr(outbox, "INTERVAL_NS", SHORT_INTERVAL_NS)

    async def main() -> None:
        plant = plant_of(component, tmp_path)
        async with plant.running():
            await asyncio.sleep(WARM_UP_S)
            assert (plant.findings(), without_row(plant.components())) == ({}, [])
            async with plant.inject_fault(component, fault):
                await watch(plant, within_s, allowed=allowed, required=set())
                before = plant.progress()
                await watch(plant, 1, allowed=allowed, required=named)
                for held_s in range(2, HOLD_S + 1):
                    await watch(plant, 1, allowed=allowed, required=named if is_steady else set())
                    quiet = {key for key, count in plant.progress().items() if count == before[key]}
                    if held_s >= hold_s_min and quiet <= stopped:
                        break
                assert quiet <= stopped
                assert await status_command(plant) == (1 if named else 0, named)
            accepted, before = plant.expected_items(), plant.progress()
            for _ in range(RECOVERY_S):
                await watch(plant, 1, allowed=allowed, required=set())
                idle = [key for key, count in plant.progress().items() if count == before[key]]
                if not (idle or plant.findings() or plant.missing(accepted)):
                    break
            assert (idle, plant.findings(), plant.missing(accepted)) == ([], {}, {})
            assert all(accepted.values())

    run(main(), outside=Outside.LOOPBACK)
