"""`gateway validate hl7` reports errors and accepts real-world messages."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.hl7.validation import validate
from drivers.hl7.wire.value_types import VALUE_TYPES
from gateway.cli.main import cli
from tests.support.outside_data import SHARED

MSH = r"MSH|^~\&|LAB|HOSP|GW|SITE|20260131080000||ORU^R01|C1|P|2.5"
HL7_DATA = SHARED / "medical" / "hl7"


def findings_of(*segments: str | bytes, end: bytes = b"\r") -> list[str]:
    """Return each finding formatted as `2 PID-7: found …, expected …`."""
    lines = [segment if isinstance(segment, bytes) else segment.encode() for segment in segments]
    return [
        f"{finding.line} {finding.place}: found {finding.found}, "
        f"expected {finding.expected}{' (warning)' * finding.is_warning}"
        for finding in validate(b"".join(line + end for line in lines)).findings
    ]


GOOD = [
    MSH,
    "PID|1||4711^^^HOSP^MR~0815||DOE^JANE||1970|F",
    r"OBR|1||4711|K^Potassium|||202601310755+0100",
    "OBX|1|NM|K||-4.10~.5||||||F|||20260131075500.1234+0100",
    "OBX|2|DT|D||20240229||||||F",
    "OBX|3|TM|T||0755||||||F",
    r"OBX|4|TX|N||4\5 re. \X0D0A\ \T\ \.br\ or so||||||F",
    'OBX|5|NM|K||""||||||F',
    "ZLB|anything 20,5",
]


@pytest.mark.parametrize("end", [b"\r", b"\n", b"\r\n"])
@pytest.mark.parametrize("frame", [(b"", b""), (b"\x0b", b"\x1c\r"), (b"\xef\xbb\xbf", b"")])
def test_valid_message_passes_with_any_line_end_and_framing(end: bytes, frame: tuple[bytes, bytes]) -> None:
    data = frame[0] + b"".join(line.encode() + end for line in GOOD) + frame[1]
    verdict = validate(data * 2)
    assert verdict.findings == ()
    assert verdict.summary == "2 messages, 18 segments"
    assert validate(data).summary == "ORU^R01, version 2.5, 9 segments"


@pytest.mark.parametrize(
    ("segments", "expected"),
    [
        (["PID|1|||||||19701301"], []),  # PID-8 is not a date
        (["PID|1||||||19701301"], ["2 PID-7: found '19701301', expected a time such as 20260131"]),
        (["PID|1||||||31.01.1970"], ["2 PID-7: found '31.01.1970', expected a time"]),
        (["PID|1||||||20230229"], ["2 PID-7: found '20230229', expected a time"]),
        (["PID|x"], ["2 PID-1: found 'x', expected an integer from 0 to 9999"]),
        (
            ["OBX|1|NM|K||4,1"],
            ["2 OBX-5: found '4,1', expected a number such as 4.1 (NM, according to OBX-2)"],
        ),
        (["OBX|1|NM|K||4~>5"], ["2 OBX-5[2]: found '>5', expected a number"]),
        (["OBX|1||K||4"], ["2 OBX-2: found nothing, expected the type of the value in OBX-5"]),
        (["OBX|1|number|K||4"], ["2 OBX-2: found 'number', expected a value type"]),
        (["OBX|1|TM|K||2460"], ["2 OBX-5: found '2460', expected a time of day"]),
        (["pid|1"], ["2 : found 'pid|1', expected a segment, or \\.br\\"]),
        (["PID|1", "second line of a text"], ["3 : found 'second line of a text', expected a segment"]),
        (["PVI|1"], ["2 : found the segment PVI, expected a standard segment, or a custom one"]),
        (["NTE|1||a\x1b[2Jb"], [r"2 NTE-3: found the control character 1B, expected \X1B\ ".strip()]),
        ([r"NTE|1||\X0D0\ "], [r"2 NTE-3: found '\\X0D0\\', expected pairs of hexadecimal digits"]),
        (["PID|1||||M\u00fcller"], ["2 PID-5: found the byte C3, which is not ASCII, expected ASCII"]),
    ],
)
def test_each_error_is_reported_with_its_field_path(segments: list[str], expected: list[str]) -> None:
    findings = findings_of(MSH, *segments)
    assert len(findings) == len(expected), findings
    for text, start in zip(findings, expected, strict=True):
        assert text.startswith(start), text


@pytest.mark.parametrize(
    ("header", "expected"),
    [
        (
            r"MSH|^^\&|A||B||20260131||ADT^A01|1|P|2.5",
            ["MSH-2: found '|^^\\\\&|A|', expected distinct characters"],
        ),
        (
            r"MSH|^~\&#x|A||B||20260131||ADT^A01|1|P|2.5",
            ["MSH-2: found '^~\\\\&#x', expected four characters"],
        ),
        (r"MSH|^~\&|A||B||20260131||ADT^A01|||2.5", ["MSH-10: found nothing", "MSH-11: found nothing"]),
        (r"MSH|^~\&|A||B||||ADT^A01|1|P|2.5", ["MSH-7: found nothing, expected the message time"]),
        (r"MSH|^~\&|A||B||||ADT^A01|1|P|2.3", []),
        (r"MSH|^~\&|A||B||today||ADT^A01|1|P|2.5", ["MSH-7: found 'today'"]),
        (r"MSH|^~\&|A||B||20260131||adt^A01|1|P|2.5", ["MSH-9.1: found 'adt'"]),
        (r"MSH|^~\&|A||B||20260131||ADT^1|1|P|2.5", ["MSH-9.2: found '1'"]),
        (r"MSH|^~\&|A||B||20260131||ACK|1|P|2.5", []),
        (r"MSH|^~\&|A||B||20260131||ADT^A01|1|X|3", ["MSH-11: found 'X'", "MSH-12: found '3'"]),
        (r"MSH|^~\&|A||B||20260131||ADT^A01|1|P|2.5|||YES", ["MSH-15: found 'YES', expected one of AL"]),
        (r"MSH|^~\&|A||B||20260131||ADT^A01|1|P|2.5||||||utf-8", ["MSH-18: found 'utf-8', expected a name"]),
        (
            r"MSH|^~\&|A||B||20260131||ADT^A01|1|P|2.5||||||CNS 11643-1992",
            ["MSH-18: found 'CNS 11643-1992', expected one"],
        ),
        (r"MSH:;~\&:A::B::20260131::ADT;A01:1:P:2.5", []),
        (rf"MSH|^~\&|A||B||20260131||ADT^A01|{'x' * 200}|P|2.5", ["MSH-10: found 'xxx"]),
    ],
)
def test_header_is_validated(header: str, expected: list[str]) -> None:
    findings = findings_of(header, "EVN")
    assert len(findings) == len(expected), findings
    for text, start in zip(findings, expected, strict=True):
        assert text.startswith(f"1 {start}"), text


def test_character_set_is_taken_from_the_message() -> None:
    latin, utf = "PID|1||||M\u00fcller".encode("latin-1"), "PID|1||||M\u00fcller".encode()
    assert findings_of(f"{MSH}||||||8859/1", latin) == []
    assert findings_of(f"{MSH}||||||UNICODE UTF-8", utf) == []
    assert findings_of(f"{MSH}||||||UNICODE UTF-8", latin)[0].startswith(
        "2 PID-5: found the byte FC, which is not UNICODE"
    )


def test_batch_trailer_count_is_checked() -> None:
    batch = [r"FHS|^~\&", r"BHS|^~\&", MSH, MSH]
    assert findings_of(*batch, "BTS|2", "FTS|1") == []
    assert findings_of(*batch, "BTS|3", "FTS") == ["5 BTS-1: found '3', expected 2, the number of messages"]


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (b"", "an HL7 v2 message"),
        (b"\r\n \n", "an HL7 v2 message"),
        (b'{"resourceType": "Patient"}\n{}', "MSH, the start of a message"),
        (b"PK\x03\x04\x00", "MSH, the start of a message"),
        (b"MSH", "distinct characters that are not letters"),
        ("MSH|".encode("utf-16"), "UTF-8, or the character set that MSH-18 specifies"),
    ],
)
def test_non_hl7_input_gives_one_finding(data: bytes, expected: str) -> None:
    (finding,) = validate(data).findings
    assert finding.expected.startswith(expected)


@settings(max_examples=300)
@given(
    st.lists(
        st.one_of(
            st.binary(max_size=40), st.sampled_from([b"MSH", b"|", b"^~\\&", b"\r", b"OBX|1|NM|", b"\x0b"])
        )
    )
)
def test_any_bytes_produce_a_verdict(pieces: list[bytes]) -> None:
    for data in (b"".join(pieces), MSH.encode() + b"\r" + b"".join(pieces)):
        assert isinstance(validate(data).summary, str)


def test_date_time_and_number_formats() -> None:
    right = {
        "TS": [
            "2026",
            "202601",
            "20260131",
            "2026013108",
            "202601310805",
            "20260131080559.1-0700",
            "2026+0100",
        ],
        "DT": ["2026", "202612", "20240229"],
        "TM": ["08", "0805", "080559.1234", "0805+0100"],
        "NM": ["0", "-1", "+1.50", ".5", "5."],
    }
    invalid = {
        "TS": [
            "26",
            "20261301",
            "2026013124",
            "202601310860",
            "20260131080559.12345",
            "20260131 0805",
            "20260101+9900",
        ],
        "DT": ["20230229", "2026-01-31", "202601310805"],
        "TM": ["8", "24", "08:05"],
        "NM": ["", "1e5", "1,5", "--1", "1 000", "\u0661"],
    }
    assert [
        (name, sample)
        for name, samples in right.items()
        for sample in samples
        if not VALUE_TYPES[name].is_valid(sample)
    ] == []
    assert [
        (name, sample)
        for name, samples in invalid.items()
        for sample in samples
        if VALUE_TYPES[name].is_valid(sample)
    ] == []


FAULTY = {  # each was inspected: the error is in the message
    "ADT-A13-02.hl7": "PV1-46",  # a time instead of an amount
    "MDHHS-OML-O21-1.hl7": "IN1-13",  # a time instead of a date
    "ORM-O01-01.hl7": "ORC-15",  # the 20th month
    "ORU_R01-PDF.hl7": "",  # a line end within a PDF
    "catalyze-io-orm-example.hl7": "",  # a line end within OBR
    "healthcare-it-systems-adt-example.hl7": "MSH-15",  # no line ends at all
}


@pytest.mark.integration
@pytest.mark.outside_data(HL7_DATA)
def test_vendor_messages_are_valid() -> None:
    files = [HL7_DATA / line.split("\t")[0] for line in (HL7_DATA / "index.tsv").read_text().splitlines()[1:]]
    assert len(files) > 80
    first_errors = {
        file.name: verdict.findings[0].place
        for file in files
        if (verdict := validate(file.read_bytes())).findings
    }
    assert first_errors == FAULTY


def test_command_reports_file_line_and_field(tmp_path: Path) -> None:
    good, bad = tmp_path / "good.hl7", tmp_path / "bad.hl7"
    good.write_bytes(MSH.encode())
    bad.write_bytes(f"{MSH}\rPID|1||||||\x1b[2J1970".encode())
    done = CliRunner().invoke(cli, ["validate", "hl7", str(good)])
    assert (done.exit_code, done.output) == (0, f"{good}: no errors: ORU^R01, version 2.5, 1 segment\n")
    done = CliRunner().invoke(cli, ["validate", "hl7", str(good), str(bad), str(tmp_path / "gone")])
    assert done.exit_code == 78
    assert "\x1b" not in done.output
    assert f"{bad}:2: PID-7: found '\\x1b[2J1970', expected a time" in done.output
    assert f"{bad}: 2 errors: ORU^R01, version 2.5, 2 segments" in done.output
    assert f"{tmp_path}/gone: cannot read the file: No such file or directory" in done.output
    done = CliRunner().invoke(cli, ["validate", "hl7", "-"], input=MSH)
    assert done.output == "standard input: no errors: ORU^R01, version 2.5, 1 segment\n"
    unknown_kind = CliRunner().invoke(cli, ["validate", "hl8", str(good)])
    assert (unknown_kind.exit_code, "found 'hl8', expected a file, or one of" in unknown_kind.output) == (
        2,
        True,
    )


def test_file_kind_is_detected(tmp_path: Path) -> None:
    files = {
        "batch": b"\xef\xbb\xbf\nFHS|^~\\&|\r" + MSH.encode() + b"\r",
        "patient": b'{"resourceType": "Patient"}',
        "image": bytes(128) + b"DICM",
        "frames": b"68 04 07 00 00 00",
    }
    for name, data in files.items():
        (tmp_path / name).write_bytes(data)
    done = CliRunner().invoke(cli, ["validate", *[str(tmp_path / name) for name in files]])
    assert done.exit_code == 78
    assert f"{tmp_path}/batch: no errors: ORU" in done.output
    assert f"{tmp_path}/patient: no errors: " in done.output
    assert f"{tmp_path}/image: " in done.output
    assert f"{tmp_path}/frames: cannot detect the kind of file, expected one of " in done.output
    assert CliRunner().invoke(cli, ["validate", "hl7"]).exit_code == 2
