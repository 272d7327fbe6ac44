"""Checks now and then that the broker passes on DDATA, which `echo: births` does not cover.

The node subscribes to its own DDATA until one message comes back, so the check costs almost no traffic.

A granted subscription proves nothing: mosquitto grants all of them, and applies its read rules to each
message. But if DDATA is dropped, hosts find a gap in `seq` at each NDATA, and then request a rebirth.
"""

from __future__ import annotations

from typing import Final

from gateway.core.clock import NS_PER_S
from gateway.kit.mqtt.wire.packets import Subscription
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.sparkplug.wire.topics import Address, MessageType
from gateway.uplink.mqtt.subscriptions import Subscriptions
from gateway.uplink.sparkplug.birth_echo import EchoHistory
from gateway.uplink.sparkplug.echo import NO_ECHO

_EVERY_S: Final = 600
_TIMEOUT_S: Final = 60  # long enough for a slow line
_REACTION_NS: Final = 15 * NS_PER_S  # a host may first wait for the missing messages
_GAPS: Final = 2  # in a row, which is no coincidence


class DataProbe:
    """The check of one node. A missing echo is a fault only if there used to be one, or hosts see gaps."""

    def __init__(self, address: Address, history: EchoHistory, session: ClientSession) -> None:
        self.filter: Final = address.topic(MessageType.DDATA, "+")
        self.fault = self.remark = ""
        self._history: Final = history
        self._session: Final = session
        self._broker = ""
        self._pause_s = 0  # until the next subscription; negative while it lasts
        self._sent: int | None = None  # the data messages before the subscription was granted
        self._waited_s = 0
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
        self._broker, self._pause_s = f"{broker} {self.filter}", _TIMEOUT_S

    def each_second(self, subscriptions: Subscriptions, sent: int, now_ns: int) -> None:
        """Subscribe when a check is due, and judge it. `sent` is the number of data messages so far."""
        self._pause_s -= 1
        if self._pause_s == 0:
            self._sent, self._waited_s = None, 0
            subscriptions.add([Subscription(filter=self.filter, qos=0)], now_ns)
        elif self._pause_s < 0 and not subscriptions.is_pending:
            self._sent = sent if self._sent is None else self._sent
            self._waited_s += sent > self._sent
            if self._waited_s < _TIMEOUT_S:
                return
            self.fault = self.remark = ""
            advice = f"let this client write and read {self.filter}"
            if self._broker in self._history:
                self.fault = (
                    f"{self.filter}: values may be lost: the echo used to arrive, but there is {NO_ECHO}"
                )
            elif self._gaps >= _GAPS:
                self.fault = f"values are being lost: no DDATA comes back, and a host reports gaps; {advice}"
            else:
                self.remark = f"no DDATA comes back, so the broker may drop data silently: {advice}"

    def receive(self, topic: str, now_ns: int) -> bool:
        """Handle an incoming message, and return whether it is the node's own DDATA."""
        if not topic.startswith(self.filter[:-1]):
            return False
        if self._pause_s <= 0:
            self._pause_s, self.fault, self.remark = _EVERY_S, "", ""
            self._history.record(self._broker, has_echoed=True)
            self._session.unsubscribe([self.filter], now_ns)
        return True
