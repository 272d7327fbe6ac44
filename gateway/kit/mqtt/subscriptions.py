"""Keeps the subscriptions of a session at the broker equal to the configured topic filters.

MQTT cannot list a session's subscriptions, so they are recorded in the state directory. Otherwise the broker
would keep sending and queueing messages for filters that were removed from the configuration.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from gateway.aio.environment import current_environment
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.state_file import StateFile, as_json
from gateway.kit.mqtt.wire.events import Subscribed, Unsubscribed
from gateway.kit.mqtt.wire.packets import Subscription
from gateway.kit.mqtt.wire.reasons import FAILURE, describe
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.terms import VARINT_MAX
from gateway.kit.mqtt.wire.topics import covers, has_wildcard

_log = logging.getLogger("gateway.link")

_FILTERS_PER_REQUEST: Final = 8  # the most that AWS IoT Core accepts
_REQUESTS_IN_FLIGHT: Final = 32
_Tree: TypeAlias = dict[str | None, "_Tree"]  # by topic level; the key None marks the end of a filter


class _Stored(msgspec.Struct, frozen=True):
    session: str = ""  # the broker and the client id
    filters: tuple[str, ...] = ()
    is_established: bool = False


def without_covered(filters: Iterable[str]) -> list[str]:
    """Omit each filter that another one covers, since a broker may deliver a message once per filter."""
    levels = {topic_filter: topic_filter.split("/") for topic_filter in filters}
    root: _Tree = {}
    for path in levels.values():
        node = root
        for level in (*path, None):
            node = node.setdefault(level, {})
    return [topic_filter for topic_filter, path in levels.items() if not _is_covered(root, path)]


def _is_covered(root: _Tree, path: Sequence[str]) -> bool:
    nodes = [(root, False)]  # each with whether it is wider than `path` so far
    for index, level in enumerate(path):
        following = []
        for node, is_wider in nodes:
            if index or not level.startswith("$"):  # wildcards do not match `$` topics
                if "#" in node and (is_wider or level != "#"):
                    return True
                if "+" in node and level not in {"+", "#"}:
                    following.append((node["+"], True))
            if level in node:
                following.append((node[level], is_wider))
        nodes = following
    return any("#" in node or (is_wider and None in node) for node, is_wider in nodes)


class Subscriptions:
    """Subscribes on each connection, unsubscribes removed filters, and collects the broker's rejections."""

    def __init__(self, link: str, filters: Iterable[str], session: ClientSession, *, broker: str) -> None:
        self.filters = without_covered(filters)
        self.identifier = 0  # Subscription Identifier: older messages in the broker's queue have another one
        self.had_session = False  # whether the broker should have a session, from this or an earlier run
        self.refused: Final[dict[str, str]] = {}  # filter → reason
        self._link: Final = link
        self._session: Final = session
        self._key: Final = f"{broker} {session.client_id}"
        self._file: StateFile[_Stored] | None = None
        self._stored = _Stored()
        self._changed: Final = asyncio.Event()
        self._removed: set[str] = set()
        self._unsent: Final[deque[tuple[bool, list[str]]]] = deque()  # is it a SUBSCRIBE, and its filters
        self._pending: Final[dict[int, list[str]]] = {}
        self._at_qos_0: Final[list[str]] = []

    @property
    def is_complete(self) -> bool:
        """Whether the broker has responded to all requests."""
        return not self._unsent and not self._pending

    def warnings(self) -> Iterable[str]:
        """Yield what the user must know about the subscriptions."""
        if self.refused:
            reason = next(iter(self.refused.values()))
            yield f"the broker rejected the subscription to {_some(list(self.refused))}: {reason}"
        if self._at_qos_0:
            yield (
                f"the broker granted only QoS 0 for {_some(self._at_qos_0)}: "
                "messages are lost while the gateway is disconnected"
            )

    def set_state_dir(self, state: Path) -> None:
        """Set the gateway's state directory."""
        self._file = StateFile(
            AtomicFile(current_environment().filesystem, state / "mqtt-sessions" / f"{self._link}.json"),
            as_json(_Stored),
            consequence="removed topics may stay subscribed after a restart",
        )

    async def load(self) -> None:
        """Read the earlier filters, and record the current ones before the broker learns of them."""
        if self._file is None:
            return
        try:
            stored = await asyncio.to_thread(self._file.load)
            self._stored = stored or _Stored()
        except StorageError as error:
            _log.warning(
                "cannot read the earlier subscriptions; removed topics stay subscribed",
                extra={"link": self._link, "reason": str(error)},
            )
        if self._stored.session == self._key:
            self._removed = set(self._stored.filters).difference(self.filters)
            self.had_session |= self._stored.is_established
        await self._save()

    async def keep_saved(self) -> None:
        """Record changes until cancelled."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            await self._save()

    def start(self, now_ns: int, *, is_resumed: bool) -> None:
        """Send the requests of a new connection. Subscribing again also fetches the retained messages."""
        self.identifier = current_environment().random().randint(1, VARINT_MAX)
        for collection in (self.refused, self._at_qos_0, self._pending, self._unsent):
            collection.clear()
        if not is_resumed:
            self._removed.clear()
        self.send(self.filters, self._removed, now_ns)

    def replace(self, filters: Iterable[str], refresh: Collection[str]) -> tuple[list[str], set[str]]:
        """Set the filters, and return those to subscribe to and to unsubscribe from on an open connection.

        Filters that cover a topic in `refresh` are subscribed to again, which fetches the retained messages.
        """
        before, self.filters = set(self.filters), without_covered(filters)
        removed = before.difference(self.filters)
        added = [
            topic_filter
            for topic_filter in self.filters
            if topic_filter not in before
            or topic_filter in refresh
            or (has_wildcard(topic_filter) and any(covers(topic_filter, topic) for topic in refresh))
        ]
        self._removed = (self._removed | removed).difference(self.filters)
        outdated = removed.union(added)
        self._at_qos_0[:] = [topic_filter for topic_filter in self._at_qos_0 if topic_filter not in outdated]
        for topic_filter in outdated:
            self.refused.pop(topic_filter, None)
        self._changed.set()
        return added, removed

    def send(self, added: list[str], removed: Iterable[str], now_ns: int) -> None:
        """Subscribe and unsubscribe, in this order, so that a filter that replaces another leaves no gap."""
        for is_subscribe, filters in ((True, added), (False, sorted(removed))):
            for start in range(0, len(filters), _FILTERS_PER_REQUEST):
                self._unsent.append((is_subscribe, filters[start : start + _FILTERS_PER_REQUEST]))
        self._continue(now_ns)

    def on_response(self, event: Subscribed | Unsubscribed, now_ns: int) -> None:
        """Handle SUBACK or UNSUBACK."""
        for topic_filter, result in zip(self._pending.pop(event.request, ()), event.results, strict=False):
            if isinstance(event, Unsubscribed):
                if result < FAILURE:
                    self._removed.discard(topic_filter)
            elif result >= FAILURE:
                self.refused[topic_filter] = f"{describe(result)}: check its access rules"
            elif result == 0:
                self._at_qos_0.append(topic_filter)
        self._continue(now_ns)

    def _continue(self, now_ns: int) -> None:
        session = self._session
        while self._unsent and len(self._pending) < _REQUESTS_IN_FLIGHT:
            is_subscribe, filters = self._unsent.popleft()
            if is_subscribe:
                wanted = [Subscription(filter=topic_filter, qos=1) for topic_filter in filters]
                request = session.subscribe(wanted, now_ns, subscription_identifier=self.identifier)
            else:
                request = session.unsubscribe(filters, now_ns)
            self._pending[request] = filters
        if self.is_complete:
            self.had_session = True
            self._changed.set()

    async def _save(self) -> None:
        file = self._file
        stored = _Stored(self._key, tuple(sorted({*self.filters, *self._removed})), self.had_session)
        if file is None or stored == self._stored:
            return
        self._stored = stored
        file.stage(stored)
        writing = asyncio.ensure_future(asyncio.to_thread(file.flush))
        try:
            await asyncio.wait([writing])
        finally:
            await asyncio.wait([writing])  # after a reload, the next subscriber writes the same file
            writing.result()


def _some(filters: Sequence[str]) -> str:
    return f"'{filters[0]}'" + (f" and {len(filters) - 1} more" if len(filters) > 1 else "")
