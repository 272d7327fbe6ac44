"""Contents of files on a member: it has all that the store names, and sends them to others."""

from __future__ import annotations

import asyncio
import logging
import os
import time
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Final

from gateway.aio.threads import Worker
from gateway.cluster.checked_contents import DAMAGED, CheckedContents
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.contents import Contents, NewContent
from gateway.cluster.file_exchange import AGAIN_S, ContentMissing, FileExchange
from gateway.cluster.incoming import Identity
from gateway.cluster.link import NoAnswer, open_link
from gateway.cluster.peers import MemberAddress
from gateway.cluster.store import Store
from gateway.cluster.wire.commands import Outcome
from gateway.cluster.wire.files import (
    PIECE_BYTES_MAX,
    FileAsk,
    FileReference,
    KeepPiece,
    ReadPiece,
    SpreadFile,
    checked_size,
)
from gateway.cluster.wire.frames import Held, Reply
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, StorageError
from gateway.core.figures import counted
from gateway.core.tasks import Launch
from gateway.disk.filesystem import FileSystem

_log = logging.getLogger("gateway.cluster")

LOOK_S: Final = 1.0
UNUSED_NS: Final = 600_000_000_000  # how long a content stays that no key names: one may be about to
UNFINISHED_S: Final = 86_400.0  # the same for parts that nobody goes on with
PUSHED_NS: Final = 5_000_000_000  # after a piece has arrived, no fetch of that content begins
OPEN_MAX: Final = 8  # contents that come in pieces at the same time; others go on from the disk
FETCH_WAIT_S: Final = 1.0  # for a transfer, before the client gets a response and polls again
DAMAGE_WARNING_NS: Final = 600_000_000_000  # how long damage is reported even if the file was replaced
_Told = Callable[[Reply], None]


class MemberFiles:
    """`run` it; `answer` what others ask."""

    def __init__(
        self,
        directory: Path,
        identity: Identity,
        *,
        places: Callable[[], Mapping[NodeId, MemberAddress]],
        store: Callable[[], Store | None],
        wake: Callable[[], None],
        filesystem: FileSystem,
        clock: Clock,
        launch: Launch,
    ) -> None:
        """`store()`: None while this member takes no part. `wake()`: answers are to be sent."""
        self.contents: Final = Contents(directory, filesystem)
        self._checked: Final = CheckedContents(self.contents, self._note_damage)  # the thread's
        self._damage_ns: int | None = None  # when a damaged content was last found
        self._is_look_due = False  # a content has gone, although the store has not changed
        self._store: Final = store
        self._wake: Final = wake
        self._clock: Final = clock
        self._launch: Final = launch
        self.worker: Final = Worker("cluster-files")
        self.exchange: Final = FileExchange(
            self.contents,
            lambda: places().keys(),
            lambda node: open_link(identity.cluster, node, places=places(), clock=clock, tls=identity.client),
            worker=self.worker,
            clock=clock,
        )
        self._open: Final[dict[str, NewContent]] = {}  # by digest; the thread's
        self._fetching: Final[dict[str, asyncio.Task[None]]] = {}
        self._revision = -1  # of the store at the last look
        self._pushed: dict[str, int] = {}  # by digest: when a piece last arrived
        self._spreading: Final[dict[str, asyncio.Task[None]]] = {}  # until their result is asked for
        self._unused: Final[dict[str, int]] = {}  # since when, by digest
        self._tried: dict[str, int] = {}  # when, by digest, of those that are missing
        self.missing = 0  # contents that are not here yet
        self.trouble = ""

    async def run(self) -> None:
        """Have what the store names, and nothing else for long. Until cancelled."""
        try:
            await self.worker.run(self.contents.begin)
            while True:
                await asyncio.sleep(LOOK_S)
                store = self._store()
                is_due = self._is_look_due or self._unused or self.missing
                if store is not None and (store.revision != self._revision or is_due):
                    self._revision, self._is_look_due = store.revision, False
                    await self._tidy(store)
        finally:
            for task in (*self._fetching.values(), *self._spreading.values()):
                task.cancel()
            self.exchange.close()

    def warnings(self) -> tuple[str, ...]:
        """Return the health warnings about missing and damaged contents."""
        found = []
        if self.trouble and self.missing:
            found.append(f"this member lacks {counted(self.missing, 'file')} of the store: {self.trouble}")
        if self._damage_ns is not None and self._clock.monotonic_ns() - self._damage_ns < DAMAGE_WARNING_NS:
            found.append(f"a damaged file was found in {self.contents.directory}: check the disk")
        return tuple(found)

    def _note_damage(self, digest: str) -> None:
        """On the thread."""
        path = self.contents.path(digest).with_suffix(DAMAGED)
        _log.warning("a file of the cluster is damaged and was set aside", extra={"file": str(path)})
        self._damage_ns, self._is_look_due = self._clock.monotonic_ns(), True

    async def _tidy(self, store: Store) -> None:
        named = {reference.digest: reference for reference in store.files.values()}
        here = await self.worker.run(lambda: self._list(named))
        now_ns = self._clock.monotonic_ns()
        for digest in here:
            if digest in named:
                self._unused.pop(digest, None)
            elif now_ns - self._unused.setdefault(digest, now_ns) > UNUSED_NS:
                del self._unused[digest]
                await self.worker.run(lambda digest=digest: self.contents.remove(digest))  # type: ignore[misc]  # mypy does not infer it
        missing = [one for one in named.values() if one.digest not in here]
        self.missing = len(missing)
        if not missing:
            self.trouble = ""
        missing.sort(key=lambda one: self._tried.get(one.digest, 0))
        for one in missing[:1]:  # one after the other: the line has other uses
            self._tried = {other.digest: self._tried.get(other.digest, 0) for other in missing}
            self._tried[one.digest] = now_ns
            try:
                await self.have(one)
            except (NoAnswer, StorageError) as error:
                if self.trouble != str(error):
                    _log.warning("a file of the cluster is not here yet", extra={"reason": str(error)})
                self.trouble = str(error)
            else:
                self.trouble = ""

    def _list(self, named: Collection[str]) -> set[str]:
        """On the thread. What nobody went on with goes."""
        if not self.contents.directory.is_dir():
            return set()
        here = set()
        with self.contents.told():
            for path in self.contents.directory.iterdir():
                if not path.suffix:  # whole
                    here.add(path.name)
                elif path.suffix == DAMAGED:  # while it is the only copy, somebody may want to rescue it
                    if path.stem not in named or path.with_suffix("").exists():
                        path.unlink()
                elif time.time() - path.stat().st_mtime > UNFINISHED_S and path.stem not in self._open:
                    path.unlink()
        return here

    # For this gateway

    async def add(self, reference: FileReference) -> None:
        """Have a new content, which is here, on the disks of a majority. Raises as `FileExchange.deliver`."""
        self._unused.pop(reference.digest, None)
        await self.exchange.deliver(reference)

    async def have(self, reference: FileReference) -> None:
        """Have an intact content here, however many ask for it. Raises `NoAnswer`, `StorageError`."""
        digest = reference.digest
        while not await self.worker.run(lambda: self._checked.verify(digest)):
            if self._is_pushed(digest):
                await asyncio.sleep(AGAIN_S)
                continue
            task = self._fetching.get(digest)
            if task is None:
                task = self._fetching[digest] = asyncio.ensure_future(self._fetch(reference))
                task.add_done_callback(lambda _: self._fetching.pop(digest))
                task.add_done_callback(lambda done: done.cancelled() or done.exception())  # if nobody waits
            await asyncio.wait([task])
            if not (task.cancelled() and self._is_pushed(digest)):
                task.result()
                return

    def _is_pushed(self, digest: str) -> bool:
        """Whether somebody is sending this content piece by piece."""
        return digest in self._pushed and self._clock.monotonic_ns() - self._pushed[digest] < PUSHED_NS

    async def make_room(self) -> None:
        """A member has all of them."""

    async def _fetch(self, reference: FileReference) -> None:
        await self.worker.run(lambda: self._set_down(reference.digest))
        await self.exchange.fetch(reference)

    def _set_down(self, digest: str) -> None:
        if digest in self._open:
            self._open.pop(digest).close()

    # For others

    def answer(self, id_: int, what: FileAsk, reply: _Told) -> None:
        """`reply` is called once."""

        def done(found: Reply) -> None:
            reply(found)
            self._wake()

        def failed(error: BaseException) -> None:
            if not isinstance(error, GatewayError):
                _log.error("a file of the cluster cannot be kept or read", exc_info=error)
            done(Reply(id_, None, str(error)))

        def taken(found: Reply) -> None:
            if found.outcome is not None and found.outcome.is_done:
                self._pushed.pop(what.digest, None)
            done(found)

        if isinstance(what, ReadPiece):
            self.worker.submit(lambda: self._read(id_, what), done=done, failed=failed)
            return
        self._unused.pop(what.digest, None)
        if isinstance(what, KeepPiece):
            self._before_piece(
                what, lambda: self.worker.submit(lambda: self._take(id_, what), done=taken, failed=failed)
            )
            return
        reference = FileReference(what.digest, what.size)
        if isinstance(what, SpreadFile):
            done(self._spread(id_, reference))
            return
        if what.waits:
            self._launch("file for a reader", self._get_for_reader(id_, reference, done))
            return
        if what.digest not in self._fetching:
            self._launch("file from another member", self._get(reference))
        self.worker.submit(
            lambda: self._take(id_, KeepPiece(what.digest, what.size)), done=done, failed=failed
        )

    def _before_piece(self, piece: KeepPiece, take: Callable[[], object]) -> None:
        """End a fetch of the same content first: perhaps no member has it, and it comes from another site."""
        if piece.data:
            self._pushed = {digest: at for digest, at in self._pushed.items() if self._is_pushed(digest)}
            self._pushed[piece.digest] = self._clock.monotonic_ns()
        fetch = self._fetching.get(piece.digest)
        if fetch is None or not piece.data:
            take()
        else:
            fetch.cancel()
            fetch.add_done_callback(lambda _: take())

    def _spread(self, id_: int, reference: FileReference) -> Reply:
        """Start to copy a content to a majority, or report how that has ended."""
        task = self._spreading.get(reference.digest)
        if task is None:
            task = self._spreading[reference.digest] = asyncio.ensure_future(self.add(reference))
            task.add_done_callback(lambda done: done.cancelled() or done.exception())  # if nobody asks again
        if not task.done():
            return Reply(id_, Outcome(reference.size, is_done=False))
        del self._spreading[reference.digest]
        error = "this member stops" if task.cancelled() else task.exception()
        return Reply(id_, Outcome(reference.size, error="" if error is None else str(error) or repr(error)))

    async def _get(self, reference: FileReference) -> None:
        try:
            await self.have(reference)
        except GatewayError as error:
            self.trouble, self._is_look_due = str(error), True

    async def _get_for_reader(self, id_: int, reference: FileReference, reply: _Told) -> None:
        """Wait briefly for a content. The transfer continues after the response."""
        outcome = Outcome(0, is_done=False)
        try:
            async with asyncio.timeout(FETCH_WAIT_S):
                await self.have(reference)
            outcome = Outcome(reference.size)
        except TimeoutError:
            pass  # the reader polls
        except GatewayError as error:
            self.trouble, self._is_look_due = str(error), True
            if isinstance(error, ContentMissing):
                outcome = Outcome(0, is_done=False, error=str(error))
        finally:
            reply(Reply(id_, outcome))

    def _read(self, id_: int, what: ReadPiece) -> Reply:
        data = self._checked.read(what.digest, what.offset, min(what.count, PIECE_BYTES_MAX))
        size = self.contents.size(what.digest)
        if data is None or size is None:
            return Reply(id_, Outcome(0, is_done=False))
        return Reply(id_, Outcome(size), found=(Held(what.digest.encode(), data, size),))

    def _take(self, id_: int, what: KeepPiece) -> Reply:
        """What is here then; a piece that does not fit is not taken, and the answer says where to go on."""
        size = self.contents.size(what.digest)
        if size is not None and (size == what.size or self._checked.verify(what.digest)):
            os.utime(self.contents.path(what.digest))
            return Reply(id_, Outcome(size))
        checked_size(what.size)
        content = self._open.get(what.digest)
        if what.digest in self._fetching or (content is None and not what.data and what.size):
            return Reply(id_, Outcome(self.contents.come(what.digest), is_done=False))
        if content is None:
            if len(self._open) >= OPEN_MAX:
                self._open.pop(next(iter(self._open))).close()
            content = self._open[what.digest] = self.contents.part(FileReference(what.digest, what.size))
        try:
            if what.offset == content.size:
                content.add(what.data)
            if content.size < what.size:
                return Reply(id_, Outcome(content.size, is_done=False))
            del self._open[what.digest]
            content.keep(what.digest)
        except BaseException:
            self._open.pop(what.digest, content).close()
            raise
        return Reply(id_, Outcome(what.size))
