"""The multi-site use cases in docs/gateways/sites.md, with real sites and a failing link."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from gateway.cluster.replication.predictive import SHIFTS, ReadHistory
from gateway.cluster.storage.sites.policies import STATE_KEY, PolicyState
from tests.cluster.storage.objects.uploads import Content, Uploader
from tests.cluster.storage.sites.site_processes import RealSite, RealSites
from tests.cluster.storage.sites.wan_link import WanLink
from tests.system.waiting import Background, until

pytestmark = pytest.mark.kills
RULES = [
    {"match": "recipes/*", "at": ["north", "south"]},
    {"match": "released/*", "at": ["north", "south"], "all_or_none": True},
    {"match": "shifts/*", "at": ["north", "south"], "policies": ["predictive"]},
    {"match": "pictures/*", "at": ["north"]},
]


class Plants:
    """Two real sites and the links between them."""

    def __init__(self, folder: Path, background: Background) -> None:
        self.lines: dict[tuple[str, str], WanLink] = {}
        self.sites = RealSites(folder, rules=RULES, ways=self._ways(background))
        self.north, self.south = self.sites["north"], self.sites["south"]

    def _ways(self, background: Background):
        def link_address(source: str, target: str, port: int) -> str:
            line = self.lines[source, target] = WanLink(port, background)
            return line.address

        return link_address

    def cut(self) -> None:
        for line in self.lines.values():
            line.cut()

    def heal(self) -> None:
        for line in self.lines.values():
            line.heal()


@pytest.fixture(scope="module")
def plants(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Plants]:
    background = Background()
    pair = Plants(tmp_path_factory.mktemp("plants"), background)
    with pair.sites:
        until(lambda: is_reached(pair.north), "the link")
        yield pair
    background.close()


def is_reached(site: RealSite) -> bool:
    return " connected for" in site.cluster("sites").replace("unreachable", "")


def recipes(site: RealSite) -> dict[str, str]:
    output = site.cluster("get", "recipes/*", "--json")  # or a message that there are none
    records = [json.loads(line) for line in output.splitlines() if line[:1] == "{"]
    return {record["key"]: record["value"] for record in records}


def test_recipes_converge_after_a_link_failure(plants: Plants) -> None:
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


def test_recipe_is_released_at_both_sites_or_at_neither(plants: Plants) -> None:
    north, south = plants.north, plants.south
    until(lambda: is_reached(north) and is_reached(south), "the link")
    assert "put is done" in north.cluster("put", "released/bread", "7")
    until(lambda: south.cluster("get", "released/bread").startswith("7"), "the decision")
    plants.cut()
    output = north.cluster("put", "released/bread", "8")
    assert "put is done" not in output
    plants.heal()
    until(lambda: is_reached(north) and is_reached(south), "the link")
    until(
        lambda: north.cluster("get", "released/bread") == south.cluster("get", "released/bread"), "agreement"
    )
    assert "put is done" in south.cluster("put", "released/bread", "9")
    until(lambda: north.cluster("get", "released/bread").startswith("9"), "the decision")


def test_site_only_objects_are_not_replicated(plants: Plants) -> None:
    north, south = plants.north, plants.south
    storage = north.storages[1]
    picture = Content(1, 3_000_000)
    asyncio.run(Uploader([storage.address], storage.metadata).upload("pictures/1", picture))
    north.cluster("put", "recipes/after", "1")
    until(lambda: "recipes/after" in recipes(south), "what was written later")
    assert "pictures" not in south.cluster("get", "*")
    assert not any((south.members.gateways[1].state).rglob("*pictures*"))


def test_recipes_of_a_shift_are_replicated_before_they_are_read(plants: Plants) -> None:
    """The weeks in which north learns south's read pattern are simulated in test_policies.py."""
    north, south = plants.north, plants.south
    north.cluster("put", "shifts/afternoon", "7")
    north.cluster("put", "recipes/behind", "1")
    until(lambda: "recipes/behind" in recipes(south), "what was written later")
    assert not south.has(b"shifts/afternoon")
    north.storages[1].kill()
    habit = ReadHistory(shifts=dict.fromkeys(range(SHIFTS), 1.0), past=[1.0])
    north.put(STATE_KEY, msgspec.msgpack.encode(PolicyState(habits={"south": {"shifts/*": habit}})))
    north.storages[1].start()
    until(lambda: south.has(b"shifts/afternoon"), "the recipe", within_s=60)
    assert south.cluster("get", "shifts/afternoon").startswith("7")
