"""The subscriptions of one uplink: requested in batches that the broker accepts, and retried if rejected."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable
from typing import Final

from gateway.kit.mqtt.wire.events import Subscribed
from gateway.kit.mqtt.wire.packets import Subscription
from gateway.kit.mqtt.wire.reasons import FAILURE, describe
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.uplink.mqtt.hangups import HANG_UP, Denials

_log = logging.getLogger("gateway.uplink")

REJECTED_AFTER: Final = 2  # hang-ups on subscribing to a single filter before it counts as rejected


class Subscriptions:
    """Sends one SUBSCRIBE at a time.

    If the broker disconnects on one, later requests have half as many filters.
    """

    def __init__(
        self, uplink: str, session: ClientSession, filters_max: int, *, optional: Collection[str] = ()
    ) -> None:
        """Rejections of `optional` filters are not reported. After a hang-up they are no longer requested."""
        self._optional: Final = optional
        self._omitted: Final[set[str]] = set()
        self.denied: Final = Denials[str]()
        self._uplink: Final = uplink
        self._session: Final = session
        self._filters_max = filters_max
        # the broker disconnected on a SUBSCRIBE, and some filters are still untested
        self.is_searching = False
        self.deferred: Final[list[Subscription]] = []  # each may cause a disconnect; see `resume`
        self._accepted: set[str] = set()
        self._desired: dict[str, Subscription] = {}
        self._queued: list[Subscription] = []
        self._requested: tuple[Subscription, ...] = ()
        self._suspect = ("", 0)  # the suspected filter and its number of hang-ups

    @property
    def is_pending(self) -> bool:
        """Whether a request has no response yet."""
        return bool(self._requested)

    def on_connected(
        self, subscriptions: Iterable[Subscription], now_ns: int, *, defer: bool = False
    ) -> None:
        """Subscribe on a new connection.

        With `defer`, a search requests only the filters that the broker has accepted before. The others wait
        for `resume`, so that the connection can deliver messages first.
        """
        self._queued, self._requested, self._desired = [], (), {}
        self.deferred.clear()
        self._enqueue(subscriptions)
        self._accepted.intersection_update(self._desired)
        if defer and self.is_searching:
            self.deferred.extend(
                subscription for subscription in self._queued if subscription.filter not in self._accepted
            )
            self._queued = [
                subscription for subscription in self._queued if subscription.filter in self._accepted
            ]
        self._request_next(now_ns)
        self.denied.retain(self._desired)

    def resume(self, now_ns: int) -> None:
        """Request the deferred filters."""
        self._queued += self.deferred
        self.deferred.clear()
        self._request_next(now_ns)

    def add(self, subscriptions: Iterable[Subscription], now_ns: int) -> None:
        """Subscribe to more filters, except those known to cause a disconnect."""
        self._enqueue(subscriptions)
        self._request_next(now_ns)

    def _enqueue(self, subscriptions: Iterable[Subscription]) -> None:
        for subscription in subscriptions:
            self._desired[subscription.filter] = subscription
            if not (self.denied.is_disruptive(subscription.filter) or subscription.filter in self._omitted):
                self._queued.append(subscription)

    def on_subscribed(self, event: Subscribed, now_ns: int) -> None:
        """Handle the response, and send the next request."""
        for subscription, result in zip(self._requested, event.results, strict=False):
            if result >= FAILURE:
                self._deny(subscription.filter, describe(result), now_ns, is_disruptive=False)
            elif self.denied.allow(subscription.filter):
                _log.info(
                    "broker now accepts the subscription",
                    extra={"uplink": self._uplink, "filter": subscription.filter},
                )
            if result < FAILURE:
                self._accepted.add(subscription.filter)
            if subscription.filter == self._suspect[0]:
                self._suspect = ("", 0)
        self._requested = ()
        self._request_next(now_ns)

    def retry(self, now_ns: int) -> None:
        """Retry a rejected filter if one is due. Call it every second while connected."""
        if self.denied.reasons and not self._requested and not self.deferred:
            due = self.denied.next_due(now_ns)
            if due is not None:
                self._queued.append(self._desired[due])
                self._request_next(now_ns)

    def hung_up(self, now_ns: int, *, was_alone: bool) -> bool:
        """Handle a disconnect by the broker, and return whether a SUBSCRIBE is assumed to be its cause.

        `was_alone` means that no message was in flight, so that nothing else can be the cause.
        """
        requested, self._requested = self._requested, ()
        if not requested:
            return False
        if optional := {item.filter for item in requested if item.filter in self._optional}:
            self._omitted.update(optional)
            self._accepted.difference_update(optional)
            return True
        first = requested[0].filter
        if len(requested) == 1 and self.denied.is_disruptive(first):
            self._deny(first, HANG_UP, now_ns, is_disruptive=True)
            return True
        self.is_searching = True
        self._accepted.difference_update(subscription.filter for subscription in requested)
        if len(requested) > 1:
            self._filters_max = (len(requested) + 1) // 2
            _log.warning(
                "broker closed the connection on a SUBSCRIBE; retrying with fewer filters in each request",
                extra={"uplink": self._uplink, "filters": len(requested), "next": self._filters_max},
            )
        elif was_alone:
            self._suspect = first, self._suspect[1] + 1 if self._suspect[0] == first else 1
            if self._suspect[1] >= REJECTED_AFTER:
                self._deny(first, HANG_UP, now_ns, is_disruptive=True)
        return was_alone

    def restore_optional(self, filters: Collection[str] | None = None) -> None:
        """Request optional filters again on the next connection: a hang-up can have other causes."""
        self._omitted.difference_update(self._optional if filters is None else filters)

    def is_accepted(self, topic_filter: str) -> bool:
        """Return whether the broker has granted a subscription."""
        return topic_filter in self._accepted

    def describe(self) -> str:
        """Describe the rejected filters for the status, or return an empty string."""
        return self.denied.describe("the subscription to", str)

    def _request_next(self, now_ns: int) -> None:
        if self._queued and not self._requested:
            self._requested = tuple(self._queued[: self._filters_max])
            del self._queued[: self._filters_max]
            self._session.subscribe(self._requested, now_ns)
        elif not self._requested and not self.deferred:
            self.is_searching = False

    def _deny(self, topic_filter: str, reason: str, now_ns: int, *, is_disruptive: bool) -> None:
        if topic_filter in self._optional:
            return
        if self.denied.deny(topic_filter, reason, now_ns, is_disruptive=is_disruptive):
            _log.error(
                "broker rejected the subscription: messages on this topic will not be received",
                extra={"uplink": self._uplink, "filter": topic_filter, "reason": reason},
            )
