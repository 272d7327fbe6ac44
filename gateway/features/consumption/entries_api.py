"""`/consumption/entries`: lists, adds and withdraws the entries of meters."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from functools import partial
from typing import Final, TypeVar

import msgspec

from gateway.api.management.parts import management
from gateway.api.ports import Ports
from gateway.api.request import ApiError, Caller, Listener, Request, Response, json_response
from gateway.api.route import Route
from gateway.config.keys.zones import load_zone
from gateway.core.errors import StorageError
from gateway.core.meter_entries import MeterEntry
from gateway.core.role import Role
from gateway.features.consumption.meters import Meter, matching_meters, site_meter_list
from gateway.features.consumption.model import EntryList, EntryMeter, ListedEntry, NewEntry
from gateway.features.consumption.periods import local_time, parse_day
from gateway.features.consumption.tenants import shared_devices, tenancies
from gateway.features.consumption.texts import entry_text
from gateway.pipeline.status.entry_book import EntryBook, entry_id
from gateway.pipeline.status.history import HistoryService

T = TypeVar("T")

# Limit (Status API): Entries of all meters.
# Beyond: 409.
ENTRIES_MAX: Final = 20_000
_TIME: Final = re.compile(r"([01][0-9]|2[0-3]):[0-5][0-9]")
_READING_MAX: Final = 1e18
_FIELDS: Final = {  # of each kind: the required ones, and the optional ones
    "tenant": ({"tenant"}, set()),
    "replaced": ({"old_reading", "reading"}, {"number"}),
    "same": (set(), set()),
    "reading": ({"reading"}, {"time"}),
    "leave-out": (set[str](), {"last_day"}),
}


async def with_entries(history: HistoryService, work: Callable[[EntryBook], T]) -> T:
    """Like `HistoryService.with_entries`, but raises `ApiError`."""
    try:
        return await history.with_entries(work)
    except StorageError as error:
        raise ApiError(503, str(error)) from error


class _EntryResource:
    """The handlers."""

    def __init__(self, ports: Ports) -> None:
        self._ports: Final = ports
        self._history: Final = ports.host(HistoryService)

    async def show(self, _request: Request) -> Response:
        by_tag, now_ns = await with_entries(self._history, EntryBook.by_tag), self._history.wall_ns()
        entries = [_listed(name, item.entry) for name, of_tag in by_tag.items() for item in of_tag]
        meters, shared = [], shared_devices(by_tag)
        for meter in site_meter_list(self._ports, self._history.removed_meters):
            own, shared_ns = by_tag.get(meter.point.name, ()), shared.get(meter.point.device, ())
            [now] = tenancies(meter, own, now_ns, now_ns + 1, shared_ns=shared_ns)
            meters.append(EntryMeter(meter.point.name, now.tenant, meter.kind.unit, meter.is_detail))
        return json_response(EntryList(sorted(entries, key=lambda entry: (entry.day, entry.tag)), meters))

    async def add(self, request: Request) -> Response:
        sent = request.fields(NewEntry) if request.listener is Listener.SOCKET else request.json(NewEntry)
        _check(sent, local_time(self._history.wall_ns(), load_zone(self._ports.site().time_zone)))
        meters = matching_meters("tag", sent.tag, site_meter_list(self._ports, self._history.removed_meters))
        if not meters or (len(meters) > 1 and sent.reading is not None):
            expected = "at least one" if sent.reading is None else "one, because the entry has a reading"
            raise ApiError(400, f"tag: found {len(meters)} meters, expected {expected}", field="tag")
        entries = await with_entries(self._history, partial(_new_entries, sent, meters, request.caller.name))
        return await self._change(request.caller, "add", entries)

    async def withdraw(self, request: Request) -> Response:
        key, by_tag = request.variables["id"], await with_entries(self._history, EntryBook.by_tag)
        entries = {name: item.entry for name, of_tag in by_tag.items() for item in of_tag if item.id == key}
        if not entries:
            raise ApiError(404, f"there is no entry {key:.100}")
        return await self._change(request.caller, "withdraw", entries)

    async def _change(self, caller: Caller, verb: str, entries: Mapping[str, MeterEntry]) -> Response:
        """Audit and store an addition or withdrawal. `entries` is by the name of the tag."""
        listed = [_listed(name, entry) for name, entry in entries.items()]
        for item in listed:
            await management(self._ports).audit.change(
                caller, f"{verb} meter entry", f"{item.tag}: {item.text}"
            )
        changes = {entry_id(entry): entry if verb == "add" else None for entry in entries.values()}
        await with_entries(self._history, lambda book: book.change(changes))
        return json_response(EntryList(listed))


def _listed(name: str, entry: MeterEntry) -> ListedEntry:
    return ListedEntry(
        id=entry_id(entry), tag=name, kind=entry.kind, day=entry.day, text=entry_text(entry), by=entry.by
    )


def _new_entries(sent: NewEntry, meters: Sequence[Meter], by: str, book: EntryBook) -> dict[str, MeterEntry]:
    fields = {
        name: value
        for name, value in msgspec.structs.asdict(sent).items()
        if name != "tag" and value is not None
    }
    fields |= {name: fields[name].strip() for name in ("tenant", "number") if name in fields}
    entries = {
        meter.point.name: MeterEntry(
            meter=book.identity_of(meter.point.name),
            unit="" if sent.reading is None else meter.kind.unit,
            by=by,
            **fields,
        )
        for meter in meters
    }
    if (
        len({key for key, entry in book.stored().items() if entry} | set(map(entry_id, entries.values())))
        > ENTRIES_MAX
    ):
        raise ApiError(409, f"the limit of {ENTRIES_MAX} entries is reached: withdraw old ones first")
    return entries


def _check(sent: NewEntry, now: str) -> None:
    """Raise `ApiError` unless an entry has the fields of its kind. `now` is the local time."""

    def reject(field: str, expected: str) -> ApiError:
        value = getattr(sent, field)
        found = "nothing" if value is None else f"{value!r:.100}"
        return ApiError(400, f"{field}: found {found}, expected {expected}", field=field)

    required, optional = _FIELDS[sent.kind]
    for field in ("tenant", "number", "old_reading", "reading", "time", "last_day"):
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


def entry_routes(ports: Ports) -> tuple[Route, ...]:
    """Return the routes of the entries."""
    resource = _EntryResource(ports)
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
            method="DELETE",
            path="/consumption/entries/{id}",
            handle=resource.withdraw,
            summary="Withdraw an entry of a meter.",
        ),
    )
