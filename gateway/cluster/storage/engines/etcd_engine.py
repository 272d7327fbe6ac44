"""The site's etcd as the store."""

from __future__ import annotations

import asyncio
import hashlib
import os
from collections.abc import AsyncGenerator
from typing import Final

import grpc

from gateway.api.management.wire import EtcdSettings
from gateway.cluster.guards import GUARDS, GUARDS_END
from gateway.cluster.queries import FOUND_MAX
from gateway.cluster.storage.engine import (
    Found,
    Gather,
    NeedsChanged,
    NoAnswer,
    NoLease,
    Update,
    WriteIdentity,
)
from gateway.cluster.storage.engines.etcd_client import (
    GRANT,
    KEEP_ALIVE,
    RANGE,
    REVOKE,
    TRANSACTION,
    AnswerTooLarge,
    EtcdClient,
    Refused,
)
from gateway.cluster.storage.engines.etcd_history import History, marker_of
from gateway.cluster.storage.engines.etcd_watch import follow
from gateway.cluster.storage.engines.etcd_writes import (
    GuardsChanged,
    IdentifiedChange,
    KnownGuards,
    Layout,
    Locked,
    Repeated,
    delete_request,
    encode_serial,
)
from gateway.cluster.storage.generated import etcd_pb2 as m
from gateway.cluster.storage.own_session import OwnSession
from gateway.cluster.wire.commands import (
    Close,
    Delete,
    Grant,
    Open,
    Operation,
    Outcome,
    Put,
    Renew,
    Transaction,
    problem_of,
)
from gateway.cluster.wire.files import FileReference
from gateway.cluster.wire.frames import Held
from gateway.core.errors import GatewayError

SESSION_S: Final = 24 * 3600  # without a change, until it is forgotten
RENEW_S: Final = 3600.0
SESSIONS_MAX: Final = 10_000  # of which is known when they were renewed
_LEASE_EXISTS: Final = "lease already exists"  # as etcd says it
_LEASE_BITS: Final = 62


class EtcdEngine:
    """An `Engine`. `close` it at the end."""

    def __init__(self, settings: EtcdSettings, *, cluster: str) -> None:
        """`cluster`: its keys lie under this name."""
        self._client: Final = EtcdClient(settings)
        self._layout: Final = Layout(cluster)
        self._own: Final = OwnSession(self.open_session, self._execute)
        self._renewed_s: Final[dict[int, float]] = {}  # sessions
        self._guards: KnownGuards | None = None
        self._history: Final = History(self._client, self._layout, on_restore=self._forget_guards)

    def _forget_guards(self) -> None:
        self._guards = None

    async def close(self) -> None:
        """Its connections."""
        await self._client.close()

    # Reading

    async def look(self, first: bytes, end: bytes = b"", *, limit: int = FOUND_MAX) -> Found:
        """As `Engine.look`."""
        found = await self._look(first, end, limit)
        if end and found.changed < found.revision:  # etcd may soon forget what came after `changed`
            await self._mark()
            found = await self._look(first, end, limit)
        return found

    async def _look(self, first: bytes, end: bytes, limit: int) -> Found:
        layout, limit = self._layout, max(1, min(limit, FOUND_MAX))
        while True:
            wanted = m.RangeRequest(
                first=layout.of(first), end=layout.of(end) if end else b"", limit=limit if end else 0
            )
            steps = [m.Step(range=m.RangeRequest(first=layout.changed)), m.Step(range=wanted)]
            try:
                answer = await self._client.ask(TRANSACTION, m.TransactionRequest(then=steps))
            except AnswerTooLarge:
                if limit == 1:
                    raise
                limit = max(1, limit // 4)
                continue
            changed, page = (step.range for step in answer.steps)
            held = [
                Held(one.key[len(layout.of(b"")) :], one.value, one.changed, one.created, one.lease)
                for one in page.found
            ]
            return Found(
                answer.header.revision,
                tuple(held),
                is_all=not page.has_more,
                changed=changed.found[0].changed if changed.found else 0,
            )

    async def confirm(self) -> int:
        """As `Engine.confirm`.

        Where something else changed in etcd last, such as by the end of a lease, a write of ours follows.
        """
        checkpoint = self._history.checkpoint()
        answer = await self._client.ask(RANGE, m.RangeRequest(first=self._layout.changed))
        revision = answer.header.revision
        if not await checkpoint.check(revision, marker_of(answer)):
            raise NoAnswer("etcd was restored, and its keys are not read again yet", may_have_happened=False)
        return revision if answer.found and answer.found[0].changed == revision else await self._mark()

    async def _mark(self) -> int:
        steps = [m.Step(put=m.PutRequest(key=self._layout.changed, value=os.urandom(8)))]
        return (await self._client.ask(TRANSACTION, m.TransactionRequest(then=steps))).header.revision

    def watch(
        self,
        first: bytes,
        end: bytes,
        *,
        from_revision: int,
        gather: Gather | None = None,  # noqa: ARG002 - changes come unasked
    ) -> AsyncGenerator[Update, None]:
        """As `Engine.watch`."""
        return follow(self._client, self._layout, self._history, first, end, from_revision=from_revision)

    async def read_file(self, reference: FileReference, _offset: int, _count: int) -> bytes:
        """`gateway cluster put --file` writes into the cluster's own store: there are none in etcd."""
        text = f"the content {reference.digest} is in no store of this process, whose keys are in etcd"
        raise NoAnswer(text, may_have_happened=False)

    # Writing

    async def probe(self) -> None:
        """As `Engine.probe`: a write whose condition never holds needs the same members, rights and room."""
        never = m.Compare(
            result=m.Compare.LESS, target=m.Compare.VERSION, key=self._layout.changed, version=0
        )
        step = m.Step(put=m.PutRequest(key=self._layout.changed))
        await self._client.ask(TRANSACTION, m.TransactionRequest(compares=[never], then=[step]))

    async def open_session(self) -> int:
        """As `Engine.open_session`."""
        session = (await self._client.ask(GRANT, m.GrantRequest(ttl_s=SESSION_S))).lease
        put = m.PutRequest(key=self._layout.session(session), value=encode_serial(0), lease=session)
        await self._client.ask(TRANSACTION, m.TransactionRequest(then=[m.Step(put=put)]))
        self._renewed_s[session] = asyncio.get_running_loop().time()
        return session

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        """As `Engine.change`. What a lease took with it when it was revoked is not counted."""
        if problem := problem_of(operation):
            raise GatewayError(problem)
        if identity is None:
            return await self._own.change(operation)
        return await self._execute(operation, identity)

    async def _execute(self, operation: Operation, identity: WriteIdentity) -> Outcome:
        if isinstance(operation, Put | Delete | Transaction):
            return await self._write(operation, identity)
        if isinstance(operation, Grant):
            return Outcome(await self._grant(operation, identity))
        if isinstance(operation, Open):
            return Outcome(await self.open_session())
        lease = operation.session if isinstance(operation, Close) else operation.lease
        return Outcome(await (self._renew(lease) if isinstance(operation, Renew) else self._revoke(lease)))

    async def _write(self, operation: Put | Delete | Transaction, identity: WriteIdentity) -> Outcome:
        await self._keep(identity.session)
        while True:
            known = self._guards
            guards = known or await self._look_for_guards()
            change = IdentifiedChange(self._layout, operation, identity, guards)
            checkpoint = self._history.checkpoint()
            try:
                answer = await self._client.ask(TRANSACTION, change.request)
                # After a restore, the old copy must not pass for one that contains this write.
                await checkpoint.check(answer.header.revision)
                outcome = change.outcome(answer)
            except (GuardsChanged, Locked, NeedsChanged) as error:
                if known is None and not isinstance(error, GuardsChanged):
                    raise
                self._guards = None  # what was locked may be free, or the other way round
                continue
            except Refused as error:
                if error.code is grpc.StatusCode.NOT_FOUND:  # nothing else of a change can be missing
                    raise NoLease(f"there is no such lease: {error.reason}") from None
                raise
            return await self._count(change, outcome) if isinstance(outcome, Repeated) else outcome

    async def _look_for_guards(self) -> KnownGuards:
        first, end = self._layout.of(GUARDS), self._layout.of(GUARDS_END)
        answer = await self._client.ask(RANGE, m.RangeRequest(first=first, end=end))
        found = [(one.key[len(self._layout.of(b"")) :], one.value) for one in answer.found]
        self._guards = KnownGuards(found, answer.header.revision)
        return self._guards

    async def _count(self, change: IdentifiedChange, found: Repeated) -> Outcome:
        """How many keys it set and removed, by what was there before; all of them where that is forgotten."""
        operations = change.operations(is_done=found.is_done)
        steps = [
            m.Step(
                range=m.RangeRequest(
                    first=at.first, end=at.end, revision=found.revision - 1, is_only_count=True
                )
            )
            for at in (delete_request(self._layout, one) for one in operations if isinstance(one, Delete))
        ]
        count = len(operations)
        if steps:
            try:
                answer = await self._client.ask(TRANSACTION, m.TransactionRequest(then=steps))
                count += sum(step.range.count for step in answer.steps) - len(steps)
            except Refused as error:
                if error.code is not grpc.StatusCode.OUT_OF_RANGE:
                    raise
        return Outcome(found.revision, is_done=found.is_done, count=count)

    async def _keep(self, session: int) -> None:
        """It lasts while somebody writes with it."""
        now_s = asyncio.get_running_loop().time()
        if now_s - self._renewed_s.get(session, -RENEW_S) >= RENEW_S:
            if len(self._renewed_s) >= SESSIONS_MAX:
                self._renewed_s.clear()
            self._renewed_s[session] = now_s
            await self._client.ask_stream(KEEP_ALIVE, m.LeaseRequest(lease=session))

    # Leases

    async def _grant(self, grant: Grant, identity: WriteIdentity) -> int:
        """The same one for the same identity."""
        name = b"%d/%d" % (identity.session, identity.serial)
        number = int.from_bytes(hashlib.sha256(self._layout.of(name)).digest()[:8], "big") >> 64 - _LEASE_BITS
        try:
            await self._client.ask(GRANT, m.GrantRequest(ttl_s=-(-grant.ttl_ms // 1000), lease=number))
        except Refused as error:
            if _LEASE_EXISTS not in error.reason:
                raise
        return number

    async def _renew(self, lease: int) -> int:
        answer = await self._client.ask_stream(KEEP_ALIVE, m.LeaseRequest(lease=lease))
        if answer.ttl_s <= 0:
            raise NoLease(f"there is no lease {lease}")
        return answer.header.revision

    async def _revoke(self, lease: int) -> int:
        try:
            return (await self._client.ask(REVOKE, m.LeaseRequest(lease=lease))).header.revision
        except Refused as error:
            if error.code is grpc.StatusCode.NOT_FOUND:
                raise NoLease(f"there is no lease {lease}") from None
            raise
