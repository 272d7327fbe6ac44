"""Which applications come in, and which are refused: for the audit, a line a minute of each kind at most."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final
from urllib.parse import unquote

from gateway.api.management.wire import AccessNote
from gateway.cluster.storage.applications.rare_log import OnceAMinute
from gateway.core.clock import Clock

KINDS_MAX: Final = 10_000  # of which it is remembered when they had a line


class AccessNotes:
    """`send` is for the gateway. The next line of a kind says how many had none since."""

    def __init__(self, clock: Clock) -> None:
        self.send: Callable[[AccessNote], None] = lambda _: None
        self._lately: Final = OnceAMinute(clock, kinds_max=KINDS_MAX)

    def add(
        self, did: str, application: str, peer: str, *, name: str = "", whom: str = "", why_not: str = ""
    ) -> None:
        """`application`: empty where there is none; then `name` is what it calls itself."""
        skipped = self._lately.admit((did, bool(why_not), application))
        if skipped is not None:
            self.send(AccessNote(application or name, address_of(peer), did, whom, why_not, skipped))


def address_of(peer: str) -> str:
    """Of a client, without its port. gRPC says `ipv4:10.0.0.5:40312` or `ipv6:%5Bfd00::5%5D:40312`."""
    kind, _, address = unquote(peer).partition(":")
    return address.rpartition(":")[0].strip("[]") if kind in {"ipv4", "ipv6"} else peer
