"""`GET /consumption`: the table of consumption as JSON, as CSV, and as sheets for tenants."""

from __future__ import annotations

import asyncio
from typing import Final

from msgspec.structs import replace

from gateway.api.ports import Ports
from gateway.api.request import Listener, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.role import Role
from gateway.features.consumption.building import BuildingSource
from gateway.features.consumption.config import Bills, BillsSection, shipped_words
from gateway.features.consumption.csv_file import csv_parts
from gateway.features.consumption.entries_api import entry_routes
from gateway.features.consumption.model import (
    RANGE_MARK,
    ConsumptionCsvQuery,
    ConsumptionQuery,
    SheetQuery,
    Sheets,
    Table,
)
from gateway.features.consumption.periods import requested_period
from gateway.features.consumption.sheets import SheetWriter
from gateway.features.consumption.table import build_table


class _ConsumptionResource:
    """The handlers."""

    def __init__(self, source: BuildingSource) -> None:
        self._source: Final = source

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

    async def as_sheets(self, request: Request) -> Response:
        query, building = request.fields(SheetQuery), await self._source.load()
        table = await build_table(
            replace(query, tenants=True, moved=True, details=False), building, self._source
        )
        section, own_words = self._source.ports.site().section(Bills) or Bills(
            BillsSection.model_validate({}), {}
        )
        language = query.language or section.language
        words = await asyncio.to_thread(shipped_words, language)
        words |= own_words if language == section.language else {}
        period = requested_period(query, building.zone, building.now_ns)
        numbers = await self._source.serial_numbers(
            building, period.start_ns, min(period.end_ns, building.now_ns)
        )
        rescaled_ns = await self._source.with_entries(
            lambda book: {row.tag: book.rescaled_ns(row.tag) for row in table.meters}
        )
        writer = SheetWriter(building, words, numbers, rescaled_ns)
        heading = section.building, section.sender, writer.date(table.now)
        sheets = await asyncio.to_thread(writer.sheets, table, period.shifted(-1))
        return json_response(Sheets(language, words, *heading, sheets))

    async def _table(self, query: ConsumptionQuery) -> Table:
        return await build_table(query, await self._source.load(), self._source)


def routes(ports: Ports) -> tuple[Route, ...]:
    """Return the routes of the table and the entries."""
    resource = _ConsumptionResource(source := BuildingSource(ports))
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
        Route(
            method="GET",
            path="/consumption/sheets",
            role=Role.VIEWER,
            handle=resource.as_sheets,
            summary="Get the texts of the sheets that are sent to tenants.",
            query=SheetQuery,
            gives=Sheets,
            is_slow=True,
        ),
        *entry_routes(source),
    )
