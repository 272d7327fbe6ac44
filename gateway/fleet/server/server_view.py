"""The status of the fleet server's process. Importing this loads nothing of the server."""

from __future__ import annotations

from typing import Final

import msgspec

ACTION: Final = "server"


class ServerView(msgspec.Struct, frozen=True, kw_only=True):
    """The status of the fleet server's process, available even while it is not serving."""

    address: str = ""  # empty while it is not serving
    stream: str = ""
    stands_by_for: int = 0  # the cluster member whose server is active
    publication: int = 0
    groups: tuple[str, ...] = ()  # the groups that have a plan in the repository
    connections: int = 0
    troubles: tuple[str, ...] = ()


class WaitingGateway(msgspec.Struct, frozen=True, kw_only=True):
    """A gateway that is waiting to be paired.

    This is only a hint for operators: any peer can claim any name.
    """

    gateway: str
    address: str
    code_begins: str
    since_ms: int
