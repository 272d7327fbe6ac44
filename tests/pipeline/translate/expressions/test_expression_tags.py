"""Expressions over tags: resolving tag names as they are configured, and ten thousand random sources."""

from __future__ import annotations

import random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.pipeline.translate.expressions.expression import (
    FUNCTIONS,
    NODES_MAX,
    ExpressionError,
    Kind,
    compile_expression,
)
from gateway.pipeline.translate.expressions.expression_tags import (
    Calculation,
    Input,
    TagKinds,
    compile_over_tags,
)
from tests.pipeline.translate.expressions.tag_kinds import tag_kinds

KINDS = {
    "pump-1/power": Kind.FLOAT,
    "pump-2/power": Kind.FLOAT,
    "10kV/u1": Kind.INT,
    "h/a": Kind.FLOAT,
    "h/b-c": Kind.FLOAT,
    "h/flow.1": Kind.FLOAT,
    "h/max": Kind.FLOAT,
    "h/µ_m³": Kind.FLOAT,
    "h/now": Kind.FLOAT,
    "h/on": Kind.BOOL,
    "h/s": Kind.STRING,
}


def over(source: str, **more: Any) -> Calculation:
    return compile_over_tags(source, device="h", kinds=tag_kinds(KINDS), result=Kind.FLOAT, **more)


@pytest.mark.parametrize(
    ("source", "inputs", "values", "result"),
    [
        ("pump-1/power + pump-2/power", ["pump-1/power", "pump-2/power"], (1.5, 2.5), 4.0),
        ("10kV/u1*2", ["10kV/u1"], (21,), 42),
        ("a - b-c", ["h/a", "h/b-c"], (5.0, 3.0), 2.0),
        ("flow.1 / 2 + µ_m³", ["h/flow.1", "h/µ_m³"], (3.0, 1.0), 2.5),
        ("max(a, max)", ["h/a", "h/max"], (1.0, 2.0), 2.0),
        ("h/now + 0x10 + 1e-3*0", ["h/now"], (1.0,), 17.0),
        ("(a - prev(a)) * 2", ["h/a", "prev h/a"], (5.0, 3.0), 4.0),
        ("1 if s == 'a/b \\'on\\'' else 2", ["h/s"], ("a/b 'on'",), 1),
        ("a\n  if on\n  else a * 2", ["h/a", "h/on"], (3.0, False), 6.0),
        ("mean(pump-*/power)", ["pump-1/power", "pump-2/power"], (1.0, 2.0), 1.5),
        ("max( 10kV/* )", ["10kV/u1"], (7,), 7),
        ("count(h/o*)", ["h/on"], (True,), 1),
        ("a + a + a", ["h/a"], (2.0,), 6.0),
    ],
)
def test_names_resolve_to_the_expected_inputs(
    source: str, inputs: list[str], values: tuple[Any, ...], result: object
) -> None:
    calculation = over(source)
    assert [f"prev {item.tag}" if item.is_before else item.tag for item in calculation.inputs] == inputs
    assert calculation.expression.call(*values) == result
    assert calculation.expression.source == source


@pytest.mark.parametrize(
    ("source", "fault"),
    [
        ("a-1", "the name 'a-1' at character 1, expected spaces around the operators: 'a - 1'"),
        ("2 * 1/a", "the name '1/a' at character 5, expected spaces around the operators: '1 / a'"),
        (
            "a + pomp-1/power",
            "at character 5, expected device/tag, or a tag of h (did you mean 'pump-1/power'?)",
        ),
        ("pump-1/power + s", "a string ('h/s') at character 16, expected a number"),
        ("pump-1/power + pump-2/power +", "invalid syntax at character 30"),
        ("pump-1/power + prev(s)", "a string ('prev(h/s)') at character 16"),
        ("a.real", "the name 'a.real'"),
        ("(a).real", "the name 'real' at character 5"),
        ("_0_ + a", "the name '0_' at character 2"),
        ("f'{a}'", "the name 'f'"),
        ("sum(a*b/c)", "'a*b/c', which matches 0 at character 5"),
        ("mean(*/*)", "a boolean ('h/on') at character"),
        ("value", "'value' is the device's value"),
    ],
)
def test_misused_names_are_reported_with_a_hint(source: str, fault: str) -> None:
    with pytest.raises(ExpressionError) as caught:
        over(source)
    assert fault in str(caught.value)


def test_a_pattern_excludes_the_tag_itself_and_may_match_many() -> None:
    many = {f"d/t{number}": Kind.FLOAT for number in range(1000)}
    calculation = compile_over_tags(
        "sum(d/*)", device="d", kinds=tag_kinds(many), result=Kind.FLOAT, tag="d/t7"
    )
    assert len(calculation.inputs) == 999 > NODES_MAX
    assert Input("d/t7") not in calculation.inputs
    assert calculation.expression.call(*[1.0] * 999) == 999
    with pytest.raises(ExpressionError, match="which matches 1001"):
        compile_over_tags(
            "sum(d/*)", device="e", kinds=tag_kinds(many | {"d/x": Kind.FLOAT}), result=Kind.FLOAT
        )


def test_a_pattern_that_names_its_device_visits_no_other_device() -> None:
    class Unlisted(dict[str, Any]):
        def __iter__(self) -> Any:
            pytest.fail("all devices were searched")

    kinds = TagKinds(Unlisted(d={"b": Kind.FLOAT, "a": Kind.FLOAT}, d2={"a": Kind.FLOAT}))
    calculation = compile_over_tags("sum(d/*)", device="e", kinds=kinds, result=Kind.FLOAT)
    assert calculation.inputs == (Input("d/b"), Input("d/a"))


def test_a_misspelt_tag_is_compared_only_with_those_of_its_device() -> None:
    kinds = tag_kinds({"d/speed": Kind.FLOAT, "d2/sped": Kind.FLOAT})
    with pytest.raises(ExpressionError, match="did you mean 'd/speed'"):
        compile_over_tags("sped", device="d", kinds=kinds, result=Kind.FLOAT)


# --- random sources -----------------------------------------------------------------------------------------

SOURCES_EACH = 500
VALID_ATOMS = [
    "value",
    "prev",
    "dt",
    "now",
    "1",
    "0",
    "2.5",
    "1e308",
    "a",
    "on",
    "18446744073709551616",
    "prev(a)",
]
UNUSUAL_ATOMS = [
    "True", "'a'", "'x' * 9", "10**10**10", "1 << 63", "pump-1/power", "s", "sum(*/power)", "lambda: 1",
    "__import__('os')", "().__class__", "[1]", "{}", "(yield)", "f'{a}'", "...", "None", "1j", "_0_", "b''",
    "é", "\x00",
]  # fmt: skip
OPERATORS = [
    " + ", " - ", " * ", " / ", " // ", " % ", " ** ", " == ", " < ", " and ", " if on else ", ", ",
    " << 3 ", " >> ", " & ", " | ", " ^ ", " or ", " != ", " is ", " in ", " := ", ".", "/", "-",
]  # fmt: skip
CALLS = [*FUNCTIONS, "eval", "exec", "getattr", "open", "type", "breakpoint", "not ", "-", "~"]


def atom(chance: random.Random) -> str:
    return chance.choice(VALID_ATOMS if chance.random() < 0.9 else UNUSUAL_ATOMS)


def random_source(chance: random.Random) -> str:
    """Return a random source that mixes valid and forbidden syntax."""
    parts = [atom(chance)]
    for _ in range(chance.randrange(5)):
        kind = chance.randrange(4)
        if kind == 0:
            parts = [chance.choice(CALLS), "(", *parts, ")"]
        elif kind == 1:
            parts = ["(" * (deep := chance.choice([1, 1, 45, 300])), *parts, ")" * deep]
        else:
            parts += [chance.choice(OPERATORS), atom(chance)]
    return "".join(parts)


@pytest.mark.long
@settings(max_examples=20, deadline=None)
@given(st.integers(0, 2**32))
def test_ten_thousand_sources_never_hang_and_never_escape(seed: int) -> None:
    chance = random.Random(seed)
    positions: list[tuple[int, int]] = []
    for _ in range(SOURCES_EACH):
        source = random_source(chance)
        try:
            if chance.random() < 0.5:
                expression = compile_expression(source, value=Kind.FLOAT)
            else:
                expression = over(source).expression
        except ExpressionError as error:
            positions.append((error.position, len(source) + 1))
            continue
        code = expression.call.__code__
        assert set(code.co_names) <= {*FUNCTIONS, "pow"}  # the only names that it can reach
        assert not any(hasattr(constant, "co_code") for constant in code.co_consts)
        assert expression.call.__globals__["__builtins__"] == {}
    assert all(1 <= position <= end for position, end in positions)
    assert 0 < len(positions) < SOURCES_EACH
