"""Keeps a client's freeze from returning an old total as valid: the counter is read first, or is marked."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from gateway.config.resolve.served_tables import source_tag
from gateway.config.site import ExposedPoint, Site
from gateway.core import quality as q
from gateway.core.clock import NS_PER_S
from gateway.core.point import Layout
from gateway.core.server import DeviceReader
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

CURRENT_NS: Final = 10 * NS_PER_S  # a total that was read this shortly before a freeze counts as current
OLD: Final = q.UNCERTAIN | q.STALE
_POLL_S: Final = 0.05
_POLLS: Final = 60  # 3 s, because masters usually wait 5 s for a response


class PolledTotal(NamedTuple):
    """The tag behind a served counter, if the gateway learns its value only by asking."""

    device: str
    layout: Layout
    column: int


def polled_total(
    site: Site, exposed: ExposedPoint, columns: Mapping[str, tuple[Layout, int]]
) -> PolledTotal | None:
    """Return the tag behind a served counter, or None if it reports its changes by itself."""
    name = source_tag(site, exposed)
    device, _, tag = name.partition("/")
    spec, (layout, column) = site.devices[device], columns.get(name, (None, 0))
    if layout is None or not (layout.scan in site.scans or spec.model.polls_total(spec.tags[tag].model)):
        return None
    return PolledTotal(device, layout, column)


def old_totals(
    totals: Iterable[PolledTotal | None], look: SnapshotGetter, frozen_ns: int
) -> set[PolledTotal]:
    """Return the totals that have a value, but no current one for a freeze at a monotonic time."""
    old = set()
    for total in filter(None, totals):
        view = look(total.layout).view()
        read_ns = view.monotonic_ns if isinstance(view.monotonic_ns, int) else view.monotonic_ns[total.column]
        if read_ns < frozen_ns - CURRENT_NS and view.values[total.column] is not None:
            old.add(total)
    return old


async def renew_totals(
    old: set[PolledTotal], devices: DeviceReader | None, look: SnapshotGetter, frozen_ns: int
) -> None:
    """Have the devices of old totals read, and wait for a limited time until the totals are current."""
    names = sorted({total.device for total in old})
    asked = {name for name in names if devices is not None and not devices.read_now(name)}
    for _ in range(_POLLS):
        if not old_totals((total for total in old if total.device in asked), look, frozen_ns):
            return
        await asyncio.sleep(_POLL_S)
