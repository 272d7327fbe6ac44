"""The coordinator of all-or-none writes (two-phase commit): collect promises, decide, and announce the
decision.

The decision and the local write are one transaction. Before it, a timeout or a rejection aborts the write.
After it, the decision is resent until every site has it. The write is confirmed once one of them has.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

import msgspec

from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.keyvalue.rejections import InvalidWriteError, build_error
from gateway.cluster.keyvalue.write_requests import (
    WRITE_REQUESTS,
    WriteRequest,
    WriteResponse,
    response_operations,
)
from gateway.cluster.storage.engine import Compacted, NoAnswer
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.storage.sites.agreement.agreed_keys import after, recorded_version, union
from gateway.cluster.storage.sites.agreement.classification import WriteClassifier
from gateway.cluster.storage.sites.agreement.decisions import Decisions
from gateway.cluster.storage.sites.agreement.messages import (
    Prepare,
    Promised,
)
from gateway.cluster.storage.sites.agreement.records import (
    BEGUN,
    RUNS,
    Changes,
    RunRecord,
    Seen,
    StartedWrite,
    Versions,
    changed_keys,
    content_of,
    decode_begun,
    encode,
    open_step,
    unlock_operations,
)
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.agreement.waiting import CONFIRM_TIMEOUT_S, UNCONFIRMED, WaitingWrites
from gateway.cluster.storage.sites.agreement.write_plan import WritePlan, plan_write
from gateway.cluster.storage.sites.changes.agreed import contents_of
from gateway.cluster.storage.sites.changes.records import digest_of
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.ports import SiteLines, SiteRejectedError, SiteUnreachableError
from gateway.cluster.storage.sites.store_steps import retry_until_response, unchanged_condition
from gateway.cluster.wire.commands import Check, Put, Transaction
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.core.timing.backoff import BasicBackoff

PROMISE_TIMEOUT_S: Final = 10.0  # the write is aborted if a site does not promise within this time
RECONNECT_S: Final = 5.0  # a site counts as down after this time, which a handover of its agent may take
LOCK_TIMEOUT_S: Final = 12.0  # how long a write waits for other writes to the same keys
RETRY_DELAY_S: Final = 0.05  # initial retry delay; grows with each attempt
RETRY_DELAY_S_MAX: Final = 1.0
CONTENT_TIMEOUT_S: Final = 20.0  # timeout for sending the content of files to the other sites
HANDSHAKE_POLL_S: Final = 0.05  # interval between checks for the other sites' handshakes


class Coordinator:
    """Coordinates this site's all-or-none writes. Run `decisions`, and call `write` for each request."""

    def __init__(
        self,
        lines: SiteLines,
        store: AgentStore,
        rules: AgreementRules,
        waiting: WaitingWrites,
        stream: ChangeStream,
        *,
        clock: Clock,
        run: str,
        classifier: WriteClassifier,
    ) -> None:
        """Create the coordinator. `run` is an ID that no other agent of this site has used."""
        self._lines: Final = lines
        self._store: Final = store
        self._rules: Final = rules
        self._waiting: Final = waiting
        self._stream: Final = stream
        self._clock: Final = clock
        self._run: Final = run
        self._classifier: Final = classifier
        self._number = 0
        self.decisions: Final = Decisions(lines, store, stream)

    async def write(self, name: bytes, request: WriteRequest) -> None:
        """Process a write request until it is applied here, rejected or withdrawn.

        `name` identifies the request.
        """
        if request.written is not None:
            if any(map(self._rules.other_participants, request.written.awaited)):
                await self._confirm(name, request.written)
            else:
                await self._waiting.wait(name, request)
            return
        await self._stream.wait_until_loaded()  # earlier writes must be recorded under their own origin
        now_s, copy, operation = asyncio.get_running_loop().time, self._store.copy, request.operation
        until_s, seen = now_s() + LOCK_TIMEOUT_S, Seen()
        backoff = BasicBackoff(first_s=RETRY_DELAY_S, limit_s=RETRY_DELAY_S_MAX)
        while copy.get(WRITE_REQUESTS + name) is not None:
            started_s = now_s()
            try:
                locked = await self._attempt(name, operation, seen)
            except (NoAnswer, NotAgentError):
                raise
            except GatewayError as error:
                await self._reject(name, error)
                return
            if not locked:
                return
            if now_s() > until_s:
                await self._reject(name, GatewayError(f"nothing was written: {locked}"))
                return
            await asyncio.sleep(backoff.wait_s() + self._rank() * 2 * (now_s() - started_s))

    def _rank(self) -> int:
        """Return this site's position in name order, which staggers the retries of competing sites."""
        return sorted([self._rules.own, *self._lines.others]).index(self._rules.own)

    async def _reject(self, name: bytes, error: GatewayError) -> None:
        copy = self._store.copy

        async def refuse() -> None:
            if copy.get(WRITE_REQUESTS + name) is not None:
                response = response_operations(name, WriteResponse.from_error(error))
                await self._store.change(response, checks=[unchanged_condition(copy, WRITE_REQUESTS + name)])

        await retry_until_response(copy, refuse)

    async def _attempt(self, name: bytes, operation: Transaction, seen: Seen) -> str:
        """Attempt a write once. Return the reason to retry, or an empty string once the response is stored.

        Raises `GatewayError` if the write is rejected permanently.
        """
        copy = self._store.copy
        plan = await self._classifier.classify(plan_write(copy, self._rules, name, operation))
        is_waiting = self._waiting.concerns(plan.then)
        if is_waiting and plan.shares:
            text = "found keys with `send: wait` together with keys under `all_or_none`"
            raise InvalidWriteError(f"{text}, expected a separate write for each kind")
        if not plan.shares:
            awaited = tuple(self._rules.waiting(plan.then, copy.get))
            written = WriteRequest(operation, msgspec.structs.replace(plan.response(), awaited=awaited))
            end = (
                (Put(WRITE_REQUESTS + name, encode(written)),)
                if is_waiting
                else response_operations(name, plan.response())
            )
            operations = [*plan.then, *end]
            return (
                ""
                if await self._store.change(operations, checks=plan.checks)
                else "a concurrent write changed the keys"
            )
        await self._wait_for_handshakes(plan)
        await self._send_content(plan)
        with suppress(Compacted):  # the stream then reloads all keys automatically
            await self._stream.catch_up()
        keys = () if plan.is_stepwise else plan.keys
        if locked := next((item for key in keys if (item := copy.get(guard_key(key)))), None):
            return locked.value.decode(errors="replace")
        if plan.is_stepwise and (step := open_step(copy, plan.keys)):
            return f"{step} may still be rolled back"
        self._number += 1
        write = f"{self._rules.own}-{self._run}-{self._number}"
        if not await retry_until_response(copy, lambda: self._start_write(write, plan)):
            return "a concurrent write changed the keys"
        versions = {
            key: after(version, seen.get(key, {}))
            for key, version in self._stream.versions_for(plan.shared_changes).items()
        }
        plan = msgspec.structs.replace(plan, versions=versions)
        errors, locks = await self._request_promises(write, plan, seen)
        is_done = not (errors or locks) and await retry_until_response(
            copy, lambda: self._decide(write, name, plan)
        )
        if not is_done:
            await retry_until_response(copy, lambda: self.decisions.close(write, is_done=False))
        self.decisions.announce(write)
        if errors:
            raise build_error(f"nothing was written: {'; '.join(errors)}")
        if is_done or copy.get(WRITE_REQUESTS + name) is None:
            return ""
        return locks[0] if locks else "a concurrent write changed the keys"

    async def _wait_for_handshakes(self, plan: WritePlan) -> None:
        """Wait until each site is connected and has greeted this agent. Raises `GatewayError` if one is down.

        Only a handshake reveals that the store was restored.
        """
        now_s, lines = asyncio.get_running_loop().time, self._lines
        until_s = now_s() + PROMISE_TIMEOUT_S
        while sites := [
            site for site in sorted(plan.shares) if lines.down_s(site) or not self._stream.has_greeted(site)
        ]:
            if unreachable := [
                site for site in sites if now_s() > until_s or lines.down_s(site) >= RECONNECT_S
            ]:
                errors = [f"{site} does not respond" for site in unreachable]
                raise GatewayError(f"nothing was written: {'; '.join(errors)}")
            await asyncio.sleep(HANDSHAKE_POLL_S)

    async def _send_content(self, plan: WritePlan) -> None:
        """Send the content of files first: a site that promises a write must be able to apply it."""

        async def send_content(site: str, share: Changes) -> str:
            try:
                async with asyncio.timeout(CONTENT_TIMEOUT_S):
                    await self._stream.send_content(site, contents_of(share).values())
            except TimeoutError:
                return f"{site} does not have the whole file yet; a retry resumes the transfer"
            except GatewayError as error:
                return f"cannot send the file to {site}: {error}"
            return ""

        results = await asyncio.gather(
            *[send_content(site, share) for site, share in sorted(plan.shares.items())]
        )
        if errors := [message for message in results if message]:
            raise GatewayError(f"nothing was written: {'; '.join(errors)}")

    def _record_newer(self, plan: WritePlan, newer: Versions, seen: Seen) -> None:
        """Let the next attempt supersede another site's versions that the stream has not delivered yet.

        A write with a condition on such a key waits for the stream, unless the content is the same.
        """
        checked = plan.condition_keys
        for key, version in newer.items():
            digest = digest_of(content_of(self._store.copy, key))
            if key not in checked or all(change.value == digest for change in version.changes):
                seen[key] = union(seen.get(key, {}), version.seen)

    async def _start_write(self, write: str, plan: WritePlan) -> bool:
        """Lock the keys locally and record the write with its participating sites.

        Return whether that succeeded.
        """
        copy, key = self._store.copy, BEGUN + write.encode()
        if copy.get(key) is not None:
            return True
        keys = () if plan.is_stepwise else plan.keys
        guards = [guard_key(written_key) for written_key in keys]
        lock = f"an all-or-none write is in progress ({write})".encode()
        now_ms = self._clock.wall_ns() // 1_000_000
        record = StartedWrite(plan.shares, keys, now_ms, is_stepwise=plan.is_stepwise, is_versioned=True)
        operations = [
            Put(key, encode(record)),
            Put(RUNS + self._run.encode(), encode(RunRecord(self._number))),
            *[Put(guard, lock) for guard in guards],
        ]
        checks = [*plan.checks, Check(key, revision=0), *[Check(guard, revision=0) for guard in guards]]
        return await self._store.change(operations, checks=checks) is not None

    async def _request_promises(self, write: str, plan: WritePlan, seen: Seen) -> tuple[list[str], list[str]]:
        """Request a promise from each site.

        Return the errors that abort the write and the locks that delay it.
        """
        sites = tuple(sorted(plan.shares))

        async def prepare(site: str) -> tuple[str, str]:
            share = plan.shares[site]
            versions = {key: plan.versions[key] for key in changed_keys(share) if key in plan.versions}
            seen_versions = {
                key: union(recorded_version(self._stream, key).seen, seen.get(key, {}))
                for key in (*versions, *plan.condition_keys)
                if site in self._rules.other_participants(key)
            }
            try:
                request = Prepare(write, sites, share, plan.is_stepwise, versions, seen_versions)
                response: Promised = await self._lines.request(site, request, within_s=PROMISE_TIMEOUT_S)
            except SiteUnreachableError:
                return f"{site} does not respond", ""
            except SiteRejectedError as error:
                return f"{site} rejected the write: {error}", ""
            self._record_newer(plan, response.newer, seen)
            return "", response.locked and f"at {site}, {response.locked}"

        results = []
        for group in [[site] for site in sites] if plan.is_stepwise else [sites]:
            results += await asyncio.gather(*map(prepare, group))
            if any(map(any, results)):
                break  # do not take the next step
        return [message for message, _ in results if message], [lock for _, lock in results if lock]

    async def _decide(self, write: str, name: bytes, plan: WritePlan) -> bool:
        """Commit the write by applying it locally. Return False if a concurrent change prevents that."""
        copy, key = self._store.copy, BEGUN + write.encode()
        item = copy.get(key)
        assert item is not None
        record = decode_begun(item.value)
        if record.is_decided:
            return record.is_done
        decided = msgspec.structs.replace(record, is_decided=True, is_done=True)
        written = msgspec.structs.replace(plan.response(), awaited=changed_keys(plan.shared_changes))
        operations = [
            *plan.then,
            *unlock_operations(record.keys),
            Put(key, encode(decided)),
            Put(WRITE_REQUESTS + name, encode(WriteRequest(Transaction((), ()), written))),
        ]
        guards = [unchanged_condition(copy, guard_key(written_key)) for written_key in record.keys]
        checks = [*plan.checks, unchanged_condition(copy, key), *guards]
        if plan.is_stepwise:  # make sure that no step of another site has intervened
            if open_step(copy, plan.keys):
                return False
            checks += [unchanged_condition(copy, written_key) for written_key in plan.keys]
        try:
            return await self._stream.commit(operations, plan.versions, checks=checks) is not None
        except (NoAnswer, NotAgentError):
            raise
        except GatewayError:  # for example, a local-only key in the write is locked
            return False

    async def _confirm(self, name: bytes, written: WriteResponse) -> None:
        """Respond to a committed write once its decision would survive the loss of this site."""
        unchanged = unchanged_condition(self._store.copy, WRITE_REQUESTS + name)
        if not unchanged.revision:
            return
        response = msgspec.structs.replace(written, revision=written.revision or unchanged.revision)
        try:
            async with asyncio.timeout(CONFIRM_TIMEOUT_S):
                await self.decisions.wait_until_replicated(written.awaited)
        except TimeoutError:
            response = msgspec.structs.replace(response, error=UNCONFIRMED, is_sure=False)
        else:
            response = msgspec.structs.replace(response, awaited=())
        await self._store.change(response_operations(name, response), checks=[unchanged])
