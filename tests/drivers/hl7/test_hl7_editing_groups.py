"""A step takes other segments from the same group of the message structure, or fails."""

from __future__ import annotations

import re

import pytest

from tests.drivers.hl7.editing_rig import edit, message


def typed(type_, segments):
    """Return a message of this type. Letters become digits, because most first fields are numbers."""
    return message(*segments.translate(str.maketrans("abcx", "1239")).split()).replace(
        b"ORU^R01", type_.encode()
    )


def copy(each, source):
    return {"each": each, "copy": {".1": f"{source}-1"}}


@pytest.mark.parametrize(
    ("type_", "each", "source", "segments"),
    [
        ("OML^O33", "OBR", "SPM", "PID SPM|a ORC OBR>a ORC OBR>a SPM|b ORC OBR>b"),
        ("OML^O35", "OBR", "SAC", "SPM SAC|a ORC OBR>a SAC|b ORC OBR>b"),
        ("OML^O21", "OBR", "SPM", "PID ORC TQ1 OBR>a SPM|a ORC OBR> ORC OBR>b OBX SPM|b"),
        ("OML^O21", "TQ1", "OBR", "ORC TQ1>a TQ1>a OBR|a ORC TQ1>b OBR|b"),
        ("OUL^R22", "OBR", "ORC", "PID SPM OBR>a ORC|a OBX OBR> OBR>b ORC|b SPM OBR>c ORC|c"),
        ("OUL^R22", "OBX", "SPM", "SPM|a OBX>a OBR OBX>a SPM|b OBR ORC OBX>b"),
        ("OUL^R24", "OBR", "SPM", "OBR>a ORC SPM|a OBR>b SPM|b"),
        ("ORU^R01", "OBR", "ORC", "PID OBR> OBX ORC|a OBR>a OBR>"),
        ("ORU^R01", "OBX", "PID", "PID|a OBX>a OBR OBX>a PID|b OBR OBX>b"),
        ("ORU^R01", "OBX", "OBR", "PID OBX> OBR|a OBX>a SPM OBX>a"),
        ("MDM^T02", "OBR", "ORC", "PID ORC|a TQ1 OBR>a ORC|b OBR>b TXA OBX"),
        ("ORU^R01", "OBX", "PV1", "PID PV1|a OBR OBX>a PID OBR OBX>"),
        ("ORU^R01", "OBX", "ZOB", "OBR OBX>a ZOB|a OBX> OBX>b ZOB|b"),
        ("ORU^R01", "OBX", "ZDS", "OBR ZDS|a OBX>a OBX>a OBR ZDS|b OBX>b"),
        ("ORU^R01", "OBX", "ZPI", "PID ZPI|a OBR OBX>a OBR OBX>a"),
        ("ORU^R01", "ZOB", "OBX", "OBR OBX|a ZOB>a OBX|b ZOB>b"),
        ("ORU^R01", "OBX", "PRT", "OBR PRT|x OBX>a PRT|a OBX>"),
        ("ORM^O01", "OBR", "ZDS", "PID ORC OBR>a ZDS|a ORC OBR>b ZDS|b"),
        ("ADT^A01", "IN1", "IN2", "PID PV1 IN1>a IN2|a IN1> IN1>b IN2|b"),
        ("ADT^A01", "NK1", "PV1", "EVN PID NK1>a NK1>a PV1|a"),
        ("ADT^A01", "NK1", "ZNK", "PID NK1>a ZNK|a NK1> PV1"),
        ("ADT^A40", "PID", "MRG", "PID>a MRG|a PID>b MRG|b"),
        ("DFT^P03", "FT1", "PR1", "PID FT1>a PR1|a FT1> FT1>b PR1|b"),
        ("MFN^M02", "MFE", "STF", "MFI MFE>a STF|a MFE>b STF|b"),
        ("VXU^V04", "RXA", "RXR", "PID ORC RXA>a RXR|a ORC RXA>"),
        ("MDM^T02", "OBX", "TXA", "EVN PID PV1 TXA|a OBX>a OBX>a"),
        ("MDM^T02", "OBX", "PID", "EVN PID|a PV1 TXA OBX>a OBX>a"),
        ("XYZ^Z01", "OBX", "OBR", "PID OBR|a OBX>a OBX>a"),
    ],
)
def test_copy_within_a_group(type_, each, source, segments):
    """`OBR>a` is a segment whose first field must become `a`."""
    before = re.sub(r">\w", "|0", segments).replace(">", "|")
    expected = typed(type_, segments.replace(">", "|"))
    assert edit(typed(type_, before), copy(each, source)) == expected
    assert edit(typed(type_, before), {"copy": {f"{each}[*]-1": f"{source}-1"}}) == expected


@pytest.mark.parametrize(
    ("type_", "each", "removed", "before", "after"),
    [
        ("ADT^A01", "IN1", ["IN2", "."], "PID IN1|a IN2|a IN1|x IN2|x", "PID IN1|a IN2|a"),
        ("ORU^R01", "SPM", "OBX", "OBR OBX|a SPM|x OBX|b", "OBR OBX|a SPM|x"),
        ("ORU^R01", "OBX", ["NTE", "."], "OBR NTE|a OBX|x ZOB NTE|b OBX", "OBR NTE|a OBX"),
        ("OUL^R22", "OBR", ["ORC", "OBX", "."], "SPM OBX OBR|x ORC OBX OBR ORC|a", "SPM OBX OBR ORC|a"),
    ],
)
def test_remove_within_a_group(type_, each, removed, before, after):
    assert edit(typed(type_, before), {"each": each, "when": {".1": "9"}, "remove": removed}) == typed(
        type_, after
    )


@pytest.mark.parametrize(
    ("type_", "step", "segments"),
    [
        ("ORU^R01", copy("OBR", "SPM"), "OBR SPM|a SPM|b"),
        ("ORU^R01", copy("OBR", "ORC"), "OBR ORC|a OBR ORC|b"),
        ("ORU^R01", copy("OBR", "SPM"), "SPM|a OBR SPM|b OBR"),
        ("OML^O33", copy("OBR", "SPM"), "ORC OBR SPM|a ORC OBR SPM|b"),
        ("ORU^R01", {"each": "OBR", "remove": "OBX"}, "PID OBR DG1 OBX OBR OBX"),
        ("ORM^O01", copy("OBR", "ORC"), "ORC|a OBR OBR"),
        ("XYZ^Z01", copy("OBX", "OBR"), "OBR|a OBX OBR|b OBX"),
        ("XYZ^Z01", copy("OBR", "OBX"), "PID OBR OBX|a OBR"),
        ("ORU^R01", copy("OBX", "ZOB"), "OBR OBX OBX ZOB|a"),
        ("ORU^R01", copy("ZOB", "OBX"), "OBR OBX|a OBX|b ZOB"),
        ("ADT^A01", copy("ZA1", "ZB1"), "PID ZA1 ZB1|a ZA1"),
        ("ORU^R01", {"each": "OBR", "remove": "Z*"}, "PID OBR OBR ZPI"),
        ("ORU^R01", {"each": "OBX", "remove": "OBR"}, "OBR OBX OBX"),
    ],
)
def test_an_ambiguous_relation_fails(type_, step, segments):
    with pytest.raises(ValueError, match=r"belongs? to this"):
        edit(typed(type_, segments), step)


def drop(each, *others):
    return {"each": each, "when": {".1": "9"}, "remove": [*others, "."]}


@pytest.mark.parametrize(
    ("type_", "step", "before", "after"),
    [
        ("ORU^R01", drop("OBX"), "OBR OBX OBX|x ADD ADD PRT TCD NTE ADD ZOB OBX NTE", "OBR OBX OBX NTE"),
        ("ORU^R01", drop("OBX"), "OBR OBX OBX|x ZDS", "OBR OBX ZDS"),
        (
            "ORU^R01",
            drop("OBR", "ORC", "TQ1", "OBX"),
            "PID ORC OBR OBX NTE|a ORC PRT OBR|x NTE TQ1 TQ2 CTD OBX NTE",
            "PID ORC OBR OBX NTE|a",
        ),
        ("ORU^R01", drop("TQ1"), "OBR TQ1|x TQ2 TQ1 TQ2|a CTD", "OBR TQ1 TQ2|a CTD"),
        ("ADT^A01", drop("IN1"), "PID IN1 IN1|x IN2 IN3 ROL", "PID IN1"),
        ("ORM^O01", {"remove": ["SFT", "ORC"]}, "SFT NTE PID ORC OBR ZDS", "NTE PID OBR ZDS"),
        ("ORU^R01", {"remove": "PID"}, "PID NTE OBR OBX", "OBR OBX"),
        ("ORU^R01", {"remove": "Z*"}, "PID ZPI ADD OBR", "PID OBR"),
        ("ORU^R01", {"remove": "NK1"}, "PID NK1 NK1 NTE OBR", "PID NTE OBR"),
        ("ORU^R01", {"each": "PID", "remove": "NTE"}, "PID NK1 NTE OBR NTE|a", "PID NK1 OBR NTE|a"),
        ("OUL^R22", {"remove": "ORC"}, "SPM OBR ORC NTE OBX", "SPM OBR NTE OBX"),
        ("OUL^R22", drop("OBR", "ORC"), "SPM OBR ORC NTE|a OBR|x ORC NTE", "SPM OBR ORC NTE|a"),
        ("REF^I12", {"remove": ["IN1", "PV1"]}, "PID IN1 PV1 PV2 NTE NTE", "PID NTE NTE"),
        ("OUL^R22", {"remove": "OBX"}, "SPM OBR ORC OBX TXA NTE", "SPM OBR ORC TXA NTE"),
        ("OUL^R22", {"remove": "TXA"}, "SPM OBR ORC OBX TXA NTE", "SPM OBR ORC OBX NTE"),
        ("ORU^R01", {"remove": "PV1"}, "PID PV1 NK1 NTE OBR", "PID NK1 NTE OBR"),
        ("REF^I12", drop("OBX"), "PID OBR OBX OBX|x NTE", "PID OBR OBX"),
        ("ORU^R01", {"remove": "OBX", "when": {"ORC-1": "9"}}, "ORC|x OBR OBX OBX", "ORC|x OBR"),
        ("ORU^R01", {"remove": "OBX", "when": {"ORC-1": "9"}}, "ORC OBR OBX OBR OBX", "ORC OBR OBX OBR OBX"),
        ("ORU^R01", {"remove": "OBX", "when": {"NTE-1": "9"}}, "OBR NTE|x OBX OBX", "OBR NTE|x"),
        (
            "ORU^R01",
            {"each": "OBR", "when": {"OBX[*]-1": "9"}, "remove": ["OBX", "."]},
            "OBR OBX|a OBR OBX OBX|x",
            "OBR OBX|a",
        ),
        (
            "ORU^R01",
            {"each": "NTE", "when": {"OBX-1": "9"}, "remove": "."},
            "PID NTE OBR NTE OBX|x NTE",
            "PID NTE OBR NTE OBX|x",
        ),
        (
            "ORU^R01",
            {"each": "NTE", "when": {"OBR-1": "9"}, "remove": "."},
            "PID NTE OBR|x NTE OBX NTE OBR NTE",
            "PID NTE OBR|x OBX OBR NTE",
        ),
        (
            "ORU^R01",
            {"set": {"OBX[*]-1": "1"}, "when": {"OBR-1": "9"}},
            "OBR|x OBX OBR|x OBX",
            "OBR|x OBX|a OBR|x OBX|a",
        ),
        (
            "ORU^R01",
            {"remove": "OBX", "when": {"OBR-1": "9", "MSH-9.1": "ADT"}},
            "OBR|x OBX OBR OBX",
            "OBR|x OBX OBR OBX",
        ),
    ],
)
def test_segments_stay_with_their_owner(type_, step, before, after):
    assert edit(typed(type_, before), step) == typed(type_, after)


@pytest.mark.parametrize(
    ("type_", "step", "segments", "reason"),
    [
        ("ORU^R01", drop("OBR"), "OBR OBX OBR|x OBX", "found OBX (segment 5) without its OBR"),
        ("XYZ^Z01", drop("OBR"), "OBR OBX OBR|x OBX", "without its OBR"),
        ("ORU^R01", drop("OBR", "OBX"), "ORC OBR|x OBX OBR", "found ORC"),
        ("ORM^O01", drop("ORC", "OBR"), "ORC OBR ORC|x OBR ZDS", "found ZDS"),
        ("ORU^R01", {"remove": "SPM"}, "OBR OBX SPM OBX", "without its SPM"),
        ("ORU^R01", {"remove": "PID"}, "PID OBR PID OBR", "without its PID"),
        ("ORU^R01", {"set": {"OBX[*]-11": "X"}, "when": {"OBR-1": "9"}}, "OBR|x OBX OBR OBX", "only some"),
        ("ORU^R01", {"set": {"OBX[*]-11": "X"}, "when": {"OBR[*]-1": "9"}}, "OBR OBX OBR|x", "only some"),
        ("ORU^R01", {"remove": "OBX", "when": {"OBX-1": "9"}}, "OBR OBX OBX|x", "only some"),
        ("ADT^A01", {"remove": "PID-3[*]", "when": {"PID-3.2": "9"}}, "PID|||a^x~b", "only some"),
        ("ORU^R01", {"remove": "OBX", "when": {"ORC-1": "9"}}, "ORC|x OBR OBX OBR OBX", "only some"),
        ("ORU^R01", {"remove": "OBX-5", "when": {"OBX[*]-1": "9"}}, "OBX OBX|x", "would change other items"),
        ("ADT^A01", {"remove": "PID-3", "when": {"PID-3[*].5": "SS"}}, "PID", "would change other items"),
        ("ORU^R01", {"set": {"OBX[*]-11": "X"}, "when": {"NTE-1": "9"}}, "OBR OBX NTE|x OBX", "only some"),
        ("ADT^A17", {"remove": "PID-19"}, "PID PV1 PID PV1", "found 2 patients"),
        ("ORU^R01", copy("OBR", "ORC"), "ORC|a OBR OBR|b", "would erase a value"),
        ("ORU^R01", {"set": {"OBX-11": "F"}}, "OBX|a|TX|||T ADD|T||||||P", "in an ADD segment"),
    ],
)
def test_a_misleading_result_fails(type_, step, segments, reason):
    with pytest.raises(ValueError, match=re.escape(reason)):
        edit(typed(type_, segments), step)
