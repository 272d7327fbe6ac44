"""Seeded salts, with which equal runs have equal compressed sizes and disk operations."""

import random
from collections.abc import Callable, Iterator

import pytest

from gateway.aio.environment import Environment


@pytest.fixture
def salts() -> Iterator[Callable[[int], None]]:
    """A function that seeds the random bytes of the current environment. Call it before each run."""
    chance = random.Random(0)

    class Seeded(Environment):
        def random_bytes(self, size: int) -> bytes:
            return chance.randbytes(size)

    with Seeded().as_current():
        yield chance.seed
