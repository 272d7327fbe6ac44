"""The client for programs without asyncio. Threads can share one."""

from __future__ import annotations

import asyncio
import io
import os
import threading
from collections.abc import AsyncGenerator, Coroutine, Generator, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, BinaryIO, Final, Self, TypeVar, cast

from edge_gateway.client import AsyncClient, Entries, MaybeEntries, Readings
from edge_gateway.entries import Change, Entry, Label, Listing, Write
from edge_gateway.errors import NotFound
from edge_gateway.filters import Filter
from edge_gateway.leases import AsyncLease, OnLost
from edge_gateway.objects import CHUNK_BYTES, AsyncObjectFile, Source
from edge_gateway.pages import Question, list_of, pages, query_of
from edge_gateway.tags import CommandResult, Reading, Tag, TagUpdate, Value
from edge_gateway.transactions import Condition
from edge_gateway.watches import AsyncWatch

T = TypeVar("T")


class _Background:
    """One event loop on a thread, for all clients of the process."""

    def __init__(self) -> None:
        self._lock: Final = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._process = 0

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Its result. Ctrl-C ends it."""
        future = asyncio.run_coroutine_threadsafe(work, self._running())
        try:
            return future.result()
        except BaseException:
            future.cancel()
            raise

    def _running(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None or self._process != os.getpid():  # a fork has no threads
                self._loop, self._process = asyncio.new_event_loop(), os.getpid()
                threading.Thread(target=self._loop.run_forever, name="edge_gateway", daemon=True).start()
            return self._loop


_background: Final = _Background()


def _iterate(items: AsyncGenerator[T, None]) -> Generator[T, None, None]:
    async def following() -> tuple[T, ...]:
        async for item in items:
            return (item,)
        return ()

    try:
        while found := _background.run(following()):
            yield found[0]
    finally:
        _background.run(_close(items))


async def _close(items: AsyncGenerator[Any, None]) -> None:
    await items.aclose()


class Watch:
    """`with` it to watch from that moment on, then `for` each change."""

    def __init__(self, watch: AsyncWatch) -> None:
        self._watch: Final = watch

    @property
    def revision(self) -> int:
        """As `AsyncWatch.revision`."""
        return self._watch.revision

    def __enter__(self) -> Self:
        _background.run(self._watch.__aenter__())
        return self

    def __exit__(self, *_: object) -> None:
        _background.run(self._watch.__aexit__())

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Change:
        return _background.run(self._watch.__anext__())


class Lease:
    """`with` it. As `AsyncLease`."""

    def __init__(self, lease: AsyncLease) -> None:
        self._lease: Final = lease

    @property
    def id(self) -> int:
        """As `AsyncLease.id`."""
        return self._lease.id

    def check(self) -> None:
        """As `AsyncLease.check`."""
        self._lease.check()

    def __enter__(self) -> Self:
        _background.run(self._lease.__aenter__())
        return self

    def __exit__(self, *_: object) -> None:
        _background.run(self._lease.__aexit__())


class _RawObject(io.RawIOBase):
    """What `io.BufferedReader` reads."""

    def __init__(self, file: AsyncObjectFile) -> None:
        super().__init__()
        self._file: Final = file

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        return self._file.seek(offset, whence)

    def tell(self) -> int:
        return self._file.tell()

    def readinto(self, buffer: Any) -> int:
        data = _background.run(self._file.read(len(buffer)))
        buffer[: len(data)] = data
        return len(data)


class Client:
    """`with` it, or `close` it at the end. Methods and errors are those of `AsyncClient`."""

    def __init__(
        self,
        *addresses: str,
        application: str = "",
        secret: str = "",
        authority: str | os.PathLike[str] | None = None,
        timeout_s: float = 30.0,
    ) -> None:
        """As `AsyncClient`."""
        self._client: Final = AsyncClient(
            *addresses, application=application, secret=secret, authority=authority, timeout_s=timeout_s
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """End what is under way."""
        _background.run(self._client.close())

    def read(self, key: str, *, may_be_old: bool = False) -> Entry:
        """As `AsyncClient.read`."""
        return _background.run(self._client.read(key, may_be_old=may_be_old))

    def read_many(self, keys: Iterable[str], *, may_be_old: bool = False) -> MaybeEntries:
        """As `AsyncClient.read_many`."""
        return _background.run(self._client.read_many(keys, may_be_old=may_be_old))

    def list(self, prefix: str = "", *, keys_only: bool = False, may_be_old: bool = False) -> Iterator[Entry]:
        """As `AsyncClient.list`."""
        return self._pages(list_of(prefix, keys_only=keys_only, may_be_old=may_be_old))

    def _pages(self, question: Question) -> Iterator[Entry]:
        for page in _iterate(pages(self._client.calls, question)):
            yield from page

    def query(
        self,
        prefix: str = "",
        where: Filter | None = None,
        *,
        sort: str | Sequence[str] = (),
        min_revision: int | None = None,
        page_size: int = 100,
    ) -> Iterator[Entry]:
        """As `AsyncClient.query`."""
        return self._pages(query_of(prefix, where, sort=sort, min_revision=min_revision, page_size=page_size))

    def list_all(self, prefix: str = "", *, keys_only: bool = False, may_be_old: bool = False) -> Listing:
        """As `AsyncClient.list_all`."""
        return _background.run(self._client.list_all(prefix, keys_only=keys_only, may_be_old=may_be_old))

    def query_all(
        self,
        prefix: str = "",
        where: Filter | None = None,
        *,
        sort: str | Sequence[str] = (),
        min_revision: int | None = None,
        page_size: int = 100,
    ) -> Listing:
        """As `AsyncClient.query_all`."""
        return _background.run(
            self._client.query_all(prefix, where, sort=sort, min_revision=min_revision, page_size=page_size)
        )

    def watch(self, *prefixes: str, from_revision: int | None = None) -> Watch:
        """As `AsyncClient.watch`."""
        return Watch(self._client.watch(*prefixes, from_revision=from_revision))

    def write(
        self,
        key: str,
        value: bytes | str,
        *,
        labels: Mapping[str, Label] | None = None,
        content_type: str = "",
        if_revision: int | None = None,
        lease: int = 0,
    ) -> int:
        """As `AsyncClient.write`."""
        return _background.run(
            self._client.write(
                key, value, labels=labels, content_type=content_type, if_revision=if_revision, lease=lease
            )
        )

    def write_many(self, writes: Iterable[Write]) -> int:
        """As `AsyncClient.write_many`."""
        return _background.run(self._client.write_many(writes))

    def delete(self, key: str, *, if_revision: int | None = None) -> bool:
        """As `AsyncClient.delete`."""
        return _background.run(self._client.delete(key, if_revision=if_revision))

    def delete_many(self, keys: Iterable[str]) -> int:
        """As `AsyncClient.delete_many`."""
        return _background.run(self._client.delete_many(keys))

    def transact(
        self,
        conditions: Iterable[Condition],
        then: Iterable[Write | str],
        otherwise: Iterable[Write | str] = (),
    ) -> bool:
        """As `AsyncClient.transact`."""
        return _background.run(self._client.transact(conditions, then, otherwise))

    def lease(self, seconds: float, *, on_lost: OnLost | None = None) -> Lease:
        """As `AsyncClient.lease`. `on_lost` runs on a thread of its own, so it may use the client."""

        def notify(error: NotFound) -> None:
            threading.Thread(target=on_lost, args=(error,), name="edge_gateway lease", daemon=True).start()

        return Lease(self._client.lease(seconds, on_lost=None if on_lost is None else notify))

    def upload(
        self,
        key: str,
        source: Source,
        *,
        labels: Mapping[str, Label] | None = None,
        content_type: str = "",
        if_revision: int | None = None,
        keep_for: timedelta | None = None,
        lock_for: timedelta | None = None,
    ) -> Entry:
        """As `AsyncClient.upload`."""
        return _background.run(
            self._client.upload(
                key,
                source,
                labels=labels,
                content_type=content_type,
                if_revision=if_revision,
                keep_for=keep_for,
                lock_for=lock_for,
            )
        )

    def download(self, key: str, target: str | os.PathLike[str], *, revision: int | None = None) -> Entry:
        """As `AsyncClient.download`."""
        return _background.run(self._client.download(key, target, revision=revision))

    def open(self, key: str) -> BinaryIO:
        """Read an object as a file, with `seek`: for whatever reads files."""
        raw = _RawObject(_background.run(self._client.open(key)))
        return cast("BinaryIO", io.BufferedReader(raw, CHUNK_BYTES))

    def versions(self, key: str) -> Entries:
        """As `AsyncClient.versions`."""
        return _background.run(self._client.versions(key))

    def tags(self, *match: str) -> Iterator[Tag]:
        """As `AsyncClient.tags`."""
        return _iterate(self._client.tags(*match))

    def read_tags(self, *tags: str) -> Readings:
        """As `AsyncClient.read_tags`."""
        return _background.run(self._client.read_tags(*tags))

    def subscribe_tags(self, *match: str) -> Iterator[TagUpdate]:
        """As `AsyncClient.subscribe_tags`."""
        return _iterate(self._client.subscribe_tags(*match))

    def history(
        self,
        *tags: str,
        begin: datetime,
        end: datetime | None = None,
        every: timedelta | None = None,
        aggregate: str = "",
    ) -> Iterator[Reading]:
        """As `AsyncClient.history`."""
        return _iterate(self._client.history(*tags, begin=begin, end=end, every=every, aggregate=aggregate))

    def command(self, tag: str, value: Value, *, within: timedelta = timedelta(seconds=10)) -> CommandResult:
        """As `AsyncClient.command`."""
        return _background.run(self._client.command(tag, value, within=within))
