"""`gateway validate iec104` and `dnp3` check frames that are written as hexadecimal digits."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.dnp3.validation import validate as validate_dnp3
from drivers.dnp3.wire.transport import segments
from drivers.iec104.validation import validate as validate_iec104
from gateway.core.validation import Verdict
from tests.drivers.dnp3.link_frames import data_frame

CLASS_0 = bytes.fromhex("c0 01 3c 01 06")  # a read request
START_DT, MEASURED = "68 04 07 00 00 00", "68 12 00 00 00 00 0d 01 03 00 01 00 15 05 00 00 00 45 44 00"


def format_findings(verdict: Verdict) -> list[str]:
    return [
        f"{finding.line} {finding.place}: found {finding.found}, expected {finding.expected}"
        for finding in verdict.findings
    ]


@pytest.mark.parametrize(
    "text",
    [START_DT, START_DT.replace(" ", ""), "0x68,0x04,0x07,0x00,0x00,0x00", f"# so\n\n{START_DT} # this",
     "12:00:01.250Z > STARTDT act  [680407000000]", f"\ufeff{START_DT}\r\n"],
)  # fmt: skip
def test_common_hex_notations_are_accepted(text: str) -> None:
    verdict = validate_iec104(text.encode())
    assert (verdict.findings, verdict.summary) == ((), "1 frame: STARTDT act")


def test_single_frame_is_described() -> None:
    assert "M_ME_NC_1 spontaneous, station 1: 1301 788 good" in validate_iec104(MEASURED.encode()).summary
    assert validate_iec104(f"{START_DT} {MEASURED}\n{MEASURED}".encode()).summary == "3 frames"


@pytest.mark.parametrize(
    ("frame", "expected"),
    [
        ("hello", "1 : found 'hello', expected octets as hexadecimal digits"),
        ("67 04 07 00 00 00", "1 frame: found 67 04 07 00 00 00, expected it to start with 68"),
        ("68 04 07", "1 : found 3 trailing octets, expected a complete frame"),
        ("68 05 01 00 00 00 00", "1 length: found 5, expected 4: only I frames have an ASDU"),
        ("68 04 0f 00 00 00", "1 U frame: found control octet 0x0f, expected exactly one function"),
        (MEASURED.replace("0d 01", "0d 02"), "1 "),
        (MEASURED.replace("0d 01", "c8 01"), "1 type: found 200, expected a type defined by the standard"),
        (
            MEASURED.replace("01 03 00", "01 3f 00"),
            "1 cause: found 63, expected a cause defined by the standard",
        ),
    ],
)
def test_iec104_errors_are_reported(frame: str, expected: str) -> None:
    findings = format_findings(validate_iec104(frame.encode()))
    assert len(findings) == 1, findings
    assert findings[0].startswith(expected)


def lines(fragment: bytes) -> list[bytes]:
    return [
        data_frame(from_master=True, destination=1, source=10, segment=segment)
        for segment in segments(fragment, 0)
    ]


def test_dnp3_frames_sent_by_gateway_are_valid() -> None:
    long = CLASS_0[:2] + CLASS_0[2:] * 200  # several frames
    text = "\n".join(frame.hex(" ") for frame in (*lines(CLASS_0), *lines(long)))
    verdict = validate_dnp3(text.encode())
    assert (format_findings(verdict), verdict.summary) == ([], "4 frames")
    assert "master 10 to 1" in validate_dnp3(lines(CLASS_0)[0].hex().encode()).summary


@given(st.integers(0, len(lines(CLASS_0)[0]) - 1), st.integers(1, 255))
def test_any_changed_dnp3_octet_is_detected(at: int, change: int) -> None:
    frame = bytearray(lines(CLASS_0)[0])
    frame[at] ^= change
    assert len(validate_dnp3(frame.hex().encode()).findings) == 1


def test_error_within_dnp3_fragment_is_reported() -> None:
    findings = format_findings(validate_dnp3(lines(CLASS_0[:-1])[0].hex().encode()))
    assert len(findings) == 1, findings


@given(st.one_of(st.binary(), st.text(st.sampled_from("0123456789abcdef \n")).map(str.encode)))
def test_any_input_yields_a_verdict(data: bytes) -> None:
    for start in (b"", b"68 12 ", b"05 64 05 c0 01 00 0a 00 e0 8c "):
        assert isinstance(validate_iec104(start + data).summary, str)
        assert isinstance(validate_dnp3(start + data).summary, str)
