"""Recognise a returning member, and detect that it has lost state that it had made durable.

A member that lost its disk, or was restored from an older copy, votes as if it had promised nothing, and
entries that a majority acknowledged may be lost. So each start of a member is a run with its own number, and
each member records the newest run that it has seen of every other member, with the durable log length at that
time. A returning member must have that run in its history, and at least as much of its log.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

RUNS_MAX: Final = 50  # runs that a member reports; older ones are not checked


class Run(msgspec.Struct, frozen=True, array_like=True):
    """One start of a member."""

    number: int  # 1 for the first start
    id: int  # random
    records: int  # number of log records on its disk at that start


class Seen(msgspec.Struct, frozen=True, array_like=True):
    """The last state that another member reported. Run 0 means that its release does not report runs."""

    run: int  # the run's number
    id: int
    records: int  # number of durable records in its log
    restore: int = 0  # as in `Hello`


def describe_lost_state(seen: Seen | None, runs: Sequence[Run], records: int) -> str:
    """Describe the state that a member with these runs and durable records has lost since it was last seen.

    Return an empty string if it has lost nothing, as far as is known.
    """
    if seen is None or not runs:
        return ""
    if seen.run == 0:
        return (
            ""
            if runs[0].records or runs[0].number > 1
            else "it starts with an empty log, but has been a member before"
        )
    if seen.run < runs[0].number:
        return ""
    index = next((index for index, run in enumerate(runs) if run.id == seen.id), None)
    if index is None:
        return (
            f"it has no record of its start {seen.run}: its disk was lost, replaced or restored from an "
            "older copy, or two gateways are running as this member"
        )
    had = runs[index + 1].records if index + 1 < len(runs) else records
    if had < seen.records:
        return (
            f"its log has only {had} of the {seen.records} records that it had before: part of it is "
            "missing, or it is an older copy"
        )
    return ""
