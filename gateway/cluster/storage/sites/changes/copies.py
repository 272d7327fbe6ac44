"""Evict this site's copy of a rule's keys when it is unused, and refetch it when it is needed.

The keys and their records are removed in one transaction, so no other site sees a deletion. They are removed
only after each site in `always_at` has confirmed that it has them all. See
`gateway.cluster.keyvalue.evicted_copies` for the readers' side.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Final

import msgspec

from gateway.cluster.keyvalue.evicted_copies import (
    COPIES,
    EVICTED,
    NEEDLESS,
    PREFIXES,
    PREFIXES_END,
    WANTED,
    evicted_prefixes,
)
from gateway.cluster.keyvalue.guards import guard_of_prefix
from gateway.cluster.storage.copy import LAST
from gateway.cluster.storage.engine import Compacted
from gateway.cluster.storage.entries import DETAILS, LOCKS, versions_prefix
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.storage.sites.changes.chunks import chunks_of
from gateway.cluster.storage.sites.changes.recorder import FIRST, ChangeRecorder, Pending, pack_batches
from gateway.cluster.storage.sites.changes.records import RECORDS, Copies, decode_copies
from gateway.cluster.storage.sites.changes.rules import KeyRule, KeyRules
from gateway.cluster.storage.sites.changes.sending.copy_source import (
    PAGE_KEYS,
    Fetch,
    Fetched,
    Holds,
    HoldsResponse,
    KeyToConfirm,
)
from gateway.cluster.storage.sites.changes.sending.sender import SiteSender
from gateway.cluster.storage.sites.changes.table import ChangeEntry
from gateway.cluster.storage.sites.ports import SiteLines, SiteUnreachableError
from gateway.cluster.storage.sites.store_steps import retry_until_response, unchanged_condition
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Put
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

GUARD_DELAY_S: Final = 10.0  # time for all members to see the guard before anything is removed
REQUEST_TIMEOUT_S: Final = 30.0
CHUNK_READ_S: Final = 0.5  # additional time for each chunk that the other site reads back
PAGE_TIMEOUT_S: Final = 120.0  # timeout for one page, including the content of its objects
RETRY_DELAY_S: Final = 2.0


class LocalCopies:
    """Evicts and refetches this site's copies. Start `run` once the records are loaded."""

    def __init__(
        self,
        store: AgentStore,
        lines: SiteLines,
        record_keeper: ChangeRecorder,
        rules: KeyRules,
        senders: Mapping[str, SiteSender],
    ) -> None:
        self._store: Final = store
        self._lines: Final = lines
        self._keeper: Final = record_keeper
        self._rules: Final = rules
        self._senders: Final = senders
        self.warnings: Final[dict[bytes, str]] = {}  # by prefix: why a needed copy cannot be fetched

    async def run(self) -> None:
        """Manage every evictable or evicted copy until cancelled. Raises `NotAgentError`."""
        guarded = evicted_prefixes(self._store.copy.range(PREFIXES, PREFIXES_END), FIRST, LAST)
        evictable = [rule.prefix for rule in self._rules.all if self._rules.may_evict(rule)]
        async with asyncio.TaskGroup() as tasks:
            for prefix in sorted({*guarded, *evictable, *self._rules.evicted}):
                tasks.create_task(self._manage(prefix))

    async def _manage(self, prefix: bytes) -> None:
        copy = self._store.copy
        while True:
            seen = copy.revision
            try:
                await self._step(prefix)
            except NotAgentError:
                raise
            except GatewayError as error:
                if prefix in self._rules.evicted:
                    self._warn(
                        prefix, f"{prefix.decode()}* is needed at this site but cannot be fetched: {error}"
                    )
                await asyncio.sleep(RETRY_DELAY_S)
                continue
            self.warnings.pop(prefix, None)
            async with aclosing(copy.subscribe(NEEDLESS, end_of(WANTED), from_revision=seen + 1)) as updates:
                with suppress(Compacted):
                    async for update in updates:
                        if update.changes:
                            break

    def _warn(self, prefix: bytes, warning: str) -> None:
        if prefix not in self.warnings:
            _log.warning("cannot fetch an evicted copy", extra={"reason": warning})
        self.warnings[prefix] = warning

    async def _step(self, prefix: bytes) -> None:
        """Evict or refetch one copy, as the markers in the store require. Raises `GatewayError`."""
        copy = self._store.copy
        rule = next((candidate for candidate in self._rules.all if candidate.prefix == prefix), None)
        is_evictable = rule is not None and self._rules.may_evict(rule)
        is_needed = copy.get(WANTED + prefix) is not None
        if prefix not in self._rules.evicted:
            if (
                rule is not None
                and is_evictable
                and not is_needed
                and copy.get(NEEDLESS + prefix) is not None
            ):
                await self._evict(rule)
            if prefix not in self._rules.evicted and (left := self._marker_deletions(prefix)):
                await self._store.change(left)
        elif rule is None or not self._rules.is_shared(rule) or not self._is_guarded(prefix):
            await self._restore(prefix, ())  # the configuration changed: keep whatever is here now
        elif is_needed or not is_evictable:
            await self._restore(prefix, await self._fetch(rule))

    def _is_guarded(self, prefix: bytes) -> bool:
        guard = self._store.copy.get(guard_of_prefix(prefix))
        return guard is not None and guard.value.startswith(EVICTED)

    def _marker_deletions(self, prefix: bytes) -> list[Put | Delete]:
        """Return the operations that delete a copy's guard and its eviction and fetch requests, if they
        exist.
        """
        keys = [key for key in (NEEDLESS + prefix, WANTED + prefix) if self._store.copy.get(key) is not None]
        return [Delete(key) for key in keys + [guard_of_prefix(prefix)] * self._is_guarded(prefix)]

    # Eviction

    async def _evict(self, rule: KeyRule) -> None:
        """Evict the copy of a rule's keys, unless a precondition fails."""
        prefix, table = rule.prefix, self._keeper.table
        try:
            if not all(map(self._lines.is_reachable, rule.always_at)):
                raise GatewayError(f"one of {', '.join(rule.always_at)} does not respond")
            self._check_keys(prefix)
            await self._store.change([_guard(rule)])
            await asyncio.sleep(GUARD_DELAY_S)
            await self._keeper.catch_up()
            entries = self._entries(prefix)
            for site in rule.always_at:
                await self._confirm(site, rule, entries)
            async with self._keeper.lock:
                self._check_keys(prefix)
                if entries != self._entries(prefix):
                    raise GatewayError("changes arrived in the meantime")
                if await self._set_evicted({*self._rules.evicted, prefix}, lambda: self._removal(rule)):
                    for key in entries:
                        table.remove(key)
                    _log.info("copy evicted", extra={"keys": rule.match, "count": len(entries)})
        except NotAgentError:
            raise
        except GatewayError as error:
            _log.info("unused copy not evicted", extra={"keys": rule.match, "reason": str(error)})

    def _entries(self, prefix: bytes) -> dict[bytes, ChangeEntry]:
        return {key: entry for key, entry in self._keeper.table.items() if key.startswith(prefix)}

    def _check_keys(self, prefix: bytes) -> None:
        """Raise `GatewayError` if a key has state that exists only at this site."""
        copy = self._store.copy
        for key, item in copy.range(prefix or FIRST, end_of(prefix)):
            versions = versions_prefix(key)
            if item.lease or copy.get(LOCKS + key) or any(copy.range(versions, end_of(versions))):
                name = key.decode(errors="backslashreplace")
                raise GatewayError(f"{name} has a lease, a lock or older versions at this site")
        if any(key.startswith(prefix) for key in self._keeper.table.conflicts):
            raise GatewayError("a key has an unresolved conflict")

    async def _confirm(self, site: str, rule: KeyRule, entries: Mapping[bytes, ChangeEntry]) -> None:
        """Raise `GatewayError` unless the site has all of these versions or newer ones."""
        keys = [
            KeyToConfirm(
                key, entry.record.version.seen, may_be_forgotten=self._is_replicated_deletion(key, entry)
            )
            for key, entry in entries.items()
        ]
        for at in range(0, len(keys) or 1, PAGE_KEYS):
            request = Holds(rule.match, tuple(keys[at : at + PAGE_KEYS]))
            chunks = sum(1 for held in request.keys for _ in chunks_of(entries[held.key].content))
            within_s = REQUEST_TIMEOUT_S + chunks * CHUNK_READ_S
            response: HoldsResponse = await self._lines.request(site, request, within_s=within_s)
            if response.lacks is not None:
                raise GatewayError(f"{site} lacks {response.lacks.decode(errors='backslashreplace')}")

    def _is_replicated_deletion(self, key: bytes, entry: ChangeEntry) -> bool:
        """Return whether an entry is a deletion that all other sites have received."""
        return entry.record.is_removed and all(
            sender.is_compared and not sender.lacks(key, entry) for sender in self._senders.values()
        )

    def _removal(self, rule: KeyRule) -> tuple[list[Put | Delete], list[Check]]:
        operations = [*_clear_operations(rule), Delete(NEEDLESS + rule.prefix)]
        return operations, [Check(WANTED + rule.prefix, revision=0)]

    # Fetching

    async def _fetch(self, rule: KeyRule) -> Sequence[Pending]:
        """Fetch a consistent snapshot of a rule's keys from another site into the store.

        Raises `GatewayError`.
        """
        error: GatewayError = SiteUnreachableError(
            "no site that has these keys is reachable", may_have_happened=False
        )
        for site in dict.fromkeys([*rule.always_at, *sorted(rule.at)]):
            if self._lines.is_reachable(site):
                try:
                    return await self._fetch_from(site, rule)
                except NotAgentError:
                    raise
                except GatewayError as failed:
                    error = failed
        raise error

    async def _fetch_from(self, site: str, rule: KeyRule) -> Sequence[Pending]:
        record_keeper, fetched = self._keeper, list[Pending]()
        if await self._store.change(_clear_operations(rule)) is None:
            # clear what an earlier attempt left behind
            raise GatewayError("a concurrent write changed the keys")
        name = f"{record_keeper.run}/{self._store.copy.revision}"
        while True:
            page: Fetched = await self._lines.request(
                site, Fetch(rule.match, name, len(fetched)), within_s=PAGE_TIMEOUT_S
            )
            async with record_keeper.lock:
                pending = []
                for key, entry in page.entries:
                    if not key.startswith(rule.prefix) or key < FIRST:
                        raise GatewayError(f"{site} sent keys outside {rule.match}")
                    position = record_keeper.reserve_position()
                    record = msgspec.structs.replace(entry.record, place=position, source=page.origin)
                    pending.append(Pending(key, record, entry.content, 0, is_new=True))
                for part in pack_batches([change] for change in pending):
                    if not await record_keeper.commit(part):
                        raise GatewayError("a concurrent write changed the keys")
            fetched += pending
            if page.is_last:
                return fetched

    async def _restore(self, prefix: bytes, fetched: Sequence[Pending]) -> None:
        """Mark a copy as no longer evicted, and add the fetched keys to the table."""
        async with self._keeper.lock:
            if not await self._set_evicted(
                self._rules.evicted - {prefix}, lambda: (self._marker_deletions(prefix), [])
            ):
                raise GatewayError("a concurrent write changed the keys")
            for change in fetched:
                self._keeper.table.put(change.key, ChangeEntry(change.record, change.content))
        _log.info("evicted copy restored", extra={"keys": f"{prefix.decode()}*", "count": len(fetched)})
        if not fetched:
            await retry_until_response(self._store.copy, self._keeper.load)

    async def _set_evicted(
        self,
        prefixes: frozenset[bytes] | set[bytes],
        also: Callable[[], tuple[list[Put | Delete], list[Check]]],
    ) -> bool:
        """Set the evicted prefixes to exactly `prefixes`, and return whether that succeeded.

        Hold the keeper's lock.
        """
        copy = self._store.copy
        new = Copies(tuple(sorted(prefixes)), self._keeper.reserve_position())

        async def write() -> bool:
            item = copy.get(COPIES)
            if item is not None and decode_copies(item.value) == new:
                return True
            operations, checks = also()
            operations.append(Put(COPIES, msgspec.msgpack.encode(new)))
            return (
                await self._store.change(operations, checks=[*checks, unchanged_condition(copy, COPIES)])
                is not None
            )

        # The check also fails if an attempt whose response was lost has been applied, so try twice.
        if not (await retry_until_response(copy, write) or await retry_until_response(copy, write)):
            return False
        self._rules.set_evicted(new)
        for sender in self._senders.values():
            sender.restart_handshake()
        return True


def _guard(rule: KeyRule) -> Put:
    text = f"{EVICTED.decode()} of these keys, which are stored at {' and '.join(rule.always_at)}"
    return Put(guard_of_prefix(rule.prefix), text.encode())


def _clear_operations(rule: KeyRule) -> list[Put | Delete]:
    """Return the operations that remove a rule's keys with their details, locks and records.

    The guard is written too, so that watches can tell why the keys disappeared.
    """
    first, end = rule.prefix or FIRST, end_of(rule.prefix)
    internal = [
        Delete(namespace + rule.prefix, end_of(namespace + rule.prefix))
        for namespace in (DETAILS, LOCKS, RECORDS)
    ]
    return [Delete(first, end), *internal, _guard(rule)]
