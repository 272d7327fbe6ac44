"""Reads of the cluster store, retried if the leader changes. Retrying a read is harmless."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from gateway.cluster.keyvalue.evicted_copies import PREFIXES, PREFIXES_END, WANTED, evicted_prefixes
from gateway.cluster.server.member import Member
from gateway.cluster.server.requests import Rejection, UnknownOutcome
from gateway.cluster.wire.commands import Put
from gateway.core.clock import Clock

RETRY_S: Final = 0.1  # retry interval; shorter than an election
FETCH_REQUEST_TIMEOUT_NS: Final = 10_000_000_000  # timeout for storing a fetch request
GUARDS_MAX: Final = 10_000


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


def missing_copy_error(member: Member, first: bytes, end: bytes = b"", *, now_ns: int) -> str:
    """Return an error message if the site has dropped its copy of any of these keys, otherwise an empty
    string.

    Also request that the dropped keys are fetched again.
    """
    dropped = evicted_prefixes(member.store.range(PREFIXES, PREFIXES_END, limit=GUARDS_MAX), first, end)
    for prefix in dropped:  # if this request is lost, the client's retry stores another
        member.submit(
            Put(WANTED + prefix, b""),
            lambda _response: None,
            now_ns,
            until_ns=now_ns + FETCH_REQUEST_TIMEOUT_NS,
        )
    return "; ".join(
        f"{prefix.decode()}*: {text}. It is being fetched: try again" for prefix, text in dropped.items()
    )
