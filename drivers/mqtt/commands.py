"""Publishes commands, and describes how the device's next report verifies them."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Final

from drivers.mqtt.device import Device
from drivers.mqtt.link_plan import Target
from drivers.mqtt.models import MqttLink
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.point import Value
from gateway.kit.mqtt.subscriber import NotPublished, PublishUnconfirmed, Subscriber
from gateway.kit.writes.command_slots import CommandSlots
from gateway.kit.writes.commands import DeviceCommands
from gateway.kit.writes.read_back import ReadBack


class MqttCommands(DeviceCommands[Target, None]):
    """The MQTT steps of a command."""

    def __init__(
        self, link: MqttLink, subscriber: Subscriber, devices: Mapping[str, Device], clock: Clock
    ) -> None:
        self._link: Final = link
        self._subscriber: Final = subscriber
        self._devices: Final = devices
        self._clock: Final = clock
        self._window: Final = CommandSlots("the broker", 1, clock=clock)

    def _is_current(self, target: Target) -> bool:
        device = self._devices.get(target.device)
        return device is not None and any(current is target for current in device.plan.targets.values())

    def check_value(self, target: Target, value: Value) -> str:
        try:
            target.payload(value)
        except ValueError as error:
            return str(error)
        return ""

    async def operate(self, command: Command, target: Target, selection: None) -> CommandResult | None:  # noqa: ARG002
        # A broker accepts only a few unacknowledged messages: 20 for Mosquitto.
        self._window.limit = self._subscriber.session.server.receive_maximum
        if (failure := await self._window.enter(command, waits=True)) is not None:
            return failure
        try:
            return await self._publish(command, target)
        finally:
            self._window.leave()

    async def _publish(self, command: Command, target: Target) -> CommandResult | None:
        if not self._is_current(target):
            reason = "a reload changed or removed the device"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.OFFLINE, is_transient=True)
        # the broker might queue the command, and the device would execute it when it returns
        if reason := self._devices[target.device].offline_reason:
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.OFFLINE, is_transient=True)
        try:
            await self._subscriber.publish(
                target.topic,
                target.payload(command.value),
                qos=self._link.command_qos(target.write, default_s=target.default_expiry_s),
                expiry_s=self._link.message_expiry_s(
                    ttl_s=self._remaining_ttl_s(command), default_s=target.default_expiry_s
                ),
                is_command=True,
            )
        except NotPublished as error:
            return command.result(Outcome.REJECTED, str(error), cause=RejectionCause.DEVICE)
        except PublishUnconfirmed as error:
            return command.result(Outcome.UNKNOWN, str(error))
        return None

    def _remaining_ttl_s(self, command: Command) -> int | None:
        """Return the rest of an explicit `ttl`, rounded up to the whole seconds that MQTT counts."""
        if not command.has_ttl:
            return None
        return max(1, math.ceil((command.deadline_monotonic_ns - self._clock.monotonic_ns()) / NS_PER_S))

    def read_back(self, target: Target, value: Value) -> ReadBack | None:
        if target.write.verify == "none" or not self._is_current(target):
            return None
        return ReadBack(
            watches=self._devices[target.device].watches,
            column=target.column,
            expected=value,
            within_ns=target.write.within_ns,
            ask=lambda: None,  # MQTT has no read request
        )
