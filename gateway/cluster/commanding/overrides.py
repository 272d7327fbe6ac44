"""Keeps a gateway's manual overrides and those in the cluster's store equal."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import aclosing, suppress
from itertools import islice
from typing import Final

import msgspec

from gateway.aio.tasks.waiting import wait_or_set
from gateway.api.ports import Ports
from gateway.cluster.commanding.executor import BATCH, PREFIX, Executor
from gateway.cluster.commanding.override_set import id_of, merge_overrides, slot_of
from gateway.cluster.commanding.pending_releases import RELEASES_MAX, PendingReleases
from gateway.cluster.embedded.shared_store import TIMEOUT_S, SharedStore, StoreUnavailableError
from gateway.cluster.wire.commands import Check, Delete, Put
from gateway.core.formatting import first_few
from gateway.pipeline.commands.interventions import Intervention
from gateway.pipeline.commands.override_requests import OverrideRejectedError
from gateway.pipeline.commands.overrides import ManualOverrides
from gateway.pipeline.commands.sharing import Release

_ENTRIES: Final = PREFIX + b"overrides/"  # by id: the override, and later its release
_HEAD: Final = PREFIX + b"overrides-changed"  # written with each change of the entries
_ENFORCED: Final = PREFIX + b"enforced/%d"  # by member: the revision of `_HEAD` that is in effect there
_CHECK_S: Final = 1.0
_CONFIRM_POLL_S: Final = 0.02
_decode: Final = msgspec.json.Decoder(Intervention | Release).decode


class SharedOverrides:
    """Implements `OverrideSharing`."""

    def __init__(
        self, ports: Ports, store: SharedStore, executor: Executor, *, is_pair: bool = False
    ) -> None:
        self.is_pair: Final = is_pair
        self._store: Final = store
        self._executor: Final = executor
        self._local: Final = ports.host(ManualOverrides)
        self._pending: Final = PendingReleases(ports)
        self._due: Final = asyncio.Event()
        self._has_synced = False  # until then, the local copy of the store may be older than the local file
        self._stored: dict[str, Intervention] = {}
        self._releases: dict[str, Release] = {}
        self._read_revision = 0
        self._enforced_revision = 0

    def _read(self) -> None:
        revision = 0 if (head := self._store.get(_HEAD)) is None else head.changed
        if revision == self._read_revision or not (self._has_synced or self._executor.is_forced):
            return
        items = sorted(self._store.items(_ENTRIES).items(), key=lambda pair: pair[1].changed)
        entries = {key.removeprefix(_ENTRIES).decode(): _decode(item.value) for key, item in items}
        self._stored = {key: entry for key, entry in entries.items() if isinstance(entry, Intervention)}
        self._releases = {key: entry for key, entry in entries.items() if isinstance(entry, Release)}
        self._read_revision = revision

    def covers(self, override: Intervention) -> bool:
        """As `OverrideSharing.covers`."""
        return self._executor.shares_override(override)

    def merge(self, local: Sequence[Intervention]) -> tuple[list[Intervention], dict[Intervention, Release]]:
        """As `OverrideSharing.merge`."""
        self._read()
        releases = self._pending.by_id | self._releases
        merged = merge_overrides(local, filter(self.covers, self._stored.values()), releases)
        self._enforced_revision = self._read_revision
        return merged, {item: releases[id_of(item)] for item in local if id_of(item) in releases}

    def _rivals(self, overrides: Sequence[Intervention]) -> list[Intervention]:
        slots = set(map(slot_of, overrides))
        return [override for override in self._stored.values() if slot_of(override) in slots]

    async def release(self, overrides: Sequence[Intervention], release: Release) -> None:
        """As `OverrideSharing.release`."""
        ended = [*overrides, *self._rivals(overrides)]
        releases = dict.fromkeys(map(id_of, ended), release)
        outcome = "nothing was changed"
        if self._executor.has_majority:
            try:
                await self._sync()
                outcome = "the release may still take effect"
                await self._commit_releases(releases)
            except StoreUnavailableError as error:
                outcome = f"{error}; {outcome}"
            else:
                return
        if not self._executor.may_release_alone and any(override.blocks_commands for override in ended):
            reason = "releasing an inhibit or block needs a majority of the cluster, or the forced role"
            raise OverrideRejectedError(503, f"{reason}: {outcome}")
        self._pending.by_id.update(releases)
        await self._pending.save()

    def on_added(self, override: Intervention) -> None:
        """As `OverrideSharing.on_added`. It replaces those that this gateway could release."""
        may_release = self._executor.has_majority or self._executor.may_release_alone
        for old in self._rivals([override]):
            if not old.blocks_commands or (may_release and override.blocks_commands):
                self._pending.by_id[old.id] = Release(override.by, "replaced")
        self._due.set()

    def on_expired(self, overrides: Sequence[Intervention], release: Release) -> None:
        """As `OverrideSharing.on_expired`."""
        self._pending.by_id.update(dict.fromkeys(map(id_of, filter(self.covers, overrides)), release))
        self._due.set()

    async def confirm(self, overrides: Sequence[Intervention]) -> None:
        """As `OverrideSharing.confirm`."""
        for _ in range(round(TIMEOUT_S / _CONFIRM_POLL_S)):
            if not (self._executor.has_majority and any(map(self.unconfirmed, overrides))):
                return
            await asyncio.sleep(_CONFIRM_POLL_S)

    def unconfirmed(self, override: Intervention) -> str:
        """As `OverrideSharing.unconfirmed`. A member that takes over later catches up before it writes."""
        if not self.covers(override):
            return ""
        executor, item = self._executor, self._store.get(_key(id_of(override)))
        effect = "may still write" if override.blocks_commands else "may show another value"
        if not executor.has_majority:
            return f"this gateway reaches no majority, so a partner {effect}"
        if item is None or not self._has_synced:
            return f"a majority does not have it yet, so a partner {effect}"
        if (current := executor.current) not in {None, executor.member} and self._enforced(
            current
        ) < item.changed:
            return f"the partner, gateway {current}, does not enforce it yet and {effect}"
        return ""

    def _enforced(self, member: int | None) -> int:
        item = None if member is None else self._store.get(_ENFORCED % member)
        return 0 if item is None else int(item.value)

    def warnings(self) -> Iterator[str]:
        """Yield a warning while inhibits or blocks are unconfirmed."""
        if names := [
            target.owner or override.tag
            for override, target in self._local.targets()
            if override.blocks_commands and self.unconfirmed(override)
        ]:
            yield f"unconfirmed inhibits or blocks, which a partner may ignore: {first_few(names, 3)}"

    def unchanged(self) -> Check:
        """Return the condition that all overrides in the store are in effect on this gateway."""
        return Check(_HEAD, self._enforced_revision)

    def on_scope_changed(self) -> None:
        """Require a merge before the next command, because other overrides may now be shared."""
        self._enforced_revision = 0
        self._due.set()

    async def catch_up(self) -> None:
        """Put all committed overrides into effect. Raises `StoreUnavailableError`."""
        if not self._executor.is_forced:
            await self._sync()
        await self._local.merge_shared()

    async def _sync(self) -> None:
        await self._store.sync()
        self._has_synced = True
        self._read()

    async def run(self) -> None:
        """Exchange changes with the store until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._watch())
            while True:
                self._due.clear()
                if self._executor.has_majority:
                    with suppress(StoreUnavailableError):  # `unconfirmed` and the member's health report it
                        await self._exchange()
                await self._pending.save()
                await wait_or_set(_CHECK_S, self._due)

    async def _watch(self) -> None:
        async with aclosing(self._store.watch(_HEAD)) as changes:
            async for _ in changes:
                self._due.set()

    async def _exchange(self) -> None:
        if not self._has_synced:
            await self._sync()
        self._read()
        # additions come first, so that replacing an inhibit leaves no moment without one
        while puts := list(islice(self._additions(), BATCH)):
            await self._store.commit([*puts, Put(_HEAD, b"")], [Check(put.key, 0) for put in puts])
            await self._sync()
        if releases := dict(self._pending.by_id):
            await self._commit_releases(releases)
            for identity in releases:
                self._pending.by_id.pop(identity, None)
        if self._enforced_revision != self._read_revision:
            await self._local.merge_shared()
        if self._enforced(member := self._executor.member) != self._enforced_revision:
            await self._store.commit([Put(_ENFORCED % member, b"%d" % self._enforced_revision)])

    def _additions(self) -> Iterator[Put]:
        for override, _ in self._local.targets():
            identity = id_of(override)
            if self._store.get(_key(identity)) is None and self.covers(override):
                yield Put(_key(identity), msgspec.json.encode(msgspec.structs.replace(override, id=identity)))

    async def _commit_releases(self, releases: Mapping[str, Release]) -> None:
        changes: list[Put | Delete] = [
            Put(_key(key), msgspec.json.encode(item)) for key, item in releases.items()
        ]
        changes += [Delete(_key(key)) for key in list(self._releases)[:-RELEASES_MAX] if key not in releases]
        for start in range(0, len(changes), BATCH):
            await self._store.commit([*changes[start : start + BATCH], Put(_HEAD, b"")])
        await self._sync()


def _key(identity: str) -> bytes:
    return _ENTRIES + identity.encode()
