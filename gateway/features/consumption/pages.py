"""The Consumption page, and the unit warnings on a tag's page."""

from __future__ import annotations

from datetime import datetime, timedelta
from functools import partial
from typing import Any, Final
from urllib.parse import quote, urlencode

import msgspec
from msgspec.structs import replace

from gateway.api.management.wire import METERS
from gateway.api.request import ApiError
from gateway.console.page import Page, PageRequest, Panel
from gateway.features.consumption import texts
from gateway.features.consumption.chart import lay_out, step_title
from gateway.features.consumption.model import (
    FIRST_DATE,
    FIRST_KIND,
    ConsumptionQuery,
    EntryList,
    Figure,
    Row,
    SheetQuery,
    Sheets,
    Table,
)
from gateway.features.consumption.periods import RANGE_DAYS_MAX

_DEFAULTS: Final = msgspec.to_builtins(SheetQuery())


class _EntriesQuery(msgspec.Struct, frozen=True):
    back: str = ""  # the query of the Consumption page


def _query_text(query: ConsumptionQuery, **changes: Any) -> str:
    fields = msgspec.to_builtins(replace(query, **changes))
    changed = {name: value for name, value in fields.items() if value != _DEFAULTS[name]}
    return urlencode(
        {name: "true" if value is True else value for name, value in changed.items()}, doseq=True
    )


async def _read(request: PageRequest, query: ConsumptionQuery, **changes: Any) -> Table:
    return msgspec.convert(await request.read("/consumption", query=_query_text(query, **changes)), Table)


async def _show_consumption(request: PageRequest) -> dict[str, Any]:
    """Show one kind of meter, or with `tenants` all kinds. Rows are always split by tenant."""
    query = replace(request.fields(ConsumptionQuery), steps=False, moved=False)
    recording = await request.read("/history/recording")
    as_shown = {"tenants": True, "moved": not query.details}
    table = await _read(request, query, **as_shown, kind="" if query.tenants else query.kind or FIRST_KIND)
    values: dict[str, Any] = {"table": table, "recording": recording, "texts": texts, "query": query}
    if not table.kinds:
        return values
    key = table.meters[0].kind if table.meters else query.kind
    kind = next((kind for kind in table.kinds if kind.key == key), table.kinds[0])
    period = None if table.period == "range" else table.period
    date = table.date if query.date or period is None else ""
    query = replace(query, period=period, kind="" if query.tenants else kind.key, date=date, from_="", to="")
    amounts = [abs(row.current.consumption or 0) for row in table.meters]
    return values | {
        "query": query,
        "kind": kind,
        "titles": {kind.key: kind.title for kind in table.kinds},
        "link": partial(_query_text, query),
        "csv_link": partial(_query_text, query, **as_shown, date=table.date),
        "last_day": (datetime.fromisoformat(table.span.to) - timedelta(seconds=1)).date().isoformat(),
        "range_days_max": RANGE_DAYS_MAX,
        "largest": max(amounts, default=0) or 1,
        **await _headline(request, query, table),
    }


async def _headline(request: PageRequest, query: ConsumptionQuery, table: Table) -> dict[str, Any]:
    """Return the figures and chart of the total, or without a total those of a single meter."""
    selected = list({row.tag: row for row in table.meters if row.is_in_total}.values())
    if query.tenants or not table.meters:
        return {"shown": None}
    is_total = len(selected) > 1 and table.totals[0].current.state != "unknown"
    first = (selected or table.meters)[0].tag
    only = {"tag": query.tag or query.total} if is_total else {"tag": [first], "total": []}
    now = await _read(request, query, **only, steps=True, date=table.date)
    earlier: list[Figure] = []
    if table.previous_date >= FIRST_DATE:
        before = await _read(request, query, **only, steps=True, date=table.previous_date)
        earlier = next((row.steps for row in before.totals or before.meters if before.step == now.step), [])
    total = (now.totals or now.meters)[0]
    chart = lay_out(now, [row for row in now.meters if row.is_in_total or not is_total], total, earlier)
    return {"shown": total, "chart": chart, "change": _change(table, total), "peak": _peak(now, total)}


async def _show_entries(request: PageRequest) -> dict[str, Any]:
    listing = msgspec.convert(await request.read("/consumption/entries"), EntryList)
    back = request.fields(_EntriesQuery).back
    flats: dict[str, set[str]] = {}
    for meter in sorted(listing.meters, key=lambda meter: meter.tag):
        flats.setdefault(meter.tag.partition("/")[0], set()).add(meter.flat)
    devices = {name: "" if flat == name else flat for name, (flat, *others) in flats.items() if not others}
    return {
        "entries": listing.entries,
        "meters": listing.meters,
        "devices": devices,
        "texts": texts,
        "back": back,
    }


async def _show_sheets(request: PageRequest) -> dict[str, Any]:
    query = request.fields(SheetQuery)
    bills = msgspec.convert(await request.read("/consumption/sheets", query=_query_text(query)), Sheets)
    return {"bills": bills, "words": bills.words, "link": partial(_query_text, query)}


def _change(table: Table, row: Row) -> str:
    """Return the change from the previous period, if both are complete and exact."""
    now, before = row.current, row.previous
    if table.next_date is None or {now.state, before.state} != {"exact"} or (before.consumption or 0) <= 0:
        return ""
    return f"{(now.consumption or 0) / (before.consumption or 1) - 1:+.1%}".replace("%", "\u202f%")


def _peak(table: Table, row: Row) -> tuple[str, Figure] | None:
    """Return the name and figure of the highest step, unless it is an estimate, as after an outage."""
    step, figure = max(zip(table.steps, row.steps, strict=False), key=lambda pair: pair[1].consumption or 0)
    is_known = figure.state == "exact" and figure.consumption
    return (step_title(table, step).removesuffix(f" {step.from_[:4]}"), figure) if is_known else None


async def _show_unit_warnings(request: PageRequest) -> dict[str, Any]:
    device, tag = (quote(request.request.path_params[name], safe="") for name in ("device", "tag"))
    try:
        units = await request.read(f"/unit-warnings/{device}/{tag}")
    except ApiError as error:
        if error.problem.status != 404:  # the tag has just been removed
            raise
        units = {}
    return {"unit_warnings": units.get("warnings", ()), "conversions": units.get("conversions", ())}


PAGES: Final = (
    Page(
        path="/consumption",
        template="consumption.html",
        show=_show_consumption,
        menu="Consumption",
        icon="meter",
        section=METERS,
        order=32,
        scripts=("consumption.js",),
    ),
    Page(
        path="/consumption/entries",
        template="consumption_entries.html",
        show=_show_entries,
        section=METERS,
        scripts=("consumption-entries.js",),
    ),
    Page(
        path="/consumption/sheets",
        template="consumption_sheets.html",
        show=_show_sheets,
        section=METERS,
        scripts=("consumption.js",),
    ),
    Panel(slot="tag-warnings", template="consumption_units.html", show=_show_unit_warnings),
)
