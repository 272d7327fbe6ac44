"""Deliver the coordinator's decisions, and recover those that a restore has lost."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from contextlib import suppress
from typing import Final

import msgspec

from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.agreement.messages import (
    AskStates,
    DecideWrite,
    DecisionStored,
    Prepare,
    Promised,
    State,
    States,
)
from gateway.cluster.storage.sites.agreement.records import (
    BEGUN,
    COMMITTED,
    RUNS,
    Committed,
    StartedWrite,
    changed_keys,
    decode_begun,
    decode_committed,
    decode_run,
    encode,
    split_name,
    unlock_operations,
)
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.ports import SiteLines, SiteRejectedError, SiteUnreachableError
from gateway.cluster.storage.sites.store_steps import retry_until_response, unchanged_condition
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put

DECISION_TIMEOUT_S: Final = 15.0  # timeout for the acknowledgement of a decision
RESEND_DELAY_S: Final = 2.0  # delay before a decision is resent


class Decisions:
    """The outcomes of the writes that this site coordinates. Start it with `run`."""

    def __init__(self, lines: SiteLines, store: AgentStore, stream: ChangeStream) -> None:
        self._lines: Final = lines
        self._store: Final = store
        self._stream: Final = stream
        self._unannounced: Final[asyncio.Queue[str]] = asyncio.Queue()
        self._finishing: Final = asyncio.Lock()  # held while a `Committed` is updated
        # by write: its keys, and an event that is set once another site has stored the decision to commit
        self._commits: Final[dict[str, tuple[set[bytes], asyncio.Event]]] = {}

    def state_of(self, name: str) -> State:
        """Return the state of a write that this site coordinates or has coordinated."""
        copy = self._store.copy
        item = copy.get(BEGUN + name.encode())
        if item is not None:
            record = decode_begun(item.value)
            return State.OPEN if not record.is_decided else State.DONE if record.is_done else State.DROPPED
        try:
            site, run, number = split_name(name)
        except ValueError:
            return State.UNKNOWN
        run_record = copy.get(RUNS + run.encode())
        is_known = run_record is not None and number <= decode_run(run_record.value).last
        return State.OVER if site == self._lines.local_site and is_known else State.UNKNOWN

    def is_committed(self, name: str) -> bool:
        """Return whether a stepwise write in the state `OVER` is known to have succeeded."""
        _, run, number = split_name(name)
        return number in self._read_committed(run)

    def _read_committed(self, run: str) -> Committed:
        item = self._store.copy.get(COMMITTED + run.encode())
        return Committed() if item is None else decode_committed(item.value)

    def announce(self, write: str) -> None:
        """Start sending the decision on a write to the other sites."""
        record = self._read(write)
        if record.is_done:
            keys = {key for share in record.shares.values() for key in changed_keys(share)}
            self._commits[write] = keys, asyncio.Event()
        self._unannounced.put_nowait(write)

    async def wait_until_replicated(self, keys: Collection[bytes]) -> None:
        """Wait until another site has the decision on each committed write to these keys."""
        for written, replicated in list(self._commits.values()):
            if not written.isdisjoint(keys):
                await replicated.wait()

    def _read(self, write: str) -> StartedWrite:
        item = self._store.copy.get(BEGUN + write.encode())
        assert item is not None
        return decode_begun(item.value)

    async def close(self, write: str, *, is_done: bool) -> None:
        """Decide an open write without applying it here, and unlock its keys."""
        copy, key = self._store.copy, BEGUN + write.encode()
        while not (record := self._read(write)).is_decided:
            decided = msgspec.structs.replace(record, is_decided=True, is_done=is_done)
            operations = [*unlock_operations(record.keys), Put(key, encode(decided))]
            await self._store.change(operations, checks=[unchanged_condition(copy, key)])

    async def run(self) -> None:
        """Finish the previous agent's writes, and announce all decisions until cancelled."""
        for key, _ in self._store.copy.range(BEGUN, end_of(BEGUN)):
            self.announce(key[len(BEGUN) :].decode())
        async with asyncio.TaskGroup() as tasks:
            while True:
                tasks.create_task(self._announce(await self._unannounced.get()))

    async def _was_committed(self, write: str) -> bool:
        """Ask the other sites about an open write of an earlier agent, until one has applied it or none has.

        This store may be from a backup that was made before the decision.
        """
        sites = set(self._read(write).shares) & set(self._lines.others)
        while True:
            for site in sorted(filter(self._lines.is_reachable, sites)):
                with suppress(SiteUnreachableError, SiteRejectedError):
                    response: States = await self._lines.request(
                        site, AskStates((write,)), within_s=DECISION_TIMEOUT_S
                    )
                    if State.DONE in response.states and write not in response.manual:
                        return True
                    sites.remove(site)
            if not sites:
                return False
            await asyncio.sleep(RESEND_DELAY_S)

    async def _announce(self, write: str) -> None:
        """Send the decision on a write to all other sites, retrying until each has it."""
        copy = self._store.copy
        if not self._read(write).is_decided:
            is_done = await self._was_committed(write)  # if so, the stream brings its keys back
            await retry_until_response(copy, lambda: self.close(write, is_done=is_done))
        record = self._read(write)
        sites = sorted(record.shares, reverse=True)  # steps are rolled back in this order
        for group in [[site] for site in sites] if record.is_stepwise and not record.is_done else [sites]:
            await asyncio.gather(*[self._announce_to_site(site, write, record) for site in group])
        if write in self._commits:
            keys, replicated = self._commits[write]
            # If every site has lost its promise, only the stream can deliver the write.
            while not replicated.is_set() and any(map(self._stream.is_unsent, keys)):
                await self._stream.wait_for_change(RESEND_DELAY_S)
            replicated.set()
            del self._commits[write]
        await retry_until_response(copy, lambda: self._finish(write, record))

    async def _finish(self, write: str, record: StartedWrite) -> None:
        """Delete the record of a write whose decision all sites have.

        Only a successful stepwise write is remembered.
        """
        delete_record = Delete(BEGUN + write.encode())
        if not (record.is_stepwise and record.is_done):
            await self._store.change([delete_record])
            return
        _, run, number = split_name(write)
        copy, key = self._store.copy, COMMITTED + run.encode()
        async with self._finishing:
            while copy.get(delete_record.key) is not None:
                mark_committed = Put(key, encode(self._read_committed(run).adding(number)))
                await self._store.change(
                    [delete_record, mark_committed], checks=[unchanged_condition(copy, key)]
                )

    async def _announce_to_site(self, site: str, write: str, record: StartedWrite) -> None:
        while True:
            try:
                response: DecisionStored = await self._lines.request(
                    site, DecideWrite(write, record.is_done), within_s=DECISION_TIMEOUT_S
                )
                if response.is_known and write in self._commits:
                    self._commits[write][1].set()
                if response.is_known or (record.is_versioned and self._stream.has_greeted(site)):
                    return
                if record.is_versioned:  # repeating the write could replace a newer one
                    await asyncio.sleep(RESEND_DELAY_S)
                    continue
                share = record.shares[site]
                prepare = Prepare(write, tuple(sorted(record.shares)), share, record.is_stepwise)
                # The site's store was restored to before its promise, and the stream will not deliver this
                # write.
                promised: Promised = await self._lines.request(site, prepare, within_s=DECISION_TIMEOUT_S)
                if promised.locked:
                    await asyncio.sleep(RESEND_DELAY_S)
            except (SiteUnreachableError, SiteRejectedError):
                await asyncio.sleep(RESEND_DELAY_S)
