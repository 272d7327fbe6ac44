"""Topics of an uplink that are for somebody beside the command service."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Sequence
from functools import cache
from typing import Final

import msgspec

from gateway.core.poison import PoisonInput, isolated
from gateway.pipeline.flow.uplink import CommandMessage, UplinkCommands

_log = logging.getLogger("gateway.uplink")


class BesideCommands:
    """The command service of one uplink; messages on some topics go to others."""

    def __init__(
        self,
        commands: UplinkCommands,
        hear: Callable[[CommandMessage], None],
        topics: Collection[str],
        filters: Sequence[tuple[str, int]],
    ) -> None:
        """`topics`: those that `hear` takes. `filters`: what is subscribed to for them, each with its QoS."""
        self._commands: Final = commands
        self._hear: Final = hear
        self._topics: Final = topics
        self._filters: Final = filters
        self._last_poison = ""
        self.offline_reason = commands.offline_reason
        self.command = commands.command
        self.refuse = commands.refuse
        self.flooded = commands.flooded

    def filters(self, uplink: str) -> Sequence[tuple[str, int]]:
        """As `UplinkCommands.filters`."""
        return [*self._commands.filters(uplink), *self._filters]

    def on_message(self, message: CommandMessage) -> None:
        """As `UplinkCommands.on_message`. A message whose processing raises is logged and discarded."""
        if message.topic not in self._topics:
            self._commands.on_message(message)
            return
        acknowledge = cache(message.acknowledge)  # a second acknowledgement would be a protocol error
        try:
            with isolated():
                self._hear(msgspec.structs.replace(message, acknowledge=acknowledge))
        except PoisonInput as error:
            if str(error) != self._last_poison:
                self._last_poison = str(error)
                facts = {"uplink": message.uplink, "topic": message.topic, "reason": str(error)}
                _log.error("a message was refused; repetitions of this reason are not logged", extra=facts)
            acknowledge()  # or the broker would deliver it again after each reconnect
