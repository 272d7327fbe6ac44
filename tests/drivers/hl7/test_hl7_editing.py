"""Edits of HL7 messages: each step changes what it names, and no other byte."""

from __future__ import annotations

import re
import tracemalloc

import pytest

from drivers.hl7.documents import KIND
from drivers.hl7.editing import draft, escapes, tree
from drivers.hl7.wire.message import SEGMENTS_MAX
from gateway.core.documents.document_editing import Content
from gateway.pipeline.edit.steps import InvalidEditError
from tests.drivers.hl7.editing_rig import HEADER, edit, message
from tests.support.declared_limits import reaches

PID = "PID|1||007^^^A&1.2&ISO^MR~0815^^^B^PI||ROE^ANN"
TABLE = {"007": "7&7", "K": "POT"}


def replace(path, pattern, text):
    return {"replace": {path: {"pattern": pattern, "with": text}}}


@pytest.mark.parametrize(
    ("step", "before", "after"),
    [
        ({"set": {"PID-5": "X"}}, PID, "PID|1||007^^^A&1.2&ISO^MR~0815^^^B^PI||X"),
        ({"set": {"PID-5.1": "X"}}, PID, "PID|1||007^^^A&1.2&ISO^MR~0815^^^B^PI||X^ANN"),
        ({"set": {"PID-3": "X"}}, PID, "PID|1||X||ROE^ANN"),
        ({"set": {"PID-3[2]": "X"}}, PID, "PID|1||007^^^A&1.2&ISO^MR~X||ROE^ANN"),
        ({"set": {"PID-3[*].4": "H"}}, "PID|||1~~2^^^B", "PID|||1^^^H~~2^^^H"),
        ({"set": {"PID-3[*].4": "H"}}, "PID|1", "PID|1"),
        ({"set": {"PID-3[2].2.2": "X"}}, "PID", "PID|||~^&X"),
        ({"set": {"NTE-3": "a|b^c~d\\e&f\r\ng"}}, "NTE", r"NTE|||a\F\b\S\c\R\d\E\e\T\f\.br\g"),
        ({"set": {"PID-5": '""'}}, "PID|||||A^B", 'PID|||||""'),
        ({"set": {"PID-9.3": ""}}, "PID|1", "PID|1"),
        ({"set": {"OBX[*]-2": "ST"}}, "OBX|1 NTE OBX|2|NM", "OBX|1|ST NTE OBX|2|ST"),
        ({"set": {"OBX[2]-2": "ST"}}, "OBX|1 OBX|2", "OBX|1 OBX|2|ST"),
        ({"set": {"OBX[*]-2": "ST"}}, "PID", "PID"),
        ({"copy": {"PID-2": "PID-3"}}, "PID|||a^b&c~d\\H\\", "PID||a^b&c~d\\H\\|a^b&c~d\\H\\"),
        ({"copy": {"PID-2": "PID-3[*]"}}, "PID|||a^b~c", "PID||a^b~c|a^b~c"),
        ({"copy": {"PID-2": "PID-3[*].2"}}, "PID|||a^b~c^d", "PID||b~d|a^b~c^d"),
        ({"copy": {"PID-2": "PID-3.2"}}, "PID|||a^b&c", "PID||b^c|a^b&c"),
        ({"copy": {"PID-3.4": "MSH-5"}}, "PID|||1", "PID|||1^^^OLD&1.2.3&ISO"),
        ({"copy": {"PID-3.1.2": "PID-2"}}, "PID||a^^|1", "PID||a^^|1&a"),
        ({"copy": {"PID-3[*].3": "PID-3[*].1"}}, "PID|||a~b", "PID|||a^^a~b^^b"),
        ({"copy": {"PID-2": "PV1-19"}}, "PID||a|b PV1", "PID|||b PV1"),
        ({"copy": {"PV1-19": "PID-18"}}, "PID", "PID"),
        ({"copy": {"OBX[*]-2": "OBX[*]-1"}}, "OBX|1 OBX|2", "OBX|1|1 OBX|2|2"),
        ({"copy": {"OBX[*]-2": "OBR-1"}}, "OBR|1 OBX OBR|2 OBX", "OBR|1 OBX||1 OBR|2 OBX||2"),
        ({"remove": "Z*"}, "ZA1|1 PID ZB2", "PID"),
        ({"copy": {"PID-7": "PID-1"}}, "PID|1970", "PID|1970||||||1970"),
        ({"remove": ["ZPID", "Z*"]}, "ZA1|1 PID ZPID|x", "PID"),
        ({"when": {"PID-5": "!*"}, "set": {"PID-5": "X"}}, "PID|||||^ANN", "PID|||||^ANN"),
        ({"when": {"PID-5": "!*"}, "set": {"PID-5": "X"}}, "PID|||||~A", "PID|||||~A"),
        ({"when": {"PID-5": "!*"}, "set": {"PID-5": "X"}}, 'PID|||||^""~', "PID|||||X"),
        ({"when": {"PID-5.1": "!*"}, "set": {"PID-5.1": "X"}}, "PID|||||^ANN", "PID|||||X^ANN"),
        (replace("OBX[*]-5[*]", "ROE", "X"), "OBX||TX|||H&P^ROE~ROE", "OBX||TX|||H&P^X~X"),
        (replace("OBX-5", "ROE", "X"), "OBX||ST|||H&ROE^ROE", "OBX||ST|||H&X^ROE"),
        (replace("OBX-5", "ROE", "X"), "OBX||CE|||H&ROE", "OBX||CE|||H&ROE"),
        (replace("NTE-3", "H&P", "X"), "NTE|||aH&P", "NTE|||aX"),
        ({"when": {"NTE-3": "*ROE"}, "remove": "NTE"}, "PID NTE|||H&ROE", "PID"),
        ({"remove": "NTE"}, "NTE|1 PID NTE|2", "PID"),
        ({"remove": ["NTE[1]", "NTE[2]"]}, "NTE|1 NTE|2 NTE|3", "NTE|2"),
        ({"remove": "PID-3"}, PID, "PID|1||||ROE^ANN"),
        ({"remove": "PID-3[1]"}, PID, "PID|1||0815^^^B^PI||ROE^ANN"),
        ({"remove": "PID-3[*].4"}, PID, "PID|1||007^^^^MR~0815^^^^PI||ROE^ANN"),
        ({"remove": ["PID-30", "PID-3[5]", "PID-5.7.2", "PV1-2"]}, PID, PID),
        ({"lookup": {"PID-3": "t.csv"}}, "PID|||007^^^A~0815", r"PID|||7\T\7^^^A~0815"),
        ({"lookup": {"PID-3": "t.csv", "PID-2": "t.csv", "PV1-2": "t.csv"}}, 'PID|||""', 'PID|||""'),
        ({"lookup": {"OBX-3": "t.csv"}}, "OBX|||\\H\\K\\N\\", "OBX|||\\H\\POT\\N\\"),
        (replace("PID-3[*].1", "^0+", ""), PID, "PID|1||7^^^A&1.2&ISO^MR~815^^^B^PI||ROE^ANN"),
        (replace("NTE-1", "&", "+"), r"NTE|a\T\b\S\c", r"NTE|a+b\S\c"),
        (replace("NTE-1", "q", "+"), r"NTE|4\5\X41\.", r"NTE|4\5\X41\."),
        (replace("NTE-1", "a", "b"), r"NTE|a\H\a\N\\X0D0A\\Zx\a", r"NTE|b\H\b\N\\X0D0A\\Zx\b"),
        (replace("NTE-1", r"\n", "/"), r"NTE|a\.br\\H\b\N\\X0D0A\c", r"NTE|a/\H\b\N\/c"),
        (replace("NTE-1", "^a", "b"), r"NTE|a\.in+4\a", r"NTE|b\.in+4\a"),
        ({"each": "OBX", "when": {"OBX-2": "ED"}, "remove": "."}, "OBX|1|ED OBX|2|NM OBX|3|ED", "OBX|2|NM"),
        (
            {"each": "OBX", "when": {".2": "ED"}, "remove": [".", "NTE"]},
            "OBR NTE|0 OBX|1|ED NTE|1 NTE|2 OBX|2 NTE|3",
            "OBR NTE|0 OBX|2 NTE|3",
        ),
        ({"each": "OBR", "remove": ["OBX", "Z*"]}, "PID OBX ZA1 OBR OBX ZB1 OBR", "PID OBX ZA1 OBR OBR"),
        ({"each": "ORC", "copy": {"OBR-2": ".2"}}, "ORC||a OBR ORC||b OBR", "ORC||a OBR||a ORC||b OBR||b"),
        (
            {"each": "NTE", "when": {"OBX-1": "2"}, "remove": "."},
            "OBR OBX|1 NTE|a OBX|2 NTE|b",
            "OBR OBX|1 NTE|a OBX|2",
        ),
        ({"each": "PID-3[*]", "when": {".5": "MR"}, "set": {".4": "H"}}, PID, PID.replace("A&1.2&ISO", "H")),
        ({"each": "PID-3", "when": {"PID-3.1": "!b"}, "remove": "."}, "PID|||a~a~b~c", "PID|||b"),
        ({"each": "PID-3", "when": {"PV1-1": "1"}, "set": {".": "x"}}, "PID|||a~b PV1|1", "PID|||x~x PV1|1"),
        ({"each": "Z*", "remove": ".2"}, "ZA1|1|a PID|1|a ZB1|1|b", "ZA1|1| PID|1|a ZB1|1|"),
        ({"when": {"OBX[*]-2": "!N"}, "remove": "NTE"}, "OBX|1|N OBX|2 NTE", "OBX|1|N OBX|2"),
        ({"when": {"OBX[*]-2": "!N"}, "remove": "NTE"}, "OBX|1|N NTE", "OBX|1|N NTE"),
        ({"when": {"MSH-1": "|", "MSH-9.2": "R01"}, "remove": "NTE"}, "PID NTE", "PID"),
    ],
)
def test_step(step, before, after):
    assert edit(message(*before.split()), step, table=TABLE) == message(*after.split())


@pytest.mark.parametrize(
    ("start", "end", "tail"),
    [
        ("", "\r", ""),
        ("", "\n", "\n\n"),
        ("\ufeff", "\r\n", "\r\n\x1a"),
        ("\x0b", "\r", "\r\x1c\r"),
        ("\r\n", "\r\n\r\n", "\n"),
        ("", "\r  ", "\r"),
    ],
)
def test_line_ends_and_framing_stay(start, end, tail):
    def file(*segments):
        return (start + end.join(segments) + tail).encode()

    result = edit(file(HEADER, "ZA1|1", "PID|1"), {"set": {"MSH-5": "LAB", "PID-2": "2"}}, {"remove": "Z*"})
    assert result == file(HEADER.replace("OLD^1.2.3^ISO", "LAB"), "PID|1|2")


def test_a_line_feed_ends_a_segment_only_before_a_segment_name():
    data = f"{HEADER}\nNTE|1||a\nb|x\rZA1|1\nPID|1\r".encode()
    result = edit(data, {"set": {"NTE-4": "y"}}, {"remove": "ZA1"})
    assert result == f"{HEADER}\nNTE|1||a\nb|y\rPID|1\r".encode()


def test_a_message_is_edited_with_its_own_delimiters():
    result = edit(b"MSH:;*/+#:A\rPID:1::a;b", {"set": {"PID-3[2].2": "|^:;*/+#", "MSH-4": "B"}})
    assert result == b"MSH:;*/+#:A:B\rPID:1::a;b*;|^/F//S//R//E//T//P/"


@pytest.mark.parametrize(
    ("name", "codec", "text"),
    [
        ("BIG-5", "big5", "許四功"),  # these contain the bytes of \ and |
        ("GB 18030-2000", "gb18030", "億區"),  # | and ^
        ("Shift_JIS", "cp932", "ポタソ"),
        ("~ISO IR87", "iso2022_jp_ext", "日本宮"),
    ],
)
def test_bytes_inside_a_character_are_not_delimiters(name, codec, text):
    assert re.search(rb"[|]", text.encode(codec))

    def build(*segments, name=name, codec=codec):
        return message(*segments, character_set=name, codec=codec).replace(b"WARD", text.encode(codec))

    data = build(f"PID|||{text}^a|b")
    steps = {"when": {"PID-3": text}, "set": {"PID-3.2": text, "PID-4": "c"}}, {"copy": {"PID-2": "MSH-4"}}
    assert edit(data, *steps) == build(f"PID||{text}|{text}^{text}|c")
    converted = edit(data, {"charset": "UNICODE UTF-8"})
    assert converted == build(f"PID|||{text}^a|b", name="UNICODE UTF-8", codec="utf-8")
    assert edit(converted, {"charset": name}, {"remove": "MSH-20"}).replace(b"||\r", b"\r") == data


def test_a_field_can_follow_a_segment_that_ends_in_two_byte_mode():
    data = message("PID|日本", character_set="~ISO IR87", codec="iso2022_jp").replace(b"\x1b(B", b"")
    assert edit(data, {"set": {"PID-2": "a"}}).decode("iso2022_jp").endswith("PID|日本|a\r")


def test_charset_converts_text_in_escape_sequences_too():
    data = message(r"NTE|é\XE9\\X0D0A\\H\\E\XE9\E\|\M2442\F|", character_set="8859/1", codec="latin-1")
    data = data.replace(b"\\M2442\\F|", b"\\M2442\\;3ED\\C2842\\a")
    expected = message(r"NTE|éé\X0D0A\\H\\E\XE9\E\|山田a", character_set="UNICODE UTF-8", codec="utf-8")
    assert edit(data, {"charset": "UNICODE UTF-8"}) == expected


def test_charset_follows_and_removes_a_byte_order_mark():
    result = edit(b"\xef\xbb\xbf" + message("NTE|é", codec="utf-8"), {"charset": "8859/1"})
    assert result == message("NTE|é", character_set="8859/1", codec="latin-1")


def test_undeclared_bytes_pass_through_and_can_be_declared():
    data = message("NTE|é", codec="latin-1")
    assert edit(data, {"copy": {"NTE-2": "NTE-1"}}) == message("NTE|é|é", codec="latin-1")
    result = edit(data, {"set": {"MSH-18": "8859/1"}}, {"charset": "UNICODE UTF-8"}, {"set": {"NTE-2": "€"}})
    assert result == message("NTE|é|€", character_set="UNICODE UTF-8", codec="utf-8")


LATIN = message("OBX|1", "OBX|2|SECRETé", character_set="8859/1", codec="latin-1")
UNDECLARED = message("NTE|SECRETé", codec="latin-1")


@pytest.mark.parametrize(
    ("data", "step", "reason"),
    [
        (message(PID), {"set": {"PV1-2": "I"}}, "(set PV1-2): found no PV1 segment"),
        (message(PID), {"copy": {"PID[2]-2": "PID-5"}}, "found no PID[2] segment"),
        (message(PID), {"set": {"PID-5": "é"}}, "found a character that ascii cannot encode"),
        (message(PID), {"copy": {"PID-2.1": "PID-3"}}, "found repetitions in PID-3"),
        (message(PID), {"copy": {"PID-2.1": "PID-3[1]"}}, "found subcomponents in PID-3[1]"),
        (message(PID), {"copy": {"PID-2.1.1": "PID-5"}}, "found components in PID-5"),
        (LATIN, {"copy": {"MSH-3": "OBX[*]-1"}}, "found 2 values at OBX[*]-1"),
        (LATIN, {"charset": "ASCII"}, "OBX[2]-2: found a character that ascii cannot encode"),
        (LATIN, {"set": {"MSH-18": "UNICODE UTF-8"}}, "to convert the message, use `charset`"),
        (UNDECLARED, {"charset": "ASCII"}, "NTE-1: found bytes outside ASCII"),
        (UNDECLARED, replace("NTE-1", "S", ""), "found bytes outside ASCII"),
        (message("NTE|\\XE9\\"), {"charset": "8859/1"}, "NTE-1: found an escape sequence that is not text"),
        (message("NTE", character_set="ISO IR87"), {"set": {"NTE-3": "¥"}}, "cannot encode"),
        (message(r"NTE|SECRET\H\a"), replace("NTE-1", "Ta", "x"), "found formatting"),
        (message("OBX|1|TX|||a", "SECRET|||F"), {"set": {"OBX-11": "F"}}, "at the start of segment 3"),
        (message("ZA1|a", "SECRET"), {"remove": "Z*"}, "may be the rest of ZA1"),
        (message("OBX|1|TX|||a", "Zyprexa||F"), {"remove": "Z*"}, "text after a line break"),
        (message("OBX|1|TX|||a", "ZYPREXA||F"), {"remove": "Z*"}, "text after a line break"),
        (message("OBX|1|TX|||a\nZIP|SECRET\nb||F"), {"remove": "Z*"}, "text after a line break"),
        (message("OBX|1|TX|||a\nZIP|SECRET||F"), {"set": {"OBX-11": "F"}}, "may be the rest of OBX"),
        (message("OBX|1|TX|||a", "HIV|||A|||F"), {"set": {"OBX-11": "F"}}, "may be the rest of OBX"),
        (message("OBX|1|TX|||a\nPID||||||F"), {"set": {"OBX-11": "F"}}, "may be the rest of OBX"),
        (message("NTE|1||a", "HIV"), {"remove": "NTE"}, "may be the rest of NTE"),
        (b"MSH|^~&|A\rPID|1", {"set": {"PID-5": "a&c"}}, "all four encoding characters"),
        (message(PID), {"copy": {"PID-7": "PID-5"}}, "a time such as"),
        (message("PID|||||||1970"), replace("PID-7", "$", "-01"), "a time such as"),
        (message(PID), {"copy": {"MSH-10": "PID-2"}}, "MSH-10 empty"),
        (message("PID|a\x1c~b"), {"remove": "PID-1[2]"}, "would end an MLLP frame"),
        (message(PID) * 2, {"remove": "Z*"}, "found 2 messages"),
        (b"\x0b" + message() + b"\x1c\r\x0b" + message(), {"remove": "Z*"}, "after the end of an MLLP frame"),
        (b"FHS|^~\\&\r" + message(PID), {"remove": "Z*"}, "set `split: true`"),
    ],
)
def test_a_step_that_cannot_apply_says_why_without_content(data, step, reason):
    with pytest.raises(ValueError, match=re.escape(reason)) as caught:
        edit(data, step)
    assert not re.search("SECRET|ROE|007", str(caught.value))


@pytest.mark.parametrize("line", ["MSH||||||F", "MSH", "PID||||||F"])
def test_a_line_of_text_is_not_a_second_message_or_patient(line):
    data = message("PID|1", f"OBX|1|TX|||a\n{line}")
    assert edit(data, {"set": {"PID-1": "2"}}) == data.replace(b"PID|1", b"PID|2")


def test_a_segment_after_a_text_is_still_a_segment():
    data = message("OBX|1|TX|||a", "SPM||||UR", "NTE|1||a", "XYZ|1")
    assert edit(data, {"remove": ["XYZ", "SPM"]}) == message("OBX|1|TX|||a")


@pytest.mark.parametrize(
    ("step", "expected"),
    [
        ({"set": {"MSH-2": "x"}}, "MSH fields from 3"),
        ({"remove": "MSH"}, "other than MSH"),
        ({"remove": "MSH-9"}, "every message needs MSH-9"),
        ({"remove": "M*"}, "other than MSH"),
        ({"set": {"PID": "x"}}, "one of its fields"),
        ({"set": {"PID.5": "x"}}, "a path such as"),
        ({"set": {".5": "x"}}, "without `each`"),
        ({"set": {"Z*-1": "x"}}, "a complete segment name"),
        ({"each": "PID-3.1", "remove": "."}, "segments or repetitions"),
        ({"set": {"PID-7": "1970-01-01"}}, "a time such as"),
        ({"charset": "UNICODE UTF-16"}, "one of ASCII"),
    ],
)
def test_invalid_steps_are_found_without_a_message(step, expected):
    with pytest.raises(InvalidEditError, match=expected):
        edit(b"", step)


@pytest.mark.slow
@pytest.mark.own_process
def test_an_attachment_is_neither_decoded_nor_copied_more_than_once():
    size = 8 << 20
    data = message("OBX|1|ED|||^^^Base64^" + "QUJD" * (size // 4), "ZA1|1")
    tracemalloc.start()
    try:
        edited = KIND.draft(Content.of(data))
        edited.remove(KIND.edit_path("Z*", "remove"), None)
        content = edited.finish()
        assert max(map(len, content.chunks())) < 1 << 20
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 1.2 * size
    assert b"".join(content.chunks()) == data.removesuffix(b"ZA1|1\r")


def test_work_grows_with_the_number_of_segments_and_repetitions(monkeypatch):
    count = 1000
    monkeypatch.setattr(tree, "PARTS_MAX", 40 * count)
    data = message("PID|||" + "~".join(["a"] * count), "OBR|7", *["OBX|1"] * count)
    steps = {"each": "OBX", "copy": {".2": "OBR-1"}}, {"each": "PID-3", "when": {".1": "a"}, "remove": "."}
    assert edit(data, *steps) == message("PID|||", "OBR|7", *["OBX|1|7"] * count)


def test_work_grows_with_the_number_of_orders(monkeypatch):
    count = 500
    monkeypatch.setattr(tree, "PARTS_MAX", 20 * count)
    steps = {"each": "OBR", "remove": "Z*"}, {"each": "NTE", "when": {"OBR-1": "1"}, "remove": "."}
    assert edit(message(*["OBR|1", "NTE", "ZA1"] * count), *steps) == message(*["OBR|1"] * count)


@reaches(
    "drivers.hl7.editing.tree.PARTS_MAX",
    "drivers.hl7.editing.draft.EDITED_BYTES_MAX",
    "drivers.hl7.editing.draft.WRITTEN_BYTES_MAX",
    "drivers.hl7.editing.escapes.SEQUENCES_MAX",
)
@pytest.mark.parametrize(
    ("module", "name"),
    [
        (tree, "PARTS_MAX"),
        (draft, "EDITED_BYTES_MAX"),
        (draft, "WRITTEN_BYTES_MAX"),
        (escapes, "SEQUENCES_MAX"),
    ],
)
def test_limits(monkeypatch, module, name):
    monkeypatch.setattr(module, name, 50)
    with pytest.raises(ValueError, match=r"(more than|at most) 50\b"):
        edit(message("NTE|" + "a\\.br\\" * 60 + "|" * 60), replace("NTE-1", "a", "b"))


def test_too_many_segments():
    with pytest.raises(ValueError, match=f"more than {SEGMENTS_MAX} segments"):
        edit(message() + b"\r" * 2 * SEGMENTS_MAX, {"remove": "Z*"})
