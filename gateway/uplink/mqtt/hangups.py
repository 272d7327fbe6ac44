"""Finds the message that makes a broker disconnect, the only form of rejection in MQTT 3.1.1 (§3.3.5)."""

from __future__ import annotations

from collections.abc import Callable, Container
from typing import Final, Generic, TypeVar

from gateway.core.clock import NS_PER_S
from gateway.kit.mqtt.wire.publisher import PendingPublish

K = TypeVar("K")

REJECTED_AFTER: Final = 3  # times that the broker hung up while this message alone was in flight
HANG_UP: Final = "the broker closes the connection each time it receives this message"
STABLE_NS: Final = 60 * NS_PER_S  # a connection of this age ends a series of hang-ups
QUIET_NS: Final = 10 * NS_PER_S  # the search ends after this long without progress
RETRY_NS: Final = 15 * NS_PER_S
RETRY_MAX_NS: Final = 300 * NS_PER_S
_PACKET_LIMIT_MIN_BYTES: Final = 1_000  # the lowest `max_packet`


def hang_up_reason(size_bytes: int) -> str:
    """Return why a message is rejected at which the broker hangs up. Its size may be the cause."""
    if size_bytes < _PACKET_LIMIT_MIN_BYTES:
        return HANG_UP
    return f"{HANG_UP}, which has {size_bytes} bytes: if the broker limits the size, set `max_packet`"


class Hangups:
    """Searches, across connections, for the message that makes the broker disconnect.

    After a hang-up, packets are sent one at a time.
    """

    def __init__(self) -> None:
        self.is_one_at_a_time = False
        self._series = 0  # hang-ups without a stable connection between them
        self._has_found = False  # whether a cause was identified in this series
        self._alone: PendingPublish | None = None  # the only message in flight
        self._suspect: object = None
        self._times = 0
        self._connected_ns = self._progress_ns = 0

    @property
    def is_repeated(self) -> bool:
        """Whether the broker hung up more than once, so that it was probably not just restarted."""
        return self._series > 1

    @property
    def has_identified_cause(self) -> bool:
        """Whether a message was identified as the cause of a hang-up in this series."""
        return self._has_found

    @property
    def is_persistent(self) -> bool:
        """Whether the hang-ups outlast the search of `DocumentMessages`, so that documents must wait too."""
        return self._series >= REJECTED_AFTER

    def on_connected(self, now_ns: int) -> None:
        """Record a new connection."""
        self._connected_ns = self._progress_ns = now_ns
        self._alone = None

    def watch(self, alone: PendingPublish | None, now_ns: int) -> None:
        """Record the only message in flight, while `is_one_at_a_time` is set."""
        if alone is not self._alone:
            self._alone, self._progress_ns = alone, now_ns

    def acknowledged(self, *, has_more: bool) -> None:
        """Record an acknowledged value. `has_more` means that earlier messages still have to be resent."""
        if not (has_more and self.is_repeated):
            self.is_one_at_a_time = False

    def check(self, now_ns: int) -> None:
        """End the search if the connection holds. Call it every second while connected."""
        if now_ns - self._connected_ns >= STABLE_NS:
            self._series, self._has_found = 0, False
        if now_ns - self._progress_ns >= QUIET_NS and (self._alone is None or self._alone[0] is None):
            self.is_one_at_a_time = False

    @property
    def alone(self) -> PendingPublish | None:
        """The only message in flight, if messages are sent one at a time."""
        return self._alone if self.is_one_at_a_time else None

    def hung_up(self, alone: PendingPublish | None, *, is_known: bool) -> bool:
        """Handle a disconnect by the broker, and return whether the message `alone` is certain to be its
        cause.

        `is_known` means that the broker has rejected its topic before.
        """
        self.is_one_at_a_time = True
        self._series += 1
        if alone is None:
            return False
        token, _, topic, _, payload, _ = alone
        # status payloads differ, so compare the topic only
        suspect = topic if token is None else (token, topic, payload)
        self._times = self._times + 1 if suspect == self._suspect else 1
        self._suspect = suspect
        if self._times < REJECTED_AFTER and not (is_known or self._has_found):
            return False
        self._suspect, self._has_found = None, True
        return True


class Denials(Generic[K]):
    """Tracks the filters or internal message topics that the broker rejects, and when to retry them."""

    def __init__(self) -> None:
        self.reasons: Final[dict[K, str]] = {}
        self._due_ns: Final[dict[K, int]] = {}
        self._disruptive: Final[set[K]] = set()
        self._backoff_ns = RETRY_NS  # shared by all keys, because each retry may cause a disconnect
        self._disruptive_due_ns = 0

    def deny(self, key: K, reason: str, now_ns: int, *, is_disruptive: bool) -> bool:
        """Record a rejection, and return whether it is new."""
        is_new = key not in self.reasons
        self.reasons[key], self._due_ns[key] = reason, now_ns + RETRY_NS
        if is_disruptive:
            self._disruptive.add(key)
            self._backoff_ns = RETRY_NS if is_new else min(RETRY_MAX_NS, 2 * self._backoff_ns)
            self._disruptive_due_ns = now_ns + self._backoff_ns
        return is_new

    def allow(self, key: K) -> bool:
        """Remove the rejection of `key`, and return whether there was one."""
        if self.reasons.pop(key, None) is None:
            return False
        del self._due_ns[key]
        self._disruptive.discard(key)
        self._backoff_ns, self._disruptive_due_ns = RETRY_NS, 0
        return True

    def retain(self, keys: Container[K]) -> None:
        """Remove the rejections of all keys that are not in `keys`."""
        for key in [key for key in self.reasons if key not in keys]:
            self.allow(key)

    def is_disruptive(self, key: K) -> bool:
        """Return whether using `key` makes the broker disconnect."""
        return key in self._disruptive

    def next_due(self, now_ns: int) -> K | None:
        """Return the key whose retry is due next, if any is, and postpone its next retry."""
        may_disrupt = now_ns >= self._disruptive_due_ns
        due = [
            key
            for key, due_ns in self._due_ns.items()
            if due_ns <= now_ns and (may_disrupt or key not in self._disruptive)
        ]
        if not due:
            return None
        key = min(due, key=self._due_ns.__getitem__)
        self._due_ns[key] = now_ns + RETRY_NS
        if key in self._disruptive:
            self._disruptive_due_ns = now_ns + self._backoff_ns
        return key

    def describe(self, noun: str, text: Callable[[K], str]) -> str:
        """Return a sentence that names the first rejection, or an empty string."""
        for key, reason in self.reasons.items():
            more = f" and {len(self.reasons) - 1} more" if len(self.reasons) > 1 else ""
            return f"the broker rejects {noun} {text(key)}{more}: {reason}"
        return ""
