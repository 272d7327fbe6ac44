"""Make the missing copies of chunks, and move the only copies away from a member before it is removed."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable
from functools import partial
from typing import Final

import msgspec

from gateway.cluster.storage.api.removal import MoveProgress
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import LEAVING
from gateway.cluster.storage.objects.census import GROUPS, Census, Holders
from gateway.cluster.storage.objects.members import LEAVING_S, MEMBER_GRACE_S, rank
from gateway.cluster.storage.objects.replicas import Replicas
from gateway.cluster.storage.search.indexer import Indexer
from gateway.cluster.wire.commands import Put
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import GatewayError
from gateway.core.formatting import format_count

_log = logging.getLogger("gateway.storage")

CHECK_EVERY_S: Final = 1.0
RETRY_S: Final = 15.0  # without progress for this long, every member tries to make every missing copy
BYTES_PER_S: Final = 32 << 20  # maximum rate, which leaves the disks time for measured values
FAILURES_MAX: Final = 8  # consecutive failures that end a pass, for example because all disks are full
MOVE_WAIT_S: Final = 3.0  # time for which a request waits for a move
RENEW_S: Final = LEAVING_S / 4  # interval for renewing the mark of a leaving member


class _Move(msgspec.Struct):
    """The move of one member's chunks."""

    moved: int = 0
    error: str = ""
    ended_ns: int = 0
    ended: asyncio.Event = msgspec.field(default_factory=asyncio.Event)


class Repair:
    """Restores the configured number of copies. Keep `run` running.

    The holder with the lowest rank copies a chunk. The others step in if that makes no progress, because the
    holder may be unable to reach the others.
    """

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        indexer: Indexer,
        replicas: Replicas,
        *,
        census: Census,
        clock: Clock,
    ) -> None:
        self._engine: Final = engine
        self._copy: Final = copy
        self._indexer: Final = indexer
        self._replicas: Final = replicas
        self._members: Final = replicas.members
        self._census: Final = census
        self._clock: Final = clock
        self._moves: Final[dict[str, _Move]] = {}
        self._requested: Final[asyncio.Queue[str]] = asyncio.Queue()  # at most one entry for each member
        self.error = ""  # why the last pass left copies missing

    @property
    def obstacle(self) -> str:
        """Why missing copies are not being made, or an empty string."""
        if self.error or not (away := self._members.expected_back()):
            return self.error
        names = " and ".join(f"member {member.name}" for member in away)
        return f"it waits up to {MEMBER_GRACE_S / 60:.0f} minutes for {names} to return"

    async def run(self) -> None:
        """Repair whenever copies are missing, and execute the requested moves, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._keep_repairing(), name="objects: repair")
            tasks.create_task(self._keep_moving(), name="objects: moves")

    async def _keep_repairing(self) -> None:
        previous: object = None
        retry_ns = 0
        while True:
            await asyncio.sleep(CHECK_EVERY_S)
            count = self._census.result()
            if count is None or not count.missing:
                previous, self.error = None, ""
                continue
            situation = count.missing, self._members.available(), len(self._members.expected_back())
            is_stalled = situation == previous
            if is_stalled and self._clock.monotonic_ns() < retry_ns:
                continue
            began_ns = self._clock.monotonic_ns()
            try:
                await self.repair(self._census.incomplete_groups(), for_others=is_stalled)
            except GatewayError as error:
                self.error = str(error)
            now_ns = self._clock.monotonic_ns()
            previous, retry_ns = situation, now_ns + int(RETRY_S * NS_PER_S) + (now_ns - began_ns)

    async def repair(self, groups: Iterable[range] = GROUPS, *, for_others: bool = False) -> None:
        """Make the missing copies that this member is responsible for, or all. Raises `GatewayError`."""
        members, unindexed = self._members, self._census.unindexed_chunks()
        failures, error = 0, ""
        for group in groups:
            # A member that is only restarting is assumed to return with its copies.
            enough = self._replicas.copies - len(members.expected_back())
            if enough <= 1 or not members.is_member:
                break
            survey = await self._census.survey(await self._census.used_chunks(group, unindexed))
            enough = self._replicas.copies - len(members.expected_back())
            for digest, holders in survey.holders.items():
                if not 0 < len(holders) < enough:
                    continue
                if not (for_others or min(holders, key=partial(rank, digest)) == members.own):
                    continue
                try:
                    await self._copy_chunk(digest, holders, copies=self._replicas.copies)
                except GatewayError as failure:
                    failures, error = failures + 1, str(failure)
                    if failures >= FAILURES_MAX:
                        raise
                else:
                    failures = 0
            self._census.recount_soon()
        self.error = error

    async def _copy_chunk(self, digest: bytes, holders: Holders, *, copies: int) -> None:
        size = await self._replicas.add_copies(digest, holders, copies=copies)
        await asyncio.sleep(size / BYTES_PER_S)

    # Removing a member

    async def move_from(self, name: str) -> MoveProgress:
        """Start or continue to move the chunks that only this member has, and wait briefly for the end."""
        move = self._moves.get(name)
        if move is None or (
            move.ended_ns and self._clock.monotonic_ns() - move.ended_ns > RENEW_S * NS_PER_S
        ):
            move = self._moves[name] = _Move()
            self._requested.put_nowait(name)
        try:
            async with asyncio.timeout(MOVE_WAIT_S):
                await move.ended.wait()
        except TimeoutError:
            return MoveProgress(moved=move.moved)
        if self._moves.get(name) is move:
            del self._moves[name]
        return MoveProgress(moved=move.moved, is_done=not move.error, error=move.error)

    async def _keep_moving(self) -> None:
        while True:
            name = await self._requested.get()
            move = self._moves[name]
            try:
                await self._move(name, move)
            except GatewayError as error:
                move.error = str(error)
            except BaseException:
                move.error = "the storage platform was interrupted"
                raise
            finally:
                move.ended_ns = self._clock.monotonic_ns()
                move.ended.set()

    async def _move(self, name: str, move: _Move) -> None:
        """Give every chunk of a member a copy on one that stays. Raises `GatewayError`.

        The mark comes first. An object that is committed before it is in the index, and the commit of a later
        one sees the mark and stores its chunks elsewhere.
        """
        members, marked_ns = self._members, self._clock.monotonic_ns()
        await self._mark_as_leaving(name)
        await self._indexer.wait_for_revision(self._copy.revision)
        await members.ping_all()
        unindexed, unknown = self._census.unindexed_chunks(), 0

        async def renew_mark() -> None:
            nonlocal marked_ns
            age_s = (self._clock.monotonic_ns() - marked_ns) / NS_PER_S
            if age_s > LEAVING_S - RENEW_S:
                raise GatewayError("the members responded too slowly")
            if age_s > RENEW_S:
                marked_ns = self._clock.monotonic_ns()
                await self._mark_as_leaving(name)

        for group in GROUPS:
            survey = await self._census.survey(await self._census.used_chunks(group, unindexed), claim=True)
            leaving = members.leaving() | {name}
            for digest, holders in survey.holders.items():
                if name in holders:
                    try:
                        move.moved += await self._hand_over(digest, holders, leaving)
                    except GatewayError:
                        if digest in await self._census.used_chunks(group, unindexed):  # else it was freed
                            raise
                    await renew_mark()
                elif holders <= leaving and name not in survey.responded:
                    unknown += 1
            await renew_mark()
        if move.moved:
            self._replicas.disk.renew_epoch()
        if unknown and name in {member.name for member in members.others()}:
            raise GatewayError(
                f"it may have the only copy of {format_count(unknown, 'object chunk')}, but its storage "
                "platform does not respond: start that, or run `gateway cluster drain --undo` there"
            )
        _log.info("no object depends on a leaving member", extra={"member": name, "moved": move.moved})

    async def _hand_over(self, digest: bytes, holders: Holders, leaving: Holders) -> bool:
        """Read a chunk back from a member that stays. Return whether it had to be copied there first."""
        if await self._replicas.is_intact_on(digest, holders - leaving):
            return False
        await self._copy_chunk(digest, holders & leaving, copies=1)
        if not await self._replicas.is_intact_on(digest, self._members.available() - leaving):
            raise GatewayError(f"chunk {digest.hex()} was copied to another member, but cannot be read back")
        return True

    async def _mark_as_leaving(self, name: str) -> None:
        outcome = await self._engine.change(Put(LEAVING + name.encode(), b""))
        await self._copy.wait_for_revision(outcome.revision)
