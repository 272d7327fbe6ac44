"""Tests for `gateway import dbc`, which converts a database into self-contained device maps."""

import pytest

from drivers.can.tools.import_database import FORMATS
from gateway.cli.importing import render_files, validate_files
from gateway.core.errors import ConfigError

DATABASE = """BU_: PUMP HMI
BO_ 385 Pump: 8 PUMP
 SG_ Speed : 7|16@0+ (0.5,-10) [0|3000] "rpm" HMI
 SG_ Level : 16|7@1+ (1,0) [0|100] "%" HMI
 SG_ Running : 23|1@1+ (1,0) [0|0] "" HMI
BO_ 386 Pages: 3 PUMP
 SG_ Page M : 0|8@1+ (1,0) [0|0] "" HMI
 SG_ Speed m2 : 8|8@1- (1,0) [0|0] "" HMI
BO_ 2364540158 EEC1: 8 Vector__XXX
 SG_ EngineSpeed : 24|16@1+ (0.125,0) [0|8031.875] "rpm" HMI
BA_DEF_ BO_ "GenMsgCycleTime" INT 0 10000;
BA_DEF_ BO_ "VFrameFormat" ENUM "StandardCAN","ExtendedCAN","reserved","J1939PG";
BA_ "GenMsgCycleTime" BO_ 385 100;
BA_ "VFrameFormat" BO_ 2364540158 3;
CM_ SG_ 385 Level "Of the
 tank";
VAL_ 385 Level 127 "Sensor fault" 100 "full";
VAL_ 385 Running 0 "off" 1 "on";
"""
EXPECTED = {
    "PUMP": {
        "Pump.Speed": {"at": "0x181:7|16@0+ (0.5,-10)", "unit": "rpm", "cycle": "100ms"},
        "Level": {
            "at": "0x181:16|7@1+", "type": "int", "unit": "%", "invalid": [127], "enum": {100: "full"},
            "cycle": "100ms", "description": "Of the tank",
        },
        "Running": {"at": "0x181:23|1@1+", "type": "bool", "enum": {0: "off", 1: "on"}, "cycle": "100ms"},
        "Page": {"at": "0x182:0|8@1+", "type": "int"},
        "Pages.Speed": {"at": "0x182:0|8@1+=2:8|8@1-", "type": "int"},
    },
    "machine": {"EngineSpeed": {"at": "pgn:61444:24|16@1+ (0.125,0)", "unit": "rpm"}},
}  # fmt: skip


def read(**options):
    return next(importer for importer in FORMATS if importer.name == "dbc").read(
        DATABASE.encode(), "a/machine.dbc", **options
    )


def test_each_sender_becomes_a_valid_device_map():
    draft = read()
    tags = {
        name: {tag.name: tag.keys for tag in template.tags.values()}
        for name, template in draft.templates.items()
    }
    assert tags == EXPECTED
    (remark,) = draft.remarks
    assert str(remark).startswith("a/machine.dbc:9:1: EEC1: guessed the source address: 0x00")
    assert draft.templates["machine"].keys == {"source": 0}
    assert validate_files(render_files(draft, driver="can")) == []


def test_messages_can_be_filtered_by_name():
    assert [*read(messages="EEC*, Nothing").templates] == ["machine"]
    with pytest.raises(ConfigError, match="found no message matching 'X', expected a name such as Pump"):
        read(messages="X")


def test_can_fd_messages_give_a_valid_device_map():
    text = DATABASE.replace("Pages: 3", "Pages: 64").replace("m2 : 8|8", "m2 : 500|8")
    draft = next(importer for importer in FORMATS if importer.name == "dbc").read(
        text.encode(), "machine.dbc"
    )
    assert draft.templates["PUMP"].tags["Pages.Speed"].keys["at"] == "0x182:0|8@1+=2:500|8@1-"
    assert validate_files(render_files(draft, driver="can")) == []
