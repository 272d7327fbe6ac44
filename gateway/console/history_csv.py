"""Exports history as CSV in the plant's time zone.

It is streamed page by page, so its length is unlimited.
"""

from __future__ import annotations

import csv
import datetime
from collections.abc import AsyncIterator, Mapping
from io import StringIO
from typing import Any, Final
from urllib.parse import parse_qsl, urlencode
from zoneinfo import ZoneInfo

import msgspec
from starlette.responses import Response, StreamingResponse

from gateway.api.request import ApiError
from gateway.console.page import PageRequest
from gateway.console.responses import to_http_response
from gateway.core.aggregates.time_functions import FunctionCall
from gateway.pipeline.plan.tables.spreadsheet import csv_cell

ROWS: Final = 5000  # rows per request to the gateway
_VALUES: Final = ("time", "tag", "value", "text", "unit", "quality")
_SPANS: Final = ("time", "tag", "min", "max", "mean", "last", "unit", "good")
_BOM: Final = "\ufeff"  # without it, Excel decodes characters such as °C incorrectly


async def history_csv(request: PageRequest) -> Response:
    """Stream the result of a `/history/rows` query as CSV. Errors from that route are passed on."""
    initial = request.request.query_params.get("initial", "false")
    if initial not in {"true", "false"}:
        raise ApiError(400, f"initial: found {initial!r:.100}, expected true or false")
    first = await request.call_api("GET", "/history/rows", query=_query(request, ""))
    if first.code != 200:
        return to_http_response(first)
    catalogue = request.image.catalogue
    zone = ZoneInfo("UTC" if catalogue is None else catalogue.time_zone)
    headers = {"Content-Disposition": 'attachment; filename="history.csv"', "Cache-Control": "no-store"}
    page = msgspec.json.decode(first.body)
    if initial == "true" and page["every_s"] is None and not page.get("values_from"):
        page["rows"][:0] = await _initial_rows(request, page["from"])
    return StreamingResponse(_lines(request, page, zone), 200, headers, "text/csv; charset=utf-8")


async def _initial_rows(request: PageRequest, start: str) -> list[dict[str, Any]]:
    """Return a row for each tag with the good value that is in effect at `start`, or that says it has none.

    The result of an earlier period is not in effect: a sum of the rows would count that period too.
    """
    before = datetime.datetime.fromisoformat(start) - datetime.timedelta(milliseconds=1)
    names = request.request.query_params.getlist("tag")
    tags = [("tag", name) for name in names]
    span = {"from": before.isoformat(), "to": start, "every": "1ms", "limit": str(ROWS)}
    rows = (await request.read("/history/rows", query=urlencode([*tags, *span.items()])))["rows"]
    spans = {row["name"]: row for row in rows if row["kind"] == "span"}
    return [
        {"kind": "value", "time": start, "name": name, **_initial_cells(request, spans.get(name))}
        for name in dict.fromkeys((*spans, *filter(request.image.find, names)))
        if not _is_of_spans(request, name)
    ]


def _initial_cells(request: PageRequest, span: Mapping[str, Any] | None) -> dict[str, Any]:
    if span is None or not span["good"]:
        return {"quality": "no good value recorded at the start"}
    row, value = request.image.find(span["name"]), span["last"]
    is_labelled = "recorded_type" not in span and isinstance(value, int)
    return {
        "value": value,
        "text": row.tag.labels.get(str(int(value))) if row and is_labelled else None,
        "unit": span.get("unit", ""),
        "quality": "good (unchanged since earlier)",
    }


def _is_of_spans(request: PageRequest, name: str) -> bool:
    row = request.image.find(name)
    return row is not None and row.group.is_of_spans


def _columns(page: Mapping[str, Any], functions: str) -> tuple[str, ...]:
    """Return the column titles. `functions` is the parameter `with`, which the gateway has accepted."""
    if page["every_s"] is None:
        return _VALUES
    if not functions:
        return _SPANS
    names = dict.fromkeys(str(FunctionCall.parse(text)) for text in functions.split(","))
    return (*_SPANS, *(name for name in names if name not in _SPANS), "quality", "reason")


async def _lines(request: PageRequest, page: dict[str, Any], zone: ZoneInfo) -> AsyncIterator[str]:
    columns = _columns(page, request.request.query_params.get("with", ""))
    yield _BOM + ",".join(columns) + "\r\n"
    while True:
        out = StringIO()
        writer = csv.writer(out)
        for row in page["rows"]:
            writer.writerow([csv_cell(cell) for cell in _cells(row, columns, zone)])
        yield out.getvalue()
        if page["after"] is None:
            return
        more = {"after": page["after"], "from": page["from"], "to": page["to"]}
        reply = await request.call_api("GET", "/history/rows", query=_query(request, **more))
        if reply.code != 200:
            reason = msgspec.json.decode(reply.body).get("detail", "")
            yield f"# export incomplete: {reason}\r\n"
            return
        page = msgspec.json.decode(reply.body)


def _query(request: PageRequest, after: str, **more: str) -> str:
    fields = [
        (name, text)
        for name, text in parse_qsl(request.request.url.query)
        if name not in {"limit", "initial", *more}
    ]
    page = {"after": after} if after else {}
    return urlencode([*fields, *more.items(), *page.items(), ("limit", str(ROWS))])


def _cells(row: Mapping[str, Any], columns: tuple[str, ...], zone: ZoneInfo) -> list[Any]:
    at = datetime.datetime.fromisoformat(row["time"] if row["kind"] == "value" else row["from"])
    time = at.astimezone(zone).isoformat(sep=" ", timespec="milliseconds")
    if row["kind"] == "gap":
        return [time, *[None] * (len(columns) - 2), row["reason"]]
    fields = {**row, **row.get("more", {}), "tag": row["name"]}
    return [time, *map(fields.get, columns[1:])]
