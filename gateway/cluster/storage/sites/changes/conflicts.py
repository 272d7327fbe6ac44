"""Conflicts: keys that several sites changed concurrently, which are listed until an operator
resolves them.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from typing import ClassVar, Final

import msgspec

from gateway.cluster.storage.api.conflicts import Choice, Conflict, Decision, FieldConflict, StuckChange
from gateway.cluster.storage.sites.changes import versions
from gateway.cluster.storage.sites.changes.fields import LostField
from gateway.cluster.storage.sites.changes.recorder import ChangeRecorder, Pending
from gateway.cluster.storage.sites.changes.records import digest_of, site_of
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.changes.table import Entry
from gateway.cluster.storage.sites.ports import AgentResponse, SiteLines, SiteRequest, SiteUnreachableError
from gateway.core.conflict_resolution import ELEMENT
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError
from gateway.core.replica import Change

TEXT_MAX: Final = 1000  # maximum number of characters of a value that are shown
RESOLVE_TIMEOUT_S: Final = 20.0  # timeout for the site whose value wins


class Preferred(msgspec.Struct, frozen=True, array_like=True):
    """The response to `PreferYours`: the decision is recorded at both sites."""


class PreferYours(SiteRequest, frozen=True, array_like=True):
    """A request that resolves a conflict in favour of the receiving site's value."""

    answer: ClassVar = Preferred
    key: bytes


class Conflicts:
    """Lists the conflicts and records the operators' decisions."""

    def __init__(
        self,
        record_keeper: ChangeRecorder,
        lines: SiteLines,
        *,
        bring: Callable[[str, bytes], Awaitable[None]],
        stream: ChangeStream,
    ) -> None:
        """Create the handler.

        `bring` sends a key, and the keys that belong with it, to another site immediately. `stream` provides
        the stuck keys and the fields in which a change has lost.
        """
        self._stream: Final = stream
        self._keeper: Final = record_keeper
        self._lines: Final = lines
        self._send_now: Final = bring

    def __len__(self) -> int:
        return len(self._keeper.table.conflicts)

    def list_all(self) -> list[Conflict]:
        """Return all conflicts, sorted by key."""
        table = self._keeper.table
        entries = [(key, table.get(key)) for key in sorted(table.conflicts)]
        views = {key: _view(key, entry) for key, entry in entries if entry is not None}
        for stuck in self._stream.stuck():
            view = views.get(stuck.key) or Conflict(_text(stuck.key), self._lines.local_site, ())
            change = StuckChange(
                stuck.site or self._lines.local_site, stuck.since_ms, stuck.reason, stuck.is_incoming
            )
            views[stuck.key] = msgspec.structs.replace(view, stuck=(*view.stuck, change))
        for lost in self._stream.lost_fields():
            view = views.get(lost.key) or Conflict(_text(lost.key), site_of(lost.winner.site), ())
            views[lost.key] = msgspec.structs.replace(view, fields=(*view.fields, _field_view(lost)))
        return [views[key] for key in sorted(views)]

    async def decide(self, key: bytes, site: str) -> None:
        """Resolve a conflict in favour of a site's value. Raises `GatewayError`."""
        entry = self._keeper.table.get(key)
        if entry is None or not entry.record.version.is_in_conflict:
            if any(lost.key == key for lost in self._stream.lost_fields()):
                await self._stream.choose_fields(key, site)
                return
            if stuck := next((stuck for stuck in self._stream.stuck() if stuck.key == key), None):
                raise GatewayError(f"{stuck.text}. There is nothing to resolve: it is retried automatically")
            raise GatewayError(f"{_text(key)}: this key has no conflict")
        sites = sorted({site_of(change.site) for change in entry.record.version.changes})
        if site not in sites:
            raise GatewayError(f"found the site {site}, expected one that changed it: {', '.join(sites)}")
        self._check_keep(key, entry, site)
        if site == site_of(entry.record.version.shown):
            await self._resolve_locally(key)
        elif site == self._lines.local_site:
            raise GatewayError(
                f"{_text(key)}: {site} now has another site's value: specify that site instead"
            )
        else:
            await self._resolve_remotely(key, site)

    def _check_keep(self, key: bytes, entry: Entry, site: str) -> None:
        """Raise `GatewayError` if the value of `site` would replace one that `keep` still protects."""
        rule = self._keeper.rule(key)
        losers = [
            change
            for change in entry.record.version.changes
            if site_of(change.site) != site and not change.is_removed
        ]
        if rule is None or not rule.keep_ms or not losers:
            return
        until_ms = losers[-1].number + rule.keep_ms
        if until_ms > self._keeper.next_position():
            until = datetime.fromtimestamp(until_ms // 1000 + 1, UTC).isoformat(" ", "seconds")
            raise GatewayError(
                f"{_text(key)}: the value at {site_of(losers[-1].site)} cannot be replaced: the rule "
                f"{rule.match} keeps it until {until}. Nothing was changed: resolve the key after that time"
            )

    async def _resolve_remotely(self, key: bytes, site: str) -> None:
        """Forward the decision to the winning site.

        Only the site that has the complete value can record it.
        """
        problem = f"{_text(key)}: {site} does not respond, and only that site has its value"
        if not self._lines.is_reachable(site):
            raise GatewayError(f"{problem}. Nothing was changed: retry when it is back")
        try:
            await self._send_now(site, key)  # without the losing change, that site has nothing to resolve
            await self._lines.request(site, PreferYours(key), within_s=RESOLVE_TIMEOUT_S)
        except SiteUnreachableError as error:
            outcome = (
                "It may have recorded the decision" if error.may_have_happened else "Nothing was changed"
            )
            raise GatewayError(f"{problem}. {outcome}: see `gateway cluster conflicts`") from error

    async def handle_prefer_yours(self, site: str, decide: PreferYours) -> Preferred:
        """Handle a `PreferYours` request: an operator at another site chose this site's value.

        The result is sent to that site before the response, so that it cannot make a competing decision on a
        related key.
        """
        await self._resolve_locally(decide.key)
        await self._send_now(site, decide.key)
        return Preferred()

    async def _resolve_locally(self, key: bytes) -> None:
        """Record the local value as the winner, for this key and for all related keys that are also in
        conflict.
        """
        record_keeper = self._keeper
        await record_keeper.catch_up()
        async with record_keeper.lock:
            entry = record_keeper.table.get(key)
            if entry is None or not entry.record.version.is_in_conflict:
                return  # already resolved
            together = record_keeper.table.grouped_keys(
                key, entry, lambda _, other: other.record.version.is_in_conflict
            )
            for name, other in together.items():
                self._check_keep(name, other, self._lines.local_site)
            sets = (record_keeper.next_position(),) if len(together) > 1 else ()
            decided = {
                related_key: self._build_resolution(other, sets) for related_key, other in together.items()
            }
            pending = [
                Pending(related_key, other.record, other.content, 0, is_new=False)
                for related_key, other in decided.items()
            ]
            await record_keeper.commit(pending)
            for related_key, other in decided.items():
                record_keeper.table.put(related_key, other)

    def _build_resolution(self, entry: Entry, sets: tuple[int, ...]) -> Entry:
        position, content = self._keeper.reserve_position(), entry.content
        version = versions.decide(entry.record.version, content, origin=self._keeper.origin, now_ms=position)
        record = msgspec.structs.replace(
            entry.record,
            place=position,
            version=version,
            digest=digest_of(content),
            source="",
            sets=sets,
            beside={},
        )
        return msgspec.structs.replace(entry, record=record)


async def handle_request(conflicts: Conflicts, method: str, body: bytes) -> AgentResponse:
    """Handle the requests of `gateway cluster conflicts` and `gateway cluster resolve`."""
    if method == "GET":
        return AgentResponse(msgspec.json.encode(conflicts.list_all()))
    try:
        decision = msgspec.json.decode(body, type=Decision)
        await conflicts.decide(decision.key.encode(), decision.site)
    except (GatewayError, *DECODE_ERRORS) as error:
        return AgentResponse(code=409, fault=str(error))
    return AgentResponse()


def _view(key: bytes, entry: Entry) -> Conflict:
    record, choices = entry.record, []
    for change in record.version.changes:
        value = entry.content.value if change.site == record.version.shown else record.beside.get(change.site)
        text = None if value is None else value.decode(errors="backslashreplace")[:TEXT_MAX]
        choices.append(Choice(site_of(change.site), change.number, text, change.is_removed))
    return Conflict(_text(key), site_of(record.version.shown), tuple(choices))


def _field_view(lost: LostField) -> FieldConflict:
    field = lost.field.partition(f"/{ELEMENT}")[0]  # an element of a set is listed under its list
    return FieldConflict(field, _field_choice(lost.winner), tuple(map(_field_choice, lost.losers)))


def _field_choice(change: Change) -> Choice:
    value = change.value if isinstance(change.value, bytes) else msgspec.json.encode(change.value)
    text = None if change.is_removed else _text(value)[:TEXT_MAX]
    return Choice(site_of(change.site), change.number, text, change.is_removed)


def _text(key: bytes) -> str:
    return key.decode(errors="backslashreplace")
