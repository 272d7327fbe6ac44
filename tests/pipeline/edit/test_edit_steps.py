"""The steps of an edit, applied to an HL7 message."""

from __future__ import annotations

import pytest

from gateway.config.document_edits import EditStep
from gateway.core.documents.document_editing import Content
from gateway.pipeline.edit.run import WouldBlockError
from gateway.pipeline.edit.steps import InvalidEditError, compile_edit
from gateway.pipeline.plan.document_kinds import DocumentKinds
from tests.support.declared_limits import reaches
from tests.support.edit_steps import apply_steps
from tests.support.planted_patients import NUMBER, assert_no_patient_data

HL7 = DocumentKinds()["hl7v2"]
MESSAGE = (
    f"MSH|^~\\&|WARD||OLD||20260101||ORU^R01|1|P|2.5\rPID|1||00{NUMBER}^^^^MR~7^^^^PI||DOE^JANE\r"
    "OBX|1|NM|||5|||N\rOBX|2|ED|||x\rZPI|1\r"
).encode()


def compiled(*steps):
    return compile_edit([EditStep.model_validate(step) for step in steps], HL7, {})


@pytest.mark.parametrize(
    ("steps", "old", "new"),
    [
        ([{"set": {"MSH-5": "A"}}, {"set": {"MSH-5": "B"}, "when": {"MSH-5": "A"}}], "OLD", "B"),
        ([{"set": {"MSH-5": "B"}, "when": {"MSH-9.1": "ORU", "MSH-3": "!W*"}}], "OLD", "OLD"),
        ([{"set": {"MSH-5": "B"}, "when": {"MSH-4": "!*"}}], "OLD", "B"),
        ([{"set": {"MSH-5": "B"}, "when": {"MSH-4": "*"}}], "OLD", "OLD"),
        ([{"set": {"MSH-5": "B"}, "when": {"OBX[*]-2": ["TX", "ED"]}}], "OLD", "B"),
        ([{"set": {"MSH-5": "B"}, "when": {"OBX[*]-8": "!N"}}], "OLD", "B"),
        ([{"copy": {"MSH-5": "MSH-3"}}], "OLD", "WARD"),
        ([{"each": "OBX", "when": {"OBX-2": "ED"}, "remove": "."}], "OBX|2|ED|||x\r", ""),
        ([{"each": "PID-3[*]", "when": {".5": "PI"}, "set": {".4": "H"}}], "7^^^^PI", "7^^^H^PI"),
        ([{"remove": ["Z*", "NTE"]}], "ZPI|1\r", ""),
        ([{"lookup": {"MSH-5": "t.csv"}}], "OLD", "NEW"),
        ([{"lookup": {"MSH-3": {"table": "t.csv", "missing": "keep"}, "MSH-4": "t.csv"}}], "OLD", "OLD"),
        ([{"replace": {"PID-3.1": {"pattern": "^0+(\\d)", "with": "X$1"}}}], f"00{NUMBER}", f"X{NUMBER}"),
    ],
)
def test_step(steps, old, new):
    assert apply_steps(HL7, MESSAGE, steps, {"OLD": "NEW"}) == MESSAGE.replace(old.encode(), new.encode())


def test_conditions_and_copies_can_use_the_envelope():
    edit = compiled({"copy": {"MSH-5": "$calling_ae"}, "when": {"$sender_address": "127.0.0.0/24"}})
    for address, expected in (("127.0.0.1", b"CT1"), ("127.0.1.1", b"OLD")):
        envelope = {"$sender_address": address, "$calling_ae": "CT1"}
        assert edit.apply(Content.of(MESSAGE), envelope=envelope).data == MESSAGE.replace(b"OLD", expected)


@pytest.mark.parametrize(
    ("step", "start"),
    [
        ({"lookup": {"PID-5.1": "t.csv"}}, "edit step 2 (lookup PID-5.1): "),
        ({"set": {"PV1-2": "I"}}, "edit step 2 (set PV1-2): "),
        ({"each": "OBX", "lookup": {"OBX-2": "t.csv"}}, "edit step 2 (lookup OBX-2 in OBX number 2): "),
    ],
)
def test_an_error_names_the_step_and_the_field_but_no_value(step, start):
    with pytest.raises(ValueError) as raised:
        apply_steps(HL7, MESSAGE, [{"remove": "Z*"}, step], {"NM": "ST"})
    assert str(raised.value).startswith(start)
    assert_no_patient_data(str(raised.value).encode(), "the error")


def test_all_invalid_steps_are_reported():
    with pytest.raises(InvalidEditError) as raised:
        compiled({}, {"set": {"MSH5": "a", "MSH-5": "b"}}, {"each": "?", "remove": "."})
    assert [problem.path for problem in raised.value.problems] == [(0,), (1, "set", "MSH5"), (2, "each")]


def test_a_long_text_is_not_searched_on_the_event_loop():
    edit = compiled({"replace": {"OBX-5": {"pattern": "5", "with": "6"}}})
    assert b"|6|" in edit.apply(Content.of(MESSAGE), may_block=False).data
    with pytest.raises(WouldBlockError):
        edit.apply(Content.of(MESSAGE.replace(b"|5|", b"|%s|" % (b"5" * 1000))), may_block=False)


@reaches("gateway.pipeline.edit.actions.REPLACE_CPU_S_MAX")
def test_replacements_have_a_time_limit(monkeypatch):
    monkeypatch.setattr("gateway.pipeline.edit.actions.REPLACE_CPU_S_MAX", 0.01)
    message = MESSAGE.replace(b"|5|", b"|%s|" % (b"a" * 500_000))
    with pytest.raises(ValueError, match=r"step 1 \(replace OBX-5\): .*need more than 0.01 s"):
        apply_steps(HL7, message, [{"replace": {"OBX-5": {"pattern": "a*b|a", "with": ""}}}])
