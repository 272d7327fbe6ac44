"""Changes of two people to one text."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.api.management.configuration_merge import merged

BASE = "a\nb\nc\nd\ne\nf"


def kinds(base: str | None, mine: str, theirs: str) -> list[tuple[str, str, str]]:
    """Every difference with both texts."""
    ours, others = mine.split("\n"), theirs.split("\n")
    return [
        (kind, " ".join(ours[a:b]), " ".join(others[c:d]))
        for kind, a, b, c, d in map(msgspec.structs.astuple, merged(base, mine, theirs))
        if kind != "same"
    ]


@pytest.mark.parametrize(
    ("mine", "theirs", "expected"),
    [
        (BASE, BASE, []),
        ("A\nb\nc\nd\ne\nf", "a\nb\nc\nd\ne\nF", [("mine", "A", "a"), ("theirs", "f", "F")]),
        ("a\nb\nX\nd\ne\nf", "a\nb\nY\nd\ne\nf", [("conflict", "X", "Y")]),
        ("a\nb\nX\nd\ne\nf", "a\nb\nX\nd\ne\nf\ng", [("both", "X", "X"), ("theirs", "", "g")]),
        ("a\nc\nd\ne\nf", "a\nb\nc\nd\ne\nx\nf", [("mine", "", "b"), ("theirs", "", "x")]),
        ("a\nc\nd\ne\nf", "a\nB\nc\nd\ne\nf", [("conflict", "", "B")]),
    ],
)
def test_what_does_not_overlap_fits_together(
    mine: str, theirs: str, expected: list[tuple[str, str, str]]
) -> None:
    assert kinds(BASE, mine, theirs) == expected


def test_without_the_text_from_which_both_began_each_difference_is_a_choice() -> None:
    found = kinds(None, "A\nb\nc\nd\ne\nf", "a\nb\nc\nd\ne\nF")
    assert found == [("conflict", "A", "a"), ("conflict", "f", "F")]


TEXTS = st.lists(st.sampled_from("abc"), max_size=12).map("\n".join)


@given(st.none() | TEXTS, TEXTS, TEXTS)
def test_the_pieces_are_both_texts_whole(base: str | None, mine: str, theirs: str) -> None:
    pieces = merged(base, mine, theirs)
    ours, others = mine.split("\n"), theirs.split("\n")
    assert [line for one in pieces for line in ours[one.mine_first : one.mine_end]] == ours
    assert [line for one in pieces for line in others[one.theirs_first : one.theirs_end]] == others
    for one in pieces:
        if one.kind in {"same", "both"}:
            assert ours[one.mine_first : one.mine_end] == others[one.theirs_first : one.theirs_end]


@given(TEXTS, TEXTS)
def test_who_changed_nothing_gives_way_everywhere(base: str, theirs: str) -> None:
    assert {one.kind for one in merged(base, base, theirs)} <= {"same", "theirs"}
