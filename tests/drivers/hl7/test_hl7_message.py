"""HL7 v2 parsing: delimiters, field paths, escape sequences, character sets, times, arbitrary bytes."""

from __future__ import annotations

import re
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.hl7.documents import KIND
from drivers.hl7.wire import timestamps
from drivers.hl7.wire.message import (
    DEFAULT,
    Delimiters,
    escape,
    parse,
    prepare_for_sending,
    unescape,
    with_character_set,
)
from gateway.core.documents.document import ABSENT

# NIST sample message for laboratory results, ORU_R01_2.5.1_SampleTestCase3: MSH, PID and the end of OBR
NIST = (
    rb"MSH|^~\&|EHR Application^2.16.840.1.113883.3.72.7.1^HL7|EHR Facility^2.16.840.1.113883.3.72.7.2^HL7|"
    rb"PH Application^2.16.840.1.113883.3.72.7.3^HL7|PH Facility^2.16.840.1.113883.3.72.7.4^HL7|"
    rb"20100929110828||ORU^R01^ORU_R01|NIST-100929110828087|P|2.5.1" + b"\r"
    rb"PID|||9817566735^^^MPI&2.16.840.1.113883.19.3.2.1&ISO^MR||Johnson^Philip||20070526|M||"
    rb"2106-3^White^HL70005" + b"\r"
    rb"OBR|1||||||||||||||||||||||||||||||787.91^DIARRHEA^I9CDX~780.79^Lethargy^I9CDX~"
    rb"789.00^Abdominal pain^I9CDX" + b"\r"
)


def at(path: str, data: bytes = NIST, each: str = "") -> Any:
    return KIND.select(path)(KIND.parts(data, each)[0])


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ("MSH-1", "|"),
        ("MSH-2", r"^~\&"),
        ("MSH-3", "EHR Application"),
        ("MSH-9.2", "R01"),
        ("MSH-12", "2.5.1"),
        ("PID-3", "9817566735"),
        ("PID-3.4", "MPI"),
        ("PID-3.4.2", "2.16.840.1.113883.19.3.2.1"),
        ("PID-5.2", "Philip"),
        ("PID-2", ABSENT),
        ("PID-99", ABSENT),
        ("PID-5.9", ABSENT),
        ("NK1-1", ABSENT),
        ("OBR-31[2].2", "Lethargy"),
        ("OBR-31[4]", ABSENT),
    ],
)
def test_field_paths_in_nist_message(path: str, value: object) -> None:
    assert at(path) == value


def test_repeated_segments_are_selected_by_index() -> None:
    more = NIST + b"OBX|1|NM|||4.1\rZXX|a\rOBX|2|NM|||4.2\rZXX|b\r"
    assert [at(f"OBX[{number}]-5", more) for number in (1, 2, 3)] == ["4.1", "4.2", ABSENT]
    assert at("ZXX[2]-1", more) == "b"
    write = KIND.write(["MSH-9.1", "OBX[1]-5", "NTE-3", "OBX[2]-5", "OBX[2]-6"])
    written = write(["ORU", "4.1", "between", "4.2", "mmol/l"])
    assert written == b"MSH|^~\\&|||||||ORU\rOBX|||||4.1\rNTE|||between\rOBX|||||4.2|mmol/l\r"


# HL7 v2.3, chapter 2, "Use of escape sequences in text fields", its table and "Formatted text"
@pytest.mark.parametrize(
    ("text", "meaning"),
    [
        (r"a\F\b\S\c\T\d\R\e\E\f", "a|b^c&d~e\\f"),
        (r"\H\bold\N\ not", "bold not"),
        (r"\X41\\X4243\\X0D0A\.", "ABC\n."),
        (r"one\X0D\two\X0d\\X0a\three\X0A\four", "one\ntwo\nthree\nfour"),
        (r"one\.br\two\.sp2\three\.sp\four", "one\ntwo\n\nthree\nfour"),
        (r"\.in+4\\.ti-4\ 1.\.sk3\a\.ce\b\.fi\\.nf\c", " 1.   a\nbc"),  # layout commands are dropped
        (r"\M2442\4A;z\C2842\x\C9999\y", "漢字x" + r"\C9999\y"),  # JIS X 0208, ASCII, and an unknown set
        (r"\Z1\F\Z2\x", r"\Z1\F\Z2\x"),  # the F is text between two locally defined sequences
        (r"C:\temp\file", r"C:\temp\file"),  # not escaped by its sender: nothing is lost
        ("\\", "\\"),
    ],
)
def test_escape_sequences_of_chapter_2(text: str, meaning: str) -> None:
    assert unescape(text, DEFAULT, "ascii") == meaning


def test_a_message_chooses_its_delimiters() -> None:
    data = b"MSH#*%!$#LAB#\rPID###1*2$3%4#a!F!b!S!c\r"
    assert parse(data).delimiters == Delimiters("#", "*", "%", "!", "$")
    assert [at(path, data) for path in ("MSH-3", "PID-3.2.2", "PID-3[2]", "PID-4")] == [
        "LAB",
        "3",
        "4",
        "a#b*c",
    ]


def test_the_truncation_character_is_the_fifth_of_msh_2() -> None:
    cut = "\rNTE|||50\\P\\|a\\F\\b"
    assert [at(f"NTE-{field}", f"MSH|^~\\&#|LAB{cut}".encode()) for field in (3, 4)] == ["50#", "a|b"]
    assert at("NTE-3", f"MSH|^~\\&|LAB{cut}".encode()) == r"50\P" + "\\"


def test_null_and_empty_fields_round_trip_distinctly() -> None:
    message = KIND.write(["PID-3", "PID-4", "PID-5", "PID-6"])(["1", None, ABSENT, '""'])
    assert message == b'MSH|^~\\&\rPID|||1|""||\\X2222\\\r'
    assert [at(f"PID-{field}", message) for field in (3, 4, 5, 6)] == ["1", None, ABSENT, '""']


def test_each_part_sees_preceding_segments() -> None:
    message = b"MSH|^~\\&|L\rOBR|1|a\rOBX|1\rOBX|2\rOBR|2|b\rOBX|3\rNTE|1|late\r"
    parts = KIND.parts(message, "OBX")
    values = [(KIND.select("OBX-1")(part), KIND.select("OBR-2")(part)) for part in parts]
    assert values == [("1", "a"), ("2", "a"), ("3", "b")]
    assert KIND.select("NTE-2")(parts[-1]) is ABSENT


@pytest.mark.parametrize(
    ("named", "codec", "text"),
    [
        ("ISO IR87", "iso2022_jp", "山田"),
        ("~ISO IR87", "iso2022_jp", "山田"),
        ("JIS X 0202", "iso2022_jp", "山田"),
        ("GB 18030-2000", "gb18030", "山田"),
        ("BIG-5", "big5", "山田"),
        ("KS X 1001", "euc_kr", "홍길동"),
    ],
)
def test_asian_character_sets_are_read(named: str, codec: str, text: str) -> None:
    head = b"MSH|^~\\&" + b"|" * 16 + named.encode()
    assert at("PID-5.2", head + b"\rPID|||||A^" + text.encode(codec) + b"^B\r") == text


def test_character_sets_are_those_of_msh_18() -> None:
    head = b"MSH|^~\\&" + b"|" * 16
    assert at("PID-5", head + b"8859/1\rPID|||||M\xfcller\r") == "Müller"
    assert at("PID-5", head + b"UNICODE UTF-8\rPID|||||M\xc3\xbcller\r") == "Müller"
    with pytest.raises(ValueError, match="found invalid bytes in segment 2, expected ASCII"):
        parse(b"MSH|^~\\&|\rPID|||||M\xfcller\r")
    with pytest.raises(ValueError, match="found an unsupported character set in MSH-18, expected ASCII"):
        parse(head + b"CNS 11643-1992\r")
    with pytest.raises(ValueError, match="MSH-18: expected a character set that can encode all characters"):
        KIND.write(["PID-5"])(["Müller"])


@pytest.mark.parametrize(
    ("data", "expected_text"),
    [
        (b"", "no MSH segment"),
        (b"PID|1|2|3", "no MSH segment"),
        (b"MSH|^^\\&|", "invalid delimiters"),
        (b"MSH|^~\\&|\rpid|1\r", "no segment name at the start of segment 2"),
    ],
)
def test_invalid_message_is_rejected_without_quoting_it(data: bytes, expected_text: str) -> None:
    with pytest.raises(ValueError, match=expected_text):
        parse(data)


def test_mixed_segment_terminators_are_normalised() -> None:
    raw = b"MSH|^~\\&|A|B||||||1|P|2.5\nPID|||4711\rNTE|1||one\nline\r\nOBR|1 \n"
    part = KIND.look(raw)
    assert [KIND.select(path)(part) for path in ("MSH-12", "PID-3", "NTE-3", "OBR-1")] == [
        "2.5", "4711", "one\nline", "1",
    ]  # fmt: skip
    assert prepare_for_sending(raw) == b"MSH|^~\\&|A|B||||||1|P|2.5\rPID|||4711\rNTE|1||one\nline\rOBR|1 \r"
    named = with_character_set(raw, DEFAULT, "8859/1")
    assert named == raw.replace(b"2.5\n", b"2.5||||||8859/1\n")


@pytest.mark.parametrize("end", [b"\r", b"\n", b"\r\n"])
def test_files_with_other_line_ends_are_read(end: bytes) -> None:
    assert at("PID-3", end.join((b"MSH|^~\\&|A", b"PID|||7", b""))) == "7"


@pytest.mark.parametrize(
    ("hl7", "iso"),
    [
        ("2008", "2008"),
        ("20080815", "2008-08-15"),
        ("200808151030-0700", "2008-08-15T10:30-07:00"),
        ("20080815103001.1234+0000", "2008-08-15T10:30:01.1234+00:00"),
    ],
)
def test_timestamps_keep_their_precision(hl7: str, iso: str) -> None:
    assert timestamps.to_iso(hl7) == iso
    assert timestamps.from_iso(iso) == hl7


@pytest.mark.parametrize(
    "text", ["", "20081", "20081301", "2008081525", "today", "2008-08-15", "20260231", "00000101"]
)
def test_invalid_timestamp_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="expected a time"):
        timestamps.to_iso(text)


TEXTS = st.text(st.characters(codec="utf-8"), min_size=1, max_size=30)


@given(TEXTS)
def test_escaped_text_round_trips_and_has_no_delimiters(text: str) -> None:
    written = escape(text)
    assert unescape(written, DEFAULT, "utf-8") == re.sub("\r\n?", "\n", text)
    assert not set(written) & set("|^&~\r\n")


PATHS = st.tuples(
    st.sampled_from(["PID", "OBX", "ZX1"]),
    st.integers(1, 6),
    st.integers(1, 3),
    st.integers(1, 3),
    st.integers(1, 3),
).map(lambda place: "{}-{}[{}].{}.{}".format(*place))


@given(
    st.dictionaries(PATHS, st.none() | TEXTS.filter(lambda text: text[-1:] != " "), min_size=1, max_size=8)
)
def test_written_fields_are_read_back(values: dict[str, str | None]) -> None:
    message = KIND.write(["MSH-18", *values])(["UNICODE UTF-8", *values.values()])
    (part,) = KIND.parts(message, "")
    expected = {path: value and re.sub("\r\n?", "\n", value) for path, value in values.items()}
    assert {path: KIND.select(path)(part) for path in values} == expected


@given(st.binary(max_size=60), st.booleans())
def test_any_bytes_are_parsed_or_rejected(data: bytes, has_head: bool) -> None:
    raw = b"MSH|^~\\&|" + data if has_head else data
    try:
        (part,) = KIND.parts(raw, "")
    except ValueError:
        return
    for path in ("MSH-3", "MSH-18", "PID-5.1"):
        value = KIND.select(path)(part)
        assert value in {None, ABSENT} or isinstance(value, str)
