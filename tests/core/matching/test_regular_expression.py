"""Regular expressions from users give the usual results, within limits."""

from __future__ import annotations

import math
import re
import time

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.core.matching.regular_expression import TEXT_BYTES_MAX, RegularExpression
from tests.support.declared_limits import reaches


def replace(pattern, replacement, text, deadline_s=math.inf):
    compiled = RegularExpression(pattern)
    return compiled.replace(
        text, compiled.template(replacement), is_overdue=lambda: time.thread_time() > deadline_s
    )


@pytest.mark.parametrize(
    ("pattern", "replacement", "text", "result"),
    [
        ("^0+", "", "00700", "700"),
        ("^0", "", "007", "07"),
        (".*", "X$0", "abc", "Xabc"),
        ("", "-", "aü€", "-a-ü-€-"),
        ("(a)(b)?", "$2$1$$", "a", "a$"),
        ("(a)", "$10", "a", "a0"),
        ("(a)" * 11 + "(b)", "$12", "a" * 11 + "b", "b"),
        ("(?P<year>\\d{4})", "$<year>/${year}", "2026", "2026/2026"),
        ("(?i)Ü", "u", "ü\udcff", "u\udcff"),
    ],
)
def test_replace(pattern, replacement, text, result):
    assert replace(pattern, replacement, text) == result


@settings(max_examples=60)
@given(st.sampled_from(["ü+", "^a|b$", "a.?b", "[^a]", "(a|ab)(b*)"]), st.text("abü€", max_size=12))
def test_patterns_without_empty_matches_agree_with_python(pattern, text):
    assert replace(pattern, "<$0>", text) == re.sub(pattern, r"<\g<0>>", text)


@pytest.mark.parametrize(
    ("pattern", "replacement", "message"),
    [
        ("(a", "", "missing \\)"),
        ("(?=a)", "", "no lookaround"),
        ("a", "$1", "found '\\$1'"),
        ("a", "5 $", "\\$\\$ for a dollar sign"),
        ("^\\C", "", "part of a character"),
    ],
)
def test_errors(pattern, replacement, message, capfd):
    with pytest.raises(ValueError, match=message):
        replace(pattern, replacement, "ü")
    assert capfd.readouterr().err == ""


def test_a_pattern_that_is_exponential_with_backtracking_finishes():
    text = "a" * 100_000 + "!"
    assert replace("^(a+)+$", "", text) == text


def test_repeated_searches_end_at_the_deadline():
    with pytest.raises(TimeoutError):
        replace("a*b|a", "", "a" * 1_000_000, time.thread_time() + 0.01)


@reaches(
    "gateway.core.matching.regular_expression.TEXT_BYTES_MAX",
    "gateway.core.matching.regular_expression.SEARCH_STEPS_MAX",
)
def test_size_limits():
    with pytest.raises(ValueError, match="a text of more than 16 MiB"):
        replace("b", "", "a" * (TEXT_BYTES_MAX + 1))
    with pytest.raises(ValueError, match="a result of more than 16 MiB"):
        replace(".+", "$0" * 20, "a" * 1_000_000)
    with pytest.raises(ValueError, match="for a pattern of this complexity"):
        replace("[ab]*a[ab]{1000}c", "", "a" * 3_000_000)
