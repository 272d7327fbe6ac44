"""Fifty thousand inputs for each request and response parser: noise and nearly valid PDUs."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator

import pytest

from tests.drivers.modbus.wire.pdu_rig import (
    EXAMPLES,
    example,
    fuzz_description,
    fuzz_identity,
    fuzz_response,
    fuzz_server,
    fuzz_sizes,
)

INPUTS = 50_000
SEEDS = [part for name in EXAMPLES for part in example(name.split(maxsplit=1)[0])]


def some_bytes(rng: random.Random) -> Iterator[bytes]:
    """Yield noise, and the standard's example PDUs with bytes changed, removed or added."""
    for _ in range(INPUTS):
        if rng.random() < 0.2:
            yield rng.randbytes(rng.randrange(1, 40))
            continue
        data = bytearray(rng.choice(SEEDS))
        for _ in range(rng.randrange(4)):
            data[rng.randrange(len(data))] = rng.choice((0, 1, 2, 6, 0x7F, 0x80, 0xFF, rng.randrange(256)))
        fate = rng.random()
        if fate < 0.2:
            del data[rng.randrange(1, len(data) + 1) :]
        elif fate < 0.4:
            data += rng.randbytes(rng.randrange(1, 8))
        yield bytes(data)


@pytest.mark.long
@pytest.mark.parametrize(
    "check",
    [
        pytest.param(lambda data: fuzz_server(data[-1] % 3, data), id="server"),
        pytest.param(lambda data: fuzz_response(data[0], data[1:]), id="answers"),
        pytest.param(lambda data: fuzz_sizes(data[:24]), id="sizes"),
        pytest.param(lambda data: fuzz_identity([data[3:], data[1:]]), id="identity"),
        pytest.param(lambda data: fuzz_description(data, data[1:]), id="words"),
    ],
)
def test_any_bytes_do_no_harm(check: Callable[[bytes], None]) -> None:
    for data in some_bytes(random.Random(1979)):  # any seed works; a fixed one makes failures reproducible
        check(data)
