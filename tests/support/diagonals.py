"""The mark `diagonal` keeps each row and each column of a test's matrix once, and marks the rest `long`."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from typing import Any

import pytest


def pytest_configure(config: pytest.Config) -> None:
    """Register the mark."""
    config.addinivalue_line("markers", "diagonal: each value of each `parametrize` once; the rest is `long`")


def _coordinates(case: pytest.Function) -> tuple[object, ...]:
    """Return which of its rows each `parametrize` has given to the case."""
    axes = (mark.args[0] for mark in case.iter_markers("parametrize"))
    names = ([axis] if isinstance(axis, str) else axis for axis in axes)
    return tuple(tuple(id(case.callspec.params[name]) for name in axis) for axis in names)


def _keep_diagonal(cases: Sequence[pytest.Function]) -> None:
    points = [_coordinates(case) for case in cases]
    axes = [list(dict.fromkeys(axis)) for axis in zip(*points, strict=True)]
    assert len(axes) > 1, f"{cases[0].nodeid}: `diagonal` needs several `parametrize` marks"
    diagonal = {tuple(axis[step % len(axis)] for axis in axes) for step in range(max(map(len, axes)))}
    for case, point in zip(cases, points, strict=True):
        if point not in diagonal:
            case.add_marker(pytest.mark.long)


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem() -> Generator[None, Any, Any]:
    """Apply the mark to the cases of one function."""
    collected = yield
    if isinstance(collected, list):
        marked = [case for case in collected if case.get_closest_marker("diagonal")]
        if cases := [case for case in marked if not case.get_closest_marker("long")]:
            _keep_diagonal(cases)
    return collected
