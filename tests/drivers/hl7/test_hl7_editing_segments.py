"""Steps that add, join, number and divide segments, and steps whose scopes share a segment."""

from __future__ import annotations

import re
from base64 import b64encode

import pytest

from drivers.hl7.documents import KIND
from gateway.config.document_edits import EditStep
from gateway.core.documents.document_editing import Content
from gateway.pipeline.edit.steps import InvalidEditError, compile_edit
from tests.drivers.hl7.editing_rig import HEADER, edit, message
from tests.support.declared_limits import reaches

SPLIT = {"split": "order"}
JOIN = {"each": "OBX", "join": {"field": ".5", "with": "/"}}
EXTRACT = {"each": "OBX", "extract": ".5"}
EVERYWHERE = {"replace": {"*": {"pattern": "R0|QU", "with": "x"}}}


def insert(segment, each="", **position):
    return {"each": each, "insert": {"segment": segment, **position}}


def parts(segments, step, type_="ORU^R01"):
    data = message(*segments.split()).replace(b"ORU^R01", type_.encode())
    compiled = compile_edit([EditStep.model_validate(step)], KIND, {})
    return [b"".join(part.content.chunks()) for part in compiled.parts(Content.of(data))]


@pytest.mark.parametrize(
    ("steps", "before", "after"),
    [
        ([{"remove": "DG1"}], "OBR DG1 NTE", "OBR NTE"),
        ([{"each": "OBX", "remove": "NTE[1]"}], "NTE|1 NTE|2 OBX OBX", "NTE|2 OBX OBX"),
        ([{"copy": {"PID-3": "PID-3[2]"}, "when": {"PID-3.2": "S"}}], "PID|||a^S~b", "PID|||b"),
        ([{"time": {"PID-7": {"to": "iso"}}}], "PID|||||||19700201", "PID|||||||1970-02-01"),
        ([{"build": {"PID-2": "{PID-3}^{PV1-2}"}}], r"PID|||a\T\b^^", r"PID||a\T\b\S\|a\T\b^^"),
        ([insert("ZA1|x^{PID-3}|{PID-4}")], "PID|||a^b|c~d", "PID|||a^b|c~d ZA1|x^a&b|c~d"),
        ([insert("PD1|a", after="PID")], "PID ADD NTE", "PID ADD PD1|a NTE"),
        ([insert("PV1|1", after="PID")], "PID PD1 NTE OBR", "PID PD1 NTE PV1|1 OBR"),
        ([insert("SFT|a", after="MSH")], "NTE PID", "SFT|a NTE PID"),
        ([insert("ORC|RE", "OBR", before=".")], "OBR OBX OBR", "ORC|RE OBR OBX ORC|RE OBR"),
        ([insert("NTE|1", "OBX", after="OBR")], "OBR OBX OBX OBR", "OBR NTE|1 OBX OBX OBR"),
        ([insert("NTE|1", after="OBX[1]"), {"remove": "OBX[1]"}], "OBR OBX OBX|2", "OBR OBX|2"),
        (
            [JOIN],
            "OBX|1|TX|A||a~b OBX|2|TX|A OBX|3|TX|A||c OBX|4|TX|B||d",
            "OBX|1|TX|A||a/b//c OBX|4|TX|B||d",
        ),
        ([JOIN], "OBX||TX|||a NTE OBX||TX|||b OBR OBX||TX|||c OBX||TX|||d|||A", None),
        ([JOIN], "OBX||NM|||1 OBX||NM|||2", None),
        ([JOIN, {"remove": "OBX"}], "OBR OBX||TX|||a OBX||TX|||b NTE", "OBR"),
        (
            [{"renumber": ["OBR", "OBX", "NTE"]}],
            "OBR NTE OBX NTE NTE OBX SPM OBX OBR OBX",
            "OBR|1 NTE|1 OBX|1 NTE|1 NTE|2 OBX|2 SPM OBX|1 OBR|2 OBX|1",
        ),
        ([EVERYWHERE], "OBX||ED|QU||^^^Base64^QUJD NTE|||QU&QU~QU", "OBX||ED|x||^^^Base64^QUJD NTE|||x&x~x"),
        ([{"each": "PID-3[2]", **EVERYWHERE}], "PID||QU|QU~QU^QU", "PID||QU|QU~x^x"),
    ],
)
def test_steps(steps, before, after):
    assert edit(message(*before.split()), *steps) == message(*(after or before).split())


@pytest.mark.parametrize(
    ("end", "tail"), [("\r", ""), ("\n", "\n"), ("\r\n", "\r\n\x1a"), ("\r", "\r\x1c\r")]
)
def test_a_new_segment_has_the_delimiters_and_line_end_of_the_message(end, tail):
    start = f"{HEADER}{end}PID|1".replace("|", "!")
    assert (
        edit(f"{start}{tail}".encode(), insert(r"ZA1|!\F\^a")) == f"{start}{end}ZA1!\\F\\|^a{tail}".encode()
    )


@pytest.mark.parametrize(
    ("type_", "before", "after"),
    [
        (
            "ORU^R01",
            "SFT PID|1 ZPI ORC OBR OBX SPM PID|2 OBR NTE",
            "SFT PID|1 ZPI ORC OBR OBX SPM, SFT PID|2 OBR NTE",
        ),
        (
            "ORM^O01",
            "PID AL1 ORC OBR DG1 ZDS|1 ORC OBR ZDS|2",
            "PID AL1 ORC OBR DG1 ZDS|1, PID AL1 ORC OBR ZDS|2",
        ),
        ("OUL^R22", "SPM|1 OBR|1 OBR|2 SPM|2 OBR|3 OBX", "SPM|1 OBR|1, SPM|1 OBR|2, SPM|2 OBR|3 OBX"),
        ("ORU^R01", "OBR OBR", "OBR, OBR"),
    ],
)
def test_split(type_, before, after):
    messages = parts(before, SPLIT, type_)
    assert ", ".join(" ".join(data.decode().split()[1:]) for data in messages) == after
    assert len({data.split(b"|")[9] for data in messages}) == len(messages)


@pytest.mark.parametrize(
    "file",
    [
        b"%PDF-1.4\nfirst\n%%EOF\nupdate\n%%EOF\n",
        rb"{\rtf1 {\b a brace} \} and more text}",
        b"\x89PNG\r\n\x1a\n" + bytes(20) + b"IEND\xaeB`\x82",
        b"\xff\xd8\xff" + bytes(30) + b"\xff\xd9",
    ],
    ids=["pdf", "rtf", "png", "jpg"],
)
def test_extract_joins_the_pieces_of_a_file_wherever_it_was_cut(file):
    text = b64encode(file)
    cuts = [(text[:at], text[at:]) for at in range(12, len(text))]
    cuts += [(b64encode(file[:at]), b64encode(file[at:])) for at in range(9, len(file))]
    for pieces in cuts:
        lines = (f"OBX||ED|R|{at}|^^^Base64^{piece.decode()}" for at, piece in enumerate(pieces * 2))
        assert parts(" ".join(lines), EXTRACT) == [file, file]


@pytest.mark.parametrize("code", ["A", "B"])
def test_extract_joins_a_piece_that_cannot_be_a_file_of_its_subtype(code):
    pieces = [("A", "49492A0001"), (code, "02"), ("A", "49492A0003")]
    lines = " ".join(f"OBX||ED|{name}||^^TIFF^Hex^{digits}" for name, digits in pieces)
    assert parts(lines, EXTRACT) == [b"II*\0\1\2", b"II*\0\3"]


@pytest.mark.parametrize(
    ("subtype", "file"),
    [
        ("XML", b"<?xml version='1.0'?><!-- <b> --><a><b/></a>"),
        ("HTML", b"<html><p>text</p></HTML>"),
        ("DICOM", bytes(128) + b"DICM" + bytes(8)),
        ("MSWORD", b"\xd0\xcf\x11\xe0" + bytes(12)),
    ],
    ids=["xml", "html", "dicom", "doc"],
)
def test_extract_joins_pieces_with_different_codes(subtype, file):
    pieces = enumerate([file[:-8], file[-8:-4], file[-4:], file])
    lines = " ".join(f"OBX||ED|{code}||^^{subtype}^Hex^{piece.hex()}" for code, piece in pieces)
    assert parts(lines, EXTRACT) == [file, file]


def test_extract_takes_texts_with_different_codes_for_whole_files():
    assert parts("OBX||ED|A||^^PLAIN^A^one OBX||ED|B||^^PLAIN^A^two", EXTRACT) == [b"one", b"two"]


def test_extract_decodes_each_repetition():
    assert parts(r"OBX||ED|||^^^Base64^QU\X0D0A\JD~^^^Hex^4142~^^^A^a\T\b", EXTRACT) == [
        b"ABC",
        b"AB",
        b"a&b",
    ]


@pytest.mark.parametrize(
    ("step", "segments", "reason"),
    [
        ({"remove": "PID-3", "when": {"PID-3.2": "S"}}, "PID|||a^S~b", "only some"),
        ({"each": "PID", "remove": "PID-3", "when": {".3[*].2": "S"}}, "PID|||b~a^S", "only some"),
        ({"each": "OBX", "copy": {"OBR-2": ".3", ".4": "OBR-2"}}, "OBR OBX|||a OBX|||b", "one target"),
        ({"build": {"PID-2": "{PID-5}"}}, "PID|||||A^B", "several values in PID-5"),
        (insert("ZA1|{OBR-2}"), "OBR OBR", "2 OBR segments"),
        (insert("ZA1|1"), "PID PID", "2 patients"),
        (insert("ZA1|1", after="PV1"), "PID", "no PV1 segment"),
        (insert("ZA1|1", before="MSH"), "PID", "before MSH"),
        (insert("ZA1|1", after="NTE"), "NTE|||a text", "within a segment"),
        (insert("NTE|{PID-2}"), "PID||a", "an integer"),
        (JOIN, "OBX||TX|||a ADD|b", "may continue"),
        (SPLIT, "PID|1 PID|2 OBR OBR", "which order PID"),
        (SPLIT, "PID OBR OBR ZPI", "which order ZPI"),
        (SPLIT, "PID OBR OBR DG1", "which order DG1"),
        (SPLIT, "OBR ORC OBR ORC", "unknown structure"),
        (SPLIT, "ORC OBR ORC|PR OBR", "prior results"),
        (EXTRACT, "OBX||ED|A||^^HTML^A^<html><p> OBX||ED|B||^^HTML^A^text", "several files or pieces of one"),
        (EXTRACT, "OBX||ED|||^^^Base64^QUJ", "incomplete data"),
        (EXTRACT, "OBX||ED|||^^PDF^Base64^JVBERi0xLjQK", "without its start or end"),
        (EXTRACT, "OBX||ED|R|1|^^^Hex^41 NTE OBX||ED|R|2|^^^Hex^42", "several files or pieces of one"),
        (EXTRACT, "OBX||ED|A||^^^Hex^FFD8FF00 OBX||ED|B||^^^Hex^FFD9", "without its start or end"),
        (EXTRACT, "OBX||ED|R||^^^Hex^FFD8FF00 OBR OBX||ED|R||^^^Hex^FFD9", "without its start or end"),
        (EXTRACT, "OBX||ED|R||^^^Hex^FFD8FF00FFD9~^^^Hex^00", "several files or pieces of one"),
        ({"each": "OBR", "copy": {"PID-4": ".2"}}, "PID OBR OBR||P2", "different values for one target"),
        (EXTRACT, "OBX||NM|||4", "no embedded file"),
    ],
)
def test_a_doubtful_result_fails(step, segments, reason):
    with pytest.raises(ValueError, match=re.escape(reason)):
        parts(segments, step)


@pytest.mark.parametrize(
    "steps",
    [
        [insert("MSH|a")],
        [insert("ZA1|a\rPID|1")],
        [insert("ZA1|{PID-3")],
        [insert("OBX|x")],
        [insert("ZA1|1", "OBX")],
        [{"renumber": "ORC"}],
        [{"build": {"OBX[*]-4": "{OBX-1}"}}],
        [{"each": "OBR", "join": {"field": "OBX-5"}}],
        [EXTRACT, SPLIT],
    ],
)
def test_invalid_steps_are_found_without_a_message(steps):
    with pytest.raises(InvalidEditError):
        edit(b"", *steps)


@reaches("drivers.hl7.editing.segments.ORDERS_MAX", "gateway.pipeline.edit.actions.PENDING_SIZE_MAX")
def test_limits(monkeypatch):
    with pytest.raises(ValueError, match="1001 orders"):
        parts("OBR " * 1001, SPLIT)
    monkeypatch.setattr("gateway.pipeline.edit.actions.PENDING_SIZE_MAX", 5)
    with pytest.raises(ValueError, match="more than 5 characters"):
        parts("OBX OBX", {"each": "OBX", "build": {".5": "{MSH-3}"}})


def test_a_map_that_copies_a_segment_is_rejected_with_a_hint():
    with pytest.raises(ValueError, match="use `edit`"):
        KIND.write_body([{"MSH": {3: "A"}}, {"PID": "{PID}"}])


@pytest.mark.parametrize("empty", ["", '""', "^^^^", "^AP^PDF^Base64", "LAB^AP^PDF^Base64^", '^^^Hex^""'])
def test_an_empty_attachment_does_not_hold_back_the_others(empty):
    assert parts(f"OBX||ED|A||{empty} OBX||ED|B||^^^Hex^41", EXTRACT) == [b"A"]
    with pytest.raises(ValueError, match="found no file"):
        parts(f"OBX||ED|A||{empty}", EXTRACT)


def test_repetitions_in_another_segment_do_not_make_a_condition_doubtful():
    step = {"when": {"OBX-5": "a"}, "set": {"OBX[2]-5": "x"}}
    assert parts("OBX|||||a~b OBX|||||c", step) == [message("OBX|||||a~b", "OBX|||||x")]
