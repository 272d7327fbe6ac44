"""Remembers recent commands, so that none is executed twice."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from typing import Final

from gateway.core.bounded import Bound
from gateway.core.command import Outcome
from gateway.pipeline.commands.audit import Key, KnownCommand
from gateway.pipeline.commands.point_queue import IN_PROGRESS_MAX, WAITING_MAX

ACCEPTED_MAX: Final = 10_000  # ids of accepted commands remembered; beyond this the oldest are evicted
REJECTED_MAX: Final = 1_000  # ids of rejected commands remembered
UNFINISHED_MAX: Final = IN_PROGRESS_MAX * (1 + WAITING_MAX)

ACCEPTED_IDS: Final = Bound(
    noun="command_taken",
    unit="commands",
    what="remembered ids of accepted commands, so that none is executed twice",
    beyond="the oldest is evicted",
    lost="forgotten",
    holds=("memory.Memory._known",),
)
REJECTED_IDS: Final = Bound(
    noun="command_refused",
    unit="commands",
    what="remembered ids of rejected commands",
    beyond="the oldest is evicted",
    lost="forgotten",
)


class Memory:
    """A bounded cache of recent commands by key. Commands in progress are never evicted."""

    __slots__ = ("_known", "evicted", "limit")

    def __init__(self, commands: Iterable[KnownCommand], limit: int) -> None:
        self._known: OrderedDict[Key, KnownCommand] = OrderedDict()
        self.limit = limit
        self.evicted = 0
        for command in commands:
            self.remember(command)

    def __len__(self) -> int:
        return len(self._known)

    def get(self, key: Key) -> KnownCommand | None:
        return self._known.get(key)

    def remember(self, command: KnownCommand) -> None:
        self._known[command.key] = command
        while len(self._known) > self.limit:
            key, oldest = next(iter(self._known.items()))
            if oldest.result.outcome is Outcome.ACCEPTED:
                self._known.move_to_end(key)
                if len(self._known) <= self.limit + UNFINISHED_MAX:
                    break
            else:
                self.evicted += 1
                del self._known[key]
