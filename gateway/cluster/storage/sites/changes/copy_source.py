"""A site that keeps its copy: it says whether it has all that another one gives up, and gives it back."""

from __future__ import annotations

import asyncio
from typing import ClassVar, Final

import msgspec

from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.changes.chunks import ChunkExchange
from gateway.cluster.storage.sites.changes.keeper import RecordKeeper
from gateway.cluster.storage.sites.changes.messages import BATCH_BYTES
from gateway.cluster.storage.sites.changes.pace import size_of
from gateway.cluster.storage.sites.changes.rules import KeyRule, KeyRules
from gateway.cluster.storage.sites.changes.table import Entry
from gateway.cluster.storage.sites.ports import SiteRequest, Urgency
from gateway.core.errors import GatewayError

PAGE_KEYS: Final = 1000  # in one question, or answer


class HeldKey(msgspec.Struct, frozen=True, array_like=True):
    """`seen`: as its version has it. `may_be_forgotten`: it is a removal that all sites know."""

    key: bytes
    seen: dict[str, int]
    may_be_forgotten: bool = False


class Held(msgspec.Struct, frozen=True, array_like=True):
    """`lacks`: the first key that is not there."""

    lacks: bytes | None = None


class Holds(SiteRequest, frozen=True, array_like=True):
    """Do you keep these keys for good, as they are here or newer?"""

    answer: ClassVar = Held
    match: str
    keys: tuple[HeldKey, ...]


class Fetched(msgspec.Struct, frozen=True, array_like=True):
    """The next keys, and removals."""

    origin: str
    entries: tuple[tuple[bytes, Entry], ...]
    is_last: bool


class Fetch(SiteRequest, frozen=True, array_like=True):
    """The keys of a rule, from the one with a number on. All pages of one `name` are of one moment."""

    answer: ClassVar = Fetched
    match: str
    name: str
    first: int


class CopySource:
    """Its methods answer questions of other sites."""

    def __init__(
        self,
        store: AgentStore,
        keeper: RecordKeeper,
        rules: KeyRules,
        *,
        chunks: ChunkExchange | None,
        ready: asyncio.Event,
    ) -> None:
        """`ready`: the records are loaded."""
        self._store: Final = store
        self._keeper: Final = keeper
        self._rules: Final = rules
        self._chunks: Final = chunks
        self._ready: Final = ready
        self._moments: Final[dict[tuple[str, str], tuple[str, list[tuple[bytes, Entry]]]]] = {}

    async def holds(self, site: str, asked: Holds) -> Held:
        """Answers `Holds`, by the rules of this site: those of the other one may be different."""
        await self._ready.wait()
        if self._rules.may_give_up(self._rule(site, asked.match)):
            raise GatewayError(f"{self._rules.own} may give up its copy of {asked.match} too")
        await self._store.copy.catch_up()
        return Held(next((one.key for one in asked.keys if not self._has(one)), None))

    def _has(self, asked: HeldKey) -> bool:
        record = self._keeper.record(asked.key)
        if record is None:
            return asked.may_be_forgotten
        version = record.version  # while it waits for a decision, each site has only its own value
        return not version.is_open and all(version.seen.get(name, 0) >= at for name, at in asked.seen.items())

    async def fetch(self, site: str, asked: Fetch) -> Fetched:
        """Answers `Fetch`. The content of objects is there before the answer."""
        await self._ready.wait()
        rule, table = self._rule(site, asked.match), self._keeper.table
        if not asked.first:
            await self._keeper.catch_up()
            rule = self._rule(site, asked.match)  # it may be given up by now
            found = [one for one in table.items() if self._rules.of(one[0]) is rule]
            self._moments[site, rule.match] = (
                asked.name,
                [one for one in found if not rule.stays(one[1].content)],
            )
        name, entries = self._moments.get((site, rule.match), ("", []))
        if name != asked.name:
            raise GatewayError(f"{self._rules.own} has another agent by now")
        page, size = [], 0
        for key, entry in entries[asked.first : asked.first + PAGE_KEYS]:
            if size >= BATCH_BYTES:
                break
            page.append((key, entry))
            size += size_of(key, entry)
        if self._chunks is not None:
            await self._chunks.bring(site, [entry.content for _, entry in page], Urgency.NORMAL)
        is_last = asked.first + len(page) >= len(entries)
        if is_last and self._moments.get((site, rule.match), ("",))[0] == name:
            del self._moments[site, rule.match]
        return Fetched(self._keeper.origin, tuple(page), is_last)

    def _rule(self, site: str, match: str) -> KeyRule:
        """Raises `GatewayError` unless this site has these keys, and the other one may."""
        rule = next((one for one in self._rules.all if one.match == match), None)
        if rule is None or not self._rules.is_shared(rule) or site not in rule.at:
            raise GatewayError(f"{self._rules.own} has no rule by which it shares {match} with {site}")
        if rule.prefix in self._rules.given_up:
            raise GatewayError(f"{self._rules.own} has given up its copy of {match}")
        return rule
