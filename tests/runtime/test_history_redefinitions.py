"""The registers never change, so no change of the configuration may make a counter rise."""

import pytest

from gateway.pipeline.status.history import HistoryService
from tests.runtime.history_plant import A, B, device, play

pytestmark = pytest.mark.slow


def devices(a=A, total="sum(meter-*/a)", host="127.0.0.1:5020", **more):
    return {
        "meter-1": device(a=a, b=B) | {"host": host},
        "meter-2": device(a=a) | {"host": "127.0.0.1:5021"},
        "hall": {"tags": {"total": {"expr": total}, "twice": {"expr": "2 * total"}}},
    } | more


CALCULATED = {"hall/total", "hall/twice"}
ALL_OF_A = CALCULATED | {"meter-1/a", "meter-2/a"}
CHANGES = {
    "scale": (devices(A | {"scale": 10}), ALL_OF_A),
    "address": (devices(A | {"at": "hr:2"}), ALL_OF_A),
    "unit": (devices(A | {"unit": "kW"}), ALL_OF_A - CALCULATED),
    "equivalent unit": (devices(A | {"unit": "kW", "scale": 0.001}), CALCULATED),
    "expression": (devices(total="3 * sum(meter-*/a)"), CALCULATED),
    "further input": (devices(**{"meter-3": device(a=A) | {"host": "127.0.0.1:5022"}}), CALCULATED),
    "host": (devices(host="127.0.0.1:5022"), CALCULATED | {"meter-1/a", "meter-1/b"}),
    "description": (devices(A | {"description": "Main meter"}, "sum( meter-*/a )"), set()),
}


@pytest.mark.diagonal
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("change", CHANGES)
def test_a_redefinition_is_not_a_rise(tmp_path, change, restarts):
    changed, redefined = CHANGES[change]

    async def story(plant):
        await plant.use(**devices())
        await plant.use(**changed)
        rows = await plant.rows("tag=*/*&from=-18s&every=500ms&with=delta")
        assert {row["more"]["delta"] for row in rows} == {0}
        names = set(plant.gateway._ports.host(HistoryService)._names._lineage.redefinitions)
        assert names == redefined
        moved = set(plant.gateway._ports.host(HistoryService)._names._lineage.link_moves)
        assert moved == (redefined if change == "host" else set())
        rescaled = set(plant.gateway._ports.host(HistoryService)._names._lineage.rescalings)
        assert rescaled == (set() if change in {"host", "address"} else redefined)
        if restarts:  # a reload records only changes
            assert redefined <= {row["name"] for row in rows if row["quality"] == "uncertain/partial"}
        assert {(row["more"]["delta"], row["quality"]) for row in rows[-5:]} == {(0, "good")}

    play(tmp_path, story, restarts=restarts)
