"""The signal list of a configuration: for who configures the far end, and for the point-to-point test."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from types import MappingProxyType

import msgspec

from gateway.config.calculated import CalculatedTag, TallyTag
from gateway.config.site import Site, TagSpec
from gateway.core.point import INNER, Point
from gateway.pipeline.plan.planners import Planners
from gateway.pipeline.plan.spreadsheet import Cell

HEADS = (
    "tag", "description", "type", "unit", "low", "high", "texts", "write", "protocol", "link", "station",
    "address",
)  # fmt: skip


class SignalList(msgspec.Struct, frozen=True):
    """A row for each tag, in the order of the configuration; behind `HEADS` what each server says of it."""

    heads: tuple[str, ...]
    rows: tuple[tuple[Cell, ...], ...]


def signal_list(site: Site, points: Mapping[str, Point] = MappingProxyType({})) -> SignalList:
    """Every tag that a device has or that is calculated. One that a server shows twice has a row for each.

    `points`: as drivers have them, by name, with units and texts of databases.
    """
    shown: dict[str, dict[str, list[dict[str, str]]]] = {}  # tag → server → what it says, of each time
    columns: dict[str, dict[str, None]] = {}  # server → its words, in their order
    for rule in site.expose:
        server = rule.model.server
        for one in rule.points:
            name = source_of(site, one.point).name
            said = rule.model.signal(one.model) or {"address": one.model.place(name)}
            before = shown.setdefault(name, {}).setdefault(server, [])
            if said not in before:
                before.append(said)
            columns.setdefault(server, {}).update(dict.fromkeys(said))
    heads = [f"{server} {word}" for server, words in columns.items() for word in words]
    of_features = Planners(site).columns()
    heads += of_features
    rows: list[tuple[Cell, ...]] = []
    for device in site.devices.values():
        if device.name.startswith(INNER):
            continue
        station = device.model.station()
        for tag in device.tags.values():
            address = tag.model.address()
            source = (device.driver, device.link, station, address) if address else ("calculated", "", "", "")
            own = (*_of_tag(tag, points.get(tag.point.name, tag.point)), *source)
            servers = shown.get(tag.point.name, {})
            times = max(map(len, servers.values()), default=1)
            last = [texts.get(tag.point.name, "") for texts in of_features.values()]
            rows.extend((*own, *_of_servers(servers, columns, time), *last) for time in range(times))
    return SignalList((*HEADS, *heads), tuple(rows))


def source_of(site: Site, point: Point) -> Point:
    """The tag that a server's point is made of."""
    while point.device.startswith(INNER):
        model = site.devices[point.device].tags[point.tag].model
        assert isinstance(model, CalculatedTag | TallyTag)
        device, _, tag = model.source.partition("/")  # the tag of a calculated one has slashes of its own
        point = site.devices[device].tags[tag].point
    return point


def _of_tag(tag: TagSpec, point: Point) -> Iterator[Cell]:
    write = tag.model.write
    yield from (point.name, point.description, point.type.value, point.unit, point.low, point.high)
    yield ", ".join(f"{number} {text}" for number, text in (*point.labels, *point.flags))
    if write is None:
        yield ""
    else:
        limits = [f"{end:g}" if end is not None else "" for end in (write.min, write.max)]
        yield " to ".join(limits).strip() if any(limits) else "yes"


def _of_servers(
    servers: dict[str, list[dict[str, str]]], columns: dict[str, dict[str, None]], time: int
) -> Iterator[Cell]:
    for server, words in columns.items():
        times = servers.get(server, [])
        said = times[time] if time < len(times) else {}
        yield from (said.get(word, "") for word in words)
