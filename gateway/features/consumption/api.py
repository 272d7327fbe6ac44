"""`GET /consumption`: the table of consumption as JSON or CSV."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from gateway.api.management.history import ChartQueries
from gateway.api.ports import Ports
from gateway.api.request import Listener, Request, Response, json_response
from gateway.api.route import Route
from gateway.config.keys.zones import load_zone
from gateway.core.history import consumption_query
from gateway.core.role import Role
from gateway.features.consumption.csv_file import csv_parts
from gateway.features.consumption.entries_api import entry_routes, with_entries
from gateway.features.consumption.meters import Meter, site_meter_list
from gateway.features.consumption.model import RANGE_MARK, ConsumptionCsvQuery, ConsumptionQuery, Table
from gateway.features.consumption.periods import requested_period
from gateway.features.consumption.table import Results, build_table
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.status.entry_book import EntryBook
from gateway.pipeline.status.history import HistoryService
from gateway.pipeline.translate.match import Match


class _ConsumptionResource:
    """The handlers. Their queries read much of the history, so they run one at a time."""

    def __init__(self, ports: Ports) -> None:
        self._ports: Final = ports
        self._history: Final = ports.host(HistoryService)
        self._queries: Final = ChartQueries(self._history, concurrency=1)

    async def as_json(self, request: Request) -> Response:
        return json_response(await self._table(request.fields(ConsumptionQuery)))

    async def as_csv(self, request: Request) -> Response:
        query = request.fields(ConsumptionCsvQuery)
        table, parts = await self._table(query), []
        for part in csv_parts(table, query.decimal, has_tenants=query.tenants):
            parts.append(part.encode())
            await asyncio.sleep(0)
        name = table.date.replace(RANGE_MARK, "-to-") + (f"-by-{table.step}" if query.steps else "")
        headers = (("Content-Disposition", f'attachment; filename="consumption-{name}.csv"'),)
        return Response(200, b"".join(parts), "text/csv; charset=utf-8", headers)

    async def _table(self, query: ConsumptionQuery) -> Table:
        entries, now_ns = await with_entries(self._history, EntryBook.by_tag), self._history.wall_ns()
        period = requested_period(query, load_zone(self._ports.site().time_zone), now_ns)
        since_ns, named = period.shifted(-1).start_ns, {*query.tag, *query.total}
        removed = [
            meter
            for meter in self._history.removed_meters
            if meter.removed_ns > since_ns or meter.point.name in named
        ]
        meters = site_meter_list(self._ports, removed)
        return await build_table(query, meters, period, now_ns, self._read, entries=entries)

    async def _read(self, meters: Sequence[Meter], boundaries_ns: Sequence[int]) -> Results:
        names, history = [meter.point.name for meter in meters], self._ports.site().journal.history
        if not names or history is None or self._ports.host(Journal).retention is None:
            return dict.fromkeys(names, "no history is kept")
        match = Match(tuple(history.match))
        excluded = [
            meter.point.name for meter in meters if not match.covers(meter.point.device, meter.point.tag)
        ]
        page = await self._queries.run(consumption_query(names, boundaries_ns))
        missing = [name for name in excluded if all(item.amount is None for item in page.consumption[name])]
        return {**page.consumption, **dict.fromkeys(missing, "the history does not include this tag")}


def routes(ports: Ports) -> tuple[Route, ...]:
    """Return the routes of the table and the entries."""
    resource = _ConsumptionResource(ports)
    return (
        Route(
            method="GET",
            path="/consumption",
            role=Role.VIEWER,
            handle=resource.as_json,
            summary="Get the readings and consumption of the meters in a period.",
            served=Listener.API | Listener.SOCKET,
            query=ConsumptionQuery,
            gives=Table,
            is_slow=True,
        ),
        Route(
            method="GET",
            path="/consumption/table.csv",
            role=Role.VIEWER,
            handle=resource.as_csv,
            summary="Get the table of consumption as a CSV file for spreadsheets.",
            served=Listener.API | Listener.SOCKET,
            query=ConsumptionCsvQuery,
            is_slow=True,
        ),
        *entry_routes(ports),
    )
