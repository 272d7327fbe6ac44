"""What people want of several sites, as docs/sites.md tells it: real ones, and a line that fails."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from gateway.cluster.replication.predictive import SHIFTS, Habit
from gateway.cluster.storage.sites.policies import MEMORY, PolicyState
from tests.cluster.storage.objects.uploads import Content, Uploader
from tests.cluster.storage.sites.far_line import FarLine
from tests.cluster.storage.sites.site_processes import RealSite, RealSites
from tests.system.waiting import Background, until

pytestmark = [pytest.mark.kills, pytest.mark.long]
RULES = [
    {"match": "recipes/*", "at": ["north", "south"]},
    {"match": "released/*", "at": ["north", "south"], "all_or_none": True},
    {"match": "shifts/*", "at": ["north", "south"], "policies": ["predictive"]},
    {"match": "pictures/*", "at": ["north"]},
]


class Plants:
    """Two of them, and the line over which both connect."""

    def __init__(self, folder: Path, background: Background) -> None:
        self.lines: dict[tuple[str, str], FarLine] = {}
        self.sites = RealSites(folder, rules=RULES, ways=self._ways(background))
        self.north, self.south = self.sites["north"], self.sites["south"]

    def _ways(self, background: Background):
        def way(here: str, there: str, port: int) -> str:
            line = self.lines[here, there] = FarLine(port, background)
            return line.address

        return way

    def cut(self) -> None:
        for line in self.lines.values():
            line.cut()

    def heal(self) -> None:
        for line in self.lines.values():
            line.heal()


@pytest.fixture(scope="module")
def plants(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Plants]:
    background = Background()
    made = Plants(tmp_path_factory.mktemp("plants"), background)
    with made.sites:
        until(lambda: is_reached(made.north), "the line")
        yield made
    background.close()


def is_reached(site: RealSite) -> bool:
    return " reached for" in site.cluster("sites").replace("not reached", "")


def recipes(site: RealSite) -> dict[str, str]:
    said = site.cluster("get", "recipes/*", "--json")  # or that there are none
    found = [json.loads(line) for line in said.splitlines() if line[:1] == "{"]
    return {one["key"]: one["value"] for one in found}


def test_recipes_stay_in_step_over_a_line_that_fails(plants: Plants) -> None:
    north, south = plants.north, plants.south
    for name in ("bread", "rolls", "cake"):
        north.cluster("put", f"recipes/{name}", "1")
    until(lambda: recipes(south) == recipes(north) != {}, lambda: f"{recipes(south)} at south")
    plants.cut()
    north.cluster("put", "recipes/bread", "2")
    north.cluster("delete", "recipes/rolls")
    south.cluster("put", "recipes/buns", "1")
    until(lambda: not is_reached(north), "that the line has failed")
    assert recipes(south)["recipes/bread"] == "1"
    plants.heal()
    until(lambda: recipes(south) == recipes(north) and "recipes/buns" in recipes(north), "both the same")
    assert "recipes/rolls" not in recipes(south)
    assert recipes(south)["recipes/bread"] == "2"


def test_a_recipe_is_released_at_both_or_at_neither(plants: Plants) -> None:
    north, south = plants.north, plants.south
    until(lambda: is_reached(north) and is_reached(south), "the line")
    assert "put is done" in north.cluster("put", "released/bread", "7")
    until(lambda: south.cluster("get", "released/bread").startswith("7"), "the decision")
    plants.cut()
    refused = north.cluster("put", "released/bread", "8")
    assert "put is done" not in refused
    plants.heal()
    until(lambda: is_reached(north), "the line")
    until(
        lambda: north.cluster("get", "released/bread") == south.cluster("get", "released/bread"), "agreement"
    )
    assert "put is done" in south.cluster("put", "released/bread", "9")
    until(lambda: north.cluster("get", "released/bread").startswith("9"), "the decision")


def test_pictures_stay_in_the_building(plants: Plants) -> None:
    north, south = plants.north, plants.south
    storage = north.storages[1]
    picture = Content(1, 3_000_000)
    asyncio.run(Uploader([storage.address], storage.metadata).upload("pictures/1", picture))
    north.cluster("put", "recipes/after", "1")
    until(lambda: "recipes/after" in recipes(south), "what was written later")
    assert "pictures" not in south.cluster("get", "*")
    assert not any((south.members.gateways[1].state).rglob("*pictures*"))


def test_recipes_of_a_shift_are_there_before_anybody_reads_them(plants: Plants) -> None:
    """The weeks in which north learns the habit of south pass in virtual time: see test_policies.py."""
    north, south = plants.north, plants.south
    north.cluster("put", "shifts/afternoon", "7")
    north.cluster("put", "recipes/behind", "1")
    until(lambda: "recipes/behind" in recipes(south), "what was written later")
    assert not south.cluster("get", "shifts/afternoon").startswith("7")
    north.storages[1].kill()
    habit = Habit(shifts=dict.fromkeys(range(SHIFTS), 1.0), past=[1.0])
    north.put(MEMORY, msgspec.msgpack.encode(PolicyState(habits={"south": {"shifts/*": habit}})))
    north.storages[1].start()
    until(lambda: south.cluster("get", "shifts/afternoon").startswith("7"), "the recipe", within_s=60)
