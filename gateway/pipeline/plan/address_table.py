"""The address table of one server, for the engineer who configures its clients."""

from __future__ import annotations

import msgspec

from gateway.config.resolve.served_tables import source_tag
from gateway.config.site import ExposedPoint, Site
from gateway.core.formatting import exact
from gateway.core.values.scale import Scale
from gateway.pipeline.plan.tables.signal_list import point_cells


class AddressTable(msgspec.Struct, frozen=True, kw_only=True):
    """A row for each served point, in configuration order. The protocol's own columns come first."""

    columns: tuple[str, ...]
    rows: list[tuple[str, ...]]
    total: int  # the number of matching rows on all pages


def address_table(site: Site, server: str, *, find: str = "", is_file: bool = False) -> AddressTable:
    """Return the rows of a server that contain all words of `find`. Columns without any text are left out.

    In a file, a point has the columns of a signal list, so that it can be imported again.
    """
    records = []
    protocol_columns: dict[str, str] = {}
    tag_columns: dict[str, str] = {}
    for rule in site.exposed_on(server):
        station = rule.model.server.removeprefix(server).strip()
        for exposed in rule.points:
            tag_columns = _tag_cells(site, exposed)
            cells = rule.model.signal(exposed.model) or {"address": exposed.model.place(tag_columns["tag"])}
            if is_file:
                cells = point_cells(rule.model, exposed.model, exposed.settings, tag_columns["tag"])
                cells = {f"{rule.model.server} {title}": cell for title, cell in cells.items()}
                tag_columns |= {"expression": "", "scale": ""}
            protocol_columns |= cells
            records.append({"station": station, **cells, **tag_columns})
    names = dict.fromkeys(("station", *protocol_columns, *tag_columns))
    columns = tuple([name for name in names if any(record.get(name) for record in records)])
    rows = [tuple([record.get(name, "") for name in columns]) for record in records]
    if words := find.casefold().split():
        rows = [row for row in rows if all(map(" ".join(row).casefold().__contains__, words))]
    return AddressTable(columns=columns, rows=rows, total=len(rows))


def _tag_cells(site: Site, exposed: ExposedPoint) -> dict[str, str]:
    device, _, tag = source_tag(site, exposed).partition("/")
    model, source = exposed.model, site.devices[device].tags[tag].point
    return {
        "tag": source.name,
        "tag unit": source.unit,
        "expression": model.expr or "",
        "scale": _scale(exposed),
        "access": "write" if model.command_only else "read, write" if model.write else "read",
        "description": source.description,
    }


def _scale(exposed: ExposedPoint) -> str:
    """Return how a client converts the number on the wire, or "" if it needs no conversion."""
    wire = exposed.model.wire_form(exposed.declared.type)
    if wire is None:
        return ""
    if isinstance(curve := wire.curve, Scale):
        factor, offset = curve.numerator / curve.denominator, curve.shift / curve.denominator
    elif curve is not None:
        return str(curve)
    else:
        factor, offset = wire.scale, wire.offset
    if (factor, offset) == (1, 0):
        return ""
    return f"raw * {exact(factor)}" + (
        f" {'-' if offset < 0 else '+'} {exact(abs(offset))}" if offset else ""
    )
