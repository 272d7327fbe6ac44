"""Elect the site agent: the member that holds a leased key. Another member takes over when the lease ends."""

from __future__ import annotations

import asyncio
import logging
import secrets
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from typing import Final

from gateway.cluster.origin_markers import marker_operation
from gateway.cluster.remote.lease import Lease
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Compacted, Engine, NoAnswer
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.storage.sites.ports import AGENT
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.clock import NS_PER_MS, Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

LEASE_S: Final = 5.0  # time after which another member takes over from a failed agent
RESIGN_TIMEOUT_S: Final = 1.0
RETRY_DELAY_S: Final = 1.0  # delay before retrying an unresponsive store


def election_operations(member: bytes, origin: str, clock: Clock, *, lease: int = 0) -> tuple[Put, ...]:
    """Return the operations that make a member the agent, and start a new origin for direct writers.

    They belong in one transaction, or a backup could hold a write of the term without its marker.
    """
    return Put(AGENT, member, lease), marker_operation(origin, clock.wall_ns() // NS_PER_MS)


class Agent:
    """This member's candidacy for site agent. Start `run`.

    `run_as_agent` runs while this member is the agent, and is cancelled when it loses that role.
    """

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        *,
        member: str,
        clock: Clock,
        run_as_agent: Callable[[AgentStore], Awaitable[None]],
    ) -> None:
        """Create the candidate. `member` is the name that operators and the other members see."""
        self._engine: Final = engine
        self._copy: Final = copy
        self._member: Final = member.encode()
        self._clock: Final = clock
        self._run_as_agent: Final = run_as_agent
        self.is_active = False

    @property
    def active_member(self) -> str:
        """The name of the member that is the site agent, or an empty string if there is none."""
        item = self._copy.get(AGENT)
        return "" if item is None else item.value.decode(errors="replace")

    async def run(self) -> None:
        """Compete for the agent role and act as the agent when elected, until cancelled."""
        while True:
            try:
                await self._copy.wait_for_revision(0)
                if self._copy.get(AGENT) is None:
                    await self._campaign()
                else:
                    await self._wait_for_end(self._copy.revision)
            except (NoAnswer, Compacted, NotAgentError) as error:
                _log.info("this member is not the site agent", extra={"reason": str(error)})
                await asyncio.sleep(RETRY_DELAY_S)
            except GatewayError as error:
                _log.warning("this member cannot reach other sites", extra={"reason": str(error)})
                await asyncio.sleep(RETRY_DELAY_S)

    async def _campaign(self) -> None:
        """Try to acquire the agent key and, unless another member got it first, act as the agent until the
        term ends.
        """
        async with Lease(LEASE_S, self._engine.change, clock=self._clock) as lease:
            puts = election_operations(self._member, secrets.token_hex(5), self._clock, lease=lease.number)
            acquired = await self._engine.change(Transaction((Check(AGENT, revision=0),), puts))
            if not acquired.is_done:
                await self._copy.catch_up()
                return
            await self._copy.wait_for_revision(acquired.revision)
            store = AgentStore(self._engine, self._copy, term=acquired.revision)
            agent_task = asyncio.ensure_future(self._run_as_agent(store))
            term_ended = asyncio.ensure_future(self._wait_for_end(acquired.revision))
            self.is_active = True
            _log.info("this member is now the site agent", extra={"member": self._member.decode()})
            try:
                await asyncio.wait([agent_task, term_ended], return_when=asyncio.FIRST_COMPLETED)
                if agent_task.done():
                    await agent_task
                raise NotAgentError("the agent's lease has expired")
            finally:
                self.is_active = False
                for task in (agent_task, term_ended):
                    task.cancel()
                await asyncio.gather(agent_task, term_ended, return_exceptions=True)
                await self._resign(acquired.revision)

    async def _resign(self, term: int) -> None:
        """Delete the agent key so that another member takes over at once.

        If that fails, it does when the lease expires.
        """
        with suppress(GatewayError, TimeoutError):
            async with asyncio.timeout(RESIGN_TIMEOUT_S):
                await self._engine.change(Transaction((Check(AGENT, revision=term),), (Delete(AGENT),)))

    async def _wait_for_end(self, since: int) -> None:
        """Wait until the agent key changes after revision `since`."""
        changes = self._copy.subscribe(AGENT, AGENT + b"\x00", from_revision=since + 1)
        async with aclosing(changes) as updates:
            async for update in updates:
                if update.changes:
                    return
