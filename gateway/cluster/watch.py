"""Watches the store from outside: at one member, and where that fails at the next, from the same revision."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.link import Link, NoAnswer
from gateway.cluster.wire.frames import Ask
from gateway.cluster.wire.watch import Compacted, Course, Update
from gateway.core.errors import RemoteProtocolError

SILENCE_S: Final = 5.0  # a member that lives says a word after two
_PAUSE_S: Final = 0.05  # before the next one is asked


class Watch:
    """`hear` again and again, then `close`."""

    def __init__(
        self, course: Course, members: Iterable[NodeId], connect: Callable[[NodeId], Awaitable[Link | str]]
    ) -> None:
        """`connect`: to a member, or why not."""
        self._course: Final = course
        self._order: Final = list(members)  # whom to ask next
        self._connect: Final = connect
        self._link: Link | None = None

    async def hear(self, patience_s: float) -> list[Update]:
        """What is next, from whoever says it first.

        Raises `Compacted` where no member that can be asked has it any more, `NoAnswer` where all of them are
        in trouble for `patience_s`.
        """
        until: float | None = None
        compacted: dict[NodeId, Compacted] = {}
        asked: set[NodeId] = set()
        while True:
            node = self._order[0]
            asked.add(node)
            try:
                found = await self._ask(node)
            except Compacted as error:  # another one may keep more
                compacted[node] = error
                found = str(error)
            if not isinstance(found, str):
                return found
            self.close()
            self._order.append(self._order.pop(0))
            if compacted and len(asked) == len(self._order):
                raise min(compacted.values(), key=lambda error: error.oldest)
            now = asyncio.get_running_loop().time()
            until = now + patience_s if until is None else until
            if now >= until:
                silence = f"no word within {patience_s:g} s after revision {self._course.after}"
                raise NoAnswer(f"{silence}: member {node}: {found}")
            await asyncio.sleep(_PAUSE_S)

    async def _ask(self, node: NodeId) -> list[Update] | str:
        """What a member tells, or why it does not."""
        if self._link is None:
            link = await self._connect(node)
            if isinstance(link, str):
                return link
            self._link = link
        try:
            async with asyncio.timeout(SILENCE_S):
                reply = await self._link.ask(lambda id_: Ask(id_, self._course.question()))
        except TimeoutError:
            return f"not a word for {SILENCE_S:g} s"
        if reply.outcome is None:
            return reply.reason
        try:
            return self._course.take(reply)
        except RemoteProtocolError as error:
            return str(error)

    def close(self) -> None:
        """Leave the member that is asked."""
        if self._link is not None:
            self._link.pump.drop("nobody watches here any more")
            self._link = None
