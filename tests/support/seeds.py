"""Seeds and examples of tests: a few in a normal run, all of them in `script/test all`."""

from __future__ import annotations

from collections.abc import Collection, Iterable

import pytest


def seeds(few: int, *, of: int, name: str = "seed") -> pytest.MarkDecorator:
    """Parametrise `name` with the seeds `range(of)`. Seeds from `few` upwards are marked `long`."""
    rest = [pytest.param(seed, marks=pytest.mark.long) for seed in range(few, of)]
    return pytest.mark.parametrize(name, [*range(few), *rest])


def sample(cases: Iterable[object], *, every: int, first: int = 0) -> list[object]:
    """Return the values of one parameter. Only one in `every`, starting at `first`, is not marked `long`."""
    return [
        pytest.param(case, marks=() if index % every == first else pytest.mark.long)
        for index, case in enumerate(cases)
    ]


def chosen(cases: Collection[str], *kept: str) -> list[object]:
    """Return the values of one parameter. All but those in `kept` are marked `long`."""
    assert set(kept) <= set(cases), f"no such case: {set(kept) - set(cases)}"
    return [pytest.param(case, marks=() if case in kept else pytest.mark.long) for case in cases]
