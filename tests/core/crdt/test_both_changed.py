"""Conflict resolution when both sides change the same value matches each row of the manual's table."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any, get_args

import pytest

from gateway.core.crdt.conflict_resolution import BothChanged, read, write
from gateway.core.crdt.replica import Replica, State

MANUAL = (Path(__file__).parents[3] / "docs/send/shadow.md").read_text()
TABLE = MANUAL.split("## Both sides changed it")[1].split("## ")[0]
PATH = "desired/sp"


def resolve_conflict(
    rule: BothChanged, before: Any, by_gateway: Any, by_cloud: Any
) -> tuple[Any, tuple[Any, ...]]:
    """Change a value on both sides, merge, and return the value and choices on which both agree."""
    gateway, cloud = Replica(State(site="gw/1")), Replica(State(site="cloud"))
    write(gateway, PATH, before, rule, 1_000)
    cloud.merge(gateway.update_for(cloud.seen))
    write(gateway, PATH, by_gateway, rule, 2_000)
    write(cloud, PATH, by_cloud, rule, 62_000)
    updates = gateway.update_for(cloud.seen), cloud.update_for(gateway.seen)
    cloud.merge(updates[0])
    gateway.merge(updates[1])
    results = []
    for replica in (gateway, cloud):
        resolved = read(replica, PATH, rule)
        choices = () if resolved is None else tuple(choice.value for choice in resolved.choices)
        results.append((None if resolved is None else resolved.value, choices))
    assert results[0] == results[1]
    return results[0]


@pytest.mark.parametrize(
    ("rule", "expected_text", "expected"),
    [
        ("newest", "| 80 |", (80, ())),
        ("gateway", "70, 80", (70, ())),
        ("cloud", "70, 80", (80, ())),
        ("sum", "from 50 to 100", (100, ())),
        ("ask", "neither", (None, (70, 80))),
    ],
)
def test_behaviour_matches_table_in_manual(rule: BothChanged, expected_text: str, expected: object) -> None:
    """aws-greengrass-shadow-manager#121: its manual did not say which change wins."""
    [line] = [line for line in TABLE.splitlines() if re.match(rf"\| .*`{rule}`", line)]
    assert expected_text in line
    assert resolve_conflict(rule, 50, 70, 80) == expected


def test_manual_has_every_rule() -> None:
    assert all(f"`{rule}`" in TABLE for rule in get_args(BothChanged))


def test_fields_are_merged_individually() -> None:
    before = {"speed": 1, "heat": {"low": 1, "high": 2}, "a/b~c": "x"}
    by_gateway = {**before, "speed": 2, "heat": {"low": 1, "high": 3}}
    by_cloud = {"speed": 1, "heat": {"low": 0, "high": 2}, "new": []}
    expected = {"speed": 2, "heat": {"low": 0, "high": 3}, "new": []}
    assert resolve_conflict("fields", before, by_gateway, by_cloud) == (expected, ())


def test_lists_are_merged_as_sets() -> None:
    assert resolve_conflict("set", ["a", "b"], ["b", "c"], ["a", "b", "d/e"]) == (["b", "c", "d/e"], ())
    assert resolve_conflict("set", ["a"], [], ["a"]) == ([], ())


def test_delete_versus_change_is_resolved_by_rule() -> None:
    assert resolve_conflict("newest", 50, 70, None) == (None, ())
    assert resolve_conflict("gateway", 50, 70, None) == (70, ())
    assert resolve_conflict("ask", 50, None, 50) == (None, (None, 50))


def test_causally_later_change_wins_regardless_of_clocks() -> None:
    gateway, cloud = Replica(State(site="gw/1")), Replica(State(site="cloud"))
    write(gateway, PATH, 70, "gateway", 9_000_000)
    cloud.merge(gateway.update_for(cloud.seen))
    write(cloud, PATH, 80, "gateway", 1_000)  # the cloud's clock lags, and the rule prefers the gateway
    gateway.merge(cloud.update_for(gateway.seen))
    resolved = read(gateway, PATH, "gateway")
    assert resolved is not None
    assert resolved.value == 80
