"""The feature's part of the change plan."""

from gateway.api.ports import Ports
from gateway.core.changes.change_plan import Change, Consequence, Impact
from gateway.pipeline.plan.compiled import Compiled
from watchlist.config import WatchlistSpec


def facts(compiled: Compiled) -> WatchlistSpec | None:
    """Return what `consequences` needs to know about a configuration."""
    return compiled.site.section(WatchlistSpec)


async def consequences(_ports: Ports, change: Change) -> list[Consequence]:
    """Name the tags that still exist but are no longer watched, as after a rename that `match` misses."""
    renamed = change.succession.tags
    remaining = {renamed[name] for name in _names(change.old(WatchlistSpec)) if name in renamed}
    lost = remaining - _names(change.new(WatchlistSpec))
    entry = Consequence(
        subject="watched tags",
        impact=Impact.WARNING,
        summary="These tags are no longer watched.",
        items=tuple(sorted(lost)),
        remedy="To keep them, add them to `watchlist: match`.",
    )
    return [entry] if lost else []


def _names(spec: WatchlistSpec | None) -> set[str]:
    return set() if spec is None else {f"{device}/{tag}" for device, tag in spec.tags}
