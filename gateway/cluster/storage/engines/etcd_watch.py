"""Watch etcd for changes, failing over between its members. Each revision is delivered once and in full."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from itertools import groupby
from typing import Any, Final

import grpc

from gateway.cluster.storage.engine import Compacted, NoAnswer, Update
from gateway.cluster.storage.engines.etcd_client import (
    RETRY_DELAY_S,
    TIMEOUT_S,
    WATCH,
    EtcdClient,
    Stream,
    read_response,
)
from gateway.cluster.storage.engines.etcd_history import NO_MARKER, History, Marker
from gateway.cluster.storage.engines.etcd_writes import Layout
from gateway.cluster.storage.generated import etcd_pb2 as m
from gateway.cluster.wire.changes import Change, Item
from gateway.core.errors import GatewayError

PROGRESS_INTERVAL_S: Final = 1.0  # idle time before a progress request is sent to the member
PROGRESS_TIMEOUT_S: Final = 4.0  # time to wait for the progress response before switching to another member
PROGRESS_TIMEOUT_S_MAX: Final = 64.0


class _WatchCancelledError(GatewayError):
    """The server has cancelled the watch, or refused to create it."""


class _Timeout:
    """The time to wait for a response. It doubles after a timeout, because a large one may be under way."""

    seconds = PROGRESS_TIMEOUT_S


async def watch_etcd(
    client: EtcdClient, layout: Layout, history: History, first: bytes, end: bytes, *, from_revision: int
) -> AsyncGenerator[Update, None]:
    """Yield the changes to a range of keys, like `Engine.watch`.

    Also raises `Compacted` if etcd was restored from a snapshot.
    """
    now_s = asyncio.get_running_loop().time
    after, last_received_s = from_revision - 1, now_s()
    limit = _Timeout()
    while True:
        try:
            stream = await client.open_stream(WATCH)
            try:
                async with aclosing(_receive_updates(stream, layout, history, after, limit)) as updates:
                    async for update in updates:
                        after, last_received_s = max(after, update.revision), now_s()
                        changes = [
                            change for change in update.changes if _is_in_range(change.key, first, end)
                        ]
                        yield Update(after, tuple(changes))
            finally:
                stream.cancel()
        except grpc.aio.AioRpcError as error:
            reason = error.details() or error.code().name
        except _WatchCancelledError as error:  # etcd also rejects an expired token by cancelling the watch
            reason = str(error)
        except TimeoutError:
            reason = f"no response from the etcd member for {limit.seconds:g} s"
            last_received_s += limit.seconds - PROGRESS_TIMEOUT_S
            limit.seconds = min(2 * limit.seconds, PROGRESS_TIMEOUT_S_MAX)
        history.is_interrupted = True
        client.switch_address()
        if now_s() - last_received_s > TIMEOUT_S:
            raise NoAnswer(f"etcd watch failed: {reason}", may_have_happened=False)
        await asyncio.sleep(RETRY_DELAY_S)


def _is_in_range(key: bytes, first: bytes, end: bytes) -> bool:
    return first <= key < end if end else key == first


async def _receive_updates(
    stream: Stream, layout: Layout, history: History, after: int, limit: _Timeout
) -> AsyncGenerator[Update, None]:
    """Yield updates until the stream fails. Raises `TimeoutError` if the member stops responding."""
    first, end = layout.watched
    create = m.WatchRequest.Create(first=first, end=end, from_revision=after + 1, may_split=True)
    await stream.write(m.WatchRequest(create=create))
    await history.resume(after)  # after connecting: a later restore breaks this stream
    events: list[m.Event] = []
    progress = 0  # the revision of the previous response, if that was a progress notification
    while True:
        response = await _read(stream, limit.seconds)
        if not (response.is_created or response.is_split):
            limit.seconds = PROGRESS_TIMEOUT_S
        if response.oldest_revision:
            raise Compacted(after + 1, response.oldest_revision)
        if response.is_over:
            raise _WatchCancelledError(f"etcd cancelled the watch: {response.reason}")
        events += response.events
        # more events of this revision will follow
        partial_revision = _revision(events[-1]) if response.is_split and events else 0
        updates = list(_updates(layout, (event for event in events if _revision(event) != partial_revision)))
        events = [event for event in events if _revision(event) == partial_revision]
        for update, marker in updates:
            after = update.revision
            history.advance(after, marker)
            yield update
        # A full etcd cannot write the marker. A progress notification may overtake events, so it replaces the
        # marker only once a second one has followed after `PROGRESS_INTERVAL_S` without an event.
        is_progress = not (events or response.events or response.is_created)
        if is_progress and after < min(progress, history.unmarked):
            after = min(progress, history.unmarked)
            history.advance(after, None)
        progress = response.header.revision if is_progress else 0
        if not updates:
            yield Update(after)


async def _read(stream: Stream, timeout_s: float) -> m.WatchResponse:
    reading: asyncio.Task[Any] = asyncio.ensure_future(read_response(stream))
    try:
        if not (await asyncio.wait([reading], timeout=PROGRESS_INTERVAL_S))[0]:
            await stream.write(m.WatchRequest(progress=m.WatchRequest.Progress()))
            if not (await asyncio.wait([reading], timeout=timeout_s))[0]:
                raise TimeoutError
        response: m.WatchResponse = reading.result()
        return response
    finally:
        reading.cancel()


def _revision(event: m.Event) -> int:
    return event.item.changed


def _updates(layout: Layout, events: Iterable[m.Event]) -> Iterable[tuple[Update, Marker | None]]:
    """Yield each revision's update, and the marker if that revision wrote it."""
    for revision, same in groupby(events, key=_revision):
        changes: list[Change] = []
        marker = None
        for event in same:
            key, stored = layout.key_at(event.item.key), event.item
            if key is not None:
                item = Item(stored.value, stored.created, stored.changed, stored.lease)
                changes.append(Change(revision, key, item if event.kind == m.Event.PUT else None))
            elif stored.key == layout.changed:
                marker = (stored.changed, stored.value) if event.kind == m.Event.PUT else NO_MARKER
        yield Update(revision, tuple(changes)), marker
