"""What became of each line of `bridge:`, for people."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import msgspec

from gateway.core.command import Outcome
from gateway.pipeline.bridges.lane import ActiveRoute


class BridgeStatus(msgspec.Struct, frozen=True, kw_only=True):
    """One line of `bridge:` that leads to devices."""

    name: str  # from → to, as configured
    targets: int
    states: dict[str, int]  # how many are sent, waiting, held … as `ActiveRoute` has it
    commands_total: dict[str, int] = {}  # by outcome
    replaced_total: int = 0  # values that gave way to newer ones before they were written
    trouble: str = ""  # the first target that does not have what its source shows, and why


def bridge_status(bridges: Iterable[tuple[str, list[ActiveRoute]]]) -> tuple[BridgeStatus, ...]:
    """Of each bridge, by its name and what became of its targets."""
    found = []
    for name, active_routes in bridges:
        outcomes = sum((active.outcomes for active in active_routes), Counter[Outcome]())
        troubles = (f"{one.route.target.name}: {one.trouble}" for one in active_routes if one.trouble)
        found.append(
            BridgeStatus(
                name=name,
                targets=len(active_routes),
                states=dict(sorted(Counter(active.state for active in active_routes).items())),
                commands_total={outcome.value: count for outcome, count in outcomes.items()},
                replaced_total=sum(active.replaced for active in active_routes),
                trouble=next(troubles, ""),
            )
        )
    return tuple(found)
