"""Data sheets of CANopen nodes, as vendors' tools and people save them."""

from __future__ import annotations

import codecs
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.can.canopen.eds import DataSheet, EdsError, load_data_sheet, read_data_sheet
from drivers.can.canopen.ini import number_of
from drivers.can.canopen.pdo import SENT, SENT_MAPPING, pdos_of_sheet
from drivers.can.canopen.simulated_node import POSITION, STATUS_WORD, VELOCITY, simulated_drive
from gateway.config.load import load
from gateway.pipeline.plan.compiled import fingerprint
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.can.canopen_network import Network, compiled, of

SHEET = """\
; made by hand
[FileInfo]
FileName=drive.eds

[DeviceInfo]
VendorName=Dürr & Söhne
ProductName=Drive

[Comments]
Lines=1
Line1=[1000] is no section here
a stray line

[1000]
ParameterName=Device type
ObjectType=0x7
DataType=0x0007
AccessType=ro

[1018]
ParameterName=Identity object
ObjectType=0x9
SubNumber=2
[1018sub0]
ParameterName=Highest sub-index supported
DataType=0x0005
AccessType=const
DefaultValue=1
[1018sub1]
ParameterName=Vendor-ID
DataType=0x0007
AccessType=ro

[6040]
ParameterName=Controlword
DataType=0x0006
AccessType=rww
HighLimit=0xFF
LowLimit=0
PDOMapping=1

[6041]
ParameterName=Statusword
DataType=0x0006
AccessType=ro
PDOMapping=1

[606C]
ParameterName=Velocity actual value
DataType=0x0004
AccessType=ro
PDOMapping=1

[60FF]
ParameterName=Target velocity
DataType=0x0004
AccessType=rw
LowLimit=0xFFFFF000
HighLimit=0x1000

[2000]
ParameterName=Temperatures
ObjectType=0x8
CompactSubObj=3
DataType=0x0003
AccessType=ro
[2000Name]
NrOfEntries=1
2=Bearing

[2001]
ParameterName=Own type
DataType=0x0040
AccessType=rw

[2002]
ParameterName=Bearing
DataType=0x0003

[2003]
ParameterName=Limits
ObjectType=0x9
[2003sub1]
ParameterName=Entry 1
DataType=0x0003

[1800]
ObjectType=0x9
ParameterName=TPDO1
[1800sub1]
ParameterName=COB-ID
DataType=0x0007
DefaultValue=$NODEID+0x180
[1800sub2]
ParameterName=Transmission type
DataType=0x0005
DefaultValue=255
[1A00]
ObjectType=0x9
ParameterName=TPDO1 mapping
[1A00sub0]
ParameterName=Count
DataType=0x0005
DefaultValue=2
[1A00sub1]
ParameterName=Entry 1
DataType=0x0007
DefaultValue=0x60410010
[1A00sub2]
ParameterName=Entry 2
DataType=0x0007
DefaultValue=0x606C0020
"""


def described(sheet: DataSheet) -> list[object]:
    return [(str(one), one.full_name, one.type_text, one.access, one.value) for one in sheet.objects.values()]


@pytest.mark.parametrize(
    "data",
    [
        SHEET.encode("cp1252"),
        codecs.BOM_UTF8 + SHEET.encode(),
        SHEET.encode("utf-16"),
        SHEET.replace("\n", "\r\n").encode(),
        SHEET.replace("\n", "\r").encode(),
        SHEET.upper().replace("SUB", "Sub").encode(),
        SHEET.replace("=", " = ").replace("[", "  [ ").replace("]", " ] ; a comment").encode(),
        SHEET.replace("[60", "\n\n[60").encode(),
        SHEET.replace("[1018sub1]", "[1018 sub 1]").replace("0x0007", "0X07").encode(),
    ],
    ids=["windows", "utf-8 mark", "utf-16", "crlf", "cr", "capitals", "blanks", "empty lines", "spelling"],
)
def test_a_file_is_read_however_it_was_saved(data: bytes) -> None:
    plain, other = read_data_sheet(SHEET.encode(), "drive.eds"), read_data_sheet(data, "drive.eds")
    assert plain.objects.keys() == other.objects.keys()
    for place, one in plain.objects.items():
        same = other.objects[place]
        assert (one.full_name.lower(), one.data_type, one.access) == (
            same.full_name.lower(),
            same.data_type,
            same.access,
        )
        assert number_of(one.value, 5) == number_of(same.value, 5)
    assert other.text("DeviceInfo", "VendorName").lower() == "dürr & söhne"
    assert pdos_of_sheet(other, 5, SENT, SENT_MAPPING) == pdos_of_sheet(plain, 5, SENT, SENT_MAPPING)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("0x1F", 31),
        ("031", 31),
        ("-5", -5),
        ("$NODEID+0x180", 0x185),
        ("0x180+$NODEID", 0x185),
        ("$NodeID + 384 ; COB-ID", 0x185),
        ("$NODEID", 5),
        ("$NODEID+", None),
        ("", None),
        ("0x", None),
        ("1.5", None),
        ("$NODEID*2", None),
    ],
)
def test_numbers_and_formulas(text: str, value: int | None) -> None:
    assert number_of(text, 5) == value


def test_a_formula_needs_its_node() -> None:
    assert number_of("$NODEID+0x180") is None


def test_objects_are_found_by_name() -> None:
    sheet = read_data_sheet(SHEET.encode(), "drive.eds")
    assert str(sheet.named("statusword")) == "0x6041/0"
    assert str(sheet.named("Vendor-ID")) == "0x1018/1"
    assert str(sheet.named("Identity object.Vendor-ID")) == "0x1018/1"
    assert str(sheet.named("Temperatures.Bearing")) == "0x2000/2"
    assert str(sheet.named("Temperatures3")) == "0x2000/3"
    assert str(sheet.named("Bearing")) == "0x2002/0"
    with pytest.raises(
        EdsError, match=r"drive\.eds:\d+: found 2 objects named 'entry 1', expected 0x2003/1 \("
    ):
        sheet.named("entry 1")
    with pytest.raises(EdsError, match=r"no object named 'Statusvord', .* did you mean 'Statusword'"):
        sheet.named("Statusvord")


def test_values_of_a_dcf_count_more() -> None:
    text = SHEET.replace("DefaultValue=$NODEID+0x180", "DefaultValue=$NODEID+0x180\nParameterValue=0x1A0")
    (pdo,) = pdos_of_sheet(read_data_sheet(text.encode(), "drive.dcf"), 5, SENT, SENT_MAPPING)
    assert pdo.identifier == 0x1A0
    assert [one.place for one in pdo.objects] == [STATUS_WORD, VELOCITY]


@pytest.mark.parametrize(
    "without",
    ["DefaultValue=$NODEID+0x180\n", "[1A00sub0]\nParameterName=Count\nDataType=0x0005\nDefaultValue=2\n",
     SHEET[SHEET.index("[1800]") : SHEET.index("[1A00]")], "ObjectType=0x9\n", "DataType=0x0007\n"],
    ids=["identifier", "count", "communication", "object types", "data types"],
)  # fmt: skip
def test_what_a_file_leaves_out_of_a_pdo_is_known(without: str) -> None:
    assert without in SHEET
    (pdo,) = pdos_of_sheet(
        read_data_sheet(SHEET.replace(without, "").encode(), "a.eds"), 5, SENT, SENT_MAPPING
    )
    assert pdo.identifier == 0x185
    assert [one.place for one in pdo.objects] == [STATUS_WORD, VELOCITY]


@pytest.mark.parametrize("data", [b"", b"\0" * 100, b"<xml/>", b"[FileInfo]\nFileName=a", b"\xff\xfe["])
def test_another_file_is_refused(tmp_path: Path, data: bytes) -> None:
    (tmp_path / "a.eds").write_bytes(data)
    with pytest.raises(EdsError, match=r"a\.eds: found no object, expected sections such as \[1000\]"):
        load_data_sheet(tmp_path / "a.eds")


@given(st.binary(max_size=300))
def test_any_bytes_are_a_sheet_or_an_error(data: bytes) -> None:
    try:
        sheet = read_data_sheet(b"[1000]\n" + data, "a.eds")
    except EdsError:
        return
    described(sheet)
    pdos_of_sheet(sheet, 5, SENT, SENT_MAPPING)


# In a configuration

DEVICE = """
devices:
  drive:
    link: bus
    node: 5
    eds: drive.eds
    pdo: eds
    tags:
      {tags}
"""


def problems(folder: Path, tags: str) -> list[str]:
    (folder / "drive.eds").write_text(SHEET)
    parts, _ = compiled(folder, DEVICE.format(tags=tags))
    return [f"{'.'.join(map(str, one.path[3:]))}: {one.found} | {one.expected}" for one in parts.problems]


def test_tags_need_no_types(tmp_path: Path) -> None:
    (tmp_path / "drive.eds").write_text(SHEET)
    tags = "status: {at: eds:Statusword, type: int}\n      velocity: {at: 0x606C/0}"
    drive = simulated_drive(5)
    network = Network(tmp_path, DEVICE.format(tags=tags), drive)
    network.run(0)
    assert not network.shown["drive"].now
    drive[POSITION] = 7
    network._queue += drive.receive((0, b"\x01\x05", 0), network.clock.now_ns)  # its master starts it
    network.run(10)
    assert of(network.shown["drive"].now, "status", "velocity") == [0x0250, 0]
    assert network.requests(5) == 0  # listening is enough


def test_faults_name_the_file_and_the_line(tmp_path: Path) -> None:
    assert problems(tmp_path, "a: {at: eds:Statusvord}") == [
        "a.at: drive.eds: no object named 'Statusvord' | a ParameterName of it — did you mean 'Statusword'?"
    ]
    assert problems(tmp_path, "a: {at: eds:Own type}") == [
        "a.at: drive.eds:73: DataType=0x0040 | a type of CiA 301, or 0x2001/0:uint16 with the type here"
    ]
    assert problems(tmp_path, "a: {at: 0x5000/0}") == [
        "a.at: 0x5000/0, which drive.eds does not have | an object of it, or 0x5000/0:uint16 with its type"
    ]
    assert problems(tmp_path, "a: {at: eds:Statusword, write: {}}") == [
        "a.write: write of eds:Statusword, which is read-only (drive.eds:44) | no write"
    ]
    assert problems(tmp_path, "a: {at: 0x1000/0, type: string}") == [
        "a.type: type string for 0x1000/0, which is a number | type: float, int or bool"
    ]


def test_states_and_emergencies_have_their_types(tmp_path: Path) -> None:
    assert problems(tmp_path, "a: {at: nmt, type: int}\n      b: {at: 'emcy:code'}") == [
        "a.type: type int for nmt | no type: it is a string"
    ]


def test_a_sheet_of_another_node_is_not_taken_for_this_one(tmp_path: Path) -> None:
    text = SHEET.replace("$NODEID+0x180", "0x400001A0")  # node 32, without remote frames
    (tmp_path / "drive.eds").write_text(text)
    parts, _ = compiled(tmp_path, DEVICE.format(tags="a: {at: eds:Statusword}"))
    (problem,) = parts.problems
    assert problem.path == ("devices", "drive", "pdo")
    assert problem.found == "drive.eds with the PDO identifier 0x1A0, which node 32 has"
    (tmp_path / "drive.eds").write_text(
        f"{text}\n[DeviceComissioning]\nNodeID=5\n"
    )  # a DCF says what it means
    parts, _ = compiled(tmp_path, DEVICE.format(tags="a: {at: eds:Statusword}"))
    assert not parts.problems


def test_limits_of_the_sheet_hold_for_commands(tmp_path: Path) -> None:
    (tmp_path / "drive.eds").write_text(SHEET)
    tags = "control: {at: eds:Controlword, write: {}}\n      target: {at: eds:Target velocity, write: {}}"
    network = Network(tmp_path, DEVICE.format(tags=tags), simulated_drive(5))
    limits = "as the data sheet of the node says"
    assert network.protocol.objection("drive", "control", 256) == f"found 256, expected 0 to 255, {limits}"
    assert network.protocol.objection("drive", "target", -4096) == ""
    assert network.protocol.objection("drive", "target", -5000) == (
        f"found -5000, expected -4096 to 4096, {limits}"
    )
    assert network.write("drive", "target", -100) is None


def test_an_object_without_a_sheet_needs_its_type(tmp_path: Path) -> None:
    parts, _ = compiled(tmp_path, "devices: {drive: {link: bus, node: 5, tags: {a: {at: 0x6041/0}}}}")
    (problem,) = parts.problems
    assert str(problem) == (
        "devices.drive.tags.a.at: found 0x6041/0 without its data type, expected 0x6041/0:uint16, or eds: of "
        "the device"
    )


def test_a_link_that_only_listens_has_only_what_pdos_bring(tmp_path: Path) -> None:
    (tmp_path / "drive.eds").write_text(SHEET)
    tags = "a: {at: eds:Statusword}\n      b: {at: eds:Vendor-ID}"
    link = "links: {bus: {driver: can, channel: can0, listen_only: true}}"
    parts, _ = compiled(tmp_path, link + DEVICE.format(tags=tags))
    assert [problem.path[-2:] for problem in parts.problems] == [("b", "at")]


def test_a_changed_sheet_is_noticed_by_a_reload(tmp_path: Path) -> None:
    sheet, folder = tmp_path / "sheets/drive.eds", tmp_path / "site"
    sheet.parent.mkdir()
    folder.mkdir()
    sheet.write_text(SHEET)
    text = DEVICE.format(tags="a: {at: eds:Statusword}").replace("eds: drive.eds", "eds: ../sheets/drive.eds")
    (folder / "gateway.yaml").write_text(
        f"version: 1\ngateway: {{name: gw}}\nlinks: {{bus: {{driver: can, channel: can0}}}}\n{text}"
    )
    before = fingerprint(load(folder / "gateway.yaml", kinds()), "bus")
    assert fingerprint(load(folder / "gateway.yaml", kinds()), "bus") == before
    sheet.write_text(SHEET.replace("0x180", "0x280"))
    assert fingerprint(load(folder / "gateway.yaml", kinds()), "bus") != before
