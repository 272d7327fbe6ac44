"""The site's store as the agent sees it. Writes are fenced, so they fail once another member is the agent."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from gateway.cluster.keyvalue.guards import guard_of_prefix
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.sites.ports import AGENT
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Outcome, Put, Transaction, operation_error
from gateway.cluster.write_rules import Changes
from gateway.core.errors import GatewayError

_PREFIXES: Final = guard_of_prefix(b"")
_PREFIXES_END: Final = end_of(_PREFIXES)


class NotAgentError(GatewayError):
    """This member is no longer the site agent. Nothing was changed."""


class AgentStore:
    """The agent's access to the store.

    Reads use the local copy; each write checks that this is still the agent.

    The agent bypasses prefix guards, which exist to route other writers through it. Guards of single keys
    still apply.
    """

    def __init__(self, engine: Engine, copy: StoreCopy, *, term: int) -> None:
        """Create the store. `term` is the revision at which this member became the agent."""
        self._engine: Final = engine
        self.copy: Final = copy
        self._agent: Final = Check(AGENT, revision=term)
        self.with_locks: Callable[[Changes], Changes] | None = None  # adds the locks that `keep` needs

    async def change(
        self, operations: Sequence[Put | Delete], *, checks: Sequence[Check] = ()
    ) -> Outcome | None:
        """Apply the operations atomically and wait until the local copy has them.

        Return None if a check failed.

        Raises `NotAgentError` and the exceptions of `Engine.change`. After `NoAnswer`, the change may have
        been
        applied.
        """
        all_checks = self._agent, *checks, *self._prefix_guard_checks(operations)
        transaction = Transaction(all_checks, tuple(operations))
        if self.with_locks is not None:
            locked = Transaction(all_checks, self.with_locks(transaction.then))
            if not operation_error(locked):  # otherwise `Retention` adds the locks in the next transaction
                transaction = locked
        outcome = await self._engine.change(transaction)
        if outcome.is_done:
            if outcome.count:
                await self.copy.wait_for_revision(outcome.revision)
            return outcome
        await self.copy.catch_up()  # so that a retry sees the change that failed the check
        agent = self.copy.get(AGENT)
        if agent is None or agent.changed != self._agent.revision:
            raise NotAgentError("another member is now the site agent")
        return None

    def _prefix_guard_checks(self, operations: Sequence[Put | Delete]) -> Iterator[Check]:
        for guard, item in self.copy.range(_PREFIXES, _PREFIXES_END):
            prefix = guard[len(_PREFIXES) :]
            if any(change.key.startswith(prefix) for change in operations):
                yield Check(guard, revision=item.changed)
