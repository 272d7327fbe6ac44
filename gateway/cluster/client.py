"""A client of the store, outside of its members: asks any of them, and has each change made once."""

from __future__ import annotations

import asyncio
import random
import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from types import TracebackType
from typing import Final, Self, TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import NOBODY, NodeId
from gateway.cluster.lease import Lease
from gateway.cluster.link import SILENCE_NS, Link, MakeAsk, NoAnswer, open_link
from gateway.cluster.peers import MemberAddress
from gateway.cluster.queries import FOUND_MAX
from gateway.cluster.watch import Watch
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Close, Delete, Open, Operation, Outcome, Put
from gateway.cluster.wire.files import (
    PIECE_BYTES_MAX,
    FileReference,
    GetFromOthers,
    KeepPiece,
    ReadPiece,
    SpreadFile,
)
from gateway.cluster.wire.frames import Ask, Held, Look, Reply
from gateway.cluster.wire.watch import Compacted, Course, Update
from gateway.core.backoff import PlainBackoff
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

__all__ = ["ClusterClient", "Compacted", "Found", "Lease", "NoAnswer", "Update", "end_of"]

PATIENCE_S: Final = 30.0  # for a change of leader, and some
ANSWER_S: Final = SILENCE_NS / 1e9 + 1  # within which a link answers, if only that it does not know
_PAUSE_S: Final = 0.05  # before it is tried again
_FETCH_S: Final = 0.2  # between two looks whether a file has come from another member
Gather: TypeAlias = Callable[[], Awaitable[None]]
"""Returns once enough time has passed."""


class Found(msgspec.Struct, frozen=True):
    """What the store held at a revision: everything acknowledged when it was asked for is in it."""

    revision: int
    held: tuple[Held, ...]
    is_all: bool  # whether there was no more than fits an answer
    changed: int = 0  # the newest revision at which a key changed: what a watch tells of by itself


class ClusterClient:
    """`async with` one, then ask. Any number may ask at once; they share one connection."""

    def __init__(
        self,
        cluster: str,
        places: Mapping[NodeId, MemberAddress],
        *,
        clock: Clock,
        tls: ssl.SSLContext | None = None,
        patience_s: float = PATIENCE_S,
        connect: Callable[[NodeId], Awaitable[Link | str]] | None = None,
    ) -> None:
        """`tls`: its certificate is for `client.CLUSTER`, see `gateway.cluster.incoming`.

        `connect`: another way to a member than over the network.
        """
        self._cluster: Final = cluster
        self._places: Final = places
        self._tls: Final = tls
        self._clock: Final = clock
        self._patience_s: Final = patience_s
        self._order = sorted(places)  # whom to ask next
        self._link: Link | None = None
        self._connecting: Final = asyncio.Lock()
        self._session = 0
        self._serial = 0
        self._open: dict[int, None] = {}  # serials without an answer, rising
        self._watches: set[Watch] = set()
        self._open_link: Final = connect or partial(open_link, cluster, places=places, clock=clock, tls=tls)
        self.trouble = ""  # why it was not answered last

    async def __aenter__(self) -> Self:
        try:
            self._session = (await self._ask(Open(), 0)).revision
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            if kind is None:
                await self._ask(Close(self._session), 0)
        finally:
            await self.close()

    async def close(self) -> None:
        """Leave the members, and what they remember of this client."""
        for watch in self._watches:
            watch.close()
        if self._link is not None:
            self._link.pump.drop("done")
            await self._link.pump.lost

    # Asking

    async def put(self, key: bytes, value: bytes, *, lease: Lease | None = None) -> int:
        """Set a key; the revision. On the disks of a majority once this returns. It goes with `lease`."""
        return (await self.change(Put(key, value, 0 if lease is None else lease.number))).revision

    def lease(self, ttl_s: float) -> Lease:
        """`async with` it: keys that are put with it go with its end, or `ttl_s` after this client died."""
        return Lease(ttl_s, self.change, clock=self._clock)

    async def delete(self, key: bytes) -> bool:
        """Remove a key; whether it was there."""
        return (await self.change(Delete(key))).count > 0

    async def get(self, key: bytes) -> Held | None:
        """What a key holds as of now."""
        held = (await self.look(key)).held
        return held[0] if held else None

    async def range(self, first: bytes, end: bytes, *, limit: int) -> tuple[Held, ...]:
        """Keys from `first` up to and without `end`, in order, as of now; `limit` at most, or fewer."""
        return (await self.look(first, end, limit=limit)).held

    async def look(self, first: bytes, end: bytes = b"", *, limit: int = FOUND_MAX) -> Found:
        """As `range`, with the revision of which it is: `watch` goes on from the next one.

        Without `end`: `first` alone.
        """
        reply = await self._persist(lambda id_: Ask(id_, Look(first, end, limit)))
        assert reply.outcome is not None  # see `_persist`
        return Found(
            reply.outcome.revision,
            reply.found,
            is_all=reply.outcome.is_done,
            changed=reply.changed or reply.outcome.revision,
        )

    async def read_file(self, reference: FileReference, offset: int, count: int) -> bytes:
        """Up to `count` bytes of what a key stands for.

        A member without an intact copy fetches one from another member. Raises `NoAnswer` if none has one.
        """
        loop = asyncio.get_running_loop()
        until_s = loop.time() + self._patience_s
        fetch = GetFromOthers(reference.digest, reference.size, waits=True)
        while True:
            piece = ReadPiece(reference.digest, offset, min(count, PIECE_BYTES_MAX))
            found = (await self._persist(lambda id_: Ask(id_, piece))).found  # noqa: B023 - asked at once
            if found:
                if found[0].value or not count or offset >= reference.size:
                    return found[0].value
                raise NoAnswer(f"the content {reference.digest} is shorter than {reference.size} bytes")
            if loop.time() > until_s:
                raise NoAnswer(f"no member that is reached has the content {reference.digest} of this file")
            next_s = loop.time() + _FETCH_S
            outcome = _result(await self._persist(lambda id_: Ask(id_, fetch)))
            if isinstance(outcome, GatewayError):
                raise NoAnswer(f"{outcome} (SHA-256 {reference.digest})")
            if not outcome.is_done:
                await asyncio.sleep(next_s - loop.time())

    async def keep_file(self, reference: FileReference, offset: int, data: bytes) -> int | None:
        """Append a piece to a content at one member, if it begins where that content ends.

        Returns the next offset, or None once a majority has the whole content. Raises `GatewayError`.
        """
        piece = KeepPiece(reference.digest, reference.size, offset, data)
        outcome = _done(await self._persist(lambda id_: Ask(id_, piece)))
        if not outcome.is_done:
            return outcome.revision
        spread = SpreadFile(reference.digest, reference.size)
        backoff = PlainBackoff(first_s=_PAUSE_S / 10, limit_s=_FETCH_S)
        while not _done(await self._persist(lambda id_: Ask(id_, spread))).is_done:  # noqa: ASYNC110 - polls a member
            await asyncio.sleep(backoff.wait_s())
        return None

    async def watch(
        self,
        first: bytes,
        end: bytes = b"",
        *,
        from_revision: int | None = None,
        gather: Gather | None = None,
    ) -> AsyncGenerator[Update, None]:
        """What changes from a revision on, or from the first step on: in order, each revision once and whole.

        `first`, `end`: keys from `first` up to and without `end`, or `first` alone; see `end_of`. Any member
        is asked, on a connection of its own, and another one where it fails. An update without changes comes
        every 2 s at least.

        `gather`: awaited before more is asked for: what changes meanwhile comes in one answer.

        Raises `Compacted` where the members no longer keep what comes next, `NoAnswer` where none of them
        says a word for longer than the client has patience.
        """
        if from_revision is None:
            from_revision = (await self.look(first)).revision + 1
        leader, *others = self._order
        random.shuffle(others)  # whoever leads has enough to do
        course = Course(first, end, after=from_revision - 1)
        watch = Watch(course, (*others, leader), self._open_link)
        self._watches.add(watch)
        try:
            while True:
                for update in await watch.hear(self._patience_s):
                    yield update
                if gather is not None:
                    await gather()
        finally:
            watch.close()
            self._watches.discard(watch)

    async def change(self, operation: Operation) -> Outcome:
        """Once, however often it must be asked.

        Raises `GatewayError` where it is refused, `NoAnswer` where nobody knows.
        """
        self._serial += 1
        serial = self._serial
        self._open[serial] = None
        try:
            return await self._ask(operation, serial)
        finally:
            del self._open[serial]

    async def change_as(self, operation: Operation, session: int, serial: int, settled: int) -> Outcome:
        """As `change`, for somebody who counts: the same session and serial again give the same outcome.

        `settled`: answers up to this serial have arrived there.
        """
        return _done(await self._persist(lambda id_: Ask(id_, operation, session, serial, settled)))

    async def change_each_as(
        self, changes: Sequence[tuple[Operation, int, int, int]]
    ) -> list[Outcome | GatewayError]:
        """As `change_as` for each, in one frame: its outcome, or what that would have raised."""
        asks = [partial(_ask_as, *change) for change in changes]
        replies: Sequence[Reply | None] = [None] * len(asks)
        with suppress(TimeoutError):  # then each is asked again by itself
            async with asyncio.timeout(self._patience_s):
                replies = await (self._link or await self._connect()).ask_each(asks)

        async def ask_again(ask: MakeAsk, reply: Reply | None) -> Outcome | GatewayError:
            if reply is not None and reply.outcome is not None:
                return _result(reply)
            try:
                return _result(await self._persist(ask, may_have_happened=reply is None or reply.is_unknown))
            except GatewayError as error:
                return error

        done = [_result(reply) for reply in replies if reply is not None and reply.outcome is not None]
        if len(done) == len(asks):
            return done
        return await asyncio.gather(*map(ask_again, asks, replies))

    async def _ask(self, operation: Operation, serial: int) -> Outcome:
        session = self._session if serial else 0

        def ask(id_: int) -> Ask:
            return Ask(id_, operation, session, serial, next(iter(self._open), 1) - 1)

        return _done(await self._persist(ask))

    async def _persist(self, ask: MakeAsk, *, may_have_happened: bool = False) -> Reply:
        """Ask until there is an outcome, one member after the other."""
        until_s = asyncio.get_running_loop().time() + self._patience_s
        self.trouble = "nobody was reached"
        link = self._link
        if link is not None and self._patience_s > ANSWER_S:  # as nearly always: a timer would cost a tenth
            reply = await link.ask(ask)
            if reply.outcome is not None:
                return reply
            may_have_happened |= reply.is_unknown
            self._note(link, reply)
            await asyncio.sleep(_PAUSE_S)
        try:
            async with asyncio.timeout_at(until_s):
                while True:
                    link = self._link or await self._connect()
                    before, may_have_happened = may_have_happened, True
                    reply = await link.ask(ask)
                    if reply.outcome is not None:
                        return reply
                    may_have_happened = before or reply.is_unknown
                    self._note(link, reply)
                    await asyncio.sleep(_PAUSE_S)
        except TimeoutError:
            text = f"no answer within {self._patience_s:g} s: {self.trouble}"
            raise NoAnswer(text, may_have_happened=may_have_happened) from None

    def _note(self, link: Link, reply: Reply) -> None:
        """There was no outcome."""
        self.trouble = reply.reason
        if link.is_lost or not reply.is_unknown:
            self._leave(link)

    # Connecting

    def _leave(self, link: Link) -> None:
        """Ask another member next."""
        if self._link is link:
            self._link = None
            self._order.append(self._order.pop(0))
            link.pump.drop("another member is asked")

    async def _connect(self) -> Link:
        """To whoever leads, where somebody tells; else to anybody."""
        async with self._connecting:
            is_moved = False
            while self._link is None:
                node = self._order[0]
                link = await self._open_link(node)
                if isinstance(link, str):
                    self.trouble = f"member {node}: {link}"
                    self._order.append(self._order.pop(0))
                    await asyncio.sleep(_PAUSE_S)
                elif link.leader in {NOBODY, node} or link.leader not in self._places or is_moved:
                    self._link = link
                else:
                    link.pump.drop("another member leads")
                    self._order.remove(link.leader)
                    self._order.insert(0, link.leader)
                    is_moved = True
            return self._link


def _ask_as(operation: Operation, session: int, serial: int, settled: int, id_: int) -> Ask:
    return Ask(id_, operation, session, serial, settled)


def _result(reply: Reply) -> Outcome | GatewayError:
    outcome = reply.outcome
    assert outcome is not None  # see `_persist`
    return GatewayError(outcome.error) if outcome.error else outcome


def _done(reply: Reply) -> Outcome:
    result = _result(reply)
    if isinstance(result, GatewayError):
        raise result
    return result
