"""`/consumption/entries`: lists, adds and withdraws the entries of meters."""

from __future__ import annotations

import asyncio
import math
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import datetime, time
from functools import partial
from typing import Final

import msgspec

from gateway.api.management.parts import audit_log
from gateway.api.request import ApiError, Caller, Listener, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.clock import NS_PER_S
from gateway.core.consumption import Doubt
from gateway.core.errors import ConfigError
from gateway.core.meter_entries import VERSION, DatedEntry, MeterEntry, flat_meters
from gateway.core.role import Role
from gateway.features.consumption.building import Building, BuildingSource
from gateway.features.consumption.entry_checks import KnownReadings, misfits
from gateway.features.consumption.meters import Meter, matching_meters
from gateway.features.consumption.model import (
    EntryList,
    EntryMeter,
    ListedEntry,
    NearbyReadings,
    NewEntry,
    ReadingsFile,
    ReadingsQuery,
)
from gateway.features.consumption.periods import DAY_NS, day_bounds, local_time, parse_day
from gateway.features.consumption.readings_file import read_readings
from gateway.features.consumption.texts import entry_text
from gateway.pipeline.status.entry_book import EntryBook, entry_id
from gateway.pipeline.translate.units import standard_unit

# Limit (Status API): Entries of all meters.
# Beyond: 409.
ENTRIES_MAX: Final = 20_000
_TIME: Final = re.compile(r"([01][0-9]|2[0-3]):[0-5][0-9]")
_READING_MAX: Final = 1e18
_FIELDS: Final = {  # of each kind: the required ones, and the optional ones
    "tenant": ({"tenant"}, {"flat"}),
    "replaced": ({"old_reading", "reading"}, {"number", "unit"}),
    "same": (set(), set()),
    "reading": ({"reading"}, {"time", "unit"}),
    "leave-out": (set[str](), {"last_day"}),
}
_STEPS: Final = frozenset({Doubt.JUMP, Doubt.REDEFINED, Doubt.TOO_FAST})


class _EntryResource:
    """The handlers."""

    def __init__(self, source: BuildingSource) -> None:
        self._source: Final = source

    async def show(self, _request: Request) -> Response:
        building = await self._source.load()
        named = [(name, item.entry) for name, of_tag in building.entries.items() for item in of_tag]
        meters = []
        for meter in building.meters:
            name, point = meter.point.name, meter.point
            tenant = next(stay.tenant for stay in building.tenancies[name] if building.now_ns < stay.end_ns)
            meters.append(
                EntryMeter(
                    name, tenant, meter.kind.unit, meter.is_detail, meter.flat.name, point.unit, meter.ratio
                )
            )
        entries = await asyncio.to_thread(_listed, building, named)
        entries.sort(key=lambda entry: (entry.day, entry.tag))
        return json_response(EntryList(entries, meters))

    async def readings(self, request: Request) -> Response:
        query, building = request.fields(ReadingsQuery), await self._source.load()
        meter, zone, day = (
            _one(matching_meters("tag", [query.tag], building.meters)),
            building.zone,
            query.day,
        )
        range_ns = building.now_ns - 400 * DAY_NS, building.now_ns
        if day:
            noon_ns = int(datetime.combine(parse_day("day", day), time(12), zone).timestamp()) * NS_PER_S
            range_ns = noon_ns - DAY_NS, noon_ns + DAY_NS
        name, bounds_ns = meter.point.name, day_bounds(*range_ns, zone)
        periods = (await self._source.read(building, [meter], bounds_ns))[name]
        steps_ns = [] if isinstance(periods, str) else [p.start_ns for p in periods if _STEPS & {*p.doubts}]
        if not (day or steps_ns):
            return json_response(NearbyReadings("", []))
        day_ns, convert = bounds_ns[1] if day else steps_ns[-1], meter.converter()
        dated = [item for item in building.entries.get(name, ()) if item.kind != "replaced"]
        near = KnownReadings(meter, periods, dated).around(day_ns)
        readings = [(local_time(time_ns, zone), convert(value)) for time_ns, value in near]
        return json_response(NearbyReadings(local_time(day_ns, zone)[:10], readings))

    async def add(self, request: Request) -> Response:
        sent = request.fields(NewEntry) if request.listener is Listener.SOCKET else request.json(NewEntry)
        building = await self._source.load()
        _check(sent, local_time(building.now_ns, building.zone))
        meters, by = _selected(sent, building), request.caller.name
        if sent.reading is not None:
            new = await self._source.with_entries(partial(_dated, sent, _one(meters), by))
            if not sent.confirm and (problems := await misfits(self._source, building, [new])):
                raise ApiError(409, f"{problems[0][1]}. If it is right, confirm it", field="confirm")
        # A move of all meters of a flat is one entry. It replaces those of the same day for single meters.
        others = Counter(m.flat for m in building.meters if m.removed_ns is None)
        others.subtract(m.flat for m in meters if m.removed_ns is None)
        moved = [m for m in meters if sent.kind == "tenant" and not others[m.flat]]
        names = {m.point.name: m for m in meters if sent.kind != "tenant" or others[m.flat]}
        names |= {flat_meters(meter.flat.identity): meter for meter in moved}
        entries = await self._source.with_entries(
            lambda book: [(name, _entry(sent, meter, by, book, name)) for name, meter in names.items()]
        )
        earlier = (item for meter in moved for item in building.entries.get(meter.point.name, ()))
        replaced = [item.id for item in earlier if (item.kind, item.entry.day) == ("tenant", sent.day)]
        listed = await self._audited(request.caller, "add", _listed(building, entries))
        return await self._store(
            listed, dict.fromkeys(replaced) | {entry_id(entry): entry for _, entry in entries}
        )

    async def add_file(self, request: Request) -> Response:
        sent = (
            request.fields(ReadingsFile)
            if request.listener is Listener.SOCKET
            else request.json(ReadingsFile)
        )
        building = await self._source.load()
        try:
            rows = await asyncio.to_thread(read_readings, sent.content)
        except ConfigError as error:
            raise ApiError(400, str(error)) from None
        new = await self._source.with_entries(partial(_imported, rows, building, request.caller.name))
        if not sent.confirm and (problems := await misfits(self._source, building, new)):
            texts = [f"Row {rows[position][0]}: {problem}." for position, problem in problems if problem]
            summary = f"Rows that do not fit: {len(problems)}. If they are right, confirm them"
            raise ApiError(409, "\n".join([*texts, summary]), field="confirm")
        audit = await audit_log(self._source.ports)
        await audit.change(request.caller, "import meter readings", f"{len(new)} readings")
        named = [(meter.point.name, item.entry) for meter, item in new]
        listed = await asyncio.to_thread(_listed, building, named)
        return await self._store(listed, {item.id: item.entry for _, item in new})

    async def withdraw(self, request: Request) -> Response:
        key, building = request.variables["id"], await self._source.load()
        named = [(name, e.entry) for name, of_tag in building.entries.items() for e in of_tag if e.id == key]
        if not named:
            raise ApiError(404, f"there is no entry {key:.100}")
        return await self._store(
            await self._audited(request.caller, "withdraw", _listed(building, named)), {key: None}
        )

    async def _audited(self, caller: Caller, verb: str, listed: list[ListedEntry]) -> list[ListedEntry]:
        audit = await audit_log(self._source.ports)
        for item in listed:
            await audit.change(caller, f"{verb} meter entry", f"{item.tag}: {item.text}")
        return listed

    async def _store(self, listed: list[ListedEntry], changes: Mapping[str, MeterEntry | None]) -> Response:
        def change(book: EntryBook) -> None:
            before, after = (sum(map(bool, {**book.stored(), **more}.values())) for more in ({}, changes))
            if after > max(before, ENTRIES_MAX):
                raise ApiError(409, f"the limit of {ENTRIES_MAX} entries is reached: withdraw old ones first")
            book.change(changes)

        await self._source.with_entries(change)
        return json_response(EntryList(listed))


def _listed(building: Building, named: Sequence[tuple[str, MeterEntry]]) -> list[ListedEntry]:
    flats = {flat_meters(meter.flat.identity): meter.flat.name for meter in building.meters}
    listed = []
    for name, entry in named:
        flat = flats.get(name, name.removesuffix(flat_meters(""))) if name.endswith(flat_meters("")) else ""
        tag, text = flat_meters(flat) if flat else name, entry_text(entry)
        listed.append(
            ListedEntry(
                id=entry_id(entry), tag=tag, kind=entry.kind, day=entry.day, text=text, by=entry.by, flat=flat
            )
        )
    return listed


def _selected(sent: NewEntry, building: Building) -> list[Meter]:
    if sent.flat is None:
        if meters := matching_meters("tag", sent.tag, building.meters):
            return meters
        raise ApiError(400, "tag: found 0 meters, expected at least one", field="tag")
    if sent.tag:
        raise ApiError(400, "tag: expected none together with a flat", field="tag")
    if meters := [meter for meter in building.meters if meter.flat.name == sent.flat]:
        return meters
    raise ApiError(404, f"flat: found {sent.flat!r:.100}, expected the name of a flat", field="flat")


def _one(meters: Sequence[Meter]) -> Meter:
    if len(meters) != 1:
        raise ApiError(400, f"tag: found {len(meters)} meters, expected one for a reading", field="tag")
    return meters[0]


def _entry(sent: NewEntry, meter: Meter, by: str, book: EntryBook, name: str) -> MeterEntry:
    """Return the stored form of an entry for the name of a meter, or for `flat_meters`."""
    fields = {key: value for key, value in msgspec.structs.asdict(sent).items() if value is not None}
    fields = {key: fields[key] for key in fields.keys() - {"tag", "flat", "confirm", "unit"}}
    fields |= {key: fields[key].strip() for key in ("tenant", "number") if key in fields}
    unit = "" if sent.reading is None else standard_unit(sent.unit or "") or sent.unit or meter.kind.unit
    identity = book.identity_of(name) if name == meter.point.name else name
    entry = MeterEntry(meter=identity, unit=unit, by=by, version=VERSION, **fields)
    # Midnight has two spellings, and a correction must replace the stored one.
    twin = msgspec.structs.replace(entry, time={"": "00:00", "00:00": ""}.get(entry.time, entry.time))
    return twin if book.stored().get(entry_id(twin)) else entry


def _dated(sent: NewEntry, meter: Meter, by: str, book: EntryBook) -> tuple[Meter, DatedEntry]:
    entry = _entry(sent, meter, by, book, meter.point.name)
    for dated in book.dated(entry_id(entry), entry, meter.point.unit):
        return meter, dated
    raise ApiError(400, f"unit: found {sent.unit!r:.100}, expected {meter.kind.unit or 'none'}", field="unit")


def _imported(
    rows: Sequence[tuple[int, NewEntry]], building: Building, by: str, book: EntryBook
) -> list[tuple[Meter, DatedEntry]]:
    """Return the entry of each row of a file."""
    meters, now = (
        {meter.point.name: meter for meter in building.meters},
        local_time(building.now_ns, building.zone),
    )
    new, seen = [], dict[str, float | None]()
    for number, sent in rows:
        try:
            _check(sent, now)
            if (meter := meters.get(sent.tag[0])) is None:
                raise ApiError(
                    400, f"meter: found {sent.tag[0]!r:.100}, expected a name such as flat-1/water"
                )
            if sent.unit is None and (standard_unit(meter.point.unit) or meter.point.unit) != meter.kind.unit:
                raise ApiError(400, f"unit: found nothing, expected {meter.point.unit} or {meter.kind.unit}")
            new.append(_dated(sent, meter, by, book))
            if seen.setdefault(new[-1][1].id, sent.reading) != sent.reading:
                raise ApiError(400, "found a second reading of that meter and time, expected one")
        except ApiError as error:
            raise ApiError(400, f"row {number}: {error}") from None
    if not new:
        raise ApiError(400, "found no reading in the file, expected at least one")
    return new


def _check(sent: NewEntry, now: str) -> None:
    """Raise `ApiError` unless an entry has the fields of its kind. `now` is the local time."""

    def reject(field: str, expected: str) -> ApiError:
        value = getattr(sent, field)
        found = "nothing" if value is None else f"{value!r:.100}"
        return ApiError(400, f"{field}: found {found}, expected {expected}", field=field)

    required, optional = _FIELDS[sent.kind]
    for field in ("tenant", "number", "old_reading", "reading", "time", "last_day", "flat", "unit"):
        value = getattr(sent, field)
        if value is None and field in required:
            raise reject(field, f"a value for an entry of the kind {sent.kind}")
        if value is not None and field not in required | optional:
            raise reject(field, f"none for an entry of the kind {sent.kind}")
        if isinstance(value, str) and re.search(r"[\x00-\x1f\x7f-\x9f]", value):
            raise reject(field, "one line of text")
        if isinstance(value, float) and not (math.isfinite(value) and abs(value) < _READING_MAX):
            raise reject(field, "a meter's reading")
    if sent.time is not None and not _TIME.fullmatch(sent.time):
        raise reject("time", "a time of day such as 09:30")
    day = parse_day("day", sent.day)
    if sent.kind != "tenant" and datetime.fromisoformat(f"{day}T{sent.time or '00:00'}").isoformat() > now:
        raise reject("time" if sent.day == now[:10] else "day", f"{now[:10]} {now[11:16]} or earlier")
    if sent.last_day is not None and not day <= parse_day("last_day", sent.last_day) <= parse_day(
        "day", now[:10]
    ):
        raise reject("last_day", f"{sent.day} to {now[:10]}")


def entry_routes(source: BuildingSource) -> tuple[Route, ...]:
    """Return the routes of the entries."""
    resource = _EntryResource(source)
    change = partial(Route, role=Role.ENGINEER, served=Listener.API | Listener.SOCKET, gives=EntryList)
    return (
        Route(
            method="GET",
            path="/consumption/entries",
            role=Role.VIEWER,
            handle=resource.show,
            summary="List the entries of all meters: tenants, replacements and readings taken by hand.",
            served=Listener.API | Listener.SOCKET,
            gives=EntryList,
        ),
        change(
            method="POST",
            path="/consumption/entries",
            handle=resource.add,
            summary="Add an entry to meters. It replaces one of the same kind, day and time.",
            body=NewEntry,
        ),
        change(
            method="POST",
            path="/consumption/entries/import",
            handle=resource.add_file,
            summary="Add all readings of a table, or none.",
            body=ReadingsFile,
        ),
        Route(
            method="GET",
            path="/consumption/readings",
            role=Role.VIEWER,
            handle=resource.readings,
            summary="Get the readings of a meter around a day, to compare them with a new entry.",
            query=ReadingsQuery,
            gives=NearbyReadings,
        ),
        change(
            method="DELETE",
            path="/consumption/entries/{id}",
            handle=resource.withdraw,
            summary="Withdraw an entry of a meter.",
        ),
    )
