"""Tests for version 5 SYM files, as written by PCAN Symbol Editor and canmatrix."""

import pytest

from drivers.can.database.load import read_database
from drivers.can.signals.decoding import compile_decoder
from drivers.can.wire.frame import EXTENDED

VERSION_5 = """FormatVersion=5.0 // Do not edit this line!
Title="Drive"

{ENUMS}
enum Gear(0="P", 1="R", // reverse
  2="N", 3="D")

{SEND}

[Status]
ID=A5h // of the drive
Picture=aaaaaaaa aaaaaaaa ------bb
DLC=3 // bytes
CycleTime=100
Var=Speed signed 0,16 -m /u:rpm /f:0.5 /o:-10 /ln:ShaftSpeed
Var=Selected Gear 16,2

{SENDRECEIVE}

[Pages]
ID= CF00400h
Type=Extended
DLC=2
Mux=First 0,8 1 -h
Var=Low string 8,8 -b /d:"x"

[Pages]
DLC=2
Mux=Second 0,8 Ah
Var=High unsigned 8,8 /f:2 // no line end follows"""


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_a_file_of_version_5_is_read(newline: str) -> None:
    database = read_database(VERSION_5.replace("\n", newline).encode(), "drive.sym")
    assert database.problems == ()
    status, pages = database.messages
    assert (status.identifier, status.length, status.cycle_ns) == (0xA5, 3, 100_000_000)
    assert compile_decoder(status, ["Speed", "Selected"])(bytes.fromhex("ff9c03")) == ((-60.0, 3), 0)
    assert dict(status.by_name["Selected"].labels) == {0: "P", 1: "R", 2: "N", 3: "D"}
    assert (pages.identifier, pages.place) == (0x0CF00400 | EXTENDED, "drive.sym:20")
    assert compile_decoder(pages, ["High"])(bytes.fromhex("0a05")) == ((10,), 0)


def test_invalid_message_is_skipped_and_reported_with_its_line() -> None:
    database = read_database(VERSION_5.replace("Gear 16,2", "Gear 16;2").encode(), "drive.sym")
    assert [message.name for message in database.messages] == ["Pages"]
    assert [(problem.place, problem.about) for problem in database.problems] == [("drive.sym:16", "Status")]
