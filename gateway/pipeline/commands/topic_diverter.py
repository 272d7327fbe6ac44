"""Routes some of an uplink's topics to a handler other than the command service."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Sequence
from functools import cache
from typing import Final

import msgspec

from gateway.core.poison import PoisonInputError, isolated
from gateway.pipeline.flow.uplink import CommandMessage, UplinkCommands

_log = logging.getLogger("gateway.uplink")


class TopicDiverter:
    """Wraps an uplink's command service and diverts messages on certain topics to another handler."""

    def __init__(
        self,
        commands: UplinkCommands,
        handler: Callable[[CommandMessage], None],
        topics: Collection[str],
        filters: Sequence[tuple[str, int]],
        prefixes: tuple[str, ...] = (),
    ) -> None:
        """Messages on `topics`, or on topics that start with one of `prefixes`, go to the callback.

        `filters` are the subscriptions for them, with their QoS.
        """
        self._commands: Final = commands
        self._handler: Final = handler
        self._topics: Final = topics
        self._filters: Final = filters
        self._prefixes: Final = prefixes
        self._last_poison = ""
        self.offline_reason = commands.offline_reason
        self.command = commands.command
        self.execute = commands.execute
        self.refuse = commands.refuse
        self.flooded = commands.flooded

    def filters(self, uplink: str) -> Sequence[tuple[str, int]]:
        """Return the topic filters of the command service and the extra handler, with their QoS."""
        return [*self._commands.filters(uplink), *self._filters]

    def on_message(self, message: CommandMessage) -> None:
        """Dispatch a message by topic. If the extra handler raises, the message is logged and discarded."""
        if message.topic not in self._topics and not message.topic.startswith(self._prefixes):
            self._commands.on_message(message)
            return
        acknowledge = cache(message.acknowledge)  # a second acknowledgement would be a protocol error
        try:
            with isolated():
                self._handler(msgspec.structs.replace(message, acknowledge=acknowledge))
        except PoisonInputError as error:
            if str(error) != self._last_poison:
                self._last_poison = str(error)
                facts = {"uplink": message.uplink, "topic": message.topic, "reason": str(error)}
                _log.error("message rejected (repetitions of this reason are not logged)", extra=facts)
            acknowledge()  # or the broker would deliver it again after each reconnect
