"""Reads of the cluster's store while its leader changes."""

from __future__ import annotations

import asyncio
from collections import deque

import pytest

from gateway.aio.clock import SystemClock
from gateway.cluster.embedded import reads as cluster_reads
from gateway.cluster.requests import Refusal, Unknown

LOST, NOBODY = Unknown("member 1 leads no more"), Refusal("nobody leads")


class Asked:
    """A member that answers at once, in this order."""

    def __init__(self, *answers: Refusal | Unknown | None) -> None:
        self.answers = deque(answers)

    def read(self, answered, _now_ns: int, *, until_ns: int) -> None:
        answered(self.answers.popleft())


@pytest.mark.parametrize(
    ("answers", "within_s", "wanted"),
    [
        ((None,), 10, None),
        ((LOST, NOBODY, NOBODY, None), 10, None),
        ((NOBODY,), 10, NOBODY),
        ((LOST, NOBODY), 0, LOST),
    ],
)
def test_the_next_leader_is_asked(monkeypatch: pytest.MonkeyPatch, answers, within_s: int, wanted) -> None:
    monkeypatch.setattr(cluster_reads, "AGAIN_S", 0)
    clock = SystemClock()

    async def asked() -> object:
        answer = asyncio.get_running_loop().create_future()
        until_ns = clock.monotonic_ns() + within_s * 1_000_000_000
        cluster_reads.read(
            Asked(*answers), answer.set_result, clock=clock, until_ns=until_ns, wake=lambda: None
        )
        return await answer

    assert asyncio.run(asked()) == wanted
