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

Entries: TypeAlias = list[Entry]  # alias needed because `list` is a method inside the class
MaybeEntries: TypeAlias = list[Entry | None]
Readings: TypeAlias = list[Reading]


class AsyncClient:
    """An asyncio client. Use it with `async with`, or call `close` when done.

    It uses the first address that responds. Reads and writes are retried, on other gateways too, until one
    responds or `timeout_s` expires; each write is applied only once. All methods raise subclasses of
    `EdgeGatewayError`.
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
        """Create a client.

        `addresses` are gateway addresses such as `10.0.0.11:7410`; the default port is 7410. `application`
        and `secret` are the credentials that `gateway app add` printed.

        `authority` is the site's authority.pem, which is used to verify the gateways. Without it, gateways on
        this machine are reached without TLS, and others are verified against gRPC's default root
        certificates.

        gRPC connects through the proxy in `grpc_proxy`, `https_proxy` or `http_proxy`, unless `no_proxy`
        lists the gateway. With `direct`, the client ignores these environment variables.
        """
        path = None if authority is None else Path(authority)
        self._gateways: Final = Gateways(
            addresses, application=application, secret=secret, authority=path, direct=direct
        )
        self.calls: Final = Calls(self._gateways, timeout_s)
        """Low-level access with protobuf messages: `await client.calls.read("StorageService/Read",
        ReadRequest(…))`.
        """

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close all connections and cancel the calls in progress."""
        await self._gateways.close()

    # Reading

    async def read(self, key: str, *, may_be_old: bool = False) -> Entry:
        """Return the entry for a key. Raises `NotFound` if there is none.

        With `may_be_old`, the entry may be stale (usually by less than 2 s), but can be read without a
        majority of the gateways.
        """
        request = storage_service_pb2.ReadRequest(key=key, freshness=freshness(may_be_old=may_be_old))
        return entry_of((await self.calls.read("StorageService/Read", request)).entry)

    async def read_many(self, keys: Iterable[str], *, may_be_old: bool = False) -> MaybeEntries:
        """Return the entries in the order of `keys`, with None for each missing key.

        Entries that do not fit into one response are read with several requests, possibly at different
        revisions.
        """
        names = [*keys]
        request = storage_service_pb2.ReadManyRequest(keys=names, freshness=freshness(may_be_old=may_be_old))
        try:
            response = await self.calls.read("StorageService/ReadMany", request)
        except Invalid as error:
            half = len(names) // 2
            if not half or (error.field, error.expected) != ("keys", "fewer keys in one call"):
                raise
            first = await self.read_many(names[:half], may_be_old=may_be_old)
            return first + await self.read_many(names[half:], may_be_old=may_be_old)
        return [
            entry_of(message) if message.address.HasField("revision") else None
            for message in response.entries
        ]

    async def list(
        self, prefix: str = "", *, keys_only: bool = False, may_be_old: bool = False
    ) -> AsyncGenerator[Entry, None]:
        """Yield the entries whose keys start with `prefix`, in key order."""
        paged_request = list_of(prefix, keys_only=keys_only, may_be_old=may_be_old)
        async for page in pages(self.calls, paged_request):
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
        """Yield the entries whose labels match: `query("pictures/", label("line") == 3,
        sort="-@written_at")`.

        `sort` names the labels to sort by; a leading `-` sorts in descending order. `min_revision` is the
        revision of a write that the result must include.
        """
        paged_request = query_of(prefix, where, sort=sort, min_revision=min_revision, page_size=page_size)
        async for page in pages(self.calls, paged_request):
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
        paged_request = query_of(prefix, where, sort=sort, min_revision=min_revision, page_size=page_size)
        return await listing(self.calls, paged_request)

    def watch(self, *prefixes: str, from_revision: int | None = None) -> AsyncWatch:
        """Watch the keys that start with any of `prefixes`: `async with client.watch("recipes/") as changes`.

        Without `from_revision`, it reports the changes made after it is opened. If a gateway fails, it
        resumes on another one without missing a change. Raises `Unavailable` after `timeout_s` without any
        gateway, and `Compacted` if the requested revision is no longer retained.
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
        """Write a value and return the new revision.

        A value may be up to 256 KiB; use `upload` for anything larger.

        With `if_revision`, raises `Changed` unless the key has this revision; 0 means that the key must not
        exist.
        """
        write = Write(key, value, labels or {}, content_type, if_revision, lease)
        request = storage_service_pb2.WriteRequest(write=write.message())
        return int((await self.calls.change("StorageService/Write", request)).revision)

    async def write_many(self, writes: Iterable[Write]) -> int:
        """Apply all writes atomically and return their common revision."""
        messages = [write.message(f"writes[{number}]") for number, write in enumerate(writes)]
        request = storage_service_pb2.WriteManyRequest(writes=messages)
        return int((await self.calls.change("StorageService/WriteMany", request)).revision)

    async def delete(self, key: str, *, if_revision: int | None = None) -> bool:
        """Delete a key and return whether it existed. `if_revision` works as for `write`."""
        request = storage_service_pb2.DeleteRequest(key=key)
        if if_revision is not None:
            request.if_revision = integer(if_revision, "if_revision")
        return bool((await self.calls.change("StorageService/Delete", request)).was_there)

    async def delete_many(self, keys: Iterable[str]) -> int:
        """Delete the keys atomically and return how many of them existed."""
        request = storage_service_pb2.DeleteManyRequest(keys=keys)
        return int((await self.calls.change("StorageService/DeleteMany", request)).count)

    async def transact(
        self,
        conditions: Iterable[Condition],
        then: Iterable[Write | str],
        otherwise: Iterable[Write | str] = (),
    ) -> bool:
        """Atomically apply `then` if all conditions hold, or else `otherwise`. Return whether they held.

        An operation is either a `Write` or a string, which is a key to delete.
        """
        request = storage_service_pb2.TransactRequest(
            conditions=[condition.message() for condition in conditions],
            then=operations_to(then, "then"),
            otherwise=operations_to(otherwise, "otherwise"),
        )
        return bool((await self.calls.change("StorageService/Transact", request)).held)

    def lease(self, seconds: float, *, on_lost: OnLost | None = None) -> AsyncLease:
        """Return a lease, whose keys are deleted when the program ends: `async with client.lease(10) as
        lease`.

        If the lease is lost, `on_lost` is called once, on the event loop, with the error that `lease.check()`
        raises from then on.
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
        """Upload an object of up to 16 GiB. It is stored completely when this returns.

        `source` is a file path, bytes, an open file or an iterable of chunks. The object is deleted after
        `keep_for`. It cannot be deleted or replaced until `lock_for` has passed.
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
        """Download an object to a file, which is complete when this returns.

        `revision` selects an older version.
        """
        return await download(self.calls, key, target, revision)

    async def open(self, key: str) -> AsyncObjectFile:
        """Open an object for reading as a seekable file."""
        return AsyncObjectFile(self.calls, await self.read(key))

    async def versions(self, key: str) -> Entries:
        """Return the versions of an object, newest first."""
        request = object_service_pb2.ListVersionsRequest(key=key)
        return [
            entry_of(message)
            for message in (await self.calls.read("ObjectService/ListVersions", request)).entries
        ]

    # Tags of the gateway

    async def tags(self, *match: str) -> AsyncGenerator[Tag, None]:
        """Yield the tags that match any of the patterns, such as `press/*`."""
        request = gateway_service_pb2.ListTagsRequest(match=match)
        while True:
            page = await self.calls.read("GatewayService/ListTags", request)
            for description in page.tags:
                yield tag_of(description)
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token

    async def read_tags(self, *tags: str) -> Readings:
        """Return the current reading of each tag, in the order given."""
        request = gateway_service_pb2.ReadTagsRequest(tags=tags)
        response = await self.calls.read("GatewayService/ReadTags", request)
        return [reading_of(reading) for reading in response.readings]

    async def subscribe_tags(self, *match: str) -> AsyncGenerator[TagUpdate, None]:
        """Yield all current values, then the changes, at most once a second.

        Raises an error if the gateway ends the stream.
        """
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
        """Yield the recorded readings of tags.

        With `every` and `aggregate`, yield one value per interval, such as its `mean`.
        """
        request = gateway_service_pb2.ReadHistoryRequest(tags=tags)
        getattr(request, "from").FromDatetime(begin.astimezone())
        if end is not None:
            request.to.FromDatetime(end.astimezone())
        if every is not None:
            request.every.FromTimedelta(every)
        if aggregate:
            request.aggregate = aggregate
        async for message in self._stream("GatewayService/ReadHistory", request):
            for reading in message.readings:
                yield reading_of(reading)

    async def _stream(self, name: str, request: Any, *, may_idle: bool = False) -> AsyncIterator[Any]:
        """Yield the messages of a streaming call.

        If `may_idle` is true, the timeout applies only to the first message.
        """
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
        """Write a value to a tag and return the outcome.

        The command is executed at most once, and not later than `within`.
        """
        request = gateway_service_pb2.CommandRequest(tag=tag, value=value_to(value), id=secrets.token_hex(16))
        request.within.FromTimedelta(within)
        response = await self.calls.command(request, within.total_seconds())
        return CommandResult(response.id, response.state, response.reason)
