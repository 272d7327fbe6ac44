"""Follows the STATE of the host applications, so that each gets the values that it has missed."""

from __future__ import annotations

from typing import Final

from gateway.core.clock import Clock
from gateway.kit.mqtt.wire.events import Message
from gateway.kit.sparkplug.wire.commands import HostState, read_state
from gateway.kit.sparkplug.wire.topics import HostVersion, state_topic
from gateway.pipeline.flow.outboxes.listener_queue import ListenerQueue
from gateway.pipeline.flow.outboxes.outbox_entry import DeliveryEntry

# A broker drops what a host does not read in time. So missed records are sent at this rate, plus one for each
# live record, and at half of that after each overrun.
_RECORDS_PER_S: Final = 100
_BURST: Final = 500  # fewer historical records do not fill a broker's queue, such as mosquitto's 1,000
_QUIET_S: Final = 60  # without historical records; then a burst is over
_RETURN_S: Final = 10  # a host that has just come online requests a rebirth as a matter of routine


class Hosts:
    """The hosts of one edge node. The node waits only for its primary host, which is not among them."""

    def __init__(self, queue: ListenerQueue, clock: Clock, version: HostVersion, primary: str | None) -> None:
        self.queue: Final = queue
        self.filter: Final = state_topic("+", version)
        self._clock: Final = clock
        self._prefix: Final = state_topic("", version)
        self._is_untimed: Final = version == "2.2"
        self._primary: Final = primary
        self._credit, self._share = 0.0, 1.0
        self._burst, self._quiet_s = 0, 0
        self._returning_s = 0  # the seconds that are left

    def each_second(self) -> None:
        """Allow further missed records."""
        self._credit = self._share * _RECORDS_PER_S
        self._returning_s = max(0, self._returning_s - 1)
        self._quiet_s += 1
        if self._quiet_s >= _QUIET_S:
            self._burst, self._share = 0, 1.0

    def count(self, entry: DeliveryEntry) -> None:
        """Count a record that is sent."""
        if entry.is_historical:
            self._burst, self._quiet_s = self._burst + 1, 0
        else:
            self._credit += self._share

    def take(self) -> DeliveryEntry | None:
        """Return the next record that a host has missed, if one may be sent now."""
        entry = self.queue.take() if self._credit >= 1 else None
        self._credit -= entry is not None
        return entry

    def on_rebirth_request(self) -> None:
        """Repeat the recent records, as a host may have found a gap. Only an overrun lowers the rate."""
        if self._burst >= _BURST and not self._returning_s:
            self._burst, self._share = 0, max(self._share / 2, 1 / _RECORDS_PER_S)
        self.queue.repeat()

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
        self.queue.announce(host, session, is_stored=message.retain)
        if session in {None, before}:
            return False
        self._returning_s = _RETURN_S
        return not message.retain

    def _parse(self, payload: bytes) -> HostState | None:
        if not self._is_untimed:
            return None if isinstance(state := read_state(payload), str) else state
        is_valid = payload in {b"ONLINE", b"OFFLINE"}  # each counts as a new session
        return HostState(payload == b"ONLINE", self._clock.wall_ns() // 1_000_000) if is_valid else None
