"""Tests for `gateway import eds`, which converts a data sheet into a working device map."""

from __future__ import annotations

from pathlib import Path

import pytest

from drivers.can.canopen.simulated_node import TARGET_VELOCITY, simulated_drive
from drivers.can.tools.import_eds import read_eds
from gateway.config.draft import map_text
from gateway.config.mapfiles.maps import load_map
from gateway.core.errors import ConfigError
from gateway.pipeline.maps.device_cases import compile_test_map, run_cases, untested_tags
from tests.drivers.can.canopen_data_sheet import data_sheet_of
from tests.drivers.can.canopen_network import Network, good_values

SHEET = data_sheet_of(simulated_drive(5), "Simulated drive")


def test_the_map_reads_and_writes_the_node(tmp_path: Path) -> None:
    draft = read_eds(SHEET.encode(), "drive.eds")
    (template,) = draft.templates.values()
    assert template.name == "simulated_drive"
    assert template.tags["target_velocity"].keys == {"at": "0x60FF/0:int32", "write": {}}
    assert template.tags["statusword"].keys == {"at": "0x6041/0:uint16"}
    (tmp_path / "maps").mkdir()
    (tmp_path / "maps/simulated_drive.yaml").write_text(map_text(draft, template, driver="can"))
    drive = simulated_drive(5)
    network = Network(tmp_path, "devices: {drive: {link: bus, node: 5, use: simulated_drive}}", drive)
    network.run(2)
    values = network.shown["drive"].now
    assert good_values(values, "statusword", "node_state", "fault") == [
        0x0250,
        "pre-operational",
        "0x0000 no error",
    ]
    assert network.write("drive", "target_velocity", 70) is None
    assert drive[TARGET_VELOCITY] == 70


def test_data_sheet_limits_become_write_limits() -> None:
    text = SHEET.replace("[60FF]\n", "[60FF]\nLowLimit=0xFFFFFF00\nHighLimit=0x100\n")
    (template,) = read_eds(text.encode(), "drive.eds").templates.values()
    assert template.tags["target_velocity"].keys["write"] == {"min": -256, "max": 256}


def test_skipped_objects_are_reported() -> None:
    text = SHEET.replace("[6064]", "[2005]\nParameterName=Own\nDataType=0x99\nPDOMapping=1\n\n[6064]")
    line = text.splitlines().index("DataType=0x99") + 1
    assert [str(remark) for remark in read_eds(text.encode(), "drive.eds").remarks] == [
        f"drive.eds:{line}:1: 0x2005/0 (Own) is skipped: DataType=0x99 is not defined by CiA 301"
    ]
    text = SHEET.replace("PDOMapping=1", "PDOMapping=0", 1)  # the temperature
    assert [str(remark) for remark in read_eds(text.encode(), "drive.eds").remarks] == [
        (
            "drive.eds:1:1: skipped 1 of 8 objects that cannot be mapped to a PDO; use --objects all to "
            "include them"
        )
    ]
    (template,) = read_eds(text.encode(), "drive.eds", objects="all").templates.values()
    assert template.tags["motor_temperature"].keys == {"at": "0x2000/1:float32"}


@pytest.mark.parametrize(
    ("keys", "guessed"),
    [
        ("DataType=5\nLowLimit=010\nHighLimit=0100", ("limits",)),
        ("DataType=0010", ("type",)),
        ("DataType=0005\nLowLimit=00\nHighLimit=089", ()),
    ],
)
def test_a_number_that_may_be_octal_is_reported(keys: str, guessed: tuple[str, ...]) -> None:
    text = SHEET.replace(
        "[6064]", f"[2005]\nParameterName=Own\n{keys}\nAccessType=rw\nPDOMapping=1\n\n[6064]"
    )
    draft = read_eds(text.encode(), "drive.eds")
    (template,) = draft.templates.values()
    assert template.tags["own"].guessed == guessed
    assert ["octal" in remark.text for remark in draft.remarks] == [True] * len(guessed)


def test_non_eds_file_is_rejected() -> None:
    with pytest.raises(ConfigError, match=r"a\.eds: found no object, expected sections such as \[1000\]"):
        read_eds(b"VERSION", "a.eds")


def test_device_map_cases_run_with_the_driver(tmp_path: Path) -> None:
    path = tmp_path / "maps/drive.yaml"
    path.parent.mkdir()
    path.write_text("""
map: {driver: can, maker: none, model: drive, sources: [{title: a test, address: here}], checked: one source}
template:
  tags:
    status: {at: "0x6041/0:uint16"}
    target: {at: "0x60FF/0:int32", unit: rpm, expr: value / 10, write: {}}
    state: {at: nmt, write: {}}
cases:
  - name: at rest
    example: computed
    given: {"0x6041/0": "50 02", "0x60FF/0": "0C FE FF FF"}
    expect: {status: 592, target: -50}
  - name: turn
    example: computed
    command: {tag: target, value: 100}
    sent: ["00000601 23 FF 60 00 E8 03 00 00"]
  - {name: start, example: computed, command: {tag: state, value: start}, sent: ["00000000 01 01"]}
  - {name: another, example: computed, command: {tag: state, value: run}, refused: expected start}
""")
    dry_run = compile_test_map(load_map(path))
    assert [str(error) for error in run_cases(dry_run)] == []
    assert untested_tags(dry_run) == ["state"]  # no case reads it
