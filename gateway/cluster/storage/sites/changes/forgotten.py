"""Keep a restored store from bringing back the keys whose deletion the other sites have forgotten.

A site that purges a deletion's record keeps the time of the newest change that it has purged under the rule.
Before a restored site exchanges changes with it, it sets aside each version from its backup that is no newer
than that, and of which that site has no trace.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import ClassVar, Final

import msgspec
from msgspec.structs import replace

from gateway.aio.tasks.waiting import wait_at_most
from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.keyvalue.rejections import KEPT
from gateway.cluster.storage.objects.set_aside import SetAside, set_aside_operations
from gateway.cluster.storage.sites.changes.arbiter import LocalChange
from gateway.cluster.storage.sites.changes.chunks import locked_until_ms
from gateway.cluster.storage.sites.changes.comparison import REQUEST_TIMEOUT_S, differences
from gateway.cluster.storage.sites.changes.recorder import ChangeRecorder, Pending, pack_batches
from gateway.cluster.storage.sites.changes.records import Content, Version, digest_of
from gateway.cluster.storage.sites.changes.rules import PLAIN, KeyRule
from gateway.cluster.storage.sites.changes.table import ChangeEntry
from gateway.cluster.storage.sites.changes.versioning import vectors, versions
from gateway.cluster.storage.sites.ports import SITES, SiteLines, SiteRequest
from gateway.cluster.wire.commands import Check, Put
from gateway.core.errors import GatewayError

FORGOTTEN: Final = SITES + b"forgotten/1"  # format version 1; a time in ms for the prefix of each rule
CHECKED: Final = SITES + b"checked/"  # followed by a site name; the identity that was compared with it
PAGE_KEYS: Final = 200
CHECK_TIMEOUT_S: Final = 10.0

_decode: Final = msgspec.msgpack.Decoder(dict[bytes, int]).decode


class KnownVersions(msgspec.Struct, frozen=True, array_like=True):
    """The response to `AskVersions`. A version is empty without a record, and absent for an unshared key."""

    by_key: dict[bytes, Version]


class AskVersions(SiteRequest, frozen=True, array_like=True):
    """A request for the receiving site's versions of these keys."""

    answer: ClassVar = KnownVersions
    keys: tuple[bytes, ...]


def newest_purged(times: Mapping[bytes, int], keys: Collection[bytes]) -> int:
    """Return the latest of the `times` that applies to any of the keys, or 0."""
    return max((at for prefix, at in times.items() if any(key.startswith(prefix) for key in keys)), default=0)


class ForgottenDeletions:
    """Both ends of the check. Methods that write raise like `AgentStore.change`."""

    def __init__(self, lines: SiteLines, recorder: ChangeRecorder) -> None:
        self._lines: Final = lines
        self._recorder: Final = recorder
        # by site: set once this agent has run `check` for it
        self.is_checked: Final[defaultdict[str, asyncio.Event]] = defaultdict(asyncio.Event)

    def times(self) -> dict[bytes, int]:
        """Return the time of the newest purged change, by the prefix of its rule."""
        item = self._recorder.store.copy.get(FORGOTTEN)
        return {} if item is None else _decode(item.value)

    def raise_operations(self, later: Iterable[tuple[bytes, int]]) -> list[Put]:
        """Return the operations that raise `times` to these, given with a key or a prefix."""
        times = self.times()
        for key, time_ms in later:
            if rule := self._recorder.rule(key):
                times[rule.prefix] = max(times.get(rule.prefix, 0), time_ms)
        return [] if times == self.times() else [Put(FORGOTTEN, msgspec.msgpack.encode(times))]

    async def handle_ask(self, site: str, request: AskVersions) -> KnownVersions:
        """Handle an `AskVersions` request."""
        shared = [key for key in request.keys if (rule := self._recorder.rule(key)) and site in rule.at]
        records = {key: self._recorder.record(key) for key in shared}
        return KnownVersions({key: own.version if own else Version() for key, own in records.items()})

    async def wait_for_checks(self, sites: Iterable[str]) -> None:
        """Wait briefly for the check with each of these sites that is reachable."""
        for site in sorted(sites):
            if site in self._lines.others and self._lines.is_reachable(site):
                await wait_at_most(CHECK_TIMEOUT_S, self.is_checked[site])

    async def check(
        self, site: str, times: Mapping[bytes, int], read_shared: Callable[[], Mapping[bytes, ChangeEntry]]
    ) -> None:
        """Once after each restore, set aside the shared keys that a site may have deleted and forgotten.

        `times` are those of that site. Also raises like `SiteLines.request`.
        """
        store, identity = self._recorder.store, self._recorder.identity
        marker = Put(CHECKED + site.encode(), identity.origin.encode())
        item = store.copy.get(marker.key)
        if times and identity.born and (item is None or item.value != marker.value):
            shared = read_shared()
            pairs = [(key, entry.record.version) for key, entry in shared.items()]
            differing = await differences(self._lines, site, pairs)
            old = [key for key in differing if self._may_be_forgotten(key, shared[key], times)]
            known: dict[bytes, Version] = {}
            for at in range(0, len(old), PAGE_KEYS):
                request = AskVersions(tuple(old[at : at + PAGE_KEYS]))
                known |= (await self._lines.request(site, request, within_s=REQUEST_TIMEOUT_S)).by_key
            await self._set_aside({key: shared[key] for key in old if key in known}, known)
            await store.change([marker])
        self.is_checked[site].set()

    def _may_be_forgotten(self, key: bytes, entry: ChangeEntry, times: Mapping[bytes, int]) -> bool:
        recorder, last = self._recorder, entry.record.version.last
        rule, now_ms = recorder.rule(key), recorder.next_position()
        if rule is None or entry.record.place > recorder.identity.born:
            return False
        written_ms = last.number
        if not entry.content.details:  # without its own time, an unrecorded write got that of the restore
            written_ms = min(written_ms, recorder.origins.since_ms(last.site) or written_ms)
        is_locked = max(locked_until_ms(entry.content), rule.keep_ms and written_ms + rule.keep_ms) > now_ms
        return not is_locked and 0 < written_ms <= newest_purged(times, [key])

    def _is_unknown(self, rule: KeyRule, entry: ChangeEntry, remote: Version) -> bool:
        """Return whether a site has no record of a key, a deletion that has not seen it, or one begun anew.

        Such a deletion comes from an earlier restore, and has taken the place of the purged one.
        """
        if not remote.paths:
            return not entry.record.is_removed or entry.record.version.is_in_conflict
        local, remote = vectors.align(entry.record.version, remote, self._recorder.retired.read())
        if versions.covers(remote, local):
            return False
        is_deleted = remote.last.value == digest_of(Content()) and not entry.record.is_removed
        return is_deleted or (rule.kind == PLAIN and not versions.covers(local, remote))

    async def _set_aside(self, entries: Mapping[bytes, ChangeEntry], known: Mapping[bytes, Version]) -> None:
        recorder = self._recorder
        await recorder.catch_up()
        async with recorder.lock:
            pending = {
                key: self._expiry(key, rule, entry)
                for key, entry in entries.items()
                if (rule := recorder.rule(key))
                and self._is_unknown(rule, entry, known[key])
                and recorder.record(key) == entry.record
                and recorder.content(key)[0] == entry.content
            }
            units = []
            while pending:
                first = next(iter(pending))
                unit = recorder.table.grouped_keys(first, entries[first], lambda key, _: key in pending)
                units.append([pending.pop(key) for key in unit])
            for part in pack_batches(units):
                if not await recorder.commit(part):
                    raise GatewayError("a key was written while it was being set aside")
                recorder.add_to_table(part)

    def _expiry(self, key: bytes, rule: KeyRule, entry: ChangeEntry) -> Pending:
        """Return a deletion of exactly this version. As an expiry, it loses to every other change."""
        recorder, content, version = self._recorder, entry.content, entry.record.version
        position = recorder.reserve_position()
        change = LocalChange(
            key=key,
            rule=rule,
            before=replace(version, paths={"": (version.last,)}) if version.is_in_conflict else version,
            content=Content(),
            revision=0,
            origin=recorder.origins.agent,
            now_ms=position,
            is_expiry=True,
        )
        version = recorder.arbiters[rule.kind].stamp(change)
        record = replace(entry.record, place=position, version=version, digest=b"", source="", beside={})
        if content.value is None:
            return Pending(key, record, content, 0, is_new=False)
        guard = recorder.store.copy.get(guard_key(key))  # the backup may have a lock that has expired since
        checks = (
            (Check(guard_key(key), revision=guard.changed),) if guard and guard.value.startswith(KEPT) else ()
        )
        also = set_aside_operations(SetAside(key, content.value, content.details, since_ms=position))
        return Pending(
            key, record, Content(), recorder.content(key)[1], is_new=True, also=also, checks=checks
        )
