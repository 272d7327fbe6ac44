"""How the fleet server's process is. Asking for it imports nothing of the server."""

from __future__ import annotations

from typing import Final

import msgspec

ACTION: Final = "server"


class ServerView(msgspec.Struct, frozen=True, kw_only=True):
    """Answered also by a server that does not serve."""

    address: str = ""  # empty while it does not serve
    stream: str = ""
    stands_by_for: int = 0  # the member of its cluster whose server serves
    publication: int = 0
    groups: tuple[str, ...] = ()  # that have a plan in the repository
    connections: int = 0
    troubles: tuple[str, ...] = ()


class WaitingGateway(msgspec.Struct, frozen=True, kw_only=True):
    """Somebody who asks to be paired. Only a hint for people: anybody can claim any name."""

    gateway: str
    address: str
    code_begins: str
    since_ms: int
