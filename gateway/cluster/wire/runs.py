"""How members know each other again, and notice that one of them has forgotten what it promised.

A member that lost its disk, or got an older copy of it back, votes as if it had promised nothing, and what a
majority acknowledged may be gone. So each start of a member is a run with a number of its own, and each
member remembers the newest run that it saw of every other one, and how much of its log was durable then.
Whoever comes back must have that run among its own, and as much of its log.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

RUNS_MAX: Final = 50  # that a member tells of; older ones are believed


class Run(msgspec.Struct, frozen=True, array_like=True):
    """One start of a member."""

    number: int  # 1 for its first
    id: int  # at random
    records: int  # of its log that were on its disk then


class Seen(msgspec.Struct, frozen=True, array_like=True):
    """What another member said last. Run 0: it was of a release whose members do not tell."""

    run: int  # its number
    id: int
    records: int  # of its log that were durable
    restore: int = 0  # as in `Hello`


def what_is_forgotten(seen: Seen | None, runs: Sequence[Run], records: int) -> str:
    """What a member with these runs, and so many durable records, lacks of what was seen of it.

    Empty where it lacks nothing, as far as that is known.
    """
    if seen is None or not runs:
        return ""
    if seen.run == 0:
        return "" if runs[0].records or runs[0].number > 1 else "it begins anew, and took part before"
    if seen.run < runs[0].number:
        return ""
    place = next((place for place, run in enumerate(runs) if run.id == seen.id), None)
    if place is None:
        return (
            f"it knows nothing of its start {seen.run}: its disk was lost or replaced, put back from an older"
            " copy, or two gateways run as this member"
        )
    had = runs[place + 1].records if place + 1 < len(runs) else records
    if had < seen.records:
        return f"its log has {had} of {seen.records} records that it had: a part is missing, or an older copy"
    return ""
