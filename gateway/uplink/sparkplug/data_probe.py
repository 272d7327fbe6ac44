"""Checks now and then that the broker passes on each device's DDATA, which `echo: births` does not cover.

Before a device's first DDATA of a round, the node subscribes to its own DDATA until that has come back. So
the check costs little traffic.

A granted subscription proves nothing: mosquitto grants all of them, and applies its read rules to each
message. But if DDATA is dropped, hosts find a gap in `seq` at each NDATA, and then request a rebirth.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from gateway.core.clock import NS_PER_S
from gateway.core.formatting import first_few
from gateway.core.health.accounting import DropReason, RecordCounts
from gateway.kit.mqtt.wire.packets import Subscription
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.sparkplug.wire.topics import Address, MessageType
from gateway.uplink.mqtt.subscriptions import Subscriptions
from gateway.uplink.sparkplug.birth_echo import EchoHistory
from gateway.uplink.sparkplug.echo import NO_ECHO, RECEIVABLE_BYTES

_log = logging.getLogger("gateway.uplink")

_ROUND_S: Final = 600
_TIMEOUT_S: Final = 60  # long enough for a slow line
_REACTION_NS: Final = 15 * NS_PER_S  # a host may first wait for the missing messages
_GAPS: Final = 2  # in a row, which is no coincidence


@dataclass(slots=True)
class _Unechoed:
    """The messages of one device that were sent on this connection since its last echo."""

    last_s: int
    due_s: int | None = None  # from the second on, because a busy broker may drop a single echo
    number: int = 0  # of the record that set `due_s`; its time runs once the broker has read it
    streams: set[str] = field(default_factory=set)


def data_filter(address: Address) -> str:
    """Return the filter for the DDATA of all devices of a node."""
    return address.topic(MessageType.DDATA, "+")


class DataProbe:
    """The check of one node. A missing echo is a loss only if any DDATA ever had one, or hosts see gaps."""

    def __init__(
        self,
        address: Address,
        history: EchoHistory,
        session: ClientSession,
        subscriptions: Subscriptions,
        counts: Callable[[str], RecordCounts],
    ) -> None:
        """`counts(stream)` returns the account in which a loss is listed."""
        self.fault = self.remark = ""
        self._filter: Final = data_filter(address)
        self._prefix: Final = self._filter[:-1].encode()
        self._history: Final = history
        self._session: Final = session
        self._subscriptions: Final = subscriptions
        self._counts: Final = counts
        self._broker = ""
        self._now_s = 0  # counts while the node is online
        self._round_s = 0  # when the next round begins
        self._is_checking = self._is_subscribed = False
        self._echoed: Final[set[bytes]] = set()  # the topics of this round
        self._unechoed: Final[dict[bytes, _Unechoed]] = {}
        self._failed_s: dict[bytes, int] = {}  # when the echo of a topic last timed out
        self._unlisted: Final[set[str]] = set()  # the streams of those topics
        self._node_data_ns = -_REACTION_NS
        self._gaps = 0  # the NDATA in a row that led to a rebirth request, with none at another time
        self._has_gap = False  # whether the latest NDATA is among them

    def on_node_data(self, now_ns: int) -> None:
        """Note that an NDATA is sent."""
        self._gaps = self._gaps if self._has_gap else 0
        self._node_data_ns, self._has_gap = now_ns, False

    def on_rebirth_request(self, now_ns: int) -> None:
        """Note that a host has requested a rebirth."""
        if now_ns - self._node_data_ns >= _REACTION_NS:
            self._gaps = 0
        elif not self._has_gap:
            self._gaps, self._has_gap = self._gaps + 1, True

    def on_connected(self, broker: str) -> None:
        """Start a connection."""
        self._broker, self._round_s = f"{broker} {self._filter}", self._now_s + _TIMEOUT_S
        self._is_checking = self._is_subscribed = False
        self._unechoed.clear()

    def may_send(self, topic: bytes, now_ns: int) -> bool:
        """Subscribe if a message is to be checked. It must then wait until the broker has responded."""
        if not self._is_due(topic):
            return True
        if not self._is_subscribed:
            self._is_subscribed = True
            self._subscriptions.add([Subscription(filter=self._filter, qos=0)], now_ns)
        return not self._subscriptions.is_pending

    def sent(self, topic: bytes, payload: bytes, stream: str, number: int) -> None:
        """Expect the echo of a message that is to be checked. `number` counts the uplink's records."""
        if not self._is_due(topic) or len(topic) + len(payload) > RECEIVABLE_BYTES:
            return
        if (unechoed := self._unechoed.get(topic)) is None:
            unechoed = self._unechoed[topic] = _Unechoed(self._now_s)
        elif unechoed.due_s is None:
            unechoed.due_s, unechoed.number = self._now_s + _TIMEOUT_S, number
        unechoed.last_s = self._now_s
        unechoed.streams.add(stream)

    def _is_due(self, topic: bytes) -> bool:
        return self._is_checking and topic not in self._echoed and topic.startswith(self._prefix)

    def receive(self, topic: str, now_ns: int) -> bool:
        """Handle an incoming message, and return whether it is the node's own DDATA."""
        if not (name := topic.encode()).startswith(self._prefix):
            return False
        self._history.record(self._broker, has_echoed=True)
        self._echoed.add(name)
        self._unechoed.pop(name, None)
        self._failed_s.pop(name, None)
        awaits_more = any(item.last_s + _TIMEOUT_S >= self._now_s for item in self._unechoed.values())
        if self._is_subscribed and not awaits_more:
            self._is_subscribed = False
            self._session.unsubscribe([self._filter], now_ns)
        return True

    def each_second(self, confirmed: int) -> None:
        """Begin a round when it is due, and judge the echoes. The broker has read `confirmed` records."""
        self._now_s += 1
        if self._now_s >= self._round_s:
            self._is_checking, self._round_s = True, self._now_s + _ROUND_S
            self._echoed.clear()
        for topic, unechoed in self._unechoed.items():
            if unechoed.number > confirmed:
                unechoed.due_s = self._now_s + _TIMEOUT_S
            elif unechoed.due_s is not None and unechoed.due_s <= self._now_s:
                self._failed_s[topic], unechoed.due_s = self._now_s, None
                self._unlisted.update(unechoed.streams)
        self._failed_s = {topic: at for topic, at in self._failed_s.items() if at + _ROUND_S > self._now_s}
        self._judge()

    def _judge(self) -> None:
        """Describe the topics without an echo, and list a loss of unknown size if they are not delivered."""
        self.fault = self.remark = ""
        advice = f"let this client write and read {self._filter}"
        if not self._failed_s:
            self._unlisted.clear()
            return
        topics = first_few([topic.decode() for topic in sorted(self._failed_s)], 3)
        if self._broker in self._history and self._subscriptions.is_accepted(self._filter):
            self.fault = f"{topics}: values may be lost: DDATA has come back before, but there is {NO_ECHO}"
        elif self._gaps >= _GAPS:
            self.fault = f"values are being lost: no DDATA comes back, and a host reports gaps; {advice}"
        else:
            self.remark = f"no DDATA comes back, so the broker may drop data silently: {advice}"
            return
        if self._unlisted:
            _log.error("the broker drops Sparkplug data", extra={"topics": topics})
        for stream in sorted(self._unlisted):
            self._counts(stream).drop(DropReason.REJECTED, 0)
        self._unlisted.clear()
