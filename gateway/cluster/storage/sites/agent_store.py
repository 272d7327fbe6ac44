"""The store of a site, as its agent changes it: not any more once another member is the agent."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from gateway.cluster.guards import guard_of_prefix
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.sites.ports import AGENT
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Outcome, Put, Transaction, problem_of
from gateway.cluster.write_rules import Changes
from gateway.core.errors import GatewayError

_PREFIXES: Final = guard_of_prefix(b"")
_PREFIXES_END: Final = end_of(_PREFIXES)


class NotAgent(GatewayError):
    """Another member speaks for this site: nothing was changed."""


class AgentStore:
    """Reads come from the copy; changes go to the store, which judges whether this still is the agent.

    Guards of prefixes do not stop it: they are there so that others ask the agent. Those of single keys do.
    """

    def __init__(self, engine: Engine, copy: StoreCopy, *, term: int) -> None:
        """`term`: the revision at which this member became the agent."""
        self._engine: Final = engine
        self.copy: Final = copy
        self._agent: Final = Check(AGENT, revision=term)
        self.with_locks: Callable[[Changes], Changes] | None = None  # adds the locks that `keep` needs

    async def change(self, then: Sequence[Put | Delete], *, checks: Sequence[Check] = ()) -> Outcome | None:
        """All of it at one revision, which the copy has once this returns. None where a check did not hold.

        Raises `NotAgent`, and as `Engine.change`: after `NoAnswer` it may have happened.
        """
        held = self._agent, *checks, *self._passing(then)
        transaction = Transaction(held, tuple(then))
        if self.with_locks is not None:
            locked = Transaction(held, self.with_locks(transaction.then))
            if not problem_of(locked):  # otherwise `Retention` adds the locks in the next transaction
                transaction = locked
        outcome = await self._engine.change(transaction)
        if outcome.is_done:
            if outcome.count:
                await self.copy.reach(outcome.revision)
            return outcome
        await self.copy.catch_up()  # so that the next try sees what this one did not
        agent = self.copy.get(AGENT)
        if agent is None or agent.changed != self._agent.revision:
            raise NotAgent("another member speaks for this site now")
        return None

    def _passing(self, then: Sequence[Put | Delete]) -> Iterator[Check]:
        for guard, item in self.copy.range(_PREFIXES, _PREFIXES_END):
            prefix = guard[len(_PREFIXES) :]
            if any(change.key.startswith(prefix) for change in then):
                yield Check(guard, revision=item.changed)
