"""Conflicts: keys that several sites changed concurrently, which are listed until an operator
resolves them.
"""

from __future__ import annotations

import shlex
from collections.abc import Awaitable, Callable, Mapping
from datetime import UTC, datetime
from typing import ClassVar, Final

import msgspec

from gateway.cluster.storage import conflicting_values
from gateway.cluster.storage.api.conflicts import Choice, Conflict, Decision, FieldConflict, StuckChange
from gateway.cluster.storage.sites.changes.chunks import locked_until_ms
from gateway.cluster.storage.sites.changes.fields import LostField
from gateway.cluster.storage.sites.changes.recorder import ChangeRecorder, Pending
from gateway.cluster.storage.sites.changes.records import Content, Record, digest_of, name_choices, site_of
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.changes.table import ChangeEntry
from gateway.cluster.storage.sites.changes.transactions import pack_batches
from gateway.cluster.storage.sites.changes.versioning import versions
from gateway.cluster.storage.sites.ports import AgentResponse, SiteLines, SiteRequest, SiteUnreachableError
from gateway.core.crdt.conflict_resolution import ELEMENT
from gateway.core.crdt.replica import Change
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

TEXT_MAX: Final = 1000  # maximum number of characters of a value that are shown
RESOLVE_TIMEOUT_S: Final = 20.0  # timeout for the site whose value wins


class Preferred(msgspec.Struct, frozen=True, array_like=True):
    """The response to `PreferYours`: the decision is recorded at both sites."""


class PreferYours(SiteRequest, frozen=True, array_like=True):
    """A request that resolves a conflict in favour of the receiving site's value."""

    answer: ClassVar = Preferred
    key: bytes
    origin: str  # of the chosen change
    named: tuple[str, ...] = ()  # as `Decision.together`


class Conflicts:
    """Lists the conflicts and records the operators' decisions."""

    def __init__(
        self,
        record_keeper: ChangeRecorder,
        lines: SiteLines,
        *,
        send_now: Callable[[str, bytes], Awaitable[None]],
        stream: ChangeStream,
    ) -> None:
        """Create the handler.

        `send_now` sends a key, and the keys that belong with it, to another site immediately. `stream`
        provides the stuck keys and the fields in which a change has lost.
        """
        self._stream: Final = stream
        self._keeper: Final = record_keeper
        self._lines: Final = lines
        self._send_now: Final = send_now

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

    async def decide(self, key: bytes, site: str, named: tuple[str, ...]) -> None:
        """Resolve a conflict in favour of a site's value. Raises `GatewayError`.

        The keys that were written together with it are decided too, so all of them must be `named`.
        """
        entry = self._keeper.table.get(key)
        if entry is None or not entry.record.version.is_in_conflict:
            if any(lost.key == key for lost in self._stream.lost_fields()):
                await self._stream.choose_fields(key, site)
                return
            if stuck := next((stuck for stuck in self._stream.stuck() if stuck.key == key), None):
                raise GatewayError(f"{stuck.text}. There is nothing to resolve: it is retried automatically")
            raise GatewayError(f"{_text(key)}: this key has no conflict")
        choices = name_choices(entry.record.version.changes)
        if site not in choices:
            raise GatewayError(
                f"found the site {site}, expected one that changed it: {', '.join(sorted(choices))}"
            )
        origin = choices[site].site
        self._check_keep(key, entry, origin)
        if await self._resolve_locally(key, origin, named):
            return
        if site_of(origin) == self._lines.local_site:
            raise self._missing_value(key)
        await self._resolve_remotely(key, origin, named)

    def _missing_value(self, key: bytes) -> GatewayError:
        return GatewayError(
            f"{_text(key)}: {self._lines.local_site} does not have that value: "
            "resolve the key at a site that shows it"
        )

    def _check_keep(self, key: bytes, entry: ChangeEntry, origin: str) -> None:
        """Raise `GatewayError` if the value of `origin` would replace one that `keep` still protects."""
        rule = self._keeper.rule(key)
        losers = [
            change
            for change in entry.record.version.changes
            if change.site != origin and not change.is_removed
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

    async def _resolve_remotely(self, key: bytes, origin: str, named: tuple[str, ...]) -> None:
        """Forward the decision to the winning site, because its value has not arrived here."""
        site = site_of(origin)
        problem = f"{_text(key)}: {site} does not respond, and only that site has its value"
        if not self._lines.is_reachable(site):
            raise GatewayError(f"{problem}. Nothing was changed: retry when it is back")
        try:
            await self._send_now(site, key)  # without the losing change, that site has nothing to resolve
            await self._lines.request(site, PreferYours(key, origin, named), within_s=RESOLVE_TIMEOUT_S)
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
        if not await self._resolve_locally(decide.key, decide.origin, decide.named):
            raise self._missing_value(decide.key)
        await self._send_now(site, decide.key)
        return Preferred()

    async def _resolve_locally(self, key: bytes, origin: str, named: tuple[str, ...]) -> bool:
        """Record the value of `origin` as the winner, for this key and the related keys that are in conflict.

        Return False if this site lacks one of the values.
        """
        record_keeper = self._keeper
        await record_keeper.catch_up()
        async with record_keeper.lock:
            entry = record_keeper.table.get(key)
            if entry is None or not entry.record.version.is_in_conflict:
                return True  # already resolved
            together = record_keeper.table.grouped_keys(
                key, entry, lambda _, other: other.record.version.is_in_conflict
            )
            sets = (record_keeper.next_position(),) if len(together) > 1 else ()
            is_shown = origin in {"", entry.record.version.shown}
            chosen = {
                name: _chosen_change(other, "" if is_shown else origin) for name, other in together.items()
            }
            if any(name != key and _text(name) not in named for name in together):
                raise _unnamed_keys(key, entry, origin, chosen)
            pending = []
            for name, other in together.items():
                change = chosen[name]
                if change is None:
                    return False
                self._check_keep(name, other, change.site)
                is_new = change.value != other.record.digest
                content = (
                    conflicting_values.read(record_keeper.store.copy, name, change)
                    if is_new
                    else other.content
                )
                current, revision = record_keeper.content(name)
                if content is None or (is_new and not self._is_replaceable(other, current)):
                    return False
                record = self._build_resolution(other, content, sets)
                pending.append(Pending(name, record, content, revision, is_new))
            for part in pack_batches([pending]):
                if not await record_keeper.commit(part):
                    raise GatewayError(
                        f"{_text(key)} was written in the meantime: see `gateway cluster conflicts`"
                    )
                record_keeper.add_to_table(part)
            return True

    def _is_replaceable(self, entry: ChangeEntry, current: Content) -> bool:
        """Return whether a key still has its listed value, and is not a locked object."""
        return current == entry.content and locked_until_ms(current) <= self._keeper.next_position()

    def _build_resolution(self, entry: ChangeEntry, content: Content, sets: tuple[int, ...]) -> Record:
        position, origin = self._keeper.reserve_position(), self._keeper.origins.agent
        version = versions.decide(entry.record.version, content, origin=origin, now_ms=position)
        return msgspec.structs.replace(
            entry.record,
            place=position,
            version=version,
            digest=digest_of(content),
            source="",
            sets=sets,
            beside={},
        )


def _chosen_change(entry: ChangeEntry, origin: str) -> Change | None:
    """Return the change of `origin`, or else its site's last one. No origin means the local value."""
    version = entry.record.version
    exact = [change for change in version.changes if change.site == (origin or version.shown)]
    return exact[0] if exact else name_choices(version.changes).get(site_of(origin))


def _unnamed_keys(
    key: bytes, entry: ChangeEntry, origin: str, chosen: Mapping[bytes, Change | None]
) -> GatewayError:
    """Return the rejection of a decision that would also apply the `chosen` changes of other keys."""
    names = {change.site: name for name, change in name_choices(entry.record.version.changes).items()}
    others = sorted(chosen.keys() - {key})
    listed = ", ".join(
        _text(name) + (" (deleted)" if (change := chosen[name]) and change.is_removed else "")
        for name in others
    )
    arguments = shlex.join([*map(_text, (key, *others)), names.get(origin, site_of(origin))])
    return GatewayError(
        f"{_text(key)}: this would also decide the keys that were written together with it: {listed}. "
        f"Nothing was changed. To decide all of them, run `gateway cluster resolve {arguments}`"
    )


async def handle_request(conflicts: Conflicts, method: str, body: bytes) -> AgentResponse:
    """Handle the requests of `gateway cluster conflicts` and `gateway cluster resolve`."""
    if method == "GET":
        return AgentResponse(msgspec.json.encode(conflicts.list_all()))
    try:
        decision = msgspec.json.decode(body, type=Decision)
        await conflicts.decide(decision.key.encode(), decision.site, decision.together)
    except (GatewayError, *DECODE_ERRORS) as error:
        return AgentResponse(code=409, fault=str(error))
    return AgentResponse()


def _view(key: bytes, entry: ChangeEntry) -> Conflict:
    record, choices = entry.record, []
    shown = site_of(record.version.shown)
    for name, change in name_choices(record.version.changes).items():
        if change.site == record.version.shown:
            shown = name
        value = entry.content.value if change.site == record.version.shown else record.beside.get(change.site)
        text = None if value is None else value.decode(errors="backslashreplace")[:TEXT_MAX]
        choices.append(Choice(name, change.number, text, change.is_removed))
    return Conflict(_text(key), shown, tuple(choices))


def _field_view(lost: LostField) -> FieldConflict:
    field = lost.field.partition(f"/{ELEMENT}")[0]  # an element of a set is listed under its list
    *losers, winner = [_field_choice(*pair) for pair in name_choices((*lost.losers, lost.winner)).items()]
    return FieldConflict(field, winner, tuple(losers))


def _field_choice(name: str, change: Change) -> Choice:
    value = change.value if isinstance(change.value, bytes) else msgspec.json.encode(change.value)
    text = None if change.is_removed else _text(value)[:TEXT_MAX]
    return Choice(name, change.number, text, change.is_removed)


def _text(key: bytes) -> str:
    return key.decode(errors="backslashreplace")
