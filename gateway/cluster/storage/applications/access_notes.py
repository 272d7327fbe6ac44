"""Audit records of admitted and rejected applications, limited to one a minute of each kind."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final
from urllib.parse import unquote

from gateway.api.management.wire import AccessEvent
from gateway.cluster.storage.applications.rate_limited_log import OnceAMinute
from gateway.core.clock import Clock

KINDS_MAX: Final = 10_000  # number of kinds whose last record time is kept


class AccessNotes:
    """Rate-limits audit records and passes them to the gateway through `send`.

    Each record includes the number of records of its kind that were skipped before it.
    """

    def __init__(self, clock: Clock) -> None:
        self.send: Callable[[AccessEvent], None] = lambda _: None
        self._rate_limit: Final = OnceAMinute(clock, kinds_max=KINDS_MAX)

    def add(
        self, action: str, application: str, peer: str, *, name: str = "", whom: str = "", why_not: str = ""
    ) -> None:
        """Record an access.

        For an unknown application, `application` is empty and `name` is the name it claimed.
        """
        skipped = self._rate_limit.admit((action, bool(why_not), application))
        if skipped is not None:
            self.send(AccessEvent(application or name, address_of(peer), action, whom, why_not, skipped))


def address_of(peer: str) -> str:
    """Return a client's address without the port, from a gRPC peer such as `ipv4:10.0.0.5:40312` or
    `ipv6:%5Bfd00::5%5D:40312`.
    """
    kind, _, address = unquote(peer).partition(":")
    return address.rpartition(":")[0].strip("[]") if kind in {"ipv4", "ipv6"} else peer
