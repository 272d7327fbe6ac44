"""Follows the STATE of the host applications, so that each gets the values that it has missed."""

from __future__ import annotations

from typing import Final

from gateway.core.clock import Clock
from gateway.kit.mqtt.wire.events import Message
from gateway.kit.sparkplug.wire.commands import HostState, read_state
from gateway.kit.sparkplug.wire.topics import HostVersion, state_topic
from gateway.pipeline.flow.outboxes.listener_queue import ListenerQueue


class Hosts:
    """The hosts of one edge node. The node waits only for its primary host, which is not among them."""

    def __init__(self, queue: ListenerQueue, clock: Clock, version: HostVersion, primary: str | None) -> None:
        self.queue: Final = queue
        self.filter: Final = state_topic("+", version)
        self._clock: Final = clock
        self._prefix: Final = state_topic("", version)
        self._is_untimed: Final = version == "2.2"
        self._primary: Final = primary

    def is_state(self, topic: str) -> bool:
        """Return whether a topic is the STATE of one of these hosts."""
        return topic.startswith(self._prefix) and topic.removeprefix(self._prefix) != self._primary

    def receive(self, message: Message) -> bool:
        """Handle a STATE. Return whether a host has just come online, and therefore needs births."""
        host, state = message.topic.removeprefix(self._prefix), self._parse(message.payload)
        if state is None or not (host and host.isprintable()):
            return False
        before = self.queue.session_of(host)
        session = state.timestamp_ms if state.online else None
        if session is not None and before is None and not message.retain:
            self.queue.announce(host, None)  # it was absent, even if it uses the same timestamp again
        self.queue.announce(host, session)
        return session not in {None, before} and not message.retain

    def _parse(self, payload: bytes) -> HostState | None:
        if not self._is_untimed:
            return None if isinstance(state := read_state(payload), str) else state
        is_valid = payload in {b"ONLINE", b"OFFLINE"}  # each counts as a new session
        return HostState(payload == b"ONLINE", self._clock.wall_ns() // 1_000_000) if is_valid else None
