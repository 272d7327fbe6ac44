"""The YAML reader: scalars, positions, and robustness against arbitrary input."""

from __future__ import annotations

import math
import re
from pathlib import Path

import pytest
import yaml
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.config.load import check
from gateway.config.parsing.reader import DEPTH_MAX, ERRORS_MAX, FILE_BYTES_MAX, read
from gateway.config.parsing.scalars import ScalarError, clip, resolve
from gateway.config.parsing.tree import Mapping, Scalar, position_of, to_python
from tests.config.kinds import kinds
from tests.support.declared_limits import reaches


@pytest.mark.parametrize(
    ("text", "value"),
    [
        # YAML 1.2.2 §10.3.2, the table of the core schema
        ("null", None), ("Null", None), ("NULL", None), ("~", None), ("", None),
        ("true", True), ("True", True), ("TRUE", True), ("false", False), ("False", False), ("FALSE", False),
        ("0", 0), ("-19", -19), ("+12", 12), ("0o14", 12), ("0x3A", 58),
        ("0.", 0.0), ("-0.0", -0.0), (".5", 0.5), ("+12e03", 12000.0), ("-2E+05", -200000.0),
        (".inf", math.inf), ("-.Inf", -math.inf), ("+.INF", math.inf),
        # strings, although YAML 1.1 resolved some of them differently
        ("no", "no"), ("yes", "yes"), ("on", "on"), ("off", "off"), ("y", "y"), ("1:20", "1:20"),
        ("2001-12-14", "2001-12-14"), ("1_000", "1_000"), ("0b1", "0b1"), ("tRue", "tRue"),
        ("10.0.0.1", "10.0.0.1"),
        ("-", "-"), (".", "."), ("hr:109", "hr:109"), ("200ms", "200ms"), ("0x", "0x"),
    ],
)  # fmt: skip
def test_plain_scalars_follow_yaml_1_2(text: str, value: object) -> None:
    assert resolve(text) == value
    assert type(resolve(text)) is type(value)


def test_nan_is_a_float() -> None:
    value = resolve(".nan")
    assert isinstance(value, float)
    assert math.isnan(value)


@pytest.mark.parametrize("text", ["007", "00", "-01", "00.5", "010e2", "+08"])
def test_leading_zeros_are_rejected(text: str) -> None:
    with pytest.raises(ScalarError, match="leading zero"):
        resolve(text)


def test_overlong_number_is_rejected() -> None:
    for text in ("9" * 5000, "0x" + "f" * 5000, "1." + "0" * 5000):
        with pytest.raises(ScalarError, match="characters"):
            resolve(text)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("a: 1\nt: {device}/{tag}", '2:4: found {device}/{tag} without quotes, expected "{device}/{tag}"'),
        ("- {t: {device}/x, u: 1}", '1:7: found {device}/x without quotes, expected "{device}/x"'),
        ("unit: %", "1:7: found a string that starts with %, expected quotes around it"),
        ("a: {m: */power}", "1:8: found a string that starts with *, expected quotes around it"),
        ("a: 1\nlinks\nb: 2", "2:1: found 'links' alone, expected KEY: VALUE"),
        ("a:\n  b: 1\n c: 2", "3:2: found a line that starts in column 2"),
        ("a: {b: 1, c: {d: 2}\ne: 1", "1:4: found { that is still unclosed at line 2, expected a comma or }"),
        ("a: [1,\n2", "1:4: found [ that is still unclosed at line 3, expected a comma or ]"),
        ("a: 'x\nb: 1", "1:4: found an unterminated quoted string, expected a closing '"),
        ("a: {b: 1 c: 2}", "1:10: found no comma before 'c:'"),
    ],
)
def test_common_yaml_mistakes_get_specific_messages(text: str, expected: str) -> None:
    tree, errors = read(text.encode(), "f")
    assert tree is None
    [error] = errors
    assert str(error).startswith(f"f:{expected}")


def test_every_key_and_value_has_a_position() -> None:
    node, errors = read("a: 1\nb:\n  - x\n  - {c: 'd', é: [1, 2]}\n".encode(), "f.yaml")
    assert not errors
    assert isinstance(node, Mapping)
    assert to_python(node) == {"a": 1, "b": ["x", {"c": "d", "é": [1, 2]}]}
    assert str(position_of(node, ("a",))) == "f.yaml:1:4"
    assert str(position_of(node, ("b", 1, "c"))) == "f.yaml:4:9"
    assert str(position_of(node, ("b", 1, "é", 1))) == "f.yaml:4:21"
    assert str(position_of(node, ("b", 1, "missing"))) == "f.yaml:4:5"


@pytest.mark.integration
def test_both_parsers_of_pyyaml_give_the_same_tree(monkeypatch: pytest.MonkeyPatch) -> None:
    samples = list(Path(__file__).parents[3].glob("configs/**/*.yaml"))
    samples += Path(__file__).parents[2].glob("cases/config/*/gateway.yaml")
    assert len(samples) > 20
    fast = [read(path.read_bytes(), "f") for path in samples]
    monkeypatch.delattr(yaml, "CBaseLoader")
    for path, (node, errors) in zip(samples, fast, strict=True):
        slow, slow_faults = read(path.read_bytes(), "f")
        assert (node is None) == (slow is None), path
        if node is not None and slow is not None:
            assert to_python(node) == to_python(slow), path
            assert _positions(node) == _positions(slow), path
            assert errors == slow_faults, path


def _positions(node: object) -> list[str]:
    if isinstance(node, Scalar):
        return [str(node.place)]
    if isinstance(node, Mapping):
        key_positions = [str(position) for position in node.places.values()]
        return key_positions + [position for child in node.items.values() for position in _positions(child)]
    return [position for child in node.items for position in _positions(child)]  # type: ignore[attr-defined]  # a Sequence


def test_byte_order_mark_and_windows_line_endings_are_accepted() -> None:
    node, errors = read(b"\xef\xbb\xbfa: 1\r\nb: 2\r\n", "f")
    assert not errors
    assert node is not None
    assert to_python(node) == {"a": 1, "b": 2}


def test_invalid_utf8_is_reported_with_its_position() -> None:
    node, errors = read(b"a: 1\nb: caf\xe9\n", "f")
    assert node is None
    assert [str(error) for error in errors] == ["f:2:7: found the byte 0xe9, expected text in UTF-8"]


@reaches("gateway.config.parsing.reader.FILE_BYTES_MAX")
@reaches("gateway.config.parsing.reader.ERRORS_MAX")
@reaches("gateway.config.parsing.reader.DEPTH_MAX")
def test_depth_size_and_error_count_are_limited() -> None:
    node, errors = read(b"[" * (DEPTH_MAX + 1), "f")
    assert node is None
    assert "levels" in str(errors[-1])
    node, errors = read(b" " * (FILE_BYTES_MAX + 1), "f")
    assert node is None
    assert "bytes" in str(errors[0])
    node, errors = read(b"- 01\n" * (ERRORS_MAX + 5), "f")
    assert node is None
    assert len(errors) == ERRORS_MAX


def test_messages_carry_no_control_characters_and_no_passwords() -> None:
    assert clip("a\x1b[31m\n") == "a\N{REPLACEMENT CHARACTER}[31m\N{REPLACEMENT CHARACTER}"
    assert clip("mqtt://joe:secret@broker") == "mqtt://***@broker"
    assert len(clip("x" * 1000)) == 60


YAMLISH = st.text(
    st.sampled_from(list("ab:- \n\t'\"[]{},&*!|>#%@`?<~0.1${}/\\x\u00e9\x00\x85")), max_size=200
)
SECTIONS = st.sampled_from(
    "links scan templates devices uplinks publish commands include http journal gateway version".split()
)
KEYS = st.sampled_from(
    "driver host link unit tags use defaults at type kind url topic match uplink a every write range enum "
    "scan fields report attributes invalid scale forbid bit order deadband buffer rule".split()
) | st.just(1)
WORDS = st.sampled_from("modbus mqtt a co:0 hr:1 */* 1s {tag} mqtt://a float32 2% a/{device} uint16".split())
ATOMS = st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=8) | WORDS
VALUES = st.recursive(
    ATOMS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(KEYS, inner, max_size=5), max_leaves=20
)


LINE = re.compile(r"[^:]+:[0-9]+:[0-9]+: found .+, expected .+", re.DOTALL)


def is_error_line(text: str) -> bool:
    """Return whether the text has the form `file:line:column: found …, expected …`."""
    return LINE.fullmatch(text) is not None


@given(st.one_of(st.binary(max_size=200), YAMLISH.map(str.encode)))
@settings(max_examples=300, deadline=None)
def test_any_bytes_give_a_tree_or_errors(data: bytes) -> None:
    node, errors = read(data, "f")
    assert all(is_error_line(str(error)) for error in errors)
    if node is not None:
        to_python(node)


@given(st.dictionaries(SECTIONS, VALUES, max_size=8))
@settings(max_examples=100, deadline=None)
def test_any_tree_gives_a_site_or_errors(
    tmp_path_factory: pytest.TempPathFactory, data: dict[str, object]
) -> None:
    path = tmp_path_factory.getbasetemp() / "any.yaml"
    path.write_text(yaml.safe_dump({"version": 1, "gateway": {"name": "g"}, **data}, allow_unicode=True))
    report = check(path, kinds())
    assert (report.site is None) == bool(report.errors)
    assert all(is_error_line(line) for line in (*report.errors, *report.warnings))


def test_a_file_above_the_limit_is_not_searched_for_secrets(tmp_path, monkeypatch) -> None:
    monkeypatch.delattr("gateway.config.secrets.secrets_in_errors.find_secrets")
    (tmp_path / "gateway.yaml").write_bytes(b"#" * (FILE_BYTES_MAX + 1))
    (error,) = check(tmp_path, kinds()).errors
    assert error.endswith(f"expected at most {FILE_BYTES_MAX}")
