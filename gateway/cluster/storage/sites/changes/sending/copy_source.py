"""Serve sites that evict their copy: confirm that this site has all their keys, and return the keys later."""

from __future__ import annotations

import asyncio
from typing import ClassVar, Final

import msgspec

from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.changes.chunks import ChunkExchange
from gateway.cluster.storage.sites.changes.messages import BATCH_BYTES
from gateway.cluster.storage.sites.changes.recorder import ChangeRecorder
from gateway.cluster.storage.sites.changes.rules import KeyRule, KeyRules
from gateway.cluster.storage.sites.changes.sending.send_schedule import size_of
from gateway.cluster.storage.sites.changes.table import ChangeEntry
from gateway.cluster.storage.sites.ports import SiteRequest, Urgency
from gateway.core.errors import GatewayError

PAGE_KEYS: Final = 1000  # maximum number of keys per request or response


class KeyToConfirm(msgspec.Struct, frozen=True, array_like=True):
    """A key to confirm, with its version's `seen`.

    `may_be_forgotten` marks a deletion that all sites have.
    """

    key: bytes
    seen: dict[str, int]
    may_be_forgotten: bool = False


class HoldsResponse(msgspec.Struct, frozen=True, array_like=True):
    """The response to `Holds`. `lacks` is the first missing key, or None if the site has them all."""

    lacks: bytes | None = None


class Holds(SiteRequest, frozen=True, array_like=True):
    """A request to confirm that the receiving site permanently holds these versions of the keys, or newer
    ones.
    """

    answer: ClassVar = HoldsResponse
    match: str
    keys: tuple[KeyToConfirm, ...]


class Fetched(msgspec.Struct, frozen=True, array_like=True):
    """The response to `Fetch`: the next page of keys and deletions."""

    origin: str
    entries: tuple[tuple[bytes, ChangeEntry], ...]
    is_last: bool


class Fetch(SiteRequest, frozen=True, array_like=True):
    """A request for a page of a rule's keys, from index `first`.

    All pages with one `name` come from one snapshot.
    """

    answer: ClassVar = Fetched
    match: str
    name: str
    first: int


class CopySource:
    """The handlers for other sites' `Holds` and `Fetch` requests."""

    def __init__(
        self,
        store: AgentStore,
        record_keeper: ChangeRecorder,
        rules: KeyRules,
        *,
        chunks: ChunkExchange | None,
        ready: asyncio.Event,
    ) -> None:
        """Create the handlers. `ready` is set once the records are loaded."""
        self._store: Final = store
        self._keeper: Final = record_keeper
        self._rules: Final = rules
        self._chunks: Final = chunks
        self._ready: Final = ready
        self._snapshots: Final[dict[tuple[str, str], tuple[str, list[tuple[bytes, ChangeEntry]]]]] = {}

    async def holds(self, site: str, request: Holds) -> HoldsResponse:
        """Handle a `Holds` request under this site's rules, which may differ from the sender's."""
        await self._ready.wait()
        if self._rules.may_evict(self._rule(site, request.match)):
            raise GatewayError(f"{self._rules.own} may also evict its copy of {request.match}")
        await self._store.copy.catch_up()
        for held_key in request.keys:
            content, _ = self._keeper.content(held_key.key)
            if not self._has(held_key) or (self._chunks and not await self._chunks.is_intact(content)):
                return HoldsResponse(held_key.key)
        return HoldsResponse()

    def _has(self, held_key: KeyToConfirm) -> bool:
        record = self._keeper.record(held_key.key)
        if record is None:
            return held_key.may_be_forgotten
        version = record.version  # during an unresolved conflict, each site has only its own value
        return not version.is_in_conflict and all(
            version.seen.get(name, 0) >= at for name, at in held_key.seen.items()
        )

    async def fetch(self, site: str, request: Fetch) -> Fetched:
        """Handle a `Fetch` request. The content of objects is sent before the response."""
        await self._ready.wait()
        rule, table = self._rule(site, request.match), self._keeper.table
        if not request.first:
            await self._keeper.catch_up()
            rule = self._rule(site, request.match)  # the copy may have been evicted in the meantime
            matching = [item for item in table.items() if self._rules.for_key(item[0]) is rule]
            self._snapshots[site, rule.match] = (
                request.name,
                [item for item in matching if not rule.is_local_only(item[1].content)],
            )
        name, entries = self._snapshots.get((site, rule.match), ("", []))
        if name != request.name:
            raise GatewayError(f"the agent of {self._rules.own} changed during the transfer")
        page, size = [], 0
        for key, entry in entries[request.first : request.first + PAGE_KEYS]:
            if size >= BATCH_BYTES:
                break
            page.append((key, entry))
            size += size_of(key, entry)
        if self._chunks is not None:
            await self._chunks.send_missing(site, [entry.content for _, entry in page], Urgency.NORMAL)
        is_last = request.first + len(page) >= len(entries)
        if is_last and self._snapshots.get((site, rule.match), ("",))[0] == name:
            del self._snapshots[site, rule.match]
        return Fetched(self._keeper.origin, tuple(page), is_last)

    def _rule(self, site: str, match: str) -> KeyRule:
        """Return the rule for `match`.

        Raises `GatewayError` unless this site has the keys and `site` may have them.
        """
        rule = next((candidate for candidate in self._rules.all if candidate.match == match), None)
        if rule is None or not self._rules.is_shared(rule) or site not in rule.at:
            raise GatewayError(f"{self._rules.own} has no rule that shares {match} with {site}")
        if rule.prefix in self._rules.evicted:
            raise GatewayError(f"{self._rules.own} has evicted its copy of {match}")
        return rule
