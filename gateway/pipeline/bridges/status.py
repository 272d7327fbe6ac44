"""The status of each `bridge:` entry, as shown to operators."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING

import msgspec

from gateway.core.command import Outcome

if TYPE_CHECKING:
    from gateway.pipeline.bridges.active_route import ActiveRoute


class BridgeStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The status of one `bridge:` entry that writes to devices."""

    name: str  # from → to, as configured
    targets: int
    states: dict[str, int]  # number of targets in each `ActiveRoute` state: sent, waiting, held …
    commands_total: dict[str, int] = {}  # by outcome
    replaced_total: int = 0  # values replaced by newer ones before they were written
    trouble: str = ""  # the first target that does not match its source, and the reason


def bridge_status(bridges: Iterable[tuple[str, list[ActiveRoute]]]) -> tuple[BridgeStatus, ...]:
    """Build the status of each bridge from its name and active routes."""
    statuses = []
    for name, active_routes in bridges:
        outcomes = sum((active.outcomes for active in active_routes), Counter[Outcome]())
        errors = (f"{active.route.target.name}: {active.error}" for active in active_routes if active.error)
        statuses.append(
            BridgeStatus(
                name=name,
                targets=len(active_routes),
                states=dict(sorted(Counter(active.state for active in active_routes).items())),
                commands_total={outcome.value: count for outcome, count in outcomes.items()},
                replaced_total=sum(active.replaced for active in active_routes),
                trouble=next(errors, ""),
            )
        )
    return tuple(statuses)


def bridge_warnings(bridges: Iterable[tuple[str, list[ActiveRoute]]]) -> tuple[str, ...]:
    """Return one warning for each bridge with targets that lack their value."""
    warnings = []
    for name, active_routes in bridges:
        if failed := [active for active in active_routes if active.warning]:
            others = f" (and {len(failed) - 1} more)" if len(failed) > 1 else ""
            first = failed[0]
            warnings.append(f"{name}: {first.route.target.name}{others} is not up to date: {first.warning}")
    return tuple(warnings)
