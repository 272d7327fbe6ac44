"""The part of `LinkDriver` that both kinds of link share."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from gateway.core.command import Command, CommandResult, Outcome

_READ_ONLY: Final = "the HTTP driver only reads"


class ReadOnlyDriver:
    """Rejects commands, and keeps the last body of each target for browsing and `gateway explain`."""

    frames: Final = None  # headers and URLs hold secrets

    def __init__(self) -> None:
        self.bodies: Final[dict[str, tuple[bytes, int]]] = {}  # target → the body and its monotonic time

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:  # noqa: ARG002
        """Reject a command. The configuration allows no writable tag."""
        return command.result(Outcome.REJECTED, _READ_ONLY)
