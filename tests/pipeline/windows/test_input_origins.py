"""Changed inputs in joined states, in templates, and in the state of an earlier release or a partner."""

import random
from functools import reduce
from pathlib import Path

import msgspec
import pytest

from gateway.config.load import load
from gateway.config.tag import Tag
from gateway.core.aggregates.delta import detached_rise, ended_rise, join_rise, rise_result, rise_state
from gateway.pipeline.flow.calculated.snapshot import Cause
from gateway.pipeline.plan.calculated.input_origins import read_address, scaling_of
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.windows.saved import SavedSpans, group_record
from tests.pipeline.windows.span_rig import SpanSite

TEMPLATE = """
version: 1
gateway: {name: gw}
links: {bus: {driver: modbus, host: 127.0.0.1}}
templates:
  meter: {tags: {energy: {at: "hr:0", type: uint32}, day: {expr: delta(energy), every: day}}}
devices:
  a: {link: bus, unit: 1, use: meter}
  b: {link: bus, unit: %d, use: meter}
"""


def test_each_input_counts_by_itself_however_the_states_are_joined() -> None:
    rng = random.Random(1)
    for _ in range(500):
        inputs = [rng.choices([0, 1, 1000, 1002, 50_000], k=rng.randint(1, 3)) for _ in range(3)]
        states, expected = [], 0
        for values in inputs:
            singles = [rise_state([value], None, None) for value in values]
            expected += rise_result(reduce(join_rise, singles), 0)
            if states and rng.random() < 0.5:
                states[-1] = ended_rise(states[-1])
            else:
                states.append(detached_rise(singles[0]))
            states += singles
        while len(states) > 1:
            at = rng.randrange(len(states) - 1)
            states[at : at + 2] = [join_rise(*states[at : at + 2])]
        assert rise_result(states[0], 0) == expected, inputs


class PluginTag(Tag):
    at: int = 0
    ratio: int = 1
    phases: frozenset[str] = frozenset()


class DeclaringTag(PluginTag):
    def address_conversion(self) -> str:
        return str(self.ratio)


def test_any_key_of_a_plugin_is_part_of_its_scaling() -> None:
    settings = ({}, {"ratio": 40}, {"ratio": 50}, {"phases": frozenset("ab")})
    assert len({scaling_of(PluginTag(**keys)) for keys in settings}) == len(settings)
    assert scaling_of(PluginTag(at=3, ratio=1, description="Mains")) == scaling_of(Tag())
    assert scaling_of(DeclaringTag(phases=frozenset("ab"))) == scaling_of(DeclaringTag())


def test_the_read_address_lacks_only_what_is_written() -> None:
    addresses = ("hr:4 bit 1,2 write co:7 off co:8", "4711 write 5711", "s=Energy off peak")
    assert [*map(read_address, addresses)] == ["hr:4 bit 1,2", "4711", "s=Energy off peak"]


def test_only_the_moved_device_of_a_template_changes(tmp_path: Path) -> None:
    def keys(unit: int) -> dict:
        (tmp_path / "gateway.yaml").write_text(TEMPLATE % unit)
        groups = compile_site(load(tmp_path, kinds())).windows.groups
        assert groups[0].keys is groups[1].keys
        return {group.identity: group.state_keys()[0] for group in groups}

    old, new = keys(2), keys(3)
    assert [name for name in old if new[name].is_input_changed(old[name])] == ["b"]


@pytest.mark.parametrize("stored", ["", "5f0c1d2e3a4b6978"], ids=["none", "0.3.0"])
def test_the_first_start_after_an_upgrade_drops_no_step(tmp_path: Path, stored: str) -> None:
    site = SpanSite(tmp_path, {"a/day": "expr: delta(energy), every: day, so_far: true"})
    site.run(3, a={"energy": 1000})
    tag = msgspec.structs.replace(SavedSpans(site.saved()).of_device("a")["day"], origin=stored)
    site.start(5, [group_record("a", 0, [tag])])
    site.run(6, a={"energy": 1040})
    assert site.current("a/day")[0] == 40


def test_an_address_that_changes_with_the_upgrade_is_detected(tmp_path: Path) -> None:
    site = SpanSite(tmp_path, {"a/day": "expr: delta(energy), every: day, so_far: true"})
    site.run(3, a={"energy": 1000})
    tag = SavedSpans(site.saved()).of_device("a")["day"]
    site.start(5, [group_record("a", 0, [msgspec.structs.replace(tag, origin="", basis="another address")])])
    site.run(6, a={"energy": 1040})
    assert site.current("a/day")[0] == 0


@pytest.mark.parametrize(("keys", "expected"), [("", 9000), (", scale: 10", 0)])
def test_a_total_ignores_the_partners_reading_of_another_input(
    tmp_path: Path, keys: str, expected: int
) -> None:
    tags = {
        "a/total": "expr: prev + energy - prev(energy), start: 0",
        "a/day": "expr: delta(energy), every: day",
    }
    site = SpanSite(tmp_path, tags)
    site.run(3, a={"energy": 1000})
    snapshot = site.hub.derived.snapshot(Cause.TAKEOVER)
    site.energy_keys["a"] += keys
    site.edit_while_stopped(tags)
    site.hub.derived.resume(snapshot, Cause.TAKEOVER)
    site.run(3, a={"energy": 10_000})
    assert site.current("a/total")[0] == expected
