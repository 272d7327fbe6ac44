"""Block a member, replica, cache, index or site: only it is reported, writes continue, and
nothing is lost.
"""

from __future__ import annotations

import contextlib
import json
import time
from pathlib import Path

import pytest

from tests.kit.simulate.simulator import gateway
from tests.matrix.rows import CACHE, CLUSTER, REAL, RECOVERY_S, Fault, Named, cells, without_row
from tests.matrix.stores import Cache, Cluster, Sites
from tests.system.waiting import until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(900)]

HOLD_WRITES = 10
MISSING_COPIES = "copies of object chunks are missing"

# CI has each row and each column, and the other cells are `long`. A row that is not listed has all in CI.
SAMPLE = {
    "member/3": {Fault.TRICKLE},
    "replica/objects of member 3": {Fault.CRASH},
    "site/south": {Fault.HANG},
    "service/storage": {Fault.HANG},
    "replica/cache": {Fault.POISON},
}
CELLS = [
    pytest.param(key, fault, marks=() if fault in SAMPLE.get(key, Fault) else pytest.mark.long)
    for key, fault in cells(REAL)
]


@pytest.mark.parametrize(("component", "fault"), CELLS)
def test_cell(tmp_path: Path, component: str, fault: Fault) -> None:
    outcome = REAL[component][fault]
    assert isinstance(outcome, Named)
    with contextlib.ExitStack() as stack:
        plant = (Cluster if component in CLUSTER else Cache if component in CACHE else Sites)(tmp_path, stack)

        def write_and_check() -> bool:
            """Write once and return whether the component is reported. No other component may be."""
            plant.write()
            time.sleep(1)  # limits the write rate
            findings = plant.findings()
            if component in CLUSTER and findings.get("replica/objects", "").startswith(MISSING_COPIES):
                del findings["replica/objects"]  # the member's copies really are missing meanwhile
            assert findings.keys() <= {component}, findings
            return bool(findings)

        plant.write()
        until(
            lambda: plant.is_healthy() and not plant.missing(),
            lambda: f"{plant.findings()} {plant.missing()}",
        )
        assert without_row(item["id"] for item in plant.components()) == []
        with plant.inject_fault(component, fault):
            until(write_and_check, f"{component} is named", within_s=outcome.within_s)
            for _ in range(HOLD_WRITES):
                assert write_and_check()
            result = gateway("status", "--json", "--url", "http://{}:{}".format(*plant.observer.http))
            states = {item["id"]: item["state"] for item in json.loads(result.stdout)["components"]}
            assert (result.returncode, states[component] in {"degraded", "down"}) == (1, True)
        until(plant.is_healthy, lambda: f"no finding: {plant.findings()}", within_s=RECOVERY_S)
        until(lambda: not plant.missing(), lambda: f"arrival of {plant.missing()}", within_s=RECOVERY_S)
