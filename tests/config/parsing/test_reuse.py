"""Unchanged objects, including their names, keep their identity across a reload."""

from __future__ import annotations

from gateway.config.parsing.reuse import reuse_equal


def test_equal_objects_are_reused_in_the_new_order() -> None:
    before = {"".join(("d", "1")): (1, "a"), "".join(("d", "2")): (2, "b"), "gone": (3, "c")}
    new = {"".join(("d", "2")): (2, "other"), "".join(("d", "1")): (*range(1, 2), "a"), "new": (4, "d")}
    result = reuse_equal(new, before)
    assert list(result.items()) == list(new.items())
    names, old_names = list(result), list(before)
    assert names[1] is old_names[0]
    assert names[0] is old_names[1]
    assert result["d1"] is before["d1"]
    assert result["d2"] is new["d2"]
