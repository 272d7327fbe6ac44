"""Three-way merging of two users' changes to one text."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.api.management.editor.configuration_merge import three_way_merge

BASE = "a\nb\nc\nd\ne\nf"


def kinds(base: str | None, mine: str, theirs: str) -> list[tuple[str, str, str]]:
    """Return the kind and both texts of each difference."""
    my_lines, others = mine.split("\n"), theirs.split("\n")
    return [
        (kind, " ".join(my_lines[a:b]), " ".join(others[c:d]))
        for kind, a, b, c, d in map(msgspec.structs.astuple, three_way_merge(base, mine, theirs))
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
def test_only_overlapping_changes_conflict(
    mine: str, theirs: str, expected: list[tuple[str, str, str]]
) -> None:
    assert kinds(BASE, mine, theirs) == expected


def test_without_a_base_every_difference_is_a_conflict() -> None:
    differences = kinds(None, "A\nb\nc\nd\ne\nf", "a\nb\nc\nd\ne\nF")
    assert differences == [("conflict", "A", "a"), ("conflict", "f", "F")]


TEXTS = st.lists(st.sampled_from("abc"), max_size=12).map("\n".join)


@given(st.none() | TEXTS, TEXTS, TEXTS)
def test_chunks_cover_both_texts_completely(base: str | None, mine: str, theirs: str) -> None:
    chunks = three_way_merge(base, mine, theirs)
    my_lines, others = mine.split("\n"), theirs.split("\n")
    assert [line for chunk in chunks for line in my_lines[chunk.mine_first : chunk.mine_end]] == my_lines
    assert [line for chunk in chunks for line in others[chunk.theirs_first : chunk.theirs_end]] == others
    for chunk in chunks:
        if chunk.kind in {"same", "both"}:
            assert (
                my_lines[chunk.mine_first : chunk.mine_end] == others[chunk.theirs_first : chunk.theirs_end]
            )


@given(TEXTS, TEXTS)
def test_unchanged_side_never_conflicts(base: str, theirs: str) -> None:
    assert {chunk.kind for chunk in three_way_merge(base, base, theirs)} <= {"same", "theirs"}
