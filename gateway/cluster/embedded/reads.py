"""Reads of the cluster store, retried if the leader changes. Retrying a read is harmless."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from gateway.cluster.server.member import Member
from gateway.cluster.server.requests import Rejection, UnknownOutcome
from gateway.core.clock import Clock

RETRY_S: Final = 0.1  # retry interval; shorter than an election


def read(
    member: Member,
    on_result: Callable[[Rejection | UnknownOutcome | None], None],
    *,
    clock: Clock,
    until_ns: int,
    wake: Callable[[], None],
) -> None:
    """As `Member.read`, but retry across a leader change. `wake()` signals that the member has work to do."""
    has_lost = False

    def passed(problem: Rejection | UnknownOutcome | None) -> None:
        nonlocal has_lost
        has_lost = has_lost or isinstance(problem, UnknownOutcome)  # other errors are reported immediately
        if problem is None or not has_lost or clock.monotonic_ns() >= until_ns:
            on_result(problem)
        else:
            asyncio.get_running_loop().call_later(RETRY_S, attempt)

    def attempt() -> None:
        member.read(passed, clock.monotonic_ns(), until_ns=until_ns)
        wake()

    attempt()
