"""Clears the retained message of each topic that no rule retains any more, as after a rename."""

from __future__ import annotations

import logging
import zlib
from collections.abc import Awaitable, Callable, Iterable, Iterator
from functools import partial
from typing import Final

import msgspec

from gateway.config.site import Site
from gateway.core.errors import LinkError, StorageError
from gateway.core.point import Layout
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.state_directory import RETAINED
from gateway.disk.state_file import StateFile, as_json
from gateway.pipeline.flow.uplink import Routes, UplinkFeed, UplinkPorts
from gateway.pipeline.plan.receivers import receiver_of
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.pipeline.plan.subscriptions import rule_subscription
from gateway.pipeline.translate.errors import RuleError
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts

_log = logging.getLogger("gateway.uplink")

_SEPARATOR: Final = b"\0"  # no topic contains it


class _Contents(msgspec.Struct, frozen=True):
    version: int = 1
    topics: dict[str, bytes] = {}  # joined and compressed, by the digest of the broker's address
    statuses: dict[str, bytes] = {}  # the status topic that was retained with them


class RetainedTopics:
    """The retained topics of one uplink. They are stored until the broker has confirmed their removal."""

    def __init__(self, uplink: str, ports: UplinkPorts, status_topic: bytes) -> None:
        self.had_status: bool | None = None  # before this uplink started, the broker had got its status
        self._status_topic: Final = status_topic
        self.is_due = False  # `start` has work to do
        self.since = (0, 0)  # the records up to this position may have topics of an earlier configuration
        self._uplink: Final = uplink
        self._ports: Final = ports
        self._file: Final = StateFile(
            AtomicFile(ports.filesystem, ports.state / RETAINED / (ports.key or uplink)),
            as_json(_Contents),
            consequence="topics of removed tags may stay retained after a restart",
        )
        self._feed: UplinkFeed
        self._current: set[bytes] | None = None  # built on demand
        self._stale: set[bytes] | None = None  # None until the file was compared with the configuration
        self._is_busy = False

    def set_feed(self, feed: UplinkFeed) -> None:
        """Apply a configuration."""
        self._feed, self.since = feed, self._ports.position()
        self._current = self._stale = None
        self.is_due = True

    def is_current(self, topic: bytes) -> bool:
        """Return whether a configured rule retains a topic."""
        if self._current is None:
            self._current = self._configured()
        return topic in self._current

    def start(self, clear: Callable[[bytes], Awaitable[str | None]]) -> None:
        """Store the current topics and clear the others, in a task.

        `clear(topic)` returns the reason for a rejection, or raises `LinkError`.
        """
        if not self._is_busy and not (self._stale and self._ports.is_on_probation()):
            self._is_busy, self.is_due = True, False
            self._ports.launch(f"retained topics of {self._uplink}", self._work(clear))

    async def _work(self, clear: Callable[[bytes], Awaitable[str | None]]) -> None:
        try:
            while self._stale is None:
                await self._synchronise(set())
            stale, cleared = self._stale, set[bytes]()
            try:
                # One at a time, because a broker may reject a topic by closing the connection.
                for topic in sorted(stale or ()):
                    if self._stale is not stale or self._ports.is_on_probation():
                        break
                    if reason := await clear(topic):
                        context = {"uplink": self._uplink, "topic": topic.decode(), "reason": reason}
                        _log.warning("cannot clear a retained topic", extra=context)
                    cleared.add(topic)
            except LinkError:
                self.is_due = True  # continue on the next connection
            if cleared:
                _log.info("retained topics cleared", extra={"uplink": self._uplink, "topics": len(cleared)})
                await self._synchronise(cleared)
            self.is_due |= bool(self._stale)
        finally:
            self._is_busy = False

    async def _synchronise(self, cleared: set[bytes]) -> None:
        """Update the file, and find the stale topics in it."""
        feed = self._feed
        brokers = {name: receiver_of(spec.model).digest for name, spec in feed.site.uplinks.items()}
        broker = brokers.pop(self._uplink)
        stale = await self._ports.run_in_thread(
            partial(self._update_file, broker, self._configured(), cleared)
        )
        if feed is not self._feed:
            return
        for name, other in brokers.items():
            if stale and other == broker:
                stale -= feed.site.retained_by_features(name)
                stale -= retained_topics(feed.site, feed.layouts, name)
        self._stale = stale

    def _update_file(self, broker: str, current: set[bytes], cleared: set[bytes]) -> set[bytes]:
        """Add `current` to the file and remove `cleared`. Return its other topics. Blocks."""
        contents = _Contents()
        try:
            contents = self._file.load() or contents
        except StorageError as error:
            _log.error(
                "cannot read the retained topics", extra={"uplink": self._uplink, "reason": str(error)}
            )
        packed = contents.topics.get(broker)
        stored = set(zlib.decompress(packed).split(_SEPARATOR)) - {b""} if packed else set()
        stale = stored - current - cleared
        has_status = contents.statuses.get(broker) == self._status_topic
        if self.had_status is None:
            self.had_status = has_status
        if (topics := current | stale) != stored or (current and not has_status):
            contents.statuses[broker] = self._status_topic
            contents.topics[broker] = zlib.compress(_SEPARATOR.join(sorted(topics)), 1)
            self._file.save(contents)
        return stale

    def _configured(self) -> set[bytes]:
        feed = self._feed
        retaining = {id(rule) for rule in feed.site.publish if rule.model.retain}
        return feed.site.retained_by_features(self._uplink) | {
            topic
            for stream, rule in feed.streams
            if id(rule) in retaining
            for topic in _topics(feed.routes, stream.name, stream.columns)
        }


def retained_topics(site: Site, layouts: Iterable[Layout], uplink: str) -> set[bytes]:
    """Return the topics that the rules of an uplink retain."""
    routes, indexed = RuleCompiler(site).routes, IndexedLayouts.of(layouts)
    rules = [rule_subscription(rule) for rule in site.publish if rule.uplink == uplink and rule.model.retain]
    return {topic for rule in rules for topic in _topics(routes, rule.name, dict(rule.select(indexed)))}


def _topics(routes: Routes, stream: str, layouts: Iterable[Layout]) -> Iterator[bytes]:
    for layout in layouts:
        try:
            yield from (topic for route in routes(stream, layout) for topic, _ in route.topics())
        except RuleError:  # the rule publishes nothing for this layout, which the sender reports
            continue
