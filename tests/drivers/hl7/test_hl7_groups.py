"""Message nodes for maps: segment groups and paths within fields."""

from __future__ import annotations

import pytest

from drivers.hl7.documents import KIND

TWO_PATIENTS = "\r".join([
    r"MSH|^~\&|LAB||GW||20260131||ORU^R01|1|P|2.5.1",
    "PID|1||111^^^A",
    "PV1||I|||||||||||||||||V1",
    "ORC|RE|P1",
    "OBR|1|||x",
    "NTE|1||of the order",
    "OBX|1|ST|a||1",
    "NTE|1||of the first result",
    "NTE|2||more of it",
    "OBX|2|ST|b||2",
    "SPM|1|s1",
    "OBR|2|||y",
    "OBX|1|ST|c||3",
    "PID|2||222^^^A~333^^^B&1.2&ISO",
    "OBR|1|||z",
    "OBX|1|ST|d||4&5",
]).encode()  # fmt: skip


def values_at(path: str, *inner: str) -> list[object]:
    """Return the values at `path`, applying each `inner` path to the previous results."""
    nodes = list(KIND.parse_nodes(TWO_PATIENTS, ""))
    for step in (path, *inner):
        find = KIND.nodes(step)
        nodes = [child for node in nodes for child in find(node)]
    return [KIND.value(node) for node in nodes]


@pytest.mark.parametrize(
    ("path", "inner", "expected"),
    [
        ("OBX[*]", "PID-3", ["111", "111", "111", "222"]),
        ("OBX[*]", "PV1-19", ["V1", "V1", "V1"]),  # the second patient has no visit
        ("OBX[*]", "OBR-4", ["x", "x", "y", "z"]),
        ("OBR[*]", "ORC-2", ["P1"]),  # the first order's number does not apply to the second
        ("OBR[*]", "OBX[*]", ["OBX[1]", "OBX[2]", "OBX[3]", "OBX[4]"]),
        ("OBR[*]", "NTE-3", ["of the order"]),
        ("OBX[*]", "NTE[*]", ["NTE[2]", "NTE[3]"]),
        ("OBX[*]", "SPM-2", ["s1", "s1"]),
        ("PID[*]", "OBX[*]", ["OBX[1]", "OBX[2]", "OBX[3]", "OBX[4]"]),
        ("PID[*]", "PV1", ["PV1[1]"]),
        ("PID[*]", "MSH-10", ["1", "1"]),
        ("PID[2]-3[*]", ".1", ["222", "333"]),
        ("PID[2]-3[*]", "CX.4", ["A", "B"]),
        ("PID[2]-3[*]", "CX.4.2", ["1.2"]),
        ("OBX[4]-5", ".", ["4"]),
        ("OBX[4]-5", ".*", ["4&5"]),  # a text field has no components, whatever it contains
    ],
)
def test_inner_path_is_resolved_within_the_group(path: str, inner: str, expected: list[str]) -> None:
    assert values_at(path, inner) == expected


@pytest.mark.parametrize("path", ["PID-0", "pid-3", "PID-3.1.1.1", "", "CX.0"])
def test_invalid_path_is_rejected(path: str) -> None:
    with pytest.raises(ValueError, match="expected a field path such as"):
        KIND.nodes(path)


def test_a_message_is_written_from_nested_objects() -> None:
    segments = [
        {"MSH": {"9": {"1": "ORU", "2": "R01"}, "18": "UNICODE UTF-8"}},
        {"PID": {"3": [{"1": "1", "4": {"1": "A", "2": "1.2"}}, "2"], "5": "Müller & Söhne"}},
        *({"OBX": {"5": value}} for value in (True, "a\nb", None)),
        {"OBR": {"4": "y"}},
        {"OBX": {"5": 1}},
    ]
    assert KIND.write_body([{"MSH": {}}])(segments).decode().split("\r") == [
        r"MSH|^~\&|||||||ORU^R01|||||||||UNICODE UTF-8",
        r"PID|||1^^^A&1.2~2||Müller \T\ Söhne",
        "OBX|1||||Y",
        r"OBX|2||||a\.br\b",
        "OBX|3",
        "OBR|1|||y",
        "OBX|1||||1",
        "",
    ]


@pytest.mark.parametrize(
    ("template", "expected_text"),
    [
        ({"MSH": {}}, "found no list"),
        ([{"PID": {3: "1"}}], "expected MSH"),
        ([{"MSH": {2: "x"}}], "generated automatically"),
        ([{"MSH": {3: "x"}}, {"PID": {"name": "x"}}], "found 'name' in PID"),
        ([{"MSH": {3: "x"}}, {"PID": {3: "x"}, "OBX": {3: "x"}}], "found no segment"),
    ],
)
def test_invalid_template_is_rejected_early(template: object, expected_text: str) -> None:
    with pytest.raises(ValueError, match=expected_text):
        KIND.write_body(template)


@pytest.mark.parametrize(
    ("message_type", "segments", "path", "expected"),
    [
        ("OML^O33", "SPM|a ORC| OBR| ORC| OBR| SPM|b ORC| OBR|", "SPM-1", ["a", "a", "b"]),
        ("OML^O33", "ORC| OBR| SPM|a ORC| OBR| SPM|b", "SPM-1", ["a", "b"]),  # sent like an OML^O21
        ("OML^O35", "SPM| SAC|a ORC| OBR| SAC|b ORC| OBR|", "SAC-1", ["a", "b"]),
        ("OUL^R22", "SPM| OBR| ORC|a OBX| OBR| ORC|b", "ORC-1", ["a", "b"]),
        ("OUL^R22", "SPM|a OBR| OBX| SPM|b OBX|x OBR|", "OBX-1", ["x"]),
    ],
)
def test_orders_follow_the_structure_of_the_message(message_type, segments, path, expected) -> None:
    data = "\r".join([rf"MSH|^~\&|||||||{message_type}|1|P|2.5.1", "PID|", *segments.split()]).encode()
    (root,) = KIND.parse_nodes(data, "")
    found = [node for request in KIND.nodes("OBR[*]")(root) for node in KIND.nodes(path)(request)]
    assert [KIND.value(node) for node in found] == expected
