"""The client for programs that use asyncio."""

from __future__ import annotations

import os
import secrets
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Mapping, Sequence
from contextlib import aclosing
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any, Final, Self, TypeAlias

from edge_gateway.attempts import Attempts
from edge_gateway.calls import Calls
from edge_gateway.entries import Entry, Label, Listing, Write, entry_of
from edge_gateway.errors import Invalid, Silent, Unavailable
from edge_gateway.filters import Filter
from edge_gateway.gateways import Gateways
from edge_gateway.generated import gateway_service_pb2, object_service_pb2, storage_service_pb2
from edge_gateway.leases import AsyncLease, OnLost
from edge_gateway.limits import integer
from edge_gateway.objects import AsyncObjectFile, Source, download, upload
from edge_gateway.pages import freshness, list_of, listing, pages, query_of
from edge_gateway.tags import CommandResult, Reading, Tag, TagUpdate, Value, reading_of, tag_of, value_to
from edge_gateway.transactions import Condition, operations_to
from edge_gateway.watches import AsyncWatch, messages_of

Entries: TypeAlias = list[Entry]  # in the class, `list` is a method
MaybeEntries: TypeAlias = list[Entry | None]
Readings: TypeAlias = list[Reading]


class AsyncClient:
    """`async with` it, or `close` it at the end. All methods raise `EdgeGatewayError`s.

    It asks the first of the addresses that answers. Reads and writes are repeated, elsewhere too, until
    somebody answers or `timeout_s` is over; each write is done once.
    """

    def __init__(
        self,
        *addresses: str,
        application: str = "",
        secret: str = "",
        authority: str | os.PathLike[str] | None = None,
        timeout_s: float = 30.0,
    ) -> None:
        """`addresses`: as `10.0.0.11:7410`; 7410 can be left out.

        `application`, `secret`: as `gateway app add` printed them.

        `authority`: the file authority.pem of the site, by which the gateways are known. Without it, those on
        this machine are asked without TLS, others with the authorities that gRPC knows.
        """
        path = None if authority is None else Path(authority)
        self._gateways: Final = Gateways(addresses, application=application, secret=secret, authority=path)
        self.calls: Final = Calls(self._gateways, timeout_s)
        """For messages of the schema: `await client.calls.read("StorageService/Read", ReadRequest(…))`."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """End what is under way."""
        await self._gateways.close()

    # Reading

    async def read(self, key: str, *, may_be_old: bool = False) -> Entry:
        """The entry under a key. Raises `NotFound`.

        `may_be_old`: as a rule less than 2 s old, and there without a majority of the gateways too.
        """
        request = storage_service_pb2.ReadRequest(key=key, freshness=freshness(may_be_old=may_be_old))
        return entry_of((await self.calls.read("StorageService/Read", request)).entry)

    async def read_many(self, keys: Iterable[str], *, may_be_old: bool = False) -> MaybeEntries:
        """In the order of the keys; None for one that is not there.

        Entries that do not fit into one response are read in several, which can be of different revisions.
        """
        names = [*keys]
        request = storage_service_pb2.ReadManyRequest(keys=names, freshness=freshness(may_be_old=may_be_old))
        try:
            found = await self.calls.read("StorageService/ReadMany", request)
        except Invalid as error:
            half = len(names) // 2
            if not half or (error.field, error.expected) != ("keys", "fewer keys in one call"):
                raise
            first = await self.read_many(names[:half], may_be_old=may_be_old)
            return first + await self.read_many(names[half:], may_be_old=may_be_old)
        return [entry_of(one) if one.address.HasField("revision") else None for one in found.entries]

    async def list(
        self, prefix: str = "", *, keys_only: bool = False, may_be_old: bool = False
    ) -> AsyncGenerator[Entry, None]:
        """All keys that begin so, in order."""
        question = list_of(prefix, keys_only=keys_only, may_be_old=may_be_old)
        async for page in pages(self.calls, question):
            for entry in page:
                yield entry

    async def query(
        self,
        prefix: str = "",
        where: Filter | None = None,
        *,
        sort: str | Sequence[str] = (),
        min_revision: int | None = None,
        page_size: int = 100,
    ) -> AsyncGenerator[Entry, None]:
        """Entries by their labels: `query("pictures/", label("line") == 3, sort="-@written_at")`.

        `sort`: labels; one with `-` before it sorts the highest first. `min_revision`: that of a write which
        must be in the answer.
        """
        question = query_of(prefix, where, sort=sort, min_revision=min_revision, page_size=page_size)
        async for page in pages(self.calls, question):
            for entry in page:
                yield entry

    async def list_all(
        self, prefix: str = "", *, keys_only: bool = False, may_be_old: bool = False
    ) -> Listing:
        """Return all entries of `list` with their revision, to `watch` from `revision + 1`."""
        return await listing(self.calls, list_of(prefix, keys_only=keys_only, may_be_old=may_be_old))

    async def query_all(
        self,
        prefix: str = "",
        where: Filter | None = None,
        *,
        sort: str | Sequence[str] = (),
        min_revision: int | None = None,
        page_size: int = 100,
    ) -> Listing:
        """Return all entries of `query` with their revision, to `watch` from `revision + 1`."""
        question = query_of(prefix, where, sort=sort, min_revision=min_revision, page_size=page_size)
        return await listing(self.calls, question)

    def watch(self, *prefixes: str, from_revision: int | None = None) -> AsyncWatch:
        """What changes under keys that begin so: `async with client.watch("recipes/") as changes`.

        Without `from_revision` it tells what changes once it is open. It goes on at another gateway where one
        fails, and misses nothing. Raises `Unavailable` after `timeout_s` without any of them, and `Compacted`
        where it began too late.
        """
        return AsyncWatch(self._gateways, self.calls.timeout_s, prefixes or ("",), from_revision)

    # Writing

    async def write(
        self,
        key: str,
        value: bytes | str,
        *,
        labels: Mapping[str, Label] | None = None,
        content_type: str = "",
        if_revision: int | None = None,
        lease: int = 0,
    ) -> int:
        """Returns the revision. A value has up to 256 KiB: `upload` what is larger.

        `if_revision`: only if the key has this revision, else `Changed`; 0: only if it is not there.
        """
        write = Write(key, value, labels or {}, content_type, if_revision, lease)
        request = storage_service_pb2.WriteRequest(write=write.message())
        return int((await self.calls.change("StorageService/Write", request)).revision)

    async def write_many(self, writes: Iterable[Write]) -> int:
        """All or none, at one revision, which it returns."""
        messages = [write.message(f"writes[{number}]") for number, write in enumerate(writes)]
        request = storage_service_pb2.WriteManyRequest(writes=messages)
        return int((await self.calls.change("StorageService/WriteMany", request)).revision)

    async def delete(self, key: str, *, if_revision: int | None = None) -> bool:
        """Whether it was there. `if_revision`: as for `write`."""
        request = storage_service_pb2.DeleteRequest(key=key)
        if if_revision is not None:
            request.if_revision = integer(if_revision, "if_revision")
        return bool((await self.calls.change("StorageService/Delete", request)).was_there)

    async def delete_many(self, keys: Iterable[str]) -> int:
        """All at one revision. How many were there."""
        request = storage_service_pb2.DeleteManyRequest(keys=keys)
        return int((await self.calls.change("StorageService/DeleteMany", request)).count)

    async def transact(
        self,
        conditions: Iterable[Condition],
        then: Iterable[Write | str],
        otherwise: Iterable[Write | str] = (),
    ) -> bool:
        """Whether all conditions held: then `then` was done, else `otherwise`. A text is a key to delete."""
        request = storage_service_pb2.TransactRequest(
            conditions=[condition.message() for condition in conditions],
            then=operations_to(then, "then"),
            otherwise=operations_to(otherwise, "otherwise"),
        )
        return bool((await self.calls.change("StorageService/Transact", request)).held)

    def lease(self, seconds: float, *, on_lost: OnLost | None = None) -> AsyncLease:
        """Keys written with it go when the program ends: `async with client.lease(10) as lease`.

        `on_lost` is called once, on the event loop, with the error that `lease.check()` raises from then on.
        """
        return AsyncLease(self.calls, seconds, on_lost)

    # Objects

    async def upload(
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
        """An object of any size up to 16 GiB, which is there as a whole once this returns.

        `source`: the path of a file, bytes, an open file, or parts. `keep_for`: after this time it is
        deleted. `lock_for`: nobody can delete or replace it before.
        """
        return await upload(
            self.calls,
            key,
            source,
            labels=labels or {},
            content_type=content_type,
            if_revision=if_revision,
            keep_for=keep_for,
            lock_for=lock_for,
        )

    async def download(
        self, key: str, target: str | os.PathLike[str], *, revision: int | None = None
    ) -> Entry:
        """Into a file, which is there as a whole once this returns. `revision`: an older version."""
        return await download(self.calls, key, target, revision)

    async def open(self, key: str) -> AsyncObjectFile:
        """Read an object as a file, with `seek`."""
        return AsyncObjectFile(self.calls, await self.read(key))

    async def versions(self, key: str) -> Entries:
        """Of an object, newest first."""
        request = object_service_pb2.ListVersionsRequest(key=key)
        return [
            entry_of(one) for one in (await self.calls.read("ObjectService/ListVersions", request)).entries
        ]

    # Tags of the gateway

    async def tags(self, *match: str) -> AsyncGenerator[Tag, None]:
        """Those that match, such as `press/*`."""
        request = gateway_service_pb2.ListTagsRequest(match=match)
        while True:
            page = await self.calls.read("GatewayService/ListTags", request)
            for one in page.tags:
                yield tag_of(one)
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    async def read_tags(self, *tags: str) -> Readings:
        """In their order."""
        request = gateway_service_pb2.ReadTagsRequest(tags=tags)
        found = await self.calls.read("GatewayService/ReadTags", request)
        return [reading_of(one) for one in found.readings]

    async def subscribe_tags(self, *match: str) -> AsyncGenerator[TagUpdate, None]:
        """All values first, then what changes, once a second at most. Raises where the gateway ends it."""
        request = gateway_service_pb2.SubscribeTagsRequest(match=match)
        async for message in self._stream("GatewayService/SubscribeTags", request, may_idle=True):
            yield TagUpdate(tuple(map(reading_of, message.readings)), message.is_live)

    async def history(
        self,
        *tags: str,
        begin: datetime,
        end: datetime | None = None,
        every: timedelta | None = None,
        aggregate: str = "",
    ) -> AsyncGenerator[Reading, None]:
        """What was. `every`, `aggregate`: a value for each such span, such as its `mean`."""
        request = gateway_service_pb2.ReadHistoryRequest(tags=tags)
        getattr(request, "from").FromDatetime(begin.astimezone())
        if end is not None:
            request.to.FromDatetime(end.astimezone())
        if every is not None:
            request.every.FromTimedelta(every)
        if aggregate:
            request.aggregate = aggregate
        async for message in self._stream("GatewayService/ReadHistory", request):
            for one in message.readings:
                yield reading_of(one)

    async def _stream(self, name: str, request: Any, *, may_idle: bool = False) -> AsyncIterator[Any]:
        """`may_idle`: the timeout applies to the first message only."""
        attempts = Attempts(self._gateways, self.calls.timeout_s)
        gateway, metadata = await attempts.begin()
        wait_s: float | None = attempts.left_s
        try:
            async with aclosing(
                messages_of(gateway, name, request, metadata, next_timeout_s=lambda: wait_s)
            ) as messages:
                async for message in messages:
                    yield message
                    wait_s = None if may_idle else self.calls.timeout_s
        except Silent as error:
            raise Unavailable(str(error)) from None

    async def command(
        self, tag: str, value: Value, *, within: timedelta = timedelta(seconds=10)
    ) -> CommandResult:
        """What became of it. It is carried out once, and not later than `within`."""
        request = gateway_service_pb2.CommandRequest(tag=tag, value=value_to(value), id=secrets.token_hex(16))
        request.within.FromTimedelta(within)
        found = await self.calls.command(request, within.total_seconds())
        return CommandResult(found.id, found.state, found.reason)
