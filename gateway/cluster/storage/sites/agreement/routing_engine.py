"""The engine through which programs write at a multi-site cluster.

Writes that need the agent are routed to it.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from gateway.aio.clock import SystemClock
from gateway.cluster.keyvalue.rejections import RejectionKind, WriteDeniedError, build_error, classify_error
from gateway.cluster.keyvalue.write_requests import (
    RESPONSE_TIMEOUT_S,
    WRITE_REQUESTS,
    WRITE_RESPONSES,
    cancel_transaction,
    decode_response,
    decode_write,
    is_for_agent,
    resume_transaction,
    submit_transaction,
)
from gateway.cluster.rule_guards import ReadKey, RuleGuards
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.dropped_copies import DroppedCopies
from gateway.cluster.storage.engine import (
    Engine,
    NoAnswer,
    ReconnectingEngine,
    WriteIdentity,
)
from gateway.cluster.storage.new_rules import wait_for_guards
from gateway.cluster.storage.sites.agreement.ended_leases import revoke
from gateway.cluster.storage.sites.agreement.records import Changes, changed_keys, operation_keys
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.agreement.write_requests import wait_for_response
from gateway.cluster.storage.sites.ports import AGENT
from gateway.cluster.wire.commands import Check, Delete, Operation, Outcome, Put, Revoke, Transaction
from gateway.core.clock import Clock
from gateway.core.contracts.abilities import implements
from gateway.core.errors import GatewayError


def _random_name() -> str:
    return secrets.token_hex(8)


class AgentRoutingEngine:
    """An `Engine` that wraps the site's engine and submits a write to the agent if only the agent may make
    it.
    """

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        *,
        waits: Callable[[Changes, ReadKey], bool] = lambda _changes, _read: False,
        copies: DroppedCopies | None = None,
        guards: RuleGuards | None = None,
        clock: Clock | None = None,
        timeout_s: float = RESPONSE_TIMEOUT_S,
        new_name: Callable[[], str] = _random_name,
    ) -> None:
        """Create the engine.

        `waits` returns whether some of the changes must be confirmed by another site. `new_name` returns a
        unique request name on each call.
        """
        self._waits: Final = waits
        self._copies: Final = copies
        self._guards: Final = guards
        self._writes: Final = guards.writes if guards is not None and guards.writes else None
        self._clock: Final = clock or SystemClock()
        self._engine: Final = engine
        self._copy: Final = copy
        self._timeout_s: Final = timeout_s
        self._new_name: Final = new_name
        self._loads = copy.loads
        self._reconnecting: Final = engine if implements(engine, ReconnectingEngine) else None
        self.look: Final = engine.look
        self.confirm: Final = engine.confirm
        self.probe: Final = engine.probe
        self.watch: Final = engine.watch

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        """Execute a write operation.

        Like `Engine.change`, but also raises `WriteDeniedError` and `InvalidWriteError`.
        """
        if isinstance(operation, Put | Delete | Transaction):
            return await self._write(operation, identity)
        if isinstance(operation, Revoke) and identity is None:  # a session would cache the rejection
            return await revoke(self._engine, self._copy, operation, timeout_s=self._timeout_s)
        return await self._engine.change(operation, identity)

    async def _write(self, operation: Put | Delete | Transaction, identity: WriteIdentity | None) -> Outcome:
        name = b"" if identity is None else b"%d/%d" % (identity.session, identity.serial)
        if name and self._was_submitted(name):
            return await self._submit_to_agent(name, operation, is_repeated=True)
        await self._check_for_restore()
        admitted = None
        if self._writes is not None:
            admitted = self._writes.admit(operation, self._clock.wall_ns() // 1_000_000)
        changes = _changes_of(operation)
        if self._copies is not None:
            if self._copies.paused.rules().sites:  # its outcome must not depend on an outdated value
                deleted = changed_keys(tuple([change for change in changes if isinstance(change, Delete)]))
                checks = operation.checks if isinstance(operation, Transaction) else ()
                checked = changed_keys(tuple([Delete(check.key) for check in checks]))
                await self._copies.paused.fetch_current({*deleted, *checked}, required=deleted)
            await self._copies.ensure_keys(operation_keys(operation))
        if self._guards is not None:
            await wait_for_guards(self._guards, self._copy, changes)
        if not (isinstance(operation, Transaction) and self._waits(changes, self._copy.get)):
            await self._store_origin(operation)
            try:
                outcome = await self._engine.change(admitted.operation if admitted else operation, identity)
            except GatewayError as error:
                if classify_error(error) is RejectionKind.DENIED:
                    raise WriteDeniedError(str(error)) from None
                if not is_for_agent(str(error)):
                    raise
            else:
                if outcome.is_done or not name or not await self._is_retry(name):
                    return admitted.outcome(outcome) if admitted else outcome
        return await self._submit_to_agent(
            name or self._new_name().encode(), operation, is_repeated=bool(name)
        )

    async def _check_for_restore(self) -> None:
        """After an outage, raise `NoAnswer` if the store went back in time and the copy does not know yet."""
        is_reconnecting = self._reconnecting is not None and self._reconnecting.is_reconnecting()
        if self._writes is None or not (is_reconnecting or self._copy.error or self._copy.is_stale):
            return
        known = self._copy.revision
        if (await self._engine.look(AGENT)).revision < known:
            text = "the store was restored and its keys have not been reloaded yet"
            raise NoAnswer(text, may_have_happened=False)
        await self._copy.catch_up()

    async def _store_origin(self, operation: Put | Delete | Transaction) -> None:
        """Store the origin of a write ahead of its value. Raises like `Engine.change`."""
        if self._writes is None:
            return
        if self._loads != self._copy.loads:
            self._loads = self._copy.loads
            self._writes.renew_origin()
        copy, now_ms = self._copy, self._clock.wall_ns() // 1_000_000
        try:
            if not (puts := self._writes.origin_operations(operation, copy.get, copy.range, now_ms)):
                return
            for put in puts:
                await self._engine.change(put)
            await copy.catch_up()
            for put in self._writes.origin_operations(operation, copy.get, copy.range, now_ms):
                if put not in puts:
                    await self._engine.change(put)
        except GatewayError as error:
            is_deletion = all(isinstance(change, Delete) for change in _changes_of(operation))
            if isinstance(error, NoAnswer) or not is_deletion:  # a full store must accept deletions
                raise

    def _was_submitted(self, name: bytes) -> bool:
        return (
            self._copy.get(WRITE_RESPONSES + name) is not None
            or self._copy.get(WRITE_REQUESTS + name) is not None
        )

    async def _is_retry(self, name: bytes) -> bool:
        """Return whether the agent has made this write, whose own effect may fail its conditions."""
        await self._copy.catch_up()
        return self._was_submitted(name)

    async def _submit_to_agent(
        self, name: bytes, operation: Put | Delete | Transaction, *, is_repeated: bool
    ) -> Outcome:
        """Submit a write to the agent and wait for its outcome.

        `is_repeated` means that the client may retry under the same name.
        """
        submitted = await self._engine.change(submit_transaction(name, operation))
        key = WRITE_RESPONSES + name
        try:
            async with asyncio.timeout(self._timeout_s):
                await self._copy.wait_for_revision(submitted.revision)
                if not submitted.is_done:
                    await self._resume(name, operation)
                response, revision = await wait_for_response(self._copy, name, operation, self._engine.change)
        except TimeoutError:
            await self._withdraw(name)
            raise AssertionError from None
        if not is_repeated or (response.error and response.is_sure):  # a rejected write may be retried
            with suppress(GatewayError):  # otherwise the agent deletes it later
                await self._engine.change(Transaction((Check(key, revision=revision),), (Delete(key),)))
        if response.error:
            if not response.is_sure:
                raise NoAnswer(response.error, may_have_happened=True)
            raise build_error(response.error, response.refusal)
        return Outcome(response.revision or revision, is_done=response.is_done, count=response.count)

    async def _resume(self, name: bytes, operation: Put | Delete | Transaction) -> None:
        """Wait again if the first attempt wrote the keys here, and timed out before another site had them."""
        item = self._copy.get(WRITE_RESPONSES + name)
        if item is not None and (response := decode_response(item.value)).awaited:
            transaction = operation if isinstance(operation, Transaction) else Transaction((), (operation,))
            outcome = await self._engine.change(resume_transaction(name, transaction, response, item.changed))
            await self._copy.wait_for_revision(outcome.revision)

    async def _withdraw(self, name: bytes) -> None:
        """Withdraw a request that timed out, unless the agent has started it. Always raises `NoAnswer`."""
        item = self._copy.get(WRITE_REQUESTS + name)
        if item is not None and not decode_write(item.value).is_started:
            outcome = await self._engine.change(cancel_transaction(name, item.changed))
            if outcome.is_done:
                text = (
                    "this site currently has no agent, and only the agent can write these keys: nothing "
                    "was written"
                )
                raise NoAnswer(text, may_have_happened=False)
        raise NoAnswer(
            "no response from the sites yet: the write may still be applied", may_have_happened=True
        )

    async def open_session(self) -> int:
        """Open a write session and return its ID. See `Engine.open_session`."""
        return await self._engine.open_session()


def programs_engine(
    engine: Engine,
    copy: StoreCopy,
    rules: Sequence[SiteRule],
    own_site: str,
    *,
    clock: Clock,
    copies: DroppedCopies | None = None,
    new_name: Callable[[], str] = _random_name,
) -> AgentRoutingEngine:
    """Return the engine through which programs at the site `own_site` write under these rules."""
    waits, guards = AgreementRules(rules, own_site).waits_by_label(), RuleGuards(rules, own_site)
    return AgentRoutingEngine(
        engine, copy, waits=waits, copies=copies, guards=guards, clock=clock, new_name=new_name
    )


def _changes_of(operation: Put | Delete | Transaction) -> Changes:
    return (*operation.then, *operation.otherwise) if isinstance(operation, Transaction) else (operation,)
