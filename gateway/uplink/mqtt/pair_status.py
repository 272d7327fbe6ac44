"""The status topic of a redundant pair.

A will cannot be changed on an open connection, and reconnecting at a switch would lose commands. The gateway
that publishes therefore has a second connection, which carries only the status and the will.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

import msgspec

from gateway.aio.duty_changes import running, until
from gateway.aio.tasks.waiting import wait_at_most
from gateway.aio.transport.device_socket import Attempt
from gateway.core.clock import NS_PER_S
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.pair.duty import Duty, Output, OutputGate
from gateway.kit.mqtt.wire.events import Message
from gateway.kit.mqtt.wire.packets import RetainHandling, Subscription
from gateway.kit.mqtt.wire.session import State
from gateway.pipeline.flow.uplink import Uplink, UplinkPorts, UplinkReport
from gateway.uplink.mqtt.broker import BrokerConnection
from gateway.uplink.mqtt.message_sender import NO_STATUS, StatusSettings
from gateway.uplink.mqtt.uplink import MqttSettings, MqttUplink, status_only

HANDOVER_S: Final = 3.0  # the time for the partner's status to appear, before the pair is reported offline
_UNACKNOWLEDGED_S: Final = 600.0  # as for any uplink: the keep-alive detects a dead broker


class _Status(msgspec.Struct, frozen=True):
    state: str = ""
    epoch: int = 0


class StatusConnection(MqttUplink):
    """Publishes the status, and repeats it after the partner's will, which may come long after a failover."""

    def __init__(
        self, connection: BrokerConnection, status: StatusSettings, gate: OutputGate, epoch: int
    ) -> None:
        own_topic = Subscription(filter=status.topic.decode(), retain_handling=RetainHandling.DO_NOT_SEND)
        super().__init__(connection, status, status_only((own_topic,), self._on_status), ports=None)
        self.is_replaced: Final = asyncio.Event()  # the last status says that the partner is online
        self._gate: Final = gate
        self._epoch: Final = epoch

    def _on_status(self, _uplink: MqttUplink, message: Message) -> None:
        self.session.acknowledge(message)
        if message.retain:
            return
        try:
            status = msgspec.json.decode(message.payload, type=_Status)
        except DECODE_ERRORS:
            status = _Status()
        self.is_replaced.clear()
        if status.epoch == self._epoch:
            return
        if status.state == "online":
            self.is_replaced.set()
        if self._gate.duty is Duty.ACTIVE or (status.state != "online" and self._gate.allows(Output.PUBLISH)):
            self._messages.repeat_status(self._clock.monotonic_ns() + NS_PER_S // 2)

    def link_closing(self) -> None:
        """Disconnect, and report the pair as offline unless the partner has taken over."""
        if not self.is_replaced.is_set():
            super().link_closing()
        elif self.session.state is State.CONNECTED:
            self.session.disconnect()


class PairedMqttUplink(MqttUplink):
    """An uplink without a will, which has a `StatusConnection` while its gateway publishes."""

    def __init__(
        self,
        connection: BrokerConnection,
        settings: MqttSettings,
        ports: UplinkPorts,
        gate: OutputGate,
        create_status: Callable[[], StatusConnection] | None,
    ) -> None:
        """`create_status` is None if there is no status topic."""
        super().__init__(connection, NO_STATUS, settings, ports)
        self._gate: Final = gate
        self._create_status: Final = create_status
        self._status: StatusConnection | None = None
        self._successor: MqttUplink | None = None

    def link_up(self) -> None:
        """Send CONNECT, on a connection whose unacknowledged data ends with it or with the process.

        The kernel would deliver that data later, when it replaces the partner's newer retained values.
        """
        self.endpoint.start_attempt(Attempt(_UNACKNOWLEDGED_S), is_one_piece=False)
        super().link_up()

    def pass_replies_to(self, successor: Uplink) -> None:
        """As `PassesReplies.pass_replies_to`."""
        assert isinstance(successor, MqttUplink)
        self._successor = successor
        for topic, payload, qos in self._unconfirmed_replies():
            successor.reply(topic, payload, qos=qos)

    def reply(self, topic: bytes, payload: bytes, *, qos: int, connection: int = 0) -> None:
        """As `MqttUplink.reply`. A command may end after this uplink has been replaced."""
        if self._successor is None:
            super().reply(topic, payload, qos=qos, connection=connection)
        else:
            self._successor.reply(topic, payload, qos=qos)

    async def run(self) -> None:
        """Maintain both connections until cancelled."""
        if self._create_status is None:
            await super().run()
            return
        gate = self._gate
        async with running(super().run()):
            while True:
                await until(gate, lambda: gate.allows(Output.PUBLISH))
                status = self._status = self._create_status()
                status._messages.rule_counts = self.rule_counts  # noqa: SLF001 - of the same base class
                async with running(status.run()):
                    while gate.allows(Output.PUBLISH):
                        await until(gate, lambda: not gate.allows(Output.PUBLISH))
                        if status.is_connected:
                            await wait_at_most(HANDOVER_S, status.is_replaced)
                self._status = None

    def report(self) -> UplinkReport:
        """Return the uplink's state, including what the broker forbids the status connection."""
        report = super().report()
        status = None if self._status is None or not report.is_up else self._status.report()
        if status is None or not (problem := status.refusal or status.restrictions):
            return report
        restrictions = "; ".join(filter(None, (report.restrictions, f"status connection: {problem}")))
        return msgspec.structs.replace(report, restrictions=restrictions)
