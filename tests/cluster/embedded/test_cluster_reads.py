"""Reads of the cluster's store while its leader changes."""

from __future__ import annotations

import asyncio
from collections import deque

import pytest

from gateway.aio.clock import SystemClock
from gateway.cluster.embedded import reads as cluster_reads
from gateway.cluster.server.requests import Rejection, UnknownOutcome

LOST, NO_LEADER = UnknownOutcome("member 1 is no longer the leader"), Rejection("nobody leads")


class FakeMember:
    """A fake member that returns the given responses immediately, in order."""

    def __init__(self, *answers: Rejection | UnknownOutcome | None) -> None:
        self.answers = deque(answers)

    def read(self, callback, _now_ns: int, *, until_ns: int) -> None:
        callback(self.answers.popleft())


@pytest.mark.parametrize(
    ("answers", "within_s", "wanted"),
    [
        ((None,), 10, None),
        ((LOST, NO_LEADER, NO_LEADER, None), 10, None),
        ((NO_LEADER,), 10, NO_LEADER),
        ((LOST, NO_LEADER), 0, LOST),
    ],
)
def test_read_is_retried_with_the_next_leader(
    monkeypatch: pytest.MonkeyPatch, answers, within_s: int, wanted
) -> None:
    monkeypatch.setattr(cluster_reads, "RETRY_S", 0)
    clock = SystemClock()

    async def read_once() -> object:
        result = asyncio.get_running_loop().create_future()
        until_ns = clock.monotonic_ns() + within_s * 1_000_000_000
        cluster_reads.read(
            FakeMember(*answers), result.set_result, clock=clock, until_ns=until_ns, wake=lambda: None
        )
        return await result

    assert asyncio.run(read_once()) == wanted
