"""The cost policy: when to send and over which line, within the recovery point objective (RPO) and
budget.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

WAIT_S_MAX: Final = 24 * 3600.0  # maximum lag of a paused copy if the rule has no RPO
RPO_FRACTION: Final = 0.8  # usable fraction of the RPO; the rest is a margin for a link failure
MARGIN_S_MIN: Final = 4.0  # the stream needs up to 3 s to notice a deadline
GIGABYTE: Final = 1e9


def deadline_s(rpo_s: float) -> float:
    """Return the lag from which no policy holds changes back. An `rpo_s` of 0 means no RPO."""
    allowed_s = rpo_s or WAIT_S_MAX
    return min(RPO_FRACTION * allowed_s, allowed_s - MARGIN_S_MIN)


class LinkOffer(msgspec.Struct, frozen=True, kw_only=True):
    """The current price and state of a line to a site."""

    name: str
    price: float  # per gigabyte
    bytes_per_s: float  # 0 if unknown
    is_up: bool = True


class SiteBacklog(msgspec.Struct, frozen=True, kw_only=True):
    """The backlog of changes for another site."""

    size: int  # bytes
    oldest_s: float  # age of the oldest change
    is_urgent: bool = False


def choose_link(
    waiting: SiteBacklog, lines: Sequence[LinkOffer], *, rpo_s: float = 0.0, budget: float | None = None
) -> LinkOffer | None:
    """Return the line over which to send the backlog now, or None to wait.

    Wait for a cheaper link that is down for as long as the RPO allows. An `rpo_s` of 0 means no RPO. `budget`
    is the remaining budget, which only urgent changes may exceed.
    """
    working = sorted((line for line in lines if line.is_up), key=lambda line: (line.price, -line.bytes_per_s))
    if not working:
        return None
    left_s = deadline_s(rpo_s) - waiting.oldest_s
    best = next((line for line in working if _transfer_time_s(waiting, line) <= left_s), None)
    if best is None:  # the RPO is at risk: use the fastest link
        best = min(working, key=lambda line: (_transfer_time_s(waiting, line), line.price))
        is_late = True
    else:
        is_late = left_s - 2 * _transfer_time_s(waiting, best) <= 0
    if not waiting.is_urgent:
        if not is_late and best.price > min(line.price for line in lines):
            return None
        if budget is not None and best.price * waiting.size / GIGABYTE > budget:
            return next((line for line in working if not line.price), None)
    return best


def _transfer_time_s(waiting: SiteBacklog, line: LinkOffer) -> float:
    return waiting.size / line.bytes_per_s if line.bytes_per_s > 0 else 0.0
