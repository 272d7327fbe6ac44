"""Reuses RSA keys across tests, because generating and validating one takes longer than most tests."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from functools import cache

import pytest

from gateway.aio.environment import Environment

_generate_key = Environment.rsa_key


@cache
def _numbered_key(_number: int):
    return _generate_key(Environment())


@pytest.fixture(autouse=True)
def _reuse_generated_keys() -> Iterator[None]:
    """Within a test, all keys differ."""
    numbers = itertools.count()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Environment, "rsa_key", lambda _environment: _numbered_key(next(numbers)))
        yield
