"""End leases that hold keys which only the agent may write.

The store rejects the revocation of such a lease, so the caller stores `ENDING` and retries. The agent
detaches the guarded keys, and deletes them once `ENDING` has been deleted with the lease. Only the store
decides that a lease has ended, so a last-moment renewal keeps all its keys.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Container, Iterator, Sequence
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.keyvalue.evicted_copies import PREFIXES, PREFIXES_END
from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.keyvalue.leases import ENDING, ending_key, request_detach
from gateway.cluster.keyvalue.rejections import KEPT
from gateway.cluster.keyvalue.write_requests import is_for_agent
from gateway.cluster.rule_guards import LEADS
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine, NoAnswer
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.storage.sites.agreement.leads import Leads
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.changes.transactions import BYTES_AT_ONCE, transaction_bytes
from gateway.cluster.storage.sites.store_steps import unchanged_condition
from gateway.cluster.wire.changes import Item, end_of
from gateway.cluster.wire.commands import Check, Delete, Outcome, Put, Revoke
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

# followed by a key; holds its lease ID, written at the key's revision
DETACHED: Final = b"\x00sites/detached/"
KEYS_AT_ONCE: Final = 40  # with three operations each, every version of the store accepts them
SCAN_STEP: Final = 1000  # keys to scan before yielding to other tasks
RETRY_S: Final = 0.1

Step: TypeAlias = tuple[list[Check], list[Put | Delete]]


class EndedLeases:
    """The agent's side of ending a lease: detaches and deletes its guarded keys. Start it with `run`."""

    def __init__(
        self,
        store: AgentStore,
        rules: AgreementRules,
        leads: Leads,
        stream: ChangeStream,
    ) -> None:
        self._store: Final = store
        self._rules: Final = rules
        self._leads: Final = leads
        self._stream: Final = stream

    async def run(self) -> None:
        """Run until cancelled. Raises `NotAgentError`."""
        copy = self._store.copy
        while True:
            seen = copy.revision
            for work in (self._delete, self._detach):
                try:
                    await work()
                except NotAgentError:
                    raise
                except GatewayError as error:
                    _log.info(
                        "cannot delete the keys of an ended lease, will retry", extra={"reason": str(error)}
                    )
            # An empty update arrives every two seconds, which retries whatever is left.
            await copy.wait_for_update(ENDING, end_of(ENDING), from_revision=seen + 1)

    async def _detach(self) -> None:
        copy = self._store.copy
        requests = {item.lease: item for _, item in copy.range(ENDING, end_of(ENDING)) if item.value}
        if not requests:
            return
        leased = await self._guarded_keys(requests)
        # records must include the lease, so that a deletion counts as an expiry
        await self._stream.catch_up()
        locked = {item.lease for key, item in leased.items() if copy.get(guard_key(key)) is not None}
        await self._apply(
            [self._detach_step(key, item) for key, item in leased.items() if item.lease not in locked]
        )
        # a caller that is still rejected submits a new request
        for lease in sorted(requests.keys() - locked):
            key = ending_key(lease)
            await self._store.change(
                [Put(key, b"", lease)], checks=[Check(key, revision=requests[lease].changed)]
            )

    async def _guarded_keys(self, leases: Container[int]) -> dict[bytes, Item]:
        items, leased = self._store.copy.snapshot(), {}
        for guard, _ in items.range(PREFIXES, PREFIXES_END):
            prefix = guard[len(PREFIXES) :]
            for count, (key, item) in enumerate(items.range(prefix or b"\x01", end_of(prefix)), 1):
                if item.lease in leases:
                    leased[key] = item
                if count % SCAN_STEP == 0:
                    await asyncio.sleep(0)
        return leased

    def _detach_step(self, key: bytes, item: Item) -> Step:
        operations: list[Put | Delete] = [Put(key, item.value), Put(DETACHED + key, b"%d" % item.lease)]
        details = self._store.copy.get(DETAILS + key)
        if details is not None and details.changed == item.changed:
            operations.append(Put(DETAILS + key, details.value))
        return [Check(key, revision=item.changed)], operations

    async def _delete(self) -> None:
        copy = self._store.copy
        ended = [
            (name[len(DETACHED) :], mark)
            for name, mark in copy.range(DETACHED, end_of(DETACHED))
            if copy.get(ending_key(int(mark.value))) is None
        ]
        # decide just before each write, because the leader may change
        for at in range(0, len(ended), KEYS_AT_ONCE):
            steps = [self._delete_step(key, mark) for key, mark in ended[at : at + KEYS_AT_ONCE]]
            await self._apply([step for step in steps if step is not None])

    def _delete_step(self, key: bytes, mark: Item) -> Step | None:
        """Return the step that deletes a detached key or keeps it permanently, or None if that cannot be
        decided yet.
        """
        copy, own_site, rule = self._store.copy, self._rules.own, self._rules.for_key(key)
        item, guard = copy.get(key), copy.get(guard_key(key))
        keep_step: Step = [Check(DETACHED + key, revision=mark.changed)], [Delete(DETACHED + key)]
        if item is None or item.changed != mark.changed:
            return keep_step
        if guard is not None:
            return keep_step if guard.value.startswith(KEPT) else None
        checks = [Check(key, revision=item.changed)]
        if rule is not None and rule.lead and own_site in rule.at:
            if self._leads.for_rule(rule).site != own_site:
                return keep_step
            if self._leads.hand_over_rejection_reason(rule):
                return None
            checks.append(unchanged_condition(copy, LEADS + rule.match.encode()))
        return checks, [Delete(key), Delete(DETAILS + key), Delete(DETACHED + key)]

    async def _apply(self, steps: Sequence[Step]) -> None:
        for batch in _batches(steps):
            await self._store.change(
                [change for _, operations in batch for change in operations],
                checks=[check for checks, _ in batch for check in checks],
            )


def _batches(steps: Sequence[Step]) -> Iterator[list[Step]]:
    batch, size = list[Step](), 0
    for step in steps:
        added = transaction_bytes(step[1])
        if batch and (len(batch) == KEYS_AT_ONCE or size + added > BYTES_AT_ONCE):
            yield batch
            batch, size = [], 0
        batch.append(step)
        size += added
    if batch:
        yield batch


async def revoke(engine: Engine, copy: StoreCopy, operation: Revoke, *, timeout_s: float) -> Outcome:
    """Revoke a lease, and wait until the agent has deleted its guarded keys. Raises like `Engine.change`."""
    outcome, number = await _try_revoke(engine, operation), b"%d" % operation.lease
    if outcome is not None and copy.get(ending_key(operation.lease)) is None and not _is_marked(copy, number):
        return outcome
    try:
        async with asyncio.timeout(timeout_s):
            while outcome is None:
                request = copy.get(ending_key(operation.lease))
                if request is None or not request.value:
                    await copy.wait_for_revision(
                        (await engine.change(request_detach(operation.lease))).revision
                    )
                await asyncio.sleep(RETRY_S)
                outcome = await _try_revoke(engine, operation)
            await copy.catch_up()
            while _is_marked(copy, number):  # noqa: ASYNC110 - usually one round
                await asyncio.sleep(RETRY_S)
    except TimeoutError:
        text = "timed out waiting for the site agent to delete the keys of the lease"
        raise NoAnswer(text, may_have_happened=True) from None
    return msgspec.structs.replace(outcome, revision=max(outcome.revision, copy.revision))


def _is_marked(copy: StoreCopy, lease: bytes) -> bool:
    return any(mark.value == lease for _, mark in copy.range(DETACHED, end_of(DETACHED)))


async def _try_revoke(engine: Engine, operation: Revoke) -> Outcome | None:
    """Try to revoke a lease. Return None if it holds a key that only the agent may write."""
    try:
        return await engine.change(operation)
    except GatewayError as error:
        if is_for_agent(str(error)):
            return None
        raise
