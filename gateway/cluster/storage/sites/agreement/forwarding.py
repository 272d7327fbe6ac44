"""Forward writes to the site that leads their keys, and confirm them once the local copy has them.

Revisions are specific to one site, so a condition on a revision is translated into a condition on the key's
content.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import ClassVar, Final

import msgspec

from gateway.cluster.keyvalue.rejections import InvalidWriteError, WriteDeniedError, build_error
from gateway.cluster.keyvalue.write_requests import (
    FORWARDED,
    WRITE_REQUESTS,
    ForwardedWrite,
    WriteRequest,
    WriteResponse,
    encode,
    response_operations,
    submit_transaction,
)
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.entries import DETAILS, LOCKS
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.storage.sites.agreement.leads import Leads
from gateway.cluster.storage.sites.agreement.records import (
    Changes,
    changed_keys,
    format_key,
    operation_keys,
    user_key_of,
)
from gateway.cluster.storage.sites.agreement.repeats import MaybeAppliedError, RepeatedWrites
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.agreement.write_plan import check_portable
from gateway.cluster.storage.sites.agreement.write_requests import wait_for_response
from gateway.cluster.storage.sites.changes.chunks import locked_until_ms
from gateway.cluster.storage.sites.changes.records import Content, digest_of
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.ports import SiteLines, SiteRequest, SiteUnreachableError, Urgency
from gateway.cluster.storage.sites.store_steps import (
    holds,
    retry_until_response,
    unchanged_condition,
)
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

# timeout for the leader's response; the leader may itself wait for another site
LEADER_TIMEOUT_S: Final = 15.0
# per attempt; the request is then repeated, because the leader's agent may have changed
ATTEMPT_TIMEOUT_S: Final = 5.0
COPY_TIMEOUT_S: Final = 8.0  # timeout for the write to reach the forwarding site's copy
RETRY_DELAY_S: Final = 0.2
# how long a write may be resent; the leader retains its response for longer
RESEND_WINDOW_MS: Final = 120_000
_NEVER: Final = Check(b"\x00sites/nothing", value=b"")  # a condition that is false in every store


class ForwardResponse(msgspec.Struct, frozen=True, array_like=True):
    """The response to a forwarded write.

    `is_copied` means that the sender has these versions of the keys, or newer.
    """

    answer: WriteResponse
    is_copied: bool = False
    lacks_content: bool = False  # the leader lacks a file or object: send it and repeat the request


_WITHOUT_CONTENT: Final = ForwardResponse(
    WriteResponse(is_done=False, error="the content is missing there"), lacks_content=True
)


class PassOn(SiteRequest, frozen=True, array_like=True):
    """A write that is forwarded to the leader, which applies it once per `name`.

    `digests` has the content digest, at the forwarding site, of each key with a revision condition.
    """

    answer: ClassVar = ForwardResponse
    name: str
    operation: Transaction
    digests: dict[bytes, bytes]
    unused: None = None  # keeps the position of the next field
    origin: str = ""  # set only if the write may have been sent before: the leader's origin at that time


class Recover(SiteRequest, frozen=True, array_like=True):
    """A request to the leader to write set-aside content, once per `name`. The chunks are sent beforehand."""

    answer: ClassVar = ForwardResponse
    name: str
    key: bytes
    content: Content
    origin: str = ""  # as in `PassOn`


class WriteForwarder:
    """Write forwarding. A site with a copy calls `write`; the leader handles the request in
    `handle_forwarded`.
    """

    def __init__(
        self,
        lines: SiteLines,
        store: AgentStore,
        rules: AgreementRules,
        leads: Leads,
        stream: ChangeStream,
        *,
        clock: Clock,
        run: str,
    ) -> None:
        """Create the forwarder. `run` is an ID that no other agent of this site has used."""
        self._lines: Final = lines
        self._store: Final = store
        self._rules: Final = rules
        self._leads: Final = leads
        self._stream: Final = stream
        self._clock: Final = clock
        self._run: Final = run
        self._repeats: Final = RepeatedWrites(rules, leads, stream)
        self._number = 0

    def _led_elsewhere(self, key: bytes) -> SiteRule | None:
        rule = self._rules.for_key(key)
        is_copy = rule is not None and bool(rule.lead) and self._rules.own in rule.at
        return (
            rule
            if rule is not None and is_copy and self._leads.for_rule(rule).site != self._rules.own
            else None
        )

    # At the site with a copy

    def concerns(self, name: bytes, request: WriteRequest) -> bool:
        """Return whether a write must be forwarded.

        A write that was forwarded to this site is not forwarded again.
        """
        if request.written is not None or name.startswith(FORWARDED):
            return False
        changes = (*request.operation.then, *request.operation.otherwise)
        return request.passed is not None or any(map(self._led_elsewhere, changed_keys(changes)))

    async def write(self, name: bytes, request: WriteRequest) -> None:
        """Forward a write request and store its response, unless it is withdrawn.

        Raises like `AgentStore.change`.
        """
        copy, operation, passed = self._store.copy, request.operation, request.passed
        now_ms = self._clock.wall_ns() // 1_000_000
        try:
            if passed is None:
                self._number += 1
                site = self._leader_of(operation)
                passed = ForwardedWrite(
                    site, f"{self._run}/{self._number}", now_ms, self._stream.origin_name_of(site)
                )
        except GatewayError as error:
            response = WriteResponse.from_error(error, "nothing was written: ")
        else:
            if request.passed is None:
                mark_forwarded = Put(WRITE_REQUESTS + name, encode(WriteRequest(operation, passed=passed)))
                if (
                    await self._store.change(
                        [mark_forwarded], checks=[unchanged_condition(copy, WRITE_REQUESTS + name)]
                    )
                    is None
                ):
                    return
            stored, rule = copy.get(WRITE_REQUESTS + name), self._rules.for_key(operation_keys(operation)[0])
            if stored is None or rule is None or not 0 <= now_ms - passed.since_ms < RESEND_WINDOW_MS:
                response = _unknown_outcome(
                    f"the write may have been forwarded to {passed.site}, which leads these keys"
                )
            else:
                is_sent = request.passed is not None
                response = await self._forward(passed, operation, since=stored.changed, is_sent=is_sent)

        async def store_response() -> None:
            if copy.get(WRITE_REQUESTS + name) is not None:
                await self._store.change(
                    response_operations(name, response),
                    checks=[unchanged_condition(copy, WRITE_REQUESTS + name)],
                )

        await retry_until_response(copy, store_response)

    def _leader_of(self, operation: Transaction) -> str:
        """Return the site that leads all keys of a write.

        Raises `GatewayError` if the write cannot be forwarded.
        """
        keys = operation_keys(operation)
        rule = next(filter(None, map(self._led_elsewhere, keys)))
        site = self._leads.for_rule(rule).site
        for change in (*operation.then, *operation.otherwise):
            if isinstance(change, Delete) and change.end:
                raise InvalidWriteError(
                    f"found a range of keys, or an object, under {rule.match}: send this write to {site}"
                )
            check_portable(change)
        for key in keys:
            if self._rules.for_key(key) is not rule:
                mixed = f"{key.decode(errors='backslashreplace')} together with keys of {rule.match}"
                raise InvalidWriteError(
                    f"found {mixed}, which {site} leads: expected a separate write for each rule"
                )
        self._check_leader(site)
        return site

    def _check_leader(self, site: str) -> None:
        if not self._lines.is_reachable(site):
            raise GatewayError(f"{site} leads these keys and does not respond")

    async def _forward(
        self, to: ForwardedWrite, operation: Transaction, *, since: int, is_sent: bool
    ) -> WriteResponse:
        """Forward a write to the leader and return its response.

        `since` is the revision at which forwarding started. `is_sent` means that an earlier agent may already
        have sent it.
        """
        copy, digests = self._store.copy, dict[bytes, bytes]()

        def portable(check: Check) -> Check:
            if not check.revision:
                return check
            if not holds(copy, check) or check.key.startswith(LOCKS):
                return _NEVER
            digests[check.key] = self.digest(check.key)
            return check

        forwarded = _with_checks(operation, portable)
        site, request = to.site, PassOn(to.name, forwarded, digests)
        values = _values_of(operation)
        try:
            await self._stream.send_content(site, values)  # the content of files
        except GatewayError as error:
            text = f"the file did not reach {site}, which leads these keys: {error}"
            return (
                _unknown_outcome(text)
                if is_sent
                else WriteResponse(is_done=False, error=f"nothing was written: {text}")
            )
        passed = await self._send_to_leader(site, request, values, origin=to.origin or site, is_sent=is_sent)
        response = passed.answer
        if response.error:
            return WriteResponse(
                is_done=False,
                error=f"at {site}: {response.error}",
                is_sure=response.is_sure,
                refusal=response.refusal,
            )
        operations = operation.then if response.is_done else operation.otherwise
        if operations and not passed.is_copied:
            return _unknown_outcome(
                f"the write was applied at {site}, but this site's copy does not have it yet"
            )
        for key in [change.key for change in operations if isinstance(change, Delete)]:
            if key == user_key_of(key) and (item := copy.get(key)) is not None and item.changed < since:
                return _unknown_outcome(
                    f"{site} leads {format_key(key)} and had not received it yet: repeat the deletion"
                )
        return WriteResponse(
            response.is_done, response.count, revision=self._revision_of(operations, after=since)
        )

    async def _send_to_leader(
        self,
        site: str,
        request: PassOn | Recover,
        contents: Collection[Content],
        *,
        origin: str,
        is_sent: bool,
    ) -> ForwardResponse:
        """Send a request to the leader, retrying after connection failures, since its agent may be failing
        over.
        """
        now_s = asyncio.get_running_loop().time
        until_s, reason = now_s() + LEADER_TIMEOUT_S, "no response"
        is_retry = False
        while (left_s := until_s - now_s()) > 0:
            try:
                if is_retry:  # the site may have been restored, and lost the content of files
                    async with asyncio.timeout(min(left_s, ATTEMPT_TIMEOUT_S)):
                        await self._stream.send_content(site, contents)
                is_retry = True
                if is_sent:
                    request = msgspec.structs.replace(request, origin=origin)
                passed: ForwardResponse = await self._lines.request(
                    site, request, urgency=Urgency.URGENT, within_s=min(left_s, ATTEMPT_TIMEOUT_S)
                )
            except SiteUnreachableError as error:
                is_sent |= error.may_have_happened
                await asyncio.sleep(RETRY_DELAY_S)
            except TimeoutError:
                continue
            except GatewayError as error:
                reason = str(error)
                break
            else:
                if not passed.lacks_content:
                    return passed
                reason = passed.answer.error
                await asyncio.sleep(RETRY_DELAY_S)
        text = f"{reason}, and {'the write may still be applied' if is_sent else 'nothing was written'}"
        return ForwardResponse(WriteResponse(is_done=False, error=text, is_sure=not is_sent))

    def digest(self, key: bytes) -> bytes:
        """Return the digest of a key's local content, or empty bytes if the key does not exist."""
        item, details = self._store.copy.get(key), self._store.copy.get(DETAILS + key)
        if item is None:
            return b""
        is_current = details is not None and details.changed == item.changed
        return digest_of(Content(item.value, details.value if details and is_current else b""))

    async def recover(self, key: bytes, content: Content) -> None:
        """Write set-aside content through the current leader. Raises `GatewayError`."""
        request, rule = Recover(secrets.token_hex(8), key, content), self._led_elsewhere(key)
        if rule is None:
            response = await self._submit(self._rules.own, request, self._recovery_transaction(request))
        else:
            site = self._leads.for_rule(rule).site
            self._check_leader(site)
            await self._stream.send_content(site, [content])
            origin = self._stream.origin_name_of(site)
            response = (
                await self._send_to_leader(site, request, [content], origin=origin, is_sent=False)
            ).answer
        if response.error:
            raise build_error(response.error, response.refusal)
        if not response.is_done:
            raise GatewayError("an object was locked under this key in the meantime")

    def _revision_of(self, operations: Changes, *, after: int) -> int:
        """Return the revision at which the local copy received these changes, or 0 if they were overwritten
        first.
        """
        copy = self._store.copy
        expected = {
            (operation.key, operation.value if isinstance(operation, Put) else None)
            for operation in operations
        }
        puts = {pair for pair in expected if pair[1] is not None}
        for revision in range(after + 1, copy.revision + 1):
            changes = copy.changes_at(revision) or ()
            applied = {(change.key, None if change.item is None else change.item.value) for change in changes}
            if puts <= applied and expected & applied:
                return revision
        return 0

    # At the leading site

    async def handle_forwarded(self, sender: str, request: PassOn) -> ForwardResponse:
        """Handle a forwarded write like a write by a local program. Raises `GatewayError`."""
        copy, keys = self._store.copy, operation_keys(request.operation)
        self._check_sender(sender, keys)
        _check_keys(request.operation, keys)
        if not await self._stream.has_content(_values_of(request.operation)):
            return _WITHOUT_CONTENT
        await copy.catch_up()

        def local(check: Check) -> Check:
            if not check.revision:
                return check
            item = copy.get(check.key)
            is_same = item is not None and self.digest(check.key) == request.digests.get(check.key)
            return Check(check.key, item.changed, check.value) if item is not None and is_same else _NEVER

        response = await self._submit(sender, request, _with_checks(request.operation, local))
        return ForwardResponse(response, is_copied=not response.error and await self._copy_to(sender, keys))

    async def handle_recover(self, sender: str, request: Recover) -> ForwardResponse:
        """Handle a `Recover` request. Raises `GatewayError`."""
        self._check_sender(sender, [request.key])
        if not await self._stream.has_content([request.content]):
            return _WITHOUT_CONTENT
        response = await self._submit(sender, request, self._recovery_transaction(request))
        return ForwardResponse(
            response, is_copied=not response.error and await self._copy_to(sender, [request.key])
        )

    def _check_sender(self, sender: str, keys: Collection[bytes]) -> None:
        for key in keys:
            rule = self._rules.for_key(key)
            if rule is None or not rule.lead or not {sender, self._rules.own} <= {*rule.at}:
                raise GatewayError(
                    f"no rule allows {sender} to write {key.decode(errors='backslashreplace')}"
                )

    def _recovery_transaction(self, request: Recover) -> Transaction:
        """Return the write that restores a key. Raises `WriteDeniedError` if it holds a locked object."""
        copy, key, content = self._store.copy, request.key, request.content
        lock = copy.get(LOCKS + key)
        is_locked = lock is not None and int(lock.value) > self._clock.wall_ns() // 1_000_000
        if is_locked and self.digest(key) != digest_of(content):
            raise WriteDeniedError("the key holds a locked object")
        until_ms = locked_until_ms(content)
        operations = (
            Delete(key) if content.value is None else Put(key, content.value),
            Put(DETAILS + key, content.details) if content.details else Delete(DETAILS + key),
            Put(LOCKS + key, b"%d" % until_ms) if until_ms else Delete(LOCKS + key),
        )
        return Transaction((unchanged_condition(copy, LOCKS + key),), operations)

    async def _copy_to(self, site: str, keys: Collection[bytes]) -> bool:
        """Send keys to a site now. Return whether it has stored their current or newer versions."""
        stream, positions = self._stream, dict[bytes, int]()
        with suppress(TimeoutError):
            async with asyncio.timeout(COPY_TIMEOUT_S):
                while True:
                    try:
                        await stream.catch_up()
                        for key in keys:
                            if (entry := stream.entry(key)) is not None:
                                positions.setdefault(key, entry.record.place)
                                await stream.send_now(site, key)
                    except GatewayError as error:
                        _log.info(
                            "cannot yet copy a forwarded write back to its sender",
                            extra={"reason": str(error)},
                        )
                    else:
                        is_recorded = all(key in positions or not self.digest(key) for key in keys)
                        if is_recorded and all(
                            stream.holds(site, key, position) for key, position in positions.items()
                        ):
                            return True
                    await asyncio.sleep(RETRY_DELAY_S)
        return False

    async def _submit(self, sender: str, request: PassOn | Recover, operation: Transaction) -> WriteResponse:
        """Submit a write to this site's agent, at most once per request name. Raises `GatewayError`."""
        copy, name = self._store.copy, FORWARDED + f"{sender}/{request.name}".encode()

        async def submit(change: Transaction) -> None:
            if request.origin and all(holds(copy, check) for check in change.checks):
                await self._repeats.check(sender, request.origin, operation_keys(operation))
            await self._store.change(change.then, checks=change.checks)

        try:
            async with asyncio.timeout(LEADER_TIMEOUT_S):
                await retry_until_response(copy, lambda: submit(submit_transaction(name, operation)))
                response, _ = await wait_for_response(copy, name, operation, submit)
        except MaybeAppliedError as error:
            return _unknown_outcome(str(error))
        except (NotAgentError, TimeoutError):
            raise NoAnswer(f"{self._rules.own} may still apply the write", may_have_happened=True) from None
        return response


def _unknown_outcome(reason: str) -> WriteResponse:
    return WriteResponse(is_done=False, error=reason, is_sure=False)


def _values_of(operation: Transaction) -> list[Content]:
    return [Content(put.value) for put in (*operation.then, *operation.otherwise) if isinstance(put, Put)]


def _with_checks(operation: Transaction, replace: Callable[[Check], Check]) -> Transaction:
    """Return a copy of the transaction with `replace` applied to each of its conditions."""
    checks, then_needs, otherwise_needs = (
        tuple(map(replace, group))
        for group in (operation.checks, operation.then_needs, operation.otherwise_needs)
    )
    return Transaction(checks, operation.then, operation.otherwise, then_needs, otherwise_needs)


def _check_keys(operation: Transaction, keys: Collection[bytes]) -> None:
    """Raise `GatewayError` if the transaction changes anything other than these keys and their details."""
    for change in (*operation.then, *operation.otherwise):
        if user_key_of(change.key) not in keys or (isinstance(change, Delete) and change.end):
            raise GatewayError("found a change to keys outside the rule")
        check_portable(change)
