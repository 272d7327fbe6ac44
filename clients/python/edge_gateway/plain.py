"""The synchronous client, for programs without asyncio. It is thread-safe."""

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
    """An event loop in a background thread, shared by all clients of the process."""

    def __init__(self) -> None:
        self._lock: Final = threading.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._process = 0

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine on the background loop and return its result. Ctrl-C cancels it."""
        future = asyncio.run_coroutine_threadsafe(work, self._running())
        try:
            return future.result()
        except BaseException:
            future.cancel()
            raise

    def _running(self) -> asyncio.AbstractEventLoop:
        with self._lock:
            if self._loop is None or self._process != os.getpid():  # threads do not survive a fork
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
        while batch := _background.run(following()):
            yield batch[0]
    finally:
        _background.run(_close(items))


async def _close(items: AsyncGenerator[Any, None]) -> None:
    await items.aclose()


class Watch:
    """A synchronous watch. Enter it with `with` to start watching, then iterate over the changes."""

    def __init__(self, watch: AsyncWatch) -> None:
        self._watch: Final = watch

    @property
    def revision(self) -> int:
        """The revision up to which all changes have been delivered (see `AsyncWatch.revision`)."""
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
    """A synchronous lease, used with `with`. It is renewed until the block ends (see `AsyncLease`)."""

    def __init__(self, lease: AsyncLease) -> None:
        self._lease: Final = lease

    @property
    def id(self) -> int:
        """The lease id, for `write(…, lease=lease.id)`."""
        return self._lease.id

    def check(self) -> None:
        """Raise `NotFound` if the lease has ended or may have expired."""
        self._lease.check()

    def __enter__(self) -> Self:
        _background.run(self._lease.__aenter__())
        return self

    def __exit__(self, *_: object) -> None:
        _background.run(self._lease.__aexit__())


class _RawObject(io.RawIOBase):
    """A raw stream over an `AsyncObjectFile`, for wrapping in `io.BufferedReader`."""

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


class _ObjectFile(io.BufferedReader):
    def __init__(self, file: AsyncObjectFile) -> None:
        super().__init__(_RawObject(file), CHUNK_BYTES)
        self.entry: Final = file.entry


class Client:
    """A synchronous client with the methods and errors of `AsyncClient`.

    Use it with `with`, or call `close` when done.
    """

    def __init__(
        self,
        *addresses: str,
        application: str = "",
        secret: str = "",
        authority: str | os.PathLike[str] | None = None,
        timeout_s: float = 30.0,
        direct: bool = False,
    ) -> None:
        """Create a client. See `AsyncClient` for the parameters."""
        self._client: Final = AsyncClient(
            *addresses,
            application=application,
            secret=secret,
            authority=authority,
            timeout_s=timeout_s,
            direct=direct,
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close all connections and cancel the calls in progress."""
        _background.run(self._client.close())

    def read(self, key: str, *, may_be_old: bool = False) -> Entry:
        """Return the entry for a key, or raise `NotFound`. See `AsyncClient.read`."""
        return _background.run(self._client.read(key, may_be_old=may_be_old))

    def read_many(self, keys: Iterable[str], *, may_be_old: bool = False) -> MaybeEntries:
        """Return the entries for `keys`, with None for missing ones. See `AsyncClient.read_many`."""
        return _background.run(self._client.read_many(keys, may_be_old=may_be_old))

    def list(self, prefix: str = "", *, keys_only: bool = False, may_be_old: bool = False) -> Iterator[Entry]:
        """Iterate over the entries whose keys start with `prefix`. See `AsyncClient.list`."""
        return self._pages(list_of(prefix, keys_only=keys_only, may_be_old=may_be_old))

    def _pages(self, paged_request: Question) -> Iterator[Entry]:
        for page in _iterate(pages(self._client.calls, paged_request)):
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
        """Iterate over the entries whose labels match `where`. See `AsyncClient.query`."""
        return self._pages(query_of(prefix, where, sort=sort, min_revision=min_revision, page_size=page_size))

    def list_all(self, prefix: str = "", *, keys_only: bool = False, may_be_old: bool = False) -> Listing:
        """Return all entries of `list` with their revision. See `AsyncClient.list_all`."""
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
        """Return all entries of `query` with their revision. See `AsyncClient.query_all`."""
        return _background.run(
            self._client.query_all(prefix, where, sort=sort, min_revision=min_revision, page_size=page_size)
        )

    def watch(self, *prefixes: str, from_revision: int | None = None) -> Watch:
        """Watch the keys that start with any of `prefixes`. See `AsyncClient.watch`."""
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
        """Write a value and return the new revision. See `AsyncClient.write`."""
        return _background.run(
            self._client.write(
                key, value, labels=labels, content_type=content_type, if_revision=if_revision, lease=lease
            )
        )

    def write_many(self, writes: Iterable[Write]) -> int:
        """Apply all writes atomically and return their revision. See `AsyncClient.write_many`."""
        return _background.run(self._client.write_many(writes))

    def delete(self, key: str, *, if_revision: int | None = None) -> bool:
        """Delete a key and return whether it existed. See `AsyncClient.delete`."""
        return _background.run(self._client.delete(key, if_revision=if_revision))

    def delete_many(self, keys: Iterable[str]) -> int:
        """Delete the keys atomically and return how many existed. See `AsyncClient.delete_many`."""
        return _background.run(self._client.delete_many(keys))

    def transact(
        self,
        conditions: Iterable[Condition],
        then: Iterable[Write | str],
        otherwise: Iterable[Write | str] = (),
    ) -> bool:
        """Run a conditional transaction and return whether the conditions held.

        See `AsyncClient.transact`.
        """
        return _background.run(self._client.transact(conditions, then, otherwise))

    def lease(self, seconds: float, *, on_lost: OnLost | None = None) -> Lease:
        """Return a lease (see `AsyncClient.lease`).

        `on_lost` runs in its own thread, so it may use the client.
        """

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
        """Upload an object and return its entry. See `AsyncClient.upload`."""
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
        """Download an object to a file. See `AsyncClient.download`."""
        return _background.run(self._client.download(key, target, revision=revision))

    def open(self, key: str) -> BinaryIO:
        """Open an object for reading as a seekable binary file. Its attribute `entry` describes it."""
        return cast("BinaryIO", _ObjectFile(_background.run(self._client.open(key))))

    def versions(self, key: str) -> Entries:
        """Return the versions of an object, newest first."""
        return _background.run(self._client.versions(key))

    def tags(self, *match: str) -> Iterator[Tag]:
        """Iterate over the tags that match any of the patterns, such as `press/*`."""
        return _iterate(self._client.tags(*match))

    def read_tags(self, *tags: str) -> Readings:
        """Return the current reading of each tag, in the order given."""
        return _background.run(self._client.read_tags(*tags))

    def subscribe_tags(self, *match: str) -> Iterator[TagUpdate]:
        """Iterate over the current values and then their changes. See `AsyncClient.subscribe_tags`."""
        return _iterate(self._client.subscribe_tags(*match))

    def history(
        self,
        *tags: str,
        begin: datetime,
        end: datetime | None = None,
        every: timedelta | None = None,
        aggregate: str = "",
    ) -> Iterator[Reading]:
        """Iterate over the recorded readings of tags. See `AsyncClient.history`."""
        return _iterate(self._client.history(*tags, begin=begin, end=end, every=every, aggregate=aggregate))

    def command(self, tag: str, value: Value, *, within: timedelta = timedelta(seconds=10)) -> CommandResult:
        """Write a value to a tag and return the outcome. See `AsyncClient.command`."""
        return _background.run(self._client.command(tag, value, within=within))
