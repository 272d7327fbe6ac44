"""Decides whether two `where` filters can match the same document."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from gateway.core.documents.document_envelope import SENDER_ADDRESS, AddressFilter
from gateway.core.documents.document_paths import WILDCARD
from gateway.core.matching.pattern import EXCLUDE, glob


def are_disjoint(first: Mapping[str, Sequence[str]], second: Mapping[str, Sequence[str]]) -> bool:
    """Return True only if no document can match both filters, because of a path that both name.

    A path with a wildcard proves nothing: each filter may match another occurrence.
    """
    return any(
        AddressFilter(first[path]).is_disjoint(AddressFilter(second[path]))
        if path == SENDER_ADDRESS
        else _are_patterns_disjoint(first[path], second[path])
        for path in first.keys() & second.keys()
        if WILDCARD not in path
    )


def _are_patterns_disjoint(first: Sequence[str], second: Sequence[str]) -> bool:
    included = [[text for text in texts if not text.startswith(EXCLUDE)] for texts in (first, second)]
    if not any(included):  # an absent field matches both
        return False
    excluded = [glob(text[1:]) for text in (*first, *second) if text.startswith(EXCLUDE)]
    # An exclusion that matches the text of a pattern, asterisks included, matches all that the pattern does.
    left, right = (
        [text for text in texts or ["*"] if not any(pattern.fullmatch(text) for pattern in excluded)]
        for texts in included
    )
    literals = {text for text in right if "*" not in text}
    globs = [text for text in right if "*" in text]
    return not any(
        text in literals or any(_can_both_match(text, other) for other in (right if "*" in text else globs))
        for text in left
    )


def _can_both_match(first: str, second: str) -> bool:
    if "*" not in first or "*" not in second:
        return bool(glob(first).fullmatch(second) or glob(second).fullmatch(first))
    starts = sorted((first.partition("*")[0], second.partition("*")[0]), key=len)
    ends = sorted((first.rpartition("*")[2], second.rpartition("*")[2]), key=len)
    return starts[1].startswith(starts[0]) and ends[1].endswith(ends[0])
