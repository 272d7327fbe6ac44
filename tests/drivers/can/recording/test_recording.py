"""Tests for CAN recordings as saved by users and as written and read by other programs."""

import datetime
import gzip
import random

import pytest

from drivers.can.recording import blf
from drivers.can.recording.dates import parse_date
from drivers.can.recording.open import FORMATS, Recording, open_writer, zone_named
from drivers.can.recording.recorded import Recorded, channel_number
from drivers.can.wire.frame import BIT_RATE_SWITCH, ERROR, ERROR_STATE, EXTENDED, FD, REMOTE
from gateway.core.errors import GatewayError
from tests.drivers.can.driver_rig import FRAMES, START_NS, written
from tests.support.outside_data import SHARED

LOGS = SHARED / "can" / "logs"
ERROR_FRAME = Recorded((ERROR, b"", START_NS + 5_000_000_000), "can0")


def read_frames(path, zone=datetime.UTC):
    recording = Recording(path, zone)
    frames = [(recorded.frame, recorded.is_sent) for recorded in recording]
    return frames, recording.notes


@pytest.mark.parametrize("ending", FORMATS)
def test_write_and_read_round_trip(ending, tmp_path):
    path = written(tmp_path / f"bus.{ending}", FRAMES)
    frames, notes = read_frames(path)
    assert frames == [(recorded.frame, recorded.is_sent) for recorded in FRAMES]
    assert (notes.unreadable, notes.has_date, notes.uses_zone) == (0, True, ending != "log")


@pytest.mark.interop
@pytest.mark.parametrize("ending", ["log", "asc", "blf"])
def test_error_frames_are_recorded(ending, tmp_path):
    import can

    path = written(tmp_path / f"bus.{ending}", [FRAMES[0], ERROR_FRAME])
    frame, error = [frame for frame, _ in read_frames(path)[0]]
    assert frame == FRAMES[0].frame
    assert (error[0] & ERROR, error[1:]) == (ERROR, ERROR_FRAME.frame[1:])
    assert [message.is_error_frame for message in can.LogReader(path)] == [False, True]


@pytest.mark.parametrize("ending", ["asc", "blf", "trc"])
def test_local_times_need_the_zone_in_which_they_were_written(ending, tmp_path):
    berlin, utc = zone_named("Europe/Berlin"), zone_named("UTC")
    path = written(tmp_path / f"bus.{ending}", FRAMES, berlin)
    assert read_frames(path, berlin)[0][0][0][2] == START_NS
    assert read_frames(path, utc)[0][0][0][2] == START_NS + 2 * 3600 * 1_000_000_000  # summer time


def test_candump_times_do_not_depend_on_time_zone(tmp_path):
    path = written(tmp_path / "bus.log", FRAMES, zone_named("Asia/Tokyo"))
    frames, notes = read_frames(path, zone_named("America/New_York"))
    assert frames[0][0][2] == START_NS
    assert not notes.uses_zone


@pytest.mark.integration
@pytest.mark.outside_data(LOGS)
@pytest.mark.parametrize("ending", ["asc", "blf"])
def test_recording_has_same_frames_in_each_format(ending):
    expected, _ = read_frames(LOGS / "tractor.log")
    frames, notes = read_frames(LOGS / f"tractor.{ending}")
    assert len(frames) == 1800
    assert notes.unreadable == 0
    assert [frame[:2] for frame, _ in frames] == [frame[:2] for frame, _ in expected]
    # python-can rounds BLF timestamps to float precision.
    assert all(
        abs(frame[2] - other[2]) < 1000 for (frame, _), (other, _) in zip(frames, expected, strict=True)
    )


def lower(data):
    return data.decode().replace("Rx", "rx").replace("Tx", "tx").lower().encode()


RESAVE_METHODS = {
    "by Windows": lambda data: data.replace(b"\r\n", b"\n").replace(b"\n", b"\r\n"),
    "by an old Mac": lambda data: data.replace(b"\r\n", b"\n").replace(b"\n", b"\r"),
    "by Notepad": lambda data: b"\xef\xbb\xbf" + data,
    "by PowerShell": lambda data: data.decode().encode("utf-16"),
    "in lower case": lower,
    "with empty lines": lambda data: b"\n\n" + data.replace(b"\n", b"\n\n"),
    "compressed": gzip.compress,
    "without its last end of line": lambda data: data.rstrip(),
}


@pytest.mark.diagonal
@pytest.mark.parametrize("ending", ["log", "asc"])
@pytest.mark.parametrize("how", RESAVE_METHODS)
def test_text_recordings_resaved_by_other_tools_are_read(ending, how, tmp_path):
    path = written(tmp_path / f"bus.{ending}", FRAMES)
    resaved = tmp_path / f"again.{ending}"
    resaved.write_bytes(RESAVE_METHODS[how](path.read_bytes()))
    frames, notes = read_frames(resaved)
    assert frames == [(recorded.frame, recorded.is_sent) for recorded in FRAMES]
    assert notes.unreadable == 0


@pytest.mark.slow
@pytest.mark.parametrize("ending", FORMATS)
def test_truncated_file_yields_its_complete_frames(ending, tmp_path):
    data = written(tmp_path / f"bus.{ending}", FRAMES).read_bytes()
    cut, expected = tmp_path / "cut", [recorded.frame for recorded in FRAMES]
    read_in_full = 0
    for size in range(200, len(data), 3):
        cut.write_bytes(data[:size])
        frames = [frame for frame, _ in read_frames(cut)[0]]
        # a truncated last line may still parse as a frame
        complete = frames[:-1] if ending != "blf" else frames
        assert complete == expected[: len(complete)]
        read_in_full = max(read_in_full, len(frames))
    assert read_in_full >= len(FRAMES) - 1


def test_invalid_line_is_reported(tmp_path):
    path = tmp_path / "bus.log"
    path.write_text("(1.5) can0 123#01\n(1.6) can0 12G#01\n(1.7) can0 123#0\n(1.8) can0 123#02\n")
    frames, notes = read_frames(path)
    assert [frame[1] for frame, _ in frames] == [b"\x01", b"\x02"]
    assert notes.unreadable == 2
    assert notes.examples == [
        f"{path}:2: found '(1.6) can0 12G#01', expected (TIME) INTERFACE IDENTIFIER#DATA",
        f"{path}:3: found '(1.7) can0 123#0', expected two digits for each byte",
    ]


@pytest.mark.parametrize(
    ("content", "expected_text"),
    [(b"", "an empty file"), (b"a;b;c\n1;2;3\n", "'a;b;c'"), (b"\0" * 9999, "found")],
)
def test_other_files_are_rejected(content, expected_text, tmp_path):
    path = tmp_path / "bus.log"
    path.write_bytes(content)
    with pytest.raises(GatewayError, match=r"expected a recording: asc, blf, trc or candump log") as raised:
        Recording(path, datetime.UTC)
    assert expected_text in str(raised.value)


def test_candump_console_output_is_parsed(tmp_path):
    path = tmp_path / "bus.txt"
    path.write_text(
        " (1622547830.084000)  can0  123   [2]  01 FF   '..'\n"
        " (1622547830.084600)  can0  18FEF100   [8]  00 01 02 03 04 05 06 07\n"
        " (2021-06-01 11:43:51.084000)  can0  7FF   [0]  remote request\n"
        " (1622547832.084000)  can0  TX B -  321  [12]  00 01 02 03 04 05 06 07 08 09 0A 0B\n"
    )
    frames, notes = read_frames(path)
    assert notes.unreadable == 0
    assert frames == [
        ((0x123, b"\x01\xff", START_NS), False),
        ((0x18FEF100 | EXTENDED, bytes(range(8)), START_NS + 600_000), False),
        ((0x7FF | REMOTE, b"", START_NS + 1_000_000_000), False),
        ((0x321 | FD, bytes(range(12)), START_NS + 2_000_000_000), True),
    ]


ASC_HEAD = "date Fre Jan 22 13:20:12.005 2021\nbase {base}  timestamps {times}\ninternal events logged\n"


@pytest.mark.parametrize("time", ["2026-1 04:29:36.229269", "2026-12-269", "2026-13-41 99:00:00"])
def test_candump_line_with_invalid_time_is_skipped(time, tmp_path):
    path = tmp_path / "printed.log"
    good = " (2026-12-24 04:29:36.229269)  can0  123   [1]  FF\n"
    path.write_text(good + f" ({time})  can0  124   [1]  FF\n" + good)
    frames, notes = read_frames(path)
    assert [frame[0] for frame, _ in frames] == [0x123, 0x123]
    assert notes.unreadable == 1


def test_asc_with_decimal_numbers_and_relative_times(tmp_path):
    path = tmp_path / "bus.asc"
    path.write_text(
        ASC_HEAD.format(base="dec", times="relative")
        + "  0.100000 1  291             Rx   d 2 16 255\n"
        + "  0.200000 1  Statistic: D 0 R 0 XD 0 XR 0 E 0 O 0 B 0.00%\n"
        + "  0.300000 1  EngineData      Tx   d 1 1 Length = 0 BitCount = 0 ID = 419360256x\n"
    )
    frames, notes = read_frames(path)
    start = 1_611_321_612_005_000_000
    assert notes.unreadable == 0
    assert frames == [
        ((291, b"\x10\xff", start + 100_000_000), False),
        ((419360256 | EXTENDED, b"\x01", start + 600_000_000), True),
    ]


def test_asc_with_a_broken_line_and_with_other_events(tmp_path):
    path = tmp_path / "bus.asc"
    path.write_text(
        ASC_HEAD.format(base="hex", times="absolute")
        + "  0.1 1  123\u00a0 Rx d 1 01\n  0.2 1  12\x00 4 Rx d 1 01\n"
        + "  0.3 1  J1939TP FEE3p 6 0 0 - Rx d 9 01 02 03 04 05 06 07 08 09\n  0.4 SV: 2 0 1 ::Rx = 1\n"
    )
    frames, notes = read_frames(path)
    assert [frame[:2] for frame, _ in frames] == [(0x123, b"\x01")]
    assert notes.unreadable == 1
    assert notes.examples[0].startswith(f"{path}:5: found '0.2 1  12")


def test_asc_with_hex_like_names_and_classic_frames_on_fd_bus(tmp_path):
    path = tmp_path / "bus.asc"
    tail = "102203  133   {flags} e0006659 46500250 4b140250 20011736 2001040d"
    path.write_text(
        ASC_HEAD.format(base="hex", times="absolute")
        + "  0.1 1  ACC  Rx d 1 01 Length = 1 BitCount = 1 ID = 291\n"
        + f"  0.2 CANFD 1 Rx 300 Speed_1 1 0 8 8 11 22 33 44 55 66 77 88 {tail.format(flags=303000)}\n"
        + f"  0.3 CANFD 1 Tx 1C4D80A7x 0 0 1 1 05 {tail.format(flags=200000)}\n"
        + f"  0.4 CANFD 1 Tx 50005x 0 0 5 0 {tail.format(flags=200050)}\n"
    )
    frames, notes = read_frames(path)
    assert notes.unreadable == 0
    assert [frame[:2] for frame, _ in frames] == [
        (0x123, b"\x01"),
        (0x300 | FD | BIT_RATE_SWITCH, bytes.fromhex("1122334455667788")),
        (0x1C4D80A7 | EXTENDED, b"\x05"),
        (0x50005 | EXTENDED | REMOTE, b""),
    ]


def test_late_trigger_block_does_not_shift_times(tmp_path):
    path = tmp_path / "bus.asc"
    path.write_text(
        ASC_HEAD.format(base="hex", times="absolute")
        + "Begin Triggerblock Fre Jan 22 13:21:12.105 2021\n  60.100000 1  123 Rx d 1 01\nEnd TriggerBlock\n"
    )
    assert read_frames(path)[0] == [((0x123, b"\x01", 1_611_321_672_105_000_000), False)]


TRC = {
    "1.0": ";   Start time: 22.01.2021 13:20:12.005\n     1)      100 0123     2 10 FF\n"
    "     2)    200 FFFFFFFF 4 00 00 00 04 ------BUSLIGHT\n",
    "1.1": "     1)       100.0  Rx         0123  2  10 FF\n"
    "     2)       200.0  Warng  FFFFFFFF  4  00 00 00 08  BUSHEAVY\n",
    "1.2": "     1)       100.000 1  Rx         0123  2  10 FF\n",
    "1.3": "     1)       100.000 1  Rx         0123 -  2    10 FF\n",
    "2.0": "      1       100.000 DT     0123 Rx 2  10 FF\n      2  200.0 ST          Rx    00 00 00 08\n",
    "2.1": "      1       100.000 DT 1      0123 Rx -  2    10 FF\n",
}


@pytest.mark.parametrize("version", TRC)
def test_each_version_of_trc(version, tmp_path):
    path = tmp_path / "bus.trc"
    head = f";$FILEVERSION={version}\n;$STARTTIME=44218.5556945023\n" if version != "1.0" else ";##########\n"
    columns = ";$COLUMNS=N,O,T,B,I,d,R,L,D\n" if version == "2.1" else ""
    path.write_text(head + columns + TRC[version])
    frames, notes = read_frames(path)
    assert notes.unreadable == 0
    [((identifier, data, time_ns), is_sent)] = frames
    assert (identifier, data, is_sent) == (0x123, b"\x10\xff", False)
    assert abs(time_ns - 1_611_321_612_105_000_000) < 20_000


@pytest.mark.parametrize(
    "text",
    [
        "Tue Jun 01 11:43:50.084 2021",
        "Tue Jun 01 11:43:50.84 2021",  # python-can writes 84 ms this way
        "Tue Jun  1 11:43:50.084 am 2021",
        "Die Jun 01 11:43:50,084 2021",
        "mar. juin 01 11:43:50.084 2021",
        "mar giu 01 11:43:50.084 2021",
        "周二 6月 01 11:43:50.084 2021",
        "01.06.2021 11:43:50.084",
        "6/1/2021 11:43:50.084 AM",
        "2021-06-01 11:43:50.084",
    ],
)
def test_localised_dates_are_parsed(text):
    assert parse_date(text) == datetime.datetime.fromisoformat("2021-06-01T11:43:50.084")


def test_march_in_german_as_utf8_and_as_latin_1():
    text = "Mär 02 01:02:03.004 pm 2021"
    expected = datetime.datetime.fromisoformat("2021-03-02T13:02:03.004")
    assert parse_date(text) == expected
    assert parse_date(text.encode("latin-1").decode("utf-8", "surrogateescape")) == expected


@pytest.mark.parametrize("text", ["", "yesterday", "Tue Jun 31 11:43:50 2021", "Tue Jun 01 25:43:50 2021"])
def test_invalid_date_parses_to_none(text):
    assert parse_date(text) is None


def test_time_zone_names_are_parsed():
    assert zone_named("+02:00").utcoffset(None) == datetime.timedelta(hours=2)
    with pytest.raises(ValueError, match="expected a time zone such as UTC, Europe/Berlin"):
        zone_named("Berlin")


def test_an_existing_file_is_not_overwritten(tmp_path):
    (tmp_path / "bus.log").write_text("kept")
    with pytest.raises(GatewayError, match="already exists"):
        open_writer(tmp_path / "bus.log", datetime.UTC)
    with pytest.raises(GatewayError, match=r"found .csv, expected .log, .asc, .blf, .trc"):
        open_writer(tmp_path / "bus.csv", datetime.UTC)


def test_flushed_frames_are_readable_before_close(tmp_path):
    for ending in FORMATS:
        path = tmp_path / f"bus.{ending}"
        writer = open_writer(path, datetime.UTC)
        writer.write(FRAMES[0])
        writer.write(FRAMES[1])
        writer.flush()
        assert [frame for frame, _ in read_frames(path)[0]] == [FRAMES[0].frame, FRAMES[1].frame]
        writer.write(FRAMES[3])
        writer.close()
        assert len(read_frames(path)[0]) == 3


def as_python_can(frame):
    import can

    (identifier, data, time_ns), _, is_sent = frame
    return can.Message(
        timestamp=time_ns / 1e9,
        arbitration_id=identifier & 0x1FFFFFFF,
        is_extended_id=bool(identifier & EXTENDED),
        is_remote_frame=bool(identifier & REMOTE),
        is_fd=bool(identifier & FD),
        bitrate_switch=bool(identifier & BIT_RATE_SWITCH),
        error_state_indicator=bool(identifier & ERROR_STATE),
        is_rx=not is_sent,
        data=data,
        channel=0,
    )


def same(message, other):
    return message.equals(other, timestamp_delta=2e-6, check_channel=False)


@pytest.mark.interop
@pytest.mark.parametrize("ending", FORMATS)
def test_python_can_reads_written_files(ending, tmp_path, monkeypatch):
    import can

    # it misreads FD length codes
    expected = [recorded for recorded in FRAMES if ending != "trc" or not recorded.frame[0] & FD]
    path = written(tmp_path / f"bus.{ending}", expected)
    options = {"relative_timestamp": False} if ending == "asc" else {}
    with can.LogReader(path, **options) as reader:
        messages = list(reader)
    offset = messages[0].timestamp - FRAMES[0].frame[2] / 1e9  # python-can reads ASC in the local time zone
    assert offset % 900 < 1e-3 or offset % 900 > 899.999
    for message in messages:
        message.timestamp -= offset
    assert len(messages) == len(expected)
    assert all(same(message, as_python_can(other)) for message, other in zip(messages, expected, strict=True))


@pytest.mark.interop
@pytest.mark.parametrize("ending", FORMATS)
def test_files_written_by_python_can_are_read(ending, tmp_path):
    import can

    expected = [
        recorded for recorded in FRAMES if ending != "trc" or not recorded.frame[0] & (FD | REMOTE)
    ]  # python-can omits these frames
    path = tmp_path / f"bus.{ending}"
    with can.Logger(path) as logger:
        for recorded in expected:
            logger.on_message_received(as_python_can(recorded))
    frames, notes = read_frames(path, zone_named(None) if ending == "asc" else datetime.UTC)
    assert notes.unreadable == 0
    assert [(frame[:2], is_sent) for frame, is_sent in frames] == [
        (recorded.frame[:2], recorded.is_sent) for recorded in expected
    ]
    assert all(
        abs(frame[2] - recorded.frame[2]) < 2000
        for (frame, _), recorded in zip(frames, expected, strict=True)
    )


@pytest.mark.slow
@pytest.mark.parametrize("ending", FORMATS)
def test_corrupt_files_yield_frames_or_gateway_error(ending, tmp_path):
    data = written(tmp_path / f"bus.{ending}", FRAMES * 3).read_bytes()
    chance = random.Random(ending)
    damaged = tmp_path / "damaged"
    for _ in range(300):
        content = bytearray(data)
        for _ in range(chance.randint(1, 8)):
            offset = chance.randrange(len(content))
            content[offset : offset + chance.randint(0, 3)] = chance.randbytes(chance.randint(0, 4))
        damaged.write_bytes(content)
        try:
            frames, _ = read_frames(damaged)
        except GatewayError:
            continue
        assert [frame for frame, _ in frames if len(frame[1]) > 64 or frame[0] >= 1 << 35] == []


def test_oversized_blf_container_is_skipped(tmp_path, monkeypatch):
    monkeypatch.setattr(blf, "_CONTAINER_BYTES_MAX", 1000)
    path = written(tmp_path / "bus.blf", FRAMES * 10)
    frames, notes = read_frames(path)
    assert frames == []
    assert notes.examples == [
        f"{path}:container: found 'an oversized container', expected at most 1000 bytes"
    ]


@pytest.mark.parametrize(
    ("name", "number"), [("can0", 1), ("vcan1", 2), ("3", 3), ("PCAN_USBBUS2", 1), ("239.74.163.2", 1)]
)
def test_channel_number_is_derived_only_from_numbered_interfaces(name, number):
    assert channel_number(name) == number
