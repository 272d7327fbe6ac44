"""What a scan or an import found becomes part of a configuration, whatever is there already."""

from __future__ import annotations

import pytest

from gateway.api.management.found_configuration import including, joined
from gateway.config.reader import read
from gateway.config.tree import plain

SCANNED = """\
# 2 units answer
version: 1
gateway: {name: draft}

links:
  plc: {driver: modbus, host: "10.0.0.1"}

devices:
  unit-1:
    # answers in 2 ms
    link: plc
    unit: 1
    tags:
      hr0:     {at: "hr:0", type: uint16}
  unit-2:
    link: plc
    unit: 2
    tags: {}
"""
IMPORTED = """\
version: 1
gateway: {name: imported}

links:
  plc: {driver: modbus, host: "10.0.0.9"}

scan: {slow: 5s, fast: 1s}

devices:
  press:
    link: plc
    scan: fast
    tags:
      force: {at: "hr:0", scan: slow}
"""
SITE = """\
version: 1
gateway: {name: gw1}  # ours
links: {plc: {driver: modbus, host: "10.0.0.1", timeout: 1s}}
scan: {slow: 1m, fast: 1s}
devices: {oven: {link: plc, unit: 1, use: x}, press: {link: plc, unit: 7}}
"""


def test_of_a_scanned_link_only_new_devices_are_taken() -> None:
    made = joined({"gateway.yaml": SCANNED}, {"gateway.yaml": SITE}, name="plc", scanned_link="plc")
    assert made.files == {
        "devices/plc.yaml": "# 2 units answer\n\ndevices:\n"
        "  unit-2:\n    link: plc\n    unit: 2\n    tags: {}\n",
        "gateway.yaml": f"{SITE}\ninclude: [devices/plc.yaml]\n",
    }
    assert made.remarks == ("unit-1 is oven, which is configured: it is left out",)


def test_where_all_that_was_found_is_configured_nothing_changes() -> None:
    there = {"gateway.yaml": SITE, "more.yaml": "devices: {two: {link: plc, unit: 2}}\n"}
    made = joined({"gateway.yaml": SCANNED}, there, name="plc", scanned_link="plc")
    assert (made.files, len(made.remarks)) == ({}, 2)


def test_names_that_are_taken_get_others_wherever_they_stand() -> None:
    site = SITE + "include: [devices/*.yaml]\n"
    made = joined({"gateway.yaml": IMPORTED}, {"gateway.yaml": site, "devices/list.yaml": ""}, name="list")
    assert list(made.files) == ["devices/list-2.yaml"]  # which is included already
    node, faults = read((made.files["devices/list-2.yaml"] or "").encode(), "x")
    assert node is not None
    assert not faults
    assert plain(node) == {
        "links": {"plc-2": {"driver": "modbus", "host": "10.0.0.9"}},
        "scan": {"slow-2": "5s"},
        "devices": {
            "plc-2-press": {
                "link": "plc-2",
                "scan": "fast",
                "tags": {"force": {"at": "hr:0", "scan": "slow-2"}},
            }
        },
    }


def test_a_map_keeps_its_name_unless_there_is_another_one() -> None:
    found, there = {"maps/pump.yaml": "map: {}\n"}, {"gateway.yaml": SITE, "maps/pump.yaml": "map: {a: 1}\n"}
    assert joined(found, {"gateway.yaml": SITE}, name="x").files == found
    assert joined(found, there, name="x").files == {"maps/pump-2.yaml": "map: {}\n"}
    assert joined(found, {"gateway.yaml": SITE, **found}, name="x").files == {}


@pytest.mark.parametrize(
    ("main", "expected"),
    [
        ("version: 1  # a\n", "version: 1  # a\n\ninclude: [a.yaml]\n"),
        ('{"version": 1}', '{"include": ["a.yaml"], "version": 1}'),
        ("include: b.yaml  # b\nversion: 1\n", "include: [b.yaml, a.yaml]  # b\nversion: 1\n"),
        ("include: [b.yaml]\n", 'include: ["a.yaml", b.yaml]\n'),
        ("include: []\n", 'include: ["a.yaml"]\n'),
        ("include:\n  # b\n  - b.yaml\n", "include:\n  # b\n  - a.yaml\n  - b.yaml\n"),
        ("include:\n- b.yaml\n", "include:\n- a.yaml\n- b.yaml\n"),
    ],
)  # fmt: skip
def test_a_file_is_included_however_the_main_file_is_written(main: str, expected: str) -> None:
    assert including(main, "a.yaml") == expected
