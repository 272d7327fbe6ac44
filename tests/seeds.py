"""Seeds for randomised tests: a few in a normal run, all of them in `script/test all`."""

from __future__ import annotations

import pytest


def seeds(few: int, *, of: int, name: str = "seed") -> pytest.MarkDecorator:
    """Parametrise `name` with the seeds `range(of)`. Seeds from `few` upwards are marked `long`."""
    rest = [pytest.param(seed, marks=pytest.mark.long) for seed in range(few, of)]
    return pytest.mark.parametrize(name, [*range(few), *rest])
