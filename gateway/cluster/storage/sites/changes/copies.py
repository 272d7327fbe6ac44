"""Gives up the copy of a rule's keys that nobody needs at this site, and fetches it when somebody does.

Keys and their records go in one transaction, so no other site hears of a deletion. They go only once each
site of `always_at` has said that it has them all. See `gateway.cluster.given_up` for what readers do.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Final

import msgspec

from gateway.cluster.given_up import COPIES, GIVEN_UP, NEEDLESS, PREFIXES, PREFIXES_END, WANTED, given_up
from gateway.cluster.guards import guard_of_prefix
from gateway.cluster.storage.copy import LAST
from gateway.cluster.storage.engine import Compacted
from gateway.cluster.storage.entries import DETAILS, LOCKS, versions_prefix
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgent
from gateway.cluster.storage.sites.agreement.store_steps import persist, unchanged
from gateway.cluster.storage.sites.changes.copy_source import PAGE_KEYS, Fetch, Fetched, Held, HeldKey, Holds
from gateway.cluster.storage.sites.changes.keeper import FIRST, Pending, RecordKeeper, packed
from gateway.cluster.storage.sites.changes.records import RECORDS, Copies, decode_copies
from gateway.cluster.storage.sites.changes.rules import KeyRule, KeyRules
from gateway.cluster.storage.sites.changes.sender import SiteSender
from gateway.cluster.storage.sites.changes.table import Entry
from gateway.cluster.storage.sites.ports import SiteLines, SiteSilent
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Put
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

GUARD_S: Final = 10.0  # for all members to hear of the guard before anything is removed
WITHIN_S: Final = 30.0
PAGE_S: Final = 120.0  # with the content of its objects
AGAIN_S: Final = 2.0


class LocalCopies:
    """`run` it once the records are loaded."""

    def __init__(
        self,
        store: AgentStore,
        lines: SiteLines,
        keeper: RecordKeeper,
        rules: KeyRules,
        senders: Mapping[str, SiteSender],
    ) -> None:
        self._store: Final = store
        self._lines: Final = lines
        self._keeper: Final = keeper
        self._rules: Final = rules
        self._senders: Final = senders
        self.troubles: Final[dict[bytes, str]] = {}  # by prefix: why a copy that is needed is not back

    async def run(self) -> None:
        """Until cancelled. Raises `NotAgent`."""
        guarded = given_up(self._store.copy.range(PREFIXES, PREFIXES_END), FIRST, LAST)
        spare = [rule.prefix for rule in self._rules.all if self._rules.may_give_up(rule)]
        async with asyncio.TaskGroup() as tasks:
            for prefix in sorted({*guarded, *spare, *self._rules.given_up}):
                tasks.create_task(self._look_after(prefix))

    async def _look_after(self, prefix: bytes) -> None:
        copy = self._store.copy
        while True:
            seen = copy.revision
            try:
                await self._step(prefix)
            except NotAgent:
                raise
            except GatewayError as error:
                if prefix in self._rules.given_up:
                    self._note(prefix, f"{prefix.decode()}* is needed here, and cannot be fetched: {error}")
                await asyncio.sleep(AGAIN_S)
                continue
            self.troubles.pop(prefix, None)
            async with aclosing(copy.subscribe(NEEDLESS, end_of(WANTED), from_revision=seen + 1)) as updates:
                with suppress(Compacted):
                    async for update in updates:
                        if update.changes:
                            break

    def _note(self, prefix: bytes, trouble: str) -> None:
        if prefix not in self.troubles:
            _log.warning("a copy cannot be fetched", extra={"reason": trouble})
        self.troubles[prefix] = trouble

    async def _step(self, prefix: bytes) -> None:
        """What the store asks for now. Raises `GatewayError`."""
        copy = self._store.copy
        rule = next((one for one in self._rules.all if one.prefix == prefix), None)
        is_spare = rule is not None and self._rules.may_give_up(rule)
        is_wanted = copy.get(WANTED + prefix) is not None
        if prefix not in self._rules.given_up:
            if rule is not None and is_spare and not is_wanted and copy.get(NEEDLESS + prefix) is not None:
                await self._give_up(rule)
            if prefix not in self._rules.given_up and (left := self._marks(prefix)):
                await self._store.change(left)
        elif rule is None or not self._rules.is_shared(rule) or not self._is_guarded(prefix):
            await self._take_back(prefix, ())  # the configuration changed: what is here now stays
        elif is_wanted or not is_spare:
            await self._take_back(prefix, await self._fetch(rule))

    def _is_guarded(self, prefix: bytes) -> bool:
        guard = self._store.copy.get(guard_of_prefix(prefix))
        return guard is not None and guard.value.startswith(GIVEN_UP)

    def _marks(self, prefix: bytes) -> list[Put | Delete]:
        """Takes away the guard and the wishes that are there."""
        keys = [key for key in (NEEDLESS + prefix, WANTED + prefix) if self._store.copy.get(key) is not None]
        return [Delete(key) for key in keys + [guard_of_prefix(prefix)] * self._is_guarded(prefix)]

    # Giving up

    async def _give_up(self, rule: KeyRule) -> None:
        """Where nothing speaks against it."""
        prefix, table = rule.prefix, self._keeper.table
        try:
            if not all(map(self._lines.is_reached, rule.always_at)):
                raise GatewayError(f"one of {', '.join(rule.always_at)} does not answer")
            self._check_keys(prefix)
            await self._store.change([_guard(rule)])
            await asyncio.sleep(GUARD_S)
            await self._keeper.catch_up()
            entries = self._entries(prefix)
            for site in rule.always_at:
                await self._confirm(site, rule, entries)
            async with self._keeper.lock:
                self._check_keys(prefix)
                if entries != self._entries(prefix):
                    raise GatewayError("changes arrived meanwhile")
                if await self._switch({*self._rules.given_up, prefix}, lambda: self._removal(rule)):
                    for key in entries:
                        table.forget(key)
                    _log.info("a copy is given up", extra={"keys": rule.match, "count": len(entries)})
        except NotAgent:
            raise
        except GatewayError as error:
            _log.info("a copy that nobody needs stays", extra={"keys": rule.match, "reason": str(error)})

    def _entries(self, prefix: bytes) -> dict[bytes, Entry]:
        return {key: entry for key, entry in self._keeper.table.items() if key.startswith(prefix)}

    def _check_keys(self, prefix: bytes) -> None:
        """Raises `GatewayError` where a key has something that no other site has."""
        copy = self._store.copy
        for key, item in copy.range(prefix or FIRST, end_of(prefix)):
            versions = versions_prefix(key)
            if item.lease or copy.get(LOCKS + key) or any(copy.range(versions, end_of(versions))):
                name = key.decode(errors="backslashreplace")
                raise GatewayError(f"{name} has a lease, a lock or older versions at this site")
        if any(key.startswith(prefix) for key in self._keeper.table.conflicts):
            raise GatewayError("a key waits for a decision")

    async def _confirm(self, site: str, rule: KeyRule, entries: Mapping[bytes, Entry]) -> None:
        """Raises `GatewayError` unless that site has all of these, or what replaced them."""
        keys = [
            HeldKey(key, entry.record.version.seen, may_be_forgotten=self._is_told(key, entry))
            for key, entry in entries.items()
        ]
        for at in range(0, len(keys) or 1, PAGE_KEYS):
            asked = Holds(rule.match, tuple(keys[at : at + PAGE_KEYS]))
            held: Held = await self._lines.ask(site, asked, within_s=WITHIN_S)
            if held.lacks is not None:
                raise GatewayError(f"{site} lacks {held.lacks.decode(errors='backslashreplace')}")

    def _is_told(self, key: bytes, entry: Entry) -> bool:
        """Whether it is a removal that all other sites know."""
        return entry.record.is_removed and all(
            one.is_compared and not one.lacks(key, entry) for one in self._senders.values()
        )

    def _removal(self, rule: KeyRule) -> tuple[list[Put | Delete], list[Check]]:
        then = [*_clearing(rule), Delete(NEEDLESS + rule.prefix)]
        return then, [Check(WANTED + rule.prefix, revision=0)]

    # Fetching

    async def _fetch(self, rule: KeyRule) -> Sequence[Pending]:
        """All keys into the store, as another site has them at one moment. Raises `GatewayError`."""
        error: GatewayError = SiteSilent("no site that has them answers", may_have_happened=False)
        for site in dict.fromkeys([*rule.always_at, *sorted(rule.at)]):
            if self._lines.is_reached(site):
                try:
                    return await self._fetch_from(site, rule)
                except NotAgent:
                    raise
                except GatewayError as failed:
                    error = failed
        raise error

    async def _fetch_from(self, site: str, rule: KeyRule) -> Sequence[Pending]:
        keeper, found = self._keeper, list[Pending]()
        if await self._store.change(_clearing(rule)) is None:  # what an attempt before has left
            raise GatewayError("somebody else was quicker")
        name = f"{keeper.run}/{self._store.copy.revision}"
        while True:
            page: Fetched = await self._lines.ask(site, Fetch(rule.match, name, len(found)), within_s=PAGE_S)
            async with keeper.lock:
                pending = []
                for key, entry in page.entries:
                    if not key.startswith(rule.prefix) or key < FIRST:
                        raise GatewayError(f"{site} sends other keys than {rule.match}")
                    place = keeper.take_place()
                    record = msgspec.structs.replace(entry.record, place=place, source=page.origin)
                    pending.append(Pending(key, record, entry.content, 0, is_new=True))
                for part in packed([one] for one in pending):
                    if not await keeper.commit(part):
                        raise GatewayError("somebody else was quicker")
            found += pending
            if page.is_last:
                return found

    async def _take_back(self, prefix: bytes, fetched: Sequence[Pending]) -> None:
        """These keys are shared again."""
        async with self._keeper.lock:
            if not await self._switch(self._rules.given_up - {prefix}, lambda: (self._marks(prefix), [])):
                raise GatewayError("somebody else was quicker")
            for one in fetched:
                self._keeper.table.put(one.key, Entry(one.record, one.content))
        _log.info("a copy is back", extra={"keys": f"{prefix.decode()}*", "count": len(fetched)})
        if not fetched:
            await persist(self._store.copy, self._keeper.load)

    async def _switch(
        self,
        prefixes: frozenset[bytes] | set[bytes],
        also: Callable[[], tuple[list[Put | Delete], list[Check]]],
    ) -> bool:
        """Whether these, and no others, are given up from now on. Hold the keeper's lock."""
        copy = self._store.copy
        new = Copies(tuple(sorted(prefixes)), self._keeper.take_place())

        async def write() -> bool:
            item = copy.get(COPIES)
            if item is not None and decode_copies(item.value) == new:
                return True
            then, checks = also()
            then.append(Put(COPIES, msgspec.msgpack.encode(new)))
            return await self._store.change(then, checks=[*checks, unchanged(copy, COPIES)]) is not None

        # A check fails too where a try whose answer was lost has come through.
        if not (await persist(copy, write) or await persist(copy, write)):
            return False
        self._rules.use(new)
        for sender in self._senders.values():
            sender.meet()
        return True


def _guard(rule: KeyRule) -> Put:
    text = f"{GIVEN_UP.decode()} of these keys, which lie at {' and '.join(rule.always_at)}"
    return Put(guard_of_prefix(rule.prefix), text.encode())


def _clearing(rule: KeyRule) -> list[Put | Delete]:
    """Removes keys with all that is known of them. The guard is written too: so watches can tell why."""
    first, end = rule.prefix or FIRST, end_of(rule.prefix)
    own = [Delete(begin + rule.prefix, end_of(begin + rule.prefix)) for begin in (DETAILS, LOCKS, RECORDS)]
    return [Delete(first, end), *own, _guard(rule)]
