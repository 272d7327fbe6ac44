"""Tag arrays declared with `repeat`."""

from __future__ import annotations

from pathlib import Path

import pytest

from drivers.modbus.tag import ModbusTag
from gateway.config.load import ConfigErrors, load
from gateway.config.parsing.tree import FilePosition, Scalar
from gateway.config.site import Site
from gateway.config.tags.repeat import shift_node
from tests.config.kinds import kinds

SITE = """
version: 1
gateway: {name: g}
links: {plc: {driver: modbus, host: 10.0.0.1}}
templates:
  meter:
    defaults: {scan: slow}
    tags:
      volt{n}: {at: 40101, type: float32, repeat: {count: 3, stride: 2}}
      alarm{n}: {at: "hr:0x10", bit: 4, atomic: "alarms{n}",
                 repeat: {count: 2, stride: 1, first: 0, over: bit}}
      relay{n}: {at: "00009", repeat: {count: 2, stride: 1}}
scan: {slow: 1m}
devices:
  m1:
    link: plc
    unit: 1
    use: meter
    tags:
      volt2: {unit: V}
      relay2: null
      own{n}: {at: "hr:300", type: uint16, repeat: {count: 2, stride: -10}}
"""


def load_site(text: str, folder: Path) -> Site:
    path = folder / "gateway.yaml"
    path.write_text(text)
    return load(path, kinds())


def test_array_equals_writing_each_member(tmp_path: Path) -> None:
    tags = load_site(SITE, tmp_path).devices["m1"].tags
    expanded = {}
    for name, spec in tags.items():
        assert isinstance(spec.model, ModbusTag)
        expanded[name] = (str(spec.model.at), spec.model.bit, spec.model.scan, spec.model.unit)
    assert expanded == {
        "volt1": ("hr:100", None, "slow", ""),
        "volt2": ("hr:102", None, "slow", "V"),
        "volt3": ("hr:104", None, "slow", ""),
        "alarm0": ("hr:16", 4, "slow", ""),
        "alarm1": ("hr:16", 5, "slow", ""),
        "relay1": ("co:8", None, "slow", ""),
        "own1": ("hr:300", None, "slow", ""),
        "own2": ("hr:290", None, "slow", ""),
    }
    assert getattr(tags["alarm1"].model, "atomic", None) == "alarms1"


BARE = """
version: 1
gateway: {name: g}
links:
  plc: {driver: modbus, host: 10.0.0.1}
  hmi: {driver: modbus, role: server, listen: "127.0.0.1:0"}
devices:
  d:
    link: plc
    unit: 1
    defaults: {scan: normal, type: uint16}
    tags:
      %s
%s
"""
ARRAY = "p{n}: {at: 'hr:0', repeat: {count: 3, stride: 2}}"


@pytest.mark.parametrize(
    ("tags", "found"),
    [
        ((ARRAY, "p2: {at: 'hr:50'}"), "found the array member 'p2', which already exists"),
        (("p2: {at: 'hr:50'}", ARRAY), "found the array member 'p2', which already exists"),
        ((ARRAY, ARRAY.replace("p{n}", "p{n}0")), ""),
        (
            (ARRAY.replace("p{n}", "p1{n}"), ARRAY.replace("count: 3", "count: 11")),
            "found the array member 'p11', which already exists",
        ),
        (("p{n}: {at: 39999, repeat: {count: 2, stride: 2}}",), "number 40001 as the last member"),
        (("p{n}: {at: '09999', type: bool, repeat: {count: 2, stride: 2}}",), "'10001' as the last member"),
        (("p{n}: {at: 40003, repeat: {count: 3, stride: -2}}",), "number 39999 as the last member"),
        (("p{n}: {at: 49999, repeat: {count: 3, stride: 2}}",), "number 50003 as the last member"),
        (("p{n}: {at: 'hr:9999', repeat: {count: 2, stride: 1}}",), ""),
        (("p{n}: {at: 400009, repeat: {count: 2, stride: 1}}",), ""),
    ],
)
def test_array_member_cannot_replace_a_tag_or_leave_its_table(
    tags: tuple[str, ...], found: str, tmp_path: Path
) -> None:
    text = BARE % ("\n      ".join(tags), "")
    if not found:
        assert len(load_site(text, tmp_path).devices["d"].tags) == sum(
            3 if "count: 3" in line else 2 for line in tags
        )
        return
    with pytest.raises(ConfigErrors) as errors:
        load_site(text, tmp_path)
    assert found in str(errors.value)


NUMBERED = """
version: 1
gateway: {name: g}
links:
  bay: {driver: iec104, host: 10.0.0.1}
  centre: {driver: iec104, role: server, listen: "127.0.0.1:0"}
devices:
  d:
    link: bay
    common_address: 1
    tags: {"p{n}": {at: 19999, type: float, repeat: {count: 3, stride: 1}}}
expose: [{link: centre, common_address: 1, points: {d/p*: {at: 39999, type: float, stride: 1}}}]
"""


def test_addresses_without_tables_continue_across_ranges(tmp_path: Path) -> None:
    """Only a driver knows what its addresses mean."""
    site = load_site(NUMBERED, tmp_path)
    assert [getattr(tag.model, "at", 0) for tag in site.devices["d"].tags.values()] == [19999, 20000, 20001]
    assert [getattr(point.model, "at", 0) for point in site.expose[0].points] == [39999, 40000, 40001]


def test_points_of_a_pattern_stay_in_their_table(tmp_path: Path) -> None:
    expose = "expose: [{link: hmi, unit: 1, points: {d/p*: {at: %s, type: uint16, stride: 2}}}]"
    (rule,) = load_site(BARE % (ARRAY, expose % 40001), tmp_path).expose
    assert [str(point.model.at) for point in rule.points] == ["hr:0", "hr:2", "hr:4"]  # type: ignore[attr-defined]  # of Modbus
    with pytest.raises(ConfigErrors, match="40001 for d/p2, in another table"):
        load_site(BARE % (ARRAY, expose % 39999), tmp_path)


@pytest.mark.parametrize(
    ("at", "next_at"),
    [
        ("hr:300", "hr:316"),
        ("0x123:24|16@1+", "0x123:40|16@1+"),
        ("pgn:65096:0|16@1+ (0.001,0)", "pgn:65096:16|16@1+ (0.001,0)"),
        ("hr:0x10", "hr:0x20"),
    ],
)
def test_stride_shifts_the_start_bit_or_address(at: str, next_at: str) -> None:
    assert shift_node(Scalar(at, FilePosition("f", 1, 1)), 16) == Scalar(next_at, FilePosition("f", 1, 1))
