"""Records a modelled building in a real journal, with its restarts, compaction and expiry."""

from __future__ import annotations

from itertools import pairwise

import msgspec

from gateway.core.changes.outline import TagOutline
from gateway.core.history import RunningEpoch
from gateway.core.identity import NO_UIDS
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import BAD, COMM_LOST, GOOD
from gateway.disk.block import Compression
from gateway.pipeline.journal.columnar.policy import HistoryLimits
from gateway.pipeline.journal.settings import JournalSettings
from gateway.pipeline.views.history import build_query, build_response
from gateway.pipeline.views.history_names import HistoryNames
from gateway.pipeline.views.tag_lineage import Lineage
from tests.pipeline.journal.columnar.compacting import HOUR_NS, CompactingJournal, SettableClock
from tests.pipeline.journal.historian_model import complete_page
from tests.pipeline.journal.meter_model import Building, Make, S
from tests.pipeline.journal.support import DAY_NS

_UNREAD = object()


def point_of(make: Make) -> Point:
    device, tag = make.name.split("/")
    kind = ValueType.INT if isinstance(make.per_count, int) else ValueType.FLOAT
    limits = {"low": -1e9, "high": 1e9} if make.is_net else {}
    return Point(device=device, tag=tag, type=kind, unit=make.unit, **limits)


class RecordedBuilding:
    """Only changes are recorded, as by default."""

    def __init__(self, building: Building, *, keep_days: int, disk=None):
        self.building = building
        self.points = {name: point_of(meter.make) for name, meter in building.meters.items()}
        self.site = CompactingJournal(
            disk,
            limits=HistoryLimits(
                keep_ns=keep_days * DAY_NS, max_bytes=1 << 30, aggregates_keep_ns=1100 * DAY_NS
            ),
            settings=JournalSettings(mark_ms=60_000, compression=Compression.ZSTD),
            clock=SettableClock(wall_ns=building.times_ns[0] - S),
        )
        self._record()
        self.historian = self.site.journal.historian()
        self.names = self._names()
        self.historian.use_names(self.names)

    def _record(self):
        site, building, recorded, sealed_ns = self.site, self.building, {}, 0
        layouts = {
            name: Layout(device=p.device, scan="normal", points=[p]) for name, p in self.points.items()
        }
        scans = [scan for scan in range(len(building.times_ns)) if scan not in building.off]
        for previous, scan in pairwise([-1, *scans]):
            at_ns = building.times_ns[scan]
            if scan > previous + 1:
                site.wait(S)
                site.restart(at_ns - site.clock.wall_ns())
                recorded.clear()
            site.wait(at_ns - site.clock.wall_ns())
            for name, meter in building.meters.items():
                if recorded.get(name, _UNREAD) != (reading := meter.readings[scan]):
                    site.put(layouts[name], [reading], quality=BAD | COMM_LOST if reading is None else GOOD)
                    recorded[name] = reading
            if at_ns - sealed_ns >= 11 * HOUR_NS:
                sealed_ns = at_ns
                site.seal()
                site.compact()
        site.journal.commit()

    def _names(self):
        """Return the names after the edit with which the manual replaces a meter: it has a new address."""
        times_ns = self.building.times_ns
        replaced = {
            name: (times_ns[meter.event_at] - S,)
            for name, meter in self.building.meters.items()
            if meter.make.event == "replaced"
        }
        moved = {name: (at_ns,) for name, at_ns in self.building.new_addresses.items()}
        redefined = replaced | moved
        rescaled = getattr(self.building, "new_ratios", {})
        for name, at_ns in (*getattr(self.building, "new_units", {}).items(), *rescaled.items()):
            redefined[name] = tuple(sorted((*redefined.get(name, ()), at_ns)))
        tags = {}
        for p in self.points.values():
            tags.setdefault(p.device, {})[p.tag] = TagOutline("", "hr:0", p.type, p.unit)
        return HistoryNames(
            dict.fromkeys(tags, NO_UIDS),
            tags.__getitem__,
            Lineage(
                redefinitions=redefined,
                link_moves=moved,
                rescalings={name: (at_ns,) for name, at_ns in rescaled.items()},
            ),
        )

    def page(self, query):
        now = RunningEpoch(self.site.clock.wall_ns(), self.site.journal.epoch)
        return complete_page(self.historian.query(query, now))

    def api_rows(self, **parameters):
        """Return all rows of `/v1/history` for all meters."""
        query = build_query(["*/*"], parameters, self.site.clock.wall_ns(), self.building.zone)
        rows = []
        while True:
            page = self.page(query)
            rows += build_response(query, page).rows
            if not page.after:
                return rows
            query = msgspec.structs.replace(query, after=page.after)
