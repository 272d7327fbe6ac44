"""The shipped maps as a catalogue: kinds, main values, successors and set-points."""

from __future__ import annotations

from functools import cache
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.load import load
from gateway.config.mapfiles.kinds import KINDS, missing_main_values
from gateway.config.mapfiles.maps import MapFile, load_map
from gateway.config.site import DeviceSpec
from gateway.core.errors import ConfigError
from gateway.pipeline.maps.device_cases import compile_test_map, run_cases, untested_tags
from gateway.pipeline.plan.kinds import kinds
from tests.pipeline.maps.released_maps import MAPS, RELEASED

pytestmark = pytest.mark.slow

# No source documents these values. The form names them.
MISSING = {
    "wmbusmeters-heat": ["heat output", "flow", "flow temperature", "return temperature"],
    "wmbusmeters-water": ["flow"],
}


@cache
def shipped() -> dict[str, MapFile]:
    return {file.stem: load_map(file) for file in sorted(MAPS.glob("*/*.yaml"))}


@cache
def device_of(name: str) -> DeviceSpec:
    return compile_test_map(shipped()[name]).device


def test_each_map_has_a_kind_and_each_kind_a_map() -> None:
    assert {map_file.about.kind for map_file in shipped().values()} == set(KINDS)


def test_offered_maps_have_the_main_values_of_their_kind() -> None:
    missing = {
        name: missing_main_values(map_file.about.kind, list(device_of(name).tags))
        for name, map_file in shipped().items()
        if map_file.about.replaced_by is None
    }
    assert {name: values for name, values in missing.items() if values} == MISSING


def test_successor_is_offered_and_keeps_every_tag_in_its_unit_and_order() -> None:
    replaced = {name: m.about.replaced_by for name, m in shipped().items() if m.about.replaced_by}
    assert len(replaced) > 10
    for name, successor in replaced.items():
        assert shipped()[successor].about.replaced_by is None
        old, new = ([(t.name, t.point.unit) for t in device_of(n).tags.values()] for n in (name, successor))
        assert new[: len(old)] == old, name


def test_only_tags_of_released_maps_are_writable() -> None:
    def writable(name: str) -> set[str]:
        return {tag.name for tag in device_of(name).tags.values() if tag.point.writable}

    for name, map_file in shipped().items():
        if f"{map_file.about.driver}/{name}" not in RELEASED:
            assert writable(name) == (writable(name[:-5]) if name.endswith("-full") else set()), name


def test_usual_settings_are_valid(tmp_path: Path) -> None:
    links, devices = [], []
    for number, (name, map_file) in enumerate(shipped().items(), 1):
        about = map_file.about
        if about.settings or about.link_settings:
            link = {"driver": about.driver, "host": f"127.0.0.1:{5000 + number}", **about.link_settings}
            links.append(f"  {name}: {link}")
            devices.append(f"  {name}: { {'link': name, 'use': name, 'unit': 1, **about.settings} }")
    text = "\n".join(("version: 1", "gateway: {name: gw1}", "links:", *links, "devices:", *devices))
    (tmp_path / "gateway.yaml").write_text(text)
    done = CliRunner().invoke(cli, ["check", str(tmp_path)])
    assert (done.exit_code, "warning" in done.output) == (0, False), done.output


@pytest.mark.parametrize(
    ("keys", "limits"),
    [("unit: A", None), ("write: {}", (0, 32)), ("write: {max: 16}", (0, 16))],
)
def test_set_point_is_writable_only_with_write(
    keys: str, limits: tuple[int, int] | None, tmp_path: Path
) -> None:
    (tmp_path / "gateway.yaml").write_text(
        "version: 1\ngateway: {name: gw1}\nlinks: {lan: {driver: modbus, host: 127.0.0.1}}\n"
        f"devices: {{box: {{link: lan, unit: 1, use: abb-terra-ac-full, tags: {{set-current: {{{keys}}}}}}}}}"
    )
    tag = load(tmp_path / "gateway.yaml", kinds()).devices["box"].tags["set-current"]
    write = tag.model.write
    assert (tag.point.writable, write and (write.min, write.max)) == (limits is not None, limits)
    assert write is None or tag.model.field_address() == "hr:16398 write hr:16640"


EXTENSION = """\
map: {model: Eve with a limit, sources: [{title: t, address: a}]}
template:
  use: alfen-eve
  tags:
    limit: {at: "hr:1210", type: float32, write_defaults: {max: 32}}
cases:
  - {name: charging, given: {"hr:1210": "4180 0000"}, expect: {limit: 16}}
"""


def test_map_extends_a_built_in_map_even_under_its_name(tmp_path: Path) -> None:
    (tmp_path / "alfen-eve.yaml").write_text(EXTENSION)
    own, base = load_map(tmp_path / "alfen-eve.yaml"), shipped()["alfen-eve"]
    about = own.about
    assert (about.maker, about.model, about.notes, about.replaced_by) == (
        "Alfen",
        "Eve with a limit",
        [],
        None,
    )
    assert about.sources[1:] == base.about.sources
    ((case, _),) = own.cases
    assert {"limit", "power"} <= set(case.expect)
    compiled = compile_test_map(own)
    assert run_cases(compiled) == []
    assert untested_tags(compiled) == ["limit"]  # no case writes it


@pytest.mark.parametrize("base", ["alfen-eva", "own", "[1]", "null"])
def test_unknown_base_is_reported(base: str, tmp_path: Path) -> None:
    (tmp_path / "own.yaml").write_text(EXTENSION.replace("alfen-eve", base))
    with pytest.raises(ConfigError, match=r"own\.yaml:3:8: found .*, expected the name of a built-in map"):
        load_map(tmp_path / "own.yaml")
