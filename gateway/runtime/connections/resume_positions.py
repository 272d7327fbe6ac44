"""Keeps the resume positions of all links in the journal, and shares them in a pair.

A position must never be durable before the batches that it follows. It is in the same commit if they all go
to the normal lane. Otherwise it is written once they are committed, so a crash in between repeats them.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Final

from gateway.aio.tasks.waiting import wait_at_most
from gateway.config.section_models.links import Device
from gateway.config.site import LinkSpec, Site
from gateway.core.batch import Batch
from gateway.core.contracts.resume import KEY_CHARACTERS_MAX, POSITION_BYTES_MAX, SHARED_KEY
from gateway.core.pair.shared_state import Absence, Confirm, Entries, Replacement
from gateway.core.point import Priority
from gateway.core.ports import Receipt
from gateway.kit.commit_acknowledger import CommitAcknowledger
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.streams.receipts import COMMITTED
from gateway.runtime.store import Store

_log = logging.getLogger("gateway.links")

SHARE_PAUSE_S: Final = 1.0  # between two commits to the pair's store, which limits disk wear
_HANDOVER_S: Final = 10.0  # how long events are sent before their commit when the role is handed over
_COMMIT_S: Final = 1.0  # how long sharing waits for the journal
_SERVICES: Final = "@s "


class PositionStore:
    """The positions of all links. A `TableOwner` for those that a pair shares."""

    def __init__(self, store: Store, hub: Hub, site: Callable[[], Site]) -> None:
        self._store: Final = store
        self._hub: Final = hub
        self._site: Final = site
        self._put_batches = hub.put_all_withheld
        self._durable: Final = dict(store.journal.positions)
        self._newest: Final = dict(self._durable)
        # By prefix, the positions whose batches are not committed yet. They outlive a driver.
        self._deferred: Final[dict[str, CommitAcknowledger[Mapping[str, bytes]]]] = {}
        self._receipt: Receipt = COMMITTED  # of the last positions in the journal
        self._unshared: Final[set[str]] = set()
        self._has_news: Final = asyncio.Event()

    def of_link(self, link: LinkSpec) -> LinkPositions:
        """Return the positions for the driver of a link."""
        return LinkPositions(self, _prefix(link))

    def of_services(self) -> LinkPositions:
        """Return the positions for services. A pair does not share them."""
        return LinkPositions(self, _SERVICES)

    def get(self, key: str) -> bytes | None:
        """Return the newest position of a key with its link's prefix."""
        return self._newest.get(key) or None

    def has_disk_failed(self) -> bool:
        """As `RequestPositions.has_disk_failed`."""
        return self._store.journal.failure is not None

    def withhold_while(self, prefix: str, condition: Callable[[], bool]) -> None:
        """As `RequestPositions.withhold_while`, for the link with this prefix."""
        self._hub.withhold_while(prefix, condition)

    def put_all(self, prefix: str, batches: Sequence[Batch], positions: Mapping[str, bytes]) -> Receipt:
        """Put the batches of a link, and store the positions, whose keys have its prefix."""
        if not positions:
            return self._put_batches(batches)
        store, deferred = self._store, self._deferred.get(prefix)
        with store.journal.commit_lock():
            others = store.ends_of_other_lanes()
            earlier = {
                key: store.later_positions.pop(key) for key in positions.keys() & store.later_positions
            }
            receipt = self._put_batches(batches) if batches else COMMITTED  # it may be called in `Hub.put`
            self._newest.update(positions)
            has_messages = any(batch.is_message for batch in batches)  # their rows are stored elsewhere
            if not (deferred or has_messages) and others == store.ends_of_other_lanes():
                self._append(positions)
                return receipt
            self._append(earlier)
        if deferred is None:
            deferred = self._deferred[prefix] = CommitAcknowledger(self._append_deferred)
        deferred.enter(positions, [receipt])
        return receipt

    def put_later(self, positions: Mapping[str, bytes]) -> None:
        """As `ServicePositions.put_later`, for keys with their prefix."""
        if self._deferred.get(_SERVICES):  # they must not overtake earlier positions of their keys
            self.put_all(_SERVICES, (), positions)
        else:
            self._newest.update(positions)
            self._durable.update(positions)  # only a pair's sharing reads this, and it omits these keys
            self._store.later_positions.update(positions)

    def _append_deferred(self, changes: Sequence[Mapping[str, bytes]]) -> None:
        self._append({key: position for positions in changes for key, position in positions.items()})
        self._store.journal.flush()

    def _append(self, positions: Mapping[str, bytes]) -> None:
        if positions and (group := self._store.journal.append_positions(positions)) is not None:
            self._receipt = group
            group.on_commit(partial(self._on_commit, positions))

    def _on_commit(self, positions: Mapping[str, bytes]) -> None:
        self._durable.update(positions)
        self._unshared.update(positions)
        self._has_news.set()

    # In a pair

    async def shared_entries(self) -> Entries:
        """Return the committed positions that the pair shares."""
        return Entries({key: self._durable[key] for key in self._shared(self._durable)}, Absence.MISSING)

    async def merge_entries(self, changes: Mapping[str, Replacement]) -> Collection[str]:
        """Adopt the partner's positions, unless this gateway has received events since."""
        adopted = {
            key: changes[key].new or b""
            for key in self._shared(changes)
            if self._newest.get(key) == self._durable.get(key) == changes[key].old
        }
        if not adopted:
            return ()
        self._newest.update(adopted)
        # The partner has the batches. If a crash loses this record, the pair offers the positions again.
        self._durable.update(adopted)
        self._store.journal.append_positions(adopted)
        return adopted.keys()

    async def keep_sharing(self, confirm: Confirm) -> None:
        """Share each change soon after its commit, until cancelled."""
        while True:
            await self._has_news.wait()
            await self._share(confirm)
            await asyncio.sleep(SHARE_PAUSE_S)

    async def drain(self) -> None:
        """Withhold no events, because those left when the role ends would arrive after the partner's."""
        if self._deferred or self._receipt is not COMMITTED:
            self._put_batches = self._hub.put_all
            asyncio.get_running_loop().call_later(_HANDOVER_S, self._withhold_again)
            await self._commit()

    def _withhold_again(self) -> None:
        self._put_batches = self._hub.put_all_withheld

    async def share_now(self, confirm: Confirm) -> None:
        """Share the final positions, so that the partner repeats nothing after a switchover."""
        self._withhold_again()
        await self._commit()
        await self._share(confirm)

    async def _commit(self) -> None:
        """Wait briefly until the positions so far are on disk. Deferred ones follow the alarm lane."""
        if self._newest != self._durable:
            self._store.commit_soon()
            is_committed = asyncio.Event()
            self._hub.on_commit(Priority.ALARM, partial(self._after_commit, is_committed.set))
            await wait_at_most(_COMMIT_S, is_committed)

    def _after_commit(self, callback: Callable[[], None]) -> None:
        self._receipt.on_commit(callback)

    async def _share(self, confirm: Confirm) -> None:
        keys = self._shared(self._unshared)
        self._unshared.clear()
        self._has_news.clear()
        if keys and (reason := await confirm(keys)):  # the pair retries, and reports a lasting failure
            _log.debug("resume positions are not shared yet", extra={"reason": reason})

    def _shared(self, keys: Collection[str]) -> list[str]:
        """Return the keys of exclusive links, and those that start with `SHARED_KEY`."""
        if not keys:
            return []
        site = self._site()
        devices: dict[str, list[Device]] = {name: [] for name in site.links}
        for device in site.devices.values():
            devices.setdefault(device.link, []).append(device.model)
        prefixes = tuple(
            _prefix(link) + (SHARED_KEY if link.model.needed_output(devices[name]) is None else "")
            for name, link in site.links.items()
        )
        return [key for key in keys if key.startswith(prefixes)]


class LinkPositions:
    """The `ResumePositions` of one link."""

    def __init__(self, store: PositionStore, prefix: str) -> None:
        self._store: Final = store
        self._prefix: Final = prefix

    def get(self, key: str) -> bytes | None:
        """As `ResumePositions.get`."""
        return self._store.get(self._prefix + key)

    def has_disk_failed(self) -> bool:
        """As `RequestPositions.has_disk_failed`."""
        return self._store.has_disk_failed()

    def withhold_while(self, condition: Callable[[], bool]) -> None:
        """As `RequestPositions.withhold_while`."""
        self._store.withhold_while(self._prefix, condition)

    def put_all(self, batches: Sequence[Batch], positions: Mapping[str, bytes]) -> Receipt:
        """As `ResumePositions.put_all`."""
        prefixed = {}
        for key, position in positions.items():
            if len(key) > KEY_CHARACTERS_MAX or len(position) > POSITION_BYTES_MAX:
                raise ValueError(
                    f"resume position {key[:40]!r}: found {len(position)} bytes under a key of {len(key)} "
                    f"characters, expected at most {POSITION_BYTES_MAX} and {KEY_CHARACTERS_MAX}"
                )
            prefixed[self._prefix + key] = bytes(position)
        return self._store.put_all(self._prefix, batches, prefixed)

    def put_later(self, positions: Mapping[str, bytes]) -> None:
        """As `ServicePositions.put_later`."""
        self._store.put_later({self._prefix + key: position for key, position in positions.items()})


def _prefix(link: LinkSpec) -> str:
    """Return the start of a link's keys. It survives a rename, and changes with the peer."""
    digest = hashlib.sha256(f"{link.driver} {link.model.field_address() or link.name}".encode())
    return f"@{digest.hexdigest()[:12]} "
