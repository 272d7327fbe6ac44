"""Handles the requests of `gateway uplinks` about rejected messages, and writes their audit."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import closing
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.formatting import rfc3339
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.audit.series import Series
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.delivery.listeners import Listeners
from gateway.pipeline.delivery.rejected import ORPHAN_ADVICE, RejectedMessages
from gateway.pipeline.delivery.rejected_changes import ListedMessage
from gateway.pipeline.views.rejected import (
    RejectedActionRequest,
    RejectedActionResult,
    RejectedList,
    RejectedMessagePage,
    RejectedMessageView,
    RejectedTopicView,
)

# A Sparkplug uplink stores records, not messages. Only this prefix shows the kind of a removed uplink.
_SPARKPLUG_RECORD: Final = b"\x82\xa7layouts"


class RejectedRequestHandler:
    """Executes operators' requests on rejected messages one at a time, after auditing each in
    `audit/uplinks-*`.
    """

    def __init__(
        self,
        stores: Mapping[str, RejectedMessages],
        *,
        kinds: Mapping[str, str],
        listeners: Listeners,
        clock: Clock,
        filesystem: FileSystem,
        state: Path,
        launch: Launch,
        run_in_thread: RunInThread,
    ) -> None:
        self._stores: Final = stores
        self._kinds: Final = kinds
        self._listeners: Final = listeners
        self._clock: Final = clock
        self._filesystem: Final = filesystem
        self._directory: Final = state / "audit"
        self._launch: Final = launch
        self._run_in_thread: Final = run_in_thread
        self._lock: Final = asyncio.Lock()

    def execute(
        self,
        request: RejectedActionRequest,
        *,
        done: Callable[[RejectedActionResult], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Start a request, or raise `ValueError`. Later calls `done`, or `refused` with status and reason."""
        if request.action == "forget":
            forget = self._listeners.find(request.uplink, request.host).forget
            self._launch("forget a host", self._forget(request, forget, done, refused))
            return
        store = self._store(request.uplink, request.topics)
        targets = [
            name
            for name, other in self._stores.items()
            if other is not store and not other.is_orphaned and self._kinds.get(name) != "documents"
        ]
        if request.via and request.via not in targets:
            expected = ", ".join(targets) or "another uplink"
            raise ValueError(f"via: found {request.via!r}, expected {expected}")
        if store.is_orphaned and request.action != "discard" and not request.via:
            raise ValueError(f"uplink {request.uplink} is not configured: {ORPHAN_ADVICE}")
        self._launch(f"{request.action} rejected messages", self._respond(request, store, done, refused))

    def _store(self, uplink: str, topics: Iterable[str]) -> RejectedMessages:
        """Return the store of an uplink. Raises `ValueError` unless it has these topics."""
        store = self._stores.get(uplink)
        if store is None:
            raise ValueError(f"uplink: found {uplink!r}, expected {', '.join(self._stores) or 'none'}")
        for topic in topics:
            if topic.encode() not in store.topics:
                raise ValueError(f"topic: found {topic!r}, expected one that `gateway uplinks refused` lists")
        return store

    async def messages(self, uplink: str, topic: str, *, after: int) -> RejectedMessagePage:
        """Return a page of the messages of a topic, or of all. Raises `ValueError` or `StorageError`."""
        store = self._store(uplink, [topic] if topic and after < 0 else ())  # a later page may find it gone
        messages = await store.listed(topic.encode() or None, after=after)
        views = tuple([_view(message, store) for message in messages])
        return RejectedMessagePage(messages=views, after=messages[-1].id if messages else None)

    def topics(self) -> RejectedList:
        """Return the topics that have stored messages."""
        views = [
            RejectedTopicView(
                uplink=uplink,
                topic=topic.text,
                messages=store.contents.topics[name][0],
                size_bytes=store.contents.topics[name][1],
                since=rfc3339(topic.since_ns),
                reason="the uplink is not configured" if store.is_orphaned else topic.reason,
                is_resending=topic.is_open,
            )
            for uplink, store in self._stores.items()
            for name, topic in sorted(store.topics.items())
            if name in store.contents.topics
        ]
        return RejectedList(topics=tuple(views))

    async def _respond(
        self,
        request: RejectedActionRequest,
        store: RejectedMessages,
        done: Callable[[RejectedActionResult], None],
        on_rejected: Callable[[int, str], None],
    ) -> None:
        target = self._stores.get(request.via)
        try:
            async with self._lock:
                if changed := _changed_topic(request, store):
                    on_rejected(409, f"some messages of {changed} are gone meanwhile, so nothing was done")
                    return
                if request.via and (mismatch := await self._check_format(request, store)):
                    on_rejected(400, mismatch)
                    return
                await self._audit(request, "asked")
                try:
                    result = await _execute(request, store, target)
                except StorageError as error:
                    await self._audit(request, "failed", reason=str(error))
                    raise
                await self._audit(request, "done", messages=result.messages)
        except StorageError as error:
            on_rejected(503, str(error))
        else:
            done(result)

    async def _forget(
        self,
        request: RejectedActionRequest,
        forget: Callable[[str], Awaitable[int]],
        done: Callable[[RejectedActionResult], None],
        on_rejected: Callable[[int, str], None],
    ) -> None:
        try:
            async with self._lock:
                await self._audit(request, "asked")
                records = await forget(request.host)
                await self._audit(request, "done", messages=records)
        except StorageError as error:
            on_rejected(503, str(error))
        else:
            done(RejectedActionResult(topics=0, messages=records))

    async def _check_format(self, request: RejectedActionRequest, store: RejectedMessages) -> str:
        """Return why the uplink `via` cannot send the messages, or an empty string."""
        takes_records = self._kinds.get(request.via) == "sparkplug"
        for topic in _topics(request, store):
            message = await store.peek(topic)
            if message is not None and message.payload.startswith(_SPARKPLUG_RECORD) != takes_records:
                expected = "an uplink that is not Sparkplug" if takes_records else "a Sparkplug uplink"
                name = topic.decode(errors="replace")
                return f"via: found {request.via!r}, expected {expected} for the messages of {name}"
        return ""

    async def _audit(self, request: RejectedActionRequest, outcome: str, **results: object) -> None:
        fields = {key: value for key, value in msgspec.structs.asdict(request).items() if value}
        fields["did"] = fields.pop("action")
        if fields.pop("shown", None):
            fields["topics"] = request.topics or [shown.topic for shown in request.shown]
        line = {"time": rfc3339(self._clock.wall_ns()), **fields, "outcome": outcome, **results}

        def write() -> None:
            with closing(Series(self._filesystem, self._directory, "uplinks")) as series:
                series.write(line, sync=True)

        await self._run_in_thread(write)


def _view(message: ListedMessage, store: RejectedMessages) -> RejectedMessageView:
    reason, name = message.reason, message.topic.decode(errors="replace")
    if not reason and (topic := store.topics.get(message.topic)) is not None:
        reason = f"last for its topic: {topic.reason}"
    try:
        text = message.payload.decode()
    except UnicodeDecodeError:
        text = base64.b64encode(message.payload).decode()
        return RejectedMessageView(topic=name, reason=reason, payload=text, encoding="base64")
    return RejectedMessageView(topic=name, reason=reason, payload=text, encoding="utf-8")


def _topics(request: RejectedActionRequest, store: RejectedMessages) -> list[bytes]:
    names = request.topics or [shown.topic for shown in request.shown]
    return [name.encode() for name in names] or list(store.topics)


def _changed_topic(request: RejectedActionRequest, store: RejectedMessages) -> str:
    """Return a topic whose oldest messages are no longer those that were shown, or an empty string."""
    if request.action == "resend" and not (request.to or request.via):  # each message goes where it belongs
        return ""
    for shown in request.shown:
        topic = store.topics.get(name := shown.topic.encode())
        messages = store.contents.topics.get(name, (0, 0))[0]
        if topic is None or rfc3339(topic.since_ns) != shown.since or messages < shown.messages:
            return shown.topic
    return ""


async def _execute(
    request: RejectedActionRequest, store: RejectedMessages, target: RejectedMessages | None
) -> RejectedActionResult:
    topics = _topics(request, store)
    counts = {shown.topic.encode(): shown.messages for shown in request.shown}
    limits = {topic: counts.get(topic, 0) if counts else None for topic in topics}
    if request.action == "discard":
        messages = sum([await store.remove(topic, limit=limits[topic]) for topic in topics])
        if not request.topics and not request.shown:
            await store.delete_damaged()
    elif target is not None:
        messages = sum(
            [
                await store.transfer(topic, target, to=request.to.encode() or topic, limit=limits[topic])
                for topic in topics
            ]
        )
    elif request.to:
        messages = await store.remove(topics[0], to=request.to.encode(), limit=limits[topics[0]])
        store.retry([request.to.encode()])
    else:
        messages = sum(store.contents.topics.get(topic, (0, 0))[0] for topic in topics)
        store.retry(topics)
    return RejectedActionResult(topics=len(topics), messages=messages)
