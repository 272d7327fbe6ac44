"""Importers report every guess on its row and in the summary, and avoid guesses that are probably wrong."""

from __future__ import annotations

import json
import struct
from pathlib import Path

import pytest
from click.testing import CliRunner

from drivers.modbus.tools.importing import homeassistant, thingsboard
from drivers.modbus.tools.importing.table.importer import read
from gateway.cli.main import cli
from gateway.config.draft import Draft
from gateway.core.errors import ConfigError
from tests.drivers.modbus.driver_rig import tags_in, tags_of

EXCEPTIONS = (
    "Name,Register,Data type,Unit\nState,0,,\nCharge,1,8bit,%\nFault word,2,,\nHeat sink,3,int16,0.1°C\n"
    "Alarm word,4,,\nEnergy,5,uint32,Wh\nMode,7,,\nStage,8,,\n"
)


def lines_with(draft: Draft, text: str) -> list[int]:
    return [remark.place.line for remark in draft.remarks if text in remark.text]


def test_occasional_explicit_types_are_not_copied_to_the_rows_below() -> None:
    draft = read(EXCEPTIONS.encode(), "list.csv")
    assert list(tags_in(draft)) == ["Charge", "heat-sink", "Energy"]
    assert lines_with(draft, "--default-type") == [2, 4, 6, 8, 9]
    assert lines_with(draft, "whether it is signed") == [3]


def test_the_default_type_fills_rows_without_one() -> None:
    tags = tags_of(EXCEPTIONS, default_type="uint16")
    assert [keys["type"] for keys in tags.values()] == (
        ["uint16", "uint8", "uint16", "int16", "uint16", "uint32", "uint16", "uint16"]
    )
    assert tags["fault-word"] == {"at": "hr:2", "type": "uint16"}
    assert tags_of("Name,Address,Size,Signed\na,hr:0,2,yes\nb,co:0,1,\n", default_type="U16") == {
        "a": {"at": "hr:0", "type": "int32"},
        "b": {"at": "co:0"},
    }
    with pytest.raises(ConfigError, match="found --default-type huge"):
        tags_of(EXCEPTIONS, default_type="huge")


def test_each_guessed_row_has_a_remark_a_comment_and_a_count(tmp_path: Path) -> None:
    path = tmp_path / "list.csv"
    path.write_text(
        "Name,Address,Type,Gain\nVoltage L1,0,int16,10\nVoltage L2,1,,\nVoltage L3,2,,\nState,hr:9,uint16,1\n"
    )
    result = CliRunner().invoke(cli, ["import", "csv", str(path)])
    for line in (3, 4):
        assert f"list.csv:{line}:1: 'Type' is empty in this row" in result.output
    assert result.output.count("raw values are divided") == 3
    assert "# Voltage L3; guessed: type, scale, address\n" in result.output
    assert 'State:      {at: "hr:9", type: uint16}\n' in result.output
    assert "; guessed: address of 3 tags, scale of 3 tags, type of 2 tags\n" in result.output
    result = CliRunner().invoke(cli, ["import", "csv", str(path), "--default-type", "uint16"])
    assert '{at: "hr:1", type: uint16' in result.output


@pytest.mark.parametrize(
    ("columns", "cells", "scale", "remark"),
    [
        ("Decimals", "Float,1", None, "does not scale a float"),
        ("Resolution", "Float,0.1", None, "precision of the float"),
        ("Decimals", "U16,2", 0.01, "fixed-point"),
        ("Decimals,Factor", "U16,1,0.01", 0.01, "only the factor 0.01 scales"),
        ("Decimals,Factor", "U16,1,0.1", 0.1, ""),
        ("Factor", "Float,0.001", 0.001, ""),
    ],
)
def test_decimals_scale_only_integers_without_a_factor(
    columns: str, cells: str, scale: float | None, remark: str
) -> None:
    draft = read(f"Name,Address,Type,{columns}\na,hr:0,{cells}\n".encode(), "list.csv")
    assert tags_in(draft)["a"].get("scale") == scale
    assert draft.guesses["scale"] == bool(remark)
    assert not remark or lines_with(draft, remark) == [2]


@pytest.mark.parametrize("types", [("s16", "u8", "s32"), ("2", "4", "3")])
def test_the_export_of_a_heat_pump(types: tuple[str, ...]) -> None:
    text = (
        "Title\tRegister type\tRegister\tDivision factor\tUnit\tSize of variable\tMin value\tMax value\n"
        "Outdoor\tMODBUS_INPUT_REGISTER\t1\t10\t°C\t{}\t0\t0\n"
        "Mode\tMODBUS_HOLDING_REGISTER\t237\t1\t\t{}\t0\t2\n"
        "Runtime\tMODBUS_INPUT_REGISTER\t1087\t1\th\t{}\t0\t0\n"
    ).format(*types)
    assert tags_of(text) == {
        "Outdoor": {"at": "ir:1", "type": "int16", "scale": 0.1, "unit": "°C"},
        "Mode": {"at": "hr:237", "type": "uint8"},
        "Runtime": {"at": "ir:1087", "type": "int32", "order": "CDAB", "unit": "h"},
    }


def test_a_function_column_is_never_dropped_silently() -> None:
    text = "Name,Function,Address,Type\na,{},0,U16\n"
    assert tags_of(text.format("4.0"))["a"]["at"] == "ir:0"
    assert lines_with(read(text.format("4E+00").encode(), "list.csv"), "unknown column 'Function'") == [1]


def sensor(structure: str, swap: str = "none") -> Draft:
    entity = {
        "name": "a",
        "slave": 1,
        "address": 10,
        "data_type": "custom",
        "structure": structure,
        "swap": swap,
    }
    return homeassistant.read(json.dumps({"modbus": [{"host": "h", "sensors": [entity]}]}).encode(), "x.yaml")


@pytest.mark.diagonal
@pytest.mark.parametrize("swap", ["none", "byte", "word", "word_byte"])
@pytest.mark.parametrize("structure", [">5h", "<2f", ">H2xlBb", "<xBQ", "!d"])
def test_the_tags_of_a_structure_have_the_values_that_struct_unpacks(structure: str, swap: str) -> None:
    data = bytes(range(129, 129 + struct.calcsize(structure)))
    registers = [data[start : start + 2] for start in range(0, len(data), 2)]
    swapped = [register[::-1] if "byte" in swap else register for register in registers]
    expected = struct.unpack(structure, b"".join(swapped[::-1] if "word" in swap else swapped))
    codes = {"int8": "b", "uint8": "B", "int16": "h", "uint16": "H", "int32": "i", "uint64": "Q"}
    codes |= {"float32": "f", "float64": "d"}
    values = []
    for keys in tags_in(sensor(structure, swap)).values():
        code, first = ">" + codes[keys["type"]], int(keys["at"][3:]) - 10
        order, value_registers = (
            keys.get("order", "ABCD"),
            registers[first:][: (struct.calcsize(code) + 1) // 2],
        )
        value_registers = [
            register[::-1] if order in {"BADC", "DCBA"} else register for register in value_registers
        ]
        raw = b"".join(value_registers[::-1] if order in {"CDAB", "DCBA"} else value_registers)
        if code in {">b", ">B"}:
            raw = raw[:1] if keys.get("byte") == "high" else raw[1:]
        values += struct.unpack(code, raw)
    assert tuple(values) == expected


@pytest.mark.parametrize("structure", [">Bhx", ">3B", ">2?", ">999q", "", "l", ">4x"])
def test_structure_that_tags_cannot_express_is_skipped(structure: str) -> None:
    draft = sensor(structure)
    assert not draft.tag_count
    assert f"is skipped: structure '{structure}'" in draft.remarks[0].text


def test_a_structure_without_a_byte_order_is_a_guess() -> None:
    draft = sensor("f")
    assert (tags_in(draft)["a"]["order"], draft.guesses) == ("DCBA", {"byte order": 1})


def test_thingsboard_types_without_a_width_take_it_from_the_count() -> None:
    tag = {"type": "long", "functionCode": 3, "address": 0}
    slave = {
        "host": "h",
        "unitId": 1,
        "timeseries": [{"tag": "a", "objectsCount": 2, **tag}, {"tag": "b", **tag}],
    }
    draft = thingsboard.read(json.dumps({"master": {"slaves": [slave]}}).encode(), "x.json")
    assert [keys["type"] for keys in tags_in(draft).values()] == ["int32", "int64"]
    assert draft.guesses == {"byte order": 2, "type": 1}
