"""Shadows and documents that the gateways of a cluster share: each puts what it knows at a key of its own.

The keys are TOPIC/GATEWAY, their values are messages with everything. So any member, and any program that
uses the store of the cluster, reads all of them, and takes part with a key of its own. A message that is too
long for a value is a file.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Collection
from typing import Final, TypeVar

from gateway.cluster.api import (
    Applied,
    ChangesView,
    ClusterRequest,
    ClusterSource,
    Interest,
    KeysView,
    KeyView,
)
from gateway.cluster.wire.commands import VALUE_BYTES_MAX
from gateway.core.errors import GatewayError
from gateway.core.replica import News, Seen
from gateway.core.tasks import Launch
from gateway.features.shadows.messages import WrongMessage, decode, encode_news
from gateway.features.shadows.other_side import OtherSide

_log = logging.getLogger("gateway.sync")

AGAIN_S: Final = 1.0
FILE_EVERY_S: Final = 10.0  # at most: each time all of it is written
JSON: Final = "application/json"
T = TypeVar("T")


class _Refused(GatewayError):
    """The cluster does not carry it out now."""


class ClusterExchange:
    """For all that is shared with `uplink: cluster`."""

    def __init__(
        self,
        *,
        cluster: Callable[[], ClusterSource | None],
        gateway: str,
        launch: Launch,
        heard: Callable[[str, News], None],
    ) -> None:
        """`heard(topic, news)`: what another one knows."""
        self._cluster: Final = cluster
        self._gateway: Final = gateway
        self._launch: Final = launch
        self._heard: Final = heard
        self._due: dict[str, OtherSide] = {}  # by topic
        self._put: Final[dict[str, str]] = {}  # what the key of this gateway holds, by topic
        self._told: Final[dict[str, tuple[str, Seen]]] = {}  # what was known when it was put
        self._file_s: Final[dict[str, float]] = {}  # when a topic was put as a file
        self._topics: frozenset[str] = frozenset()
        self._missed = ""  # what could not be read
        self._is_reading = False
        self._is_writing = False
        self._is_read = False  # what was there, also from an earlier run of this gateway
        self.trouble = ""
        self.messages = 0
        self.bytes = 0

    def use(self, topics: Collection[str]) -> None:
        """Share these from now on."""
        if frozenset(topics) != self._topics:
            self._topics = frozenset(topics)
            self._is_read = False

    def send(self, topic: str, side: OtherSide) -> None:
        """Put what this gateway knows, within a second."""
        self._due[topic] = side

    def each_second(self) -> None:
        """Follow the others, and put what is due."""
        if not self._topics or self._cluster() is None:
            return
        if not self._is_reading:
            self._is_reading = True
            self._launch("shadows of the cluster", self._read())
        if self._due and self._is_read and not self._is_writing:
            self._is_writing = True
            self._launch("shadows to the cluster", self._write())

    async def _read(self) -> None:
        """What is there, then what changes; begins anew after a fault, and where other topics are shared."""
        topics = self._topics
        try:
            revision = 0
            for topic in sorted(topics):
                found = await self._ask(ClusterRequest(action="list", key=f"{topic}/"))
                assert isinstance(found, KeysView)
                revision = found.revision if not revision else min(revision, found.revision)
                for one in found.keys:
                    await self._take(one.key, one.value)
            self._tell_missed()
            self._is_read, self.trouble = True, ""
            while topics == self._topics:
                changes = await self._follow(
                    Interest(key=_common(sorted(topics)), is_prefix=True, after=revision)
                )
                revision = changes.revision
                for change in changes.changes:
                    await self._take(change.key, change.value)
                self._tell_missed()
        except _Refused as refused:
            self.trouble = str(refused)
            await asyncio.sleep(AGAIN_S)
        finally:
            self._is_reading = False

    def _tell_missed(self) -> None:
        missed, self._missed = self._missed, ""
        if missed:
            raise _Refused(missed)

    async def _take(self, key: str, value: str | None) -> None:
        topic, _, name = key.rpartition("/")
        if name == self._gateway and value != self._put.get(topic):  # removed, or put by somebody else
            self._put.pop(topic, None)
            self._told.pop(topic, None)
        if topic not in self._topics or value is None or (name == self._gateway and self._is_read):
            return
        files = self._source().large_values()
        try:
            data = None if files is None else await files.content(value)
        except GatewayError as error:  # asked for again, once all others were heard
            self._missed = f"{key}: {error}"
            return
        try:
            news = decode(value.encode() if data is None else data)
            if not isinstance(news, News):
                raise WrongMessage("found desired alone, expected a whole message: see shadow.md")
        except WrongMessage as wrong:
            _log.warning("a key for a shadow changes nothing", extra={"key": key, "reason": str(wrong)})
            return
        self._heard(topic, news)

    async def _write(self) -> None:
        later: dict[str, OtherSide] = {}
        try:
            while self._due:
                topic, side = next(iter(self._due.items()))
                del self._due[topic]
                known = side.replica.site, side.replica.seen
                if known == self._told.get(topic):  # the others can read it already
                    continue
                news = side.everything()
                data = encode_news(news)
                value = data.decode()
                if value == self._put.get(topic):
                    side.sent(news)
                    continue
                is_file = len(data) > VALUE_BYTES_MAX
                if is_file and time.monotonic() < self._file_s.get(topic, -FILE_EVERY_S) + FILE_EVERY_S:
                    later[topic] = side
                    continue
                try:
                    if is_file:
                        self._file_s[topic] = time.monotonic()
                        value = await self._as_file(data)
                    await self._ask(ClusterRequest(action="put", key=f"{topic}/{self._gateway}", value=value))
                except _Refused as refused:
                    self._due.setdefault(topic, side)
                    self.trouble = str(refused)
                    return
                side.sent(news)
                self._put[topic], self._told[topic] = value, known
                self.messages += 1
                self.bytes += len(value)
        finally:
            self._due = {**later, **self._due}
            self._is_writing = False

    async def _as_file(self, data: bytes) -> str:
        files = self._source().large_values()
        try:
            return data.decode() if files is None else await files.keep(data, JSON)
        except GatewayError as error:
            raise _Refused(str(error)) from error

    async def _ask(self, request: ClusterRequest) -> KeyView | KeysView | Applied:
        return await self._answer(
            lambda done, refused: self._source().execute(request, done=done, refused=refused)
        )

    async def _follow(self, interest: Interest) -> ChangesView:
        return await self._answer(
            lambda done, refused: self._source().follow(interest, done=done, refused=refused)
        )

    def _source(self) -> ClusterSource:
        source = self._cluster()
        if source is None:
            raise _Refused("the cluster does not run")
        return source

    @staticmethod
    async def _answer(ask: Callable[[Callable[[T], None], Callable[[int, str], None]], None]) -> T:
        answer: asyncio.Future[T] = asyncio.get_running_loop().create_future()

        def done(found: T) -> None:
            if not answer.done():
                answer.set_result(found)

        def refused(_code: int, why: str) -> None:
            if not answer.done():
                answer.set_exception(_Refused(why))

        ask(done, refused)
        return await answer


def _common(topics: list[str]) -> str:
    """What all of them begin with, letter by letter; in order, the first and the last tell."""
    first, last = topics[0], topics[-1]
    ends = [place for place, (one, other) in enumerate(zip(first, last, strict=False)) if one != other]
    return first[: ends[0]] if ends else min(first, last, key=len)
