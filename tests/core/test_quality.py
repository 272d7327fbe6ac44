"""The mark of a possible repeat."""

from __future__ import annotations

import pytest

from gateway.core import quality as q


@pytest.mark.parametrize("level", [q.GOOD, q.UNCERTAIN, q.BAD])
def test_the_mark_of_a_repeat_never_changes_how_the_value_itself_is_judged(level):
    for reason in {0, *q.REASON_NAMES} - {q.POSSIBLE_REPEAT} if level else {0}:
        marked = q.as_possible_repeat(level | reason)
        assert not q.is_good(marked)
        assert q.of_value(marked) == q.of_value(level | reason)
        assert q.parse(q.describe(marked)) == marked
