"""The signal list of a configuration, for configuring the remote system and for point-to-point testing."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType

import msgspec

from gateway.config.models import Exposed, Exposure
from gateway.config.resolve.served_tables import source_tag
from gateway.config.site import DeviceSpec, Site, TagSpec
from gateway.config.tags.virtual import is_read
from gateway.core.formatting import exact
from gateway.core.point import INTERNAL_PREFIX, Point
from gateway.pipeline.plan.planners import Planners
from gateway.pipeline.plan.tables.spreadsheet import Cell
from gateway.pipeline.plan.tables.tag_cells import cell_of

HEADINGS = (
    "tag", "description", "type", "unit", "low", "high", "texts", "write", "protocol", "link", "station",
    "address",
)  # fmt: skip


class SignalList(msgspec.Struct, frozen=True):
    """A table with a row per tag, in configuration order. Server-specific columns follow `HEADINGS`."""

    heads: tuple[str, ...]
    rows: tuple[tuple[Cell, ...], ...]


def signal_list(site: Site, points: Mapping[str, Point] = MappingProxyType({})) -> SignalList:
    """Return the signal list of all device and calculated tags.

    `points` are the drivers' points by name, with units and labels from device databases.
    """
    rows = [
        (tag.point.name, tuple(tag_cells_of(device, tag, points.get(tag.point.name, tag.point))))
        for device in site.devices.values()
        if not device.name.startswith(INTERNAL_PREFIX)
        for tag in device.tags.values()
    ]
    table, of_features = with_points(site, HEADINGS, rows, {}), Planners(site).columns()
    return SignalList(
        (*table.heads, *of_features),
        tuple(
            [(*row, *(texts.get(str(row[0]), "") for texts in of_features.values())) for row in table.rows]
        ),
    )


def with_points(
    site: Site,
    heads: Sequence[str],
    rows: Iterable[tuple[str, Sequence[Cell]]],
    offered: Mapping[str, Iterable[str]],
) -> SignalList:
    """Add the servers' columns to rows, each with its `device/tag`. A tag that is served twice gets two.

    `offered` has the titles that each server gets even if no point uses them.
    """
    # tag → server → column values for each exposure
    exposures: dict[str, dict[str, list[dict[str, str]]]] = {}
    columns = {server: dict.fromkeys(titles) for server, titles in offered.items()}
    for rule in site.expose:
        for exposed in rule.points:
            name = source_tag(site, exposed)
            cells = point_cells(rule.model, exposed.model, exposed.settings, name)
            before = exposures.setdefault(name, {}).setdefault(rule.model.server, [])
            if cells not in before:
                before.append(cells)
            columns.setdefault(rule.model.server, {}).update(dict.fromkeys(cells))
    extended = [
        (*row, *_server_cells(exposures.get(name, {}), columns, time))
        for name, row in rows
        for time in range(max(map(len, exposures.get(name, {}).values()), default=1))
    ]
    titles = [f"{server} {title}" for server, own in columns.items() for title in own]
    return SignalList((*heads, *titles), tuple(extended))


def point_cells(
    exposure: Exposure, model: Exposed, written: Mapping[str, object], tag: str
) -> dict[str, str]:
    """Return a point's cells by title: its address in the protocol's terms, and its other written keys."""
    cells, dialect = exposure.signal(model) or {"address": model.place(tag)}, exposure.table_dialect
    shown = {*dialect.implied_keys, *(dialect.key_of(title.replace(" ", "_")) for title in cells)}
    others = [key for key in written if key not in shown and written[key] is not None]
    return cells | {key.replace("_", " "): str(cell_of(key, written[key])) for key in others}


def tag_cells_of(device: DeviceSpec, tag: TagSpec, point: Point) -> Iterator[Cell]:
    """Yield the cells of `HEADINGS`."""
    write = tag.model.write
    yield from (point.name, point.description, point.type.value, point.unit, point.low, point.high)
    yield ", ".join(f"{number} {text}" for number, text in (*point.labels, *point.flags))
    if write is None:
        yield ""
    else:
        limits = [exact(end) if end is not None else "" for end in (write.min, write.max)]
        yield " to ".join(limits).strip() if any(limits) else "yes"
    if is_read(tag.model):
        yield from (device.driver, device.link, device.model.station(), tag.model.address())
    else:
        yield from ("calculated", "", "", "")


def _server_cells(
    servers: dict[str, list[dict[str, str]]], columns: dict[str, dict[str, None]], time: int
) -> Iterator[Cell]:
    for server, column_names in columns.items():
        times = servers.get(server, [])
        cells = times[time] if time < len(times) else {}
        yield from (cells.get(column_name, "") for column_name in column_names)
