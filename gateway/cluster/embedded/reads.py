"""Reads of the cluster's store, asked again where the lead changes meanwhile: that harms nothing."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from gateway.cluster.given_up import PREFIXES, PREFIXES_END, WANTED, given_up
from gateway.cluster.member import Member
from gateway.cluster.requests import Refusal, Unknown
from gateway.cluster.wire.commands import Put
from gateway.core.clock import Clock

AGAIN_S: Final = 0.1  # an election takes longer
WISH_NS: Final = 10_000_000_000  # for the store to take a wish
GUARDS_MAX: Final = 10_000


def read(
    member: Member,
    answered: Callable[[Refusal | Unknown | None], None],
    *,
    clock: Clock,
    until_ns: int,
    wake: Callable[[], None],
) -> None:
    """As `Member.read`, and until its leader is followed by another one. `wake()`: it has something to do."""
    has_lost = False

    def passed(problem: Refusal | Unknown | None) -> None:
        nonlocal has_lost
        has_lost = has_lost or isinstance(problem, Unknown)  # else it says at once what is wrong
        if problem is None or not has_lost or clock.monotonic_ns() >= until_ns:
            answered(problem)
        else:
            asyncio.get_running_loop().call_later(AGAIN_S, ask)

    def ask() -> None:
        member.read(passed, clock.monotonic_ns(), until_ns=until_ns)
        wake()

    ask()


def why_not_here(member: Member, first: bytes, end: bytes = b"", *, now_ns: int) -> str:
    """Empty unless the site has given up its copy of some of these keys: then it is asked to fetch them."""
    found = given_up(member.store.range(PREFIXES, PREFIXES_END, limit=GUARDS_MAX), first, end)
    for prefix in found:  # where the wish is lost, the next try leaves another one
        member.ask(Put(WANTED + prefix, b""), lambda _answer: None, now_ns, until_ns=now_ns + WISH_NS)
    return "; ".join(
        f"{prefix.decode()}*: {text}. It is fetched now: try again" for prefix, text in found.items()
    )
