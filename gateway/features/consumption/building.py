"""The meters of the site with their entries and tenants, and the queries for their figures."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import tzinfo
from typing import Final, NamedTuple, TypeAlias, TypeVar

from msgspec.structs import replace

from gateway.api.management.history import ChartQueries
from gateway.api.ports import Ports
from gateway.api.request import ApiError
from gateway.config.keys.zones import load_zone
from gateway.core.consumption import Billing, Consumption
from gateway.core.errors import StorageError
from gateway.core.history import LIMIT_MAX, Bucket, HistoryQuery, consumption_query
from gateway.core.meter_entries import TENANT_KINDS, DatedEntry
from gateway.features.consumption.meters import Meter, site_meter_list
from gateway.features.consumption.periods import DAY_NS
from gateway.features.consumption.tenants import Tenancy, tenancies
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.status.entry_book import EntryBook
from gateway.pipeline.status.history import HistoryService
from gateway.pipeline.translate.match import Match

T = TypeVar("T")

_NUMBER_TAG: Final = "serial-number"

Results: TypeAlias = Mapping[str, Sequence[Consumption] | str]
"""The periods of each tag, or why the history does not have it."""


class Building(NamedTuple):
    """The context of one request, before it reads the history."""

    meters: list[Meter]  # with the removed ones
    entries: Mapping[str, Sequence[DatedEntry]]  # as in `EntryBook.by_tag`
    tenancies: Mapping[str, Sequence[Tenancy]]
    zone: tzinfo
    now_ns: int


class BuildingSource:
    """Serves the handlers. Their queries read much of the history, so they run one at a time."""

    def __init__(self, ports: Ports) -> None:
        self.ports: Final = ports
        self._history: Final = ports.host(HistoryService)
        self._queries: Final = ChartQueries(self._history, concurrency=1)

    async def with_entries(self, work: Callable[[EntryBook], T]) -> T:
        """Like `HistoryService.with_entries`, but raises `ApiError`."""
        try:
            return await self._history.with_entries(work)
        except StorageError as error:
            raise ApiError(503, str(error)) from error

    async def load(self) -> Building:
        """Return the current building."""
        entries = await self.with_entries(EntryBook.by_tag)
        meters = site_meter_list(self.ports, self._history.removed_meters)
        zone = load_zone(self.ports.site().time_zone)
        return Building(meters, entries, tenancies(meters, entries), zone, self._history.wall_ns())

    async def read(
        self,
        building: Building,
        meters: Sequence[Meter],
        boundaries_ns: Sequence[int],
        *,
        without: Collection[str] = (),
    ) -> Results:
        """Return the periods of some meters, without the entries that have certain ids."""
        names, history = [meter.point.name for meter in meters], self.ports.site().journal.history
        if not names or history is None or (retention := self.ports.host(Journal).retention) is None:
            return dict.fromkeys(names, "no history is kept")
        entries = {}
        for meter in building.meters:
            # An entry expires with the recorded readings that it refers to.
            name, since_ns = meter.point.name, 0 if meter.is_by_hand else building.now_ns - retention.keep_ns
            kept = [item for item in building.entries.get(name, ()) if item.end_ns >= since_ns]
            kept = [item for item in kept if item.kind not in TENANT_KINDS and item.id not in without]
            moves = [stay.entry for stay in building.tenancies[name] if stay.entry]
            entries[name] = sorted(kept + moves, key=lambda item: item[:3])
        billing = Billing(
            {meter.point.name: meter.interval_ns for meter in building.meters},
            {meter.point.name for meter in meters if meter.is_sum},
        )
        match = Match(tuple(history.match))
        excluded = [m.point.name for m in meters if not match.covers(m.point.device, m.point.tag)]
        query = replace(consumption_query(names, boundaries_ns), entries=entries, billing=billing)
        page = await self._queries.run(query)
        missing = [name for name in excluded if all(item.amount is None for item in page.consumption[name])]
        return {**page.consumption, **dict.fromkeys(missing, "the history does not include this tag")}

    async def serial_numbers(
        self, building: Building, from_ns: int, to_ns: int
    ) -> dict[str, tuple[str, str]]:
        """Return the first and the last number that each device with meters has reported in a range."""
        site, devices = self.ports.site(), {meter.point.device for meter in building.meters}
        devices = {
            name for name in devices if name not in site.devices or _NUMBER_TAG in site.devices[name].tags
        }
        if not devices or self.ports.host(Journal).retention is None:
            return {}
        query = HistoryQuery(
            wanted=lambda device, tag: tag == _NUMBER_TAG and device in devices,
            wanted_device=devices.__contains__,
            from_ns=from_ns,
            to_ns=to_ns,
            every_ns=max(DAY_NS, (to_ns - from_ns) // max(1, LIMIT_MAX // len(devices) - 2)),
            limit=LIMIT_MAX,
            may_widen_spans=True,
        )
        numbers: dict[str, tuple[str, str]] = {}
        for row in (await self._queries.run(query)).rows:
            if isinstance(row, Bucket) and row.last is not None:
                first = numbers.get(row.point.device, (str(row.first),))[0]
                numbers[row.point.device] = first, str(row.last)
        return numbers
