"""Random runs: a few seeds each time, all of them in `script/test all`."""

from __future__ import annotations

import pytest


def seeds(few: int, *, of: int, name: str = "seed") -> pytest.MarkDecorator:
    """Give a test `seed`, or another `name`, from 0 to `of`; those from `few` on are marked `long`."""
    rest = [pytest.param(seed, marks=pytest.mark.long) for seed in range(few, of)]
    return pytest.mark.parametrize(name, [*range(few), *rest])
