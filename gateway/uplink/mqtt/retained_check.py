"""Finds out after a reconnect whether the broker still has the retained values of messages.

They may be events, so they are not repeated without need. A broker that has retained the offline status of
the previous connection has outlived it. Any other broker may have lost them, or have an older copy.
One that had no status at all, yet returns the new one, has certainly lost them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from gateway.core.clock import NS_PER_S
from gateway.kit.mqtt.wire.events import Message
from gateway.kit.mqtt.wire.packets import Subscription, Will

WAIT_NS: Final = 2 * NS_PER_S  # for the retained status, once the subscriptions have their responses
_ANY_OFFLINE: Final = b'{"state":"offline"'


class RetainedCheck:
    """The check of one uplink. Without a status topic that it may read, the values count as lost."""

    def __init__(self, status_topic: str, now_ns: int, on_emptied: Callable[[], None]) -> None:
        self._topic: Final = status_topic
        self._subscription: Final = Subscription(filter=status_topic, qos=0, no_local=True)
        self._on_emptied: Final = on_emptied
        self.will: Will | None = None  # of the current connection, unless that ends with a status
        self._last_status = _ANY_OFFLINE  # how the previous connection's offline status begins
        self._lost_ns = now_ns  # when the previous connection ended; later values are still to be sent
        self._is_open = False  # the check has no result yet
        self._is_subscribed = self._has_status = False
        self._since_ns = 0

    def link_down(self, now_ns: int) -> None:
        """Note the end of a connection."""
        self._lost_ns = now_ns
        self._last_status = _ANY_OFFLINE if self.will is None else self.will.payload

    def start(self, now_ns: int, *, has_values: bool) -> tuple[Subscription, ...]:
        """Begin the check on a new connection, and return what to subscribe to before the status is sent."""
        # After an interrupted check, the status proves nothing: that connection has replaced it.
        self._is_subscribed = has_values and bool(self._topic) and not self._is_open
        self._is_open, self._since_ns = has_values, now_ns
        self._has_status = False
        return (self._subscription,) if self._is_subscribed else ()

    def handle_message(self, message: Message) -> bool:
        """Return whether a message is the status."""
        if not self._is_subscribed or message.topic != self._topic:
            return False
        if message.retain:
            if not (self._is_open or self._has_status or message.payload.startswith(_ANY_OFFLINE)):
                self._on_emptied()
            self._has_status = True
            self._is_open &= not message.payload.startswith(self._last_status)
        return True

    def check(
        self, now_ns: int, restore: Callable[[int], None], *, is_subscribing: bool
    ) -> tuple[Subscription, ...]:
        """Call `restore(before_ns)` if the status has not arrived in time. Return what to subscribe to."""
        if is_subscribing:
            self._since_ns = now_ns
        elif self._is_open and now_ns >= self._since_ns + WAIT_NS:
            self._is_open = False
            restore(self._lost_ns)
            if self._is_subscribed and not self._has_status:  # access rules may hide it
                return (self._subscription,)
        return ()
