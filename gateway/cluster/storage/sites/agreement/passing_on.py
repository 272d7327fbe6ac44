"""Writes of keys that another site leads: they go there, and are answered once the copy here has them.

Revisions are those of one site. So a condition on one becomes a condition on what the key holds.
"""

from __future__ import annotations

import asyncio
import logging
import secrets
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import ClassVar, Final

import msgspec

from gateway.cluster.asked_writes import (
    PASSED,
    WRITES,
    AskedWrite,
    PassedWrite,
    WriteAnswer,
    answering,
    asking,
    encode,
)
from gateway.cluster.refusals import WriteDenied, WriteInvalid, error_of
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.entries import DETAILS, LOCKS
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgent
from gateway.cluster.storage.sites.agreement.asked import wait_for_answer
from gateway.cluster.storage.sites.agreement.lead_keeper import LeadKeeper
from gateway.cluster.storage.sites.agreement.lead_records import Cursor
from gateway.cluster.storage.sites.agreement.leads import Leads
from gateway.cluster.storage.sites.agreement.records import Changes, keys_in, keys_of, subject_of
from gateway.cluster.storage.sites.agreement.repeats import MaybeApplied, RepeatedWrites
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.agreement.store_steps import holds, persist, unchanged
from gateway.cluster.storage.sites.agreement.write_plan import check_portable
from gateway.cluster.storage.sites.changes.chunks import locked_until_ms
from gateway.cluster.storage.sites.changes.records import Content, digest_of
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.config import SiteRule
from gateway.cluster.storage.sites.ports import SiteLines, SiteRequest, SiteSilent, Urgency
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

LEADER_S: Final = 15.0  # for its answer: it may wait for another site itself
ATTEMPT_S: Final = 5.0  # until the request is repeated: its agent may have changed
COPY_S: Final = 8.0  # until the copy here has the write
AGAIN_S: Final = 0.2
REPEAT_MS: Final = 120_000  # for which a write is sent again: the leader remembers its answer for longer
_NEVER: Final = Check(b"\x00sites/nothing", value=b"")  # holds in no store


class Passed(msgspec.Struct, frozen=True, array_like=True):
    """What became of it. `is_copied`: the asking site has its keys as they were then, or newer."""

    answer: WriteAnswer
    is_copied: bool = False
    lacks_content: bool = False  # of a file or object: send it, and repeat the request


_WITHOUT_CONTENT: Final = Passed(WriteAnswer(is_done=False, error="it lacks the content"), lacks_content=True)


class PassOn(SiteRequest, frozen=True, array_like=True):
    """To the leader: write this, once for each `name`.

    `digests`: of what the keys held at the asking site whose revisions its conditions name.
    """

    answer: ClassVar = Passed
    name: str
    operation: Transaction
    digests: dict[bytes, bytes]
    cursor: Cursor | None = None  # only the previous release sends one
    origin: str = ""  # only if it may have been sent before: the leader's origin at that time


class Recover(SiteRequest, frozen=True, array_like=True):
    """To the leader: write content that was set aside, once for each `name`. Its chunks were sent first."""

    answer: ClassVar = Passed
    name: str
    key: bytes
    content: Content
    origin: str = ""  # as in `PassOn`


class PassingOn:
    """`write` at a site with a copy, `hear` at the one that leads."""

    def __init__(
        self,
        lines: SiteLines,
        store: AgentStore,
        rules: AgreementRules,
        leads: Leads,
        keeper: LeadKeeper,
        stream: ChangeStream,
        *,
        clock: Clock,
        run: str,
    ) -> None:
        """`run`: a name that no other agent of this site ever had."""
        self._lines: Final = lines
        self._store: Final = store
        self._rules: Final = rules
        self._leads: Final = leads
        self._keeper: Final = keeper
        self._stream: Final = stream
        self._clock: Final = clock
        self._run: Final = run
        self._repeats: Final = RepeatedWrites(rules, leads, stream)
        self._number = 0

    def _led_elsewhere(self, key: bytes) -> SiteRule | None:
        rule = self._rules.of(key)
        is_copy = rule is not None and bool(rule.lead) and self._rules.own in rule.at
        return rule if rule is not None and is_copy and self._leads.of(rule).site != self._rules.own else None

    # At the site with a copy

    def concerns(self, name: bytes, asked: AskedWrite) -> bool:
        """Whether it is for another site. What was passed on to this one goes no further."""
        if asked.written is not None or name.startswith(PASSED):
            return False
        changes = (*asked.operation.then, *asked.operation.otherwise)
        return asked.passed is not None or any(map(self._led_elsewhere, keys_of(changes)))

    async def write(self, name: bytes, asked: AskedWrite) -> None:
        """Until it has its answer, or was taken back. Raises as `AgentStore.change`."""
        copy, operation, passed = self._store.copy, asked.operation, asked.passed
        now_ms = self._clock.wall_ns() // 1_000_000
        try:
            if passed is None:
                self._number += 1
                site = self._leader_of(operation)
                passed = PassedWrite(
                    site, f"{self._run}/{self._number}", now_ms, self._stream.origin_of(site)
                )
        except GatewayError as error:
            answer = WriteAnswer.refusing(error, "nothing was written: ")
        else:
            if asked.passed is None:
                begun = Put(WRITES + name, encode(AskedWrite(operation, passed=passed)))
                if await self._store.change([begun], checks=[unchanged(copy, WRITES + name)]) is None:
                    return
            left, rule = copy.get(WRITES + name), self._rules.of(keys_in(operation)[0])
            if left is None or rule is None or not 0 <= now_ms - passed.since_ms < REPEAT_MS:
                answer = _unsure(f"it may have gone to {passed.site}, which leads these keys")
            else:
                is_sent = asked.passed is not None
                answer = await self._pass_on(passed, operation, since=left.changed, is_sent=is_sent)

        async def leave() -> None:
            if copy.get(WRITES + name) is not None:
                await self._store.change(answering(name, answer), checks=[unchanged(copy, WRITES + name)])

        await persist(copy, leave)

    def _leader_of(self, operation: Transaction) -> str:
        """The site that leads all its keys. Raises `GatewayError` where it cannot be passed on."""
        keys = keys_in(operation)
        rule = next(filter(None, map(self._led_elsewhere, keys)))
        site = self._leads.of(rule).site
        for change in (*operation.then, *operation.otherwise):
            if isinstance(change, Delete) and change.end:
                raise WriteInvalid(f"found a range of keys, or an object, of {rule.match}: ask at {site}")
            check_portable(change)
        for key in keys:
            if self._rules.of(key) is not rule:
                found = f"{key.decode(errors='backslashreplace')} beside keys of {rule.match}"
                raise WriteInvalid(f"found {found}, which {site} leads: expected one write for each rule")
        self._check_leader(rule, site)
        return site

    def _check_leader(self, rule: SiteRule, site: str) -> None:
        if not self._lines.is_reached(site):
            raise GatewayError(f"{site} leads these keys, and does not answer")
        self._keeper.check_release(rule, site)

    async def _pass_on(
        self, to: PassedWrite, operation: Transaction, *, since: int, is_sent: bool
    ) -> WriteAnswer:
        """`since`: the revision at which it was begun. `is_sent`: an agent before may have sent it."""
        copy, digests = self._store.copy, dict[bytes, bytes]()

        def portable(check: Check) -> Check:
            if not check.revision:
                return check
            if not holds(copy, check) or check.key.startswith(LOCKS):
                return _NEVER
            digests[check.key] = self.digest(check.key)
            return check

        there = _with_checks(operation, portable)
        site, request = to.site, PassOn(to.name, there, digests)
        values = _values_of(operation)
        try:
            await self._stream.bring_content(site, values)  # of files
        except GatewayError as error:
            text = f"the file did not reach {site}, which leads these keys: {error}"
            return (
                _unsure(text) if is_sent else WriteAnswer(is_done=False, error=f"nothing was written: {text}")
            )
        passed = await self._ask(site, request, values, origin=to.origin or site, is_sent=is_sent)
        answer = passed.answer
        if answer.error:
            return WriteAnswer(
                is_done=False,
                error=f"at {site}: {answer.error}",
                is_sure=answer.is_sure,
                refusal=answer.refusal,
            )
        then = operation.then if answer.is_done else operation.otherwise
        if then and not passed.is_copied:
            return _unsure(f"it is written at {site}, but the copy of this site does not have it yet")
        return WriteAnswer(answer.is_done, answer.count, revision=self._revision_of(then, after=since))

    async def _ask(
        self,
        site: str,
        request: PassOn | Recover,
        contents: Collection[Content],
        *,
        origin: str,
        is_sent: bool,
    ) -> Passed:
        """Again where the line fails: another member may speak for that site in a moment."""
        now_s = asyncio.get_running_loop().time
        until_s, reason = now_s() + LEADER_S, "it does not answer"
        is_retry = False
        while (left_s := until_s - now_s()) > 0:
            try:
                if is_retry:  # the site may have been restored, and lost the content of files
                    async with asyncio.timeout(min(left_s, ATTEMPT_S)):
                        await self._stream.bring_content(site, contents)
                is_retry = True
                if is_sent:
                    request = msgspec.structs.replace(request, origin=origin)
                passed: Passed = await self._lines.ask(
                    site, request, urgency=Urgency.URGENT, within_s=min(left_s, ATTEMPT_S)
                )
            except SiteSilent as error:
                is_sent |= error.may_have_happened
                await asyncio.sleep(AGAIN_S)
            except TimeoutError:
                continue
            except GatewayError as error:
                reason = str(error)
                break
            else:
                if not passed.lacks_content:
                    return passed
                reason = passed.answer.error
                await asyncio.sleep(AGAIN_S)
        text = f"{reason}, and {'it may be written still' if is_sent else 'nothing was written'}"
        return Passed(WriteAnswer(is_done=False, error=text, is_sure=not is_sent))

    def digest(self, key: bytes) -> bytes:
        """Return the digest of what a key holds here; empty if there is no such key."""
        item, details = self._store.copy.get(key), self._store.copy.get(DETAILS + key)
        if item is None:
            return b""
        is_current = details is not None and details.changed == item.changed
        return digest_of(Content(item.value, details.value if details and is_current else b""))

    async def recover(self, key: bytes, content: Content) -> None:
        """Write content that was set aside, through the site that leads now. Raises `GatewayError`."""
        request, rule = Recover(secrets.token_hex(8), key, content), self._led_elsewhere(key)
        if rule is None:
            answer = await self._submit(self._rules.own, request, self._recovering(request))
        else:
            site = self._leads.of(rule).site
            self._check_leader(rule, site)
            await self._stream.bring_content(site, [content])
            origin = self._stream.origin_of(site)
            answer = (await self._ask(site, request, [content], origin=origin, is_sent=False)).answer
        if answer.error:
            raise error_of(answer.error, answer.refusal)
        if not answer.is_done:
            raise GatewayError("an object was locked under this key meanwhile")

    def _revision_of(self, then: Changes, *, after: int) -> int:
        """At which the copy got just this; 0 where somebody had replaced it before it came."""
        copy = self._store.copy
        wanted = {(one.key, one.value if isinstance(one, Put) else None) for one in then}
        puts = {one for one in wanted if one[1] is not None}
        for revision in range(after + 1, copy.revision + 1):
            changes = copy.changes_at(revision) or ()
            found = {(one.key, None if one.item is None else one.item.value) for one in changes}
            if puts <= found and wanted & found:
                return revision
        return 0

    # At the site that leads

    async def hear(self, sender: str, request: PassOn) -> Passed:
        """As a write of a program here. Raises `GatewayError`."""
        copy, keys = self._store.copy, keys_in(request.operation)
        if request.cursor is not None:
            raise GatewayError(f"these keys are paused: upgrade {sender} to the release of {self._rules.own}")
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

        answer = await self._submit(sender, request, _with_checks(request.operation, local))
        return Passed(answer, is_copied=not answer.error and await self._copy_to(sender, keys))

    async def hear_recovery(self, sender: str, request: Recover) -> Passed:
        """Answer `Recover`. Raises `GatewayError`."""
        self._check_sender(sender, [request.key])
        if not await self._stream.has_content([request.content]):
            return _WITHOUT_CONTENT
        answer = await self._submit(sender, request, self._recovering(request))
        return Passed(answer, is_copied=not answer.error and await self._copy_to(sender, [request.key]))

    def _check_sender(self, sender: str, keys: Collection[bytes]) -> None:
        for key in keys:
            rule = self._rules.of(key)
            if rule is None or not rule.lead or not {sender, self._rules.own} <= {*rule.at}:
                raise GatewayError(f"no rule lets {sender} write {key.decode(errors='backslashreplace')}")

    def _recovering(self, request: Recover) -> Transaction:
        """Return the write that restores a key. Raises `WriteDenied` if it holds a locked object."""
        copy, key, content = self._store.copy, request.key, request.content
        lock = copy.get(LOCKS + key)
        is_locked = lock is not None and int(lock.value) > self._clock.wall_ns() // 1_000_000
        if is_locked and self.digest(key) != digest_of(content):
            raise WriteDenied("the key holds an object that is locked")
        until_ms = locked_until_ms(content)
        then = (
            Delete(key) if content.value is None else Put(key, content.value),
            Put(DETAILS + key, content.details) if content.details else Delete(DETAILS + key),
            Put(LOCKS + key, b"%d" % until_ms) if until_ms else Delete(LOCKS + key),
        )
        return Transaction((unchanged(copy, LOCKS + key),), then)

    async def _copy_to(self, site: str, keys: Collection[bytes]) -> bool:
        """Send keys to a site now. Return whether it has stored them as they are, or newer."""
        stream, places = self._stream, dict[bytes, int]()
        with suppress(TimeoutError):
            async with asyncio.timeout(COPY_S):
                while True:
                    try:
                        await stream.catch_up()
                        for key in keys:
                            if (entry := stream.entry(key)) is not None:
                                places.setdefault(key, entry.record.place)
                                await stream.send_now(site, key)
                    except GatewayError as error:
                        _log.info("a forwarded write is copied later", extra={"reason": str(error)})
                    else:
                        is_recorded = all(key in places or not self.digest(key) for key in keys)
                        if is_recorded and all(
                            stream.holds(site, key, place) for key, place in places.items()
                        ):
                            return True
                    await asyncio.sleep(AGAIN_S)
        return False

    async def _submit(self, sender: str, request: PassOn | Recover, operation: Transaction) -> WriteAnswer:
        """Have this site's agent make a write, once for each name. Raises `GatewayError`."""
        copy, name = self._store.copy, PASSED + f"{sender}/{request.name}".encode()

        async def submit(change: Transaction) -> None:
            if request.origin and all(holds(copy, check) for check in change.checks):
                await self._repeats.check(sender, request.origin, keys_in(operation))
            await self._store.change(change.then, checks=change.checks)

        try:
            async with asyncio.timeout(LEADER_S):
                await persist(copy, lambda: submit(asking(name, operation)))
                answer, _ = await wait_for_answer(copy, name, operation, submit)
        except MaybeApplied as error:
            return _unsure(str(error))
        except (NotAgent, TimeoutError):
            raise NoAnswer(f"{self._rules.own} may write it still", may_have_happened=True) from None
        return answer


def _unsure(reason: str) -> WriteAnswer:
    return WriteAnswer(is_done=False, error=reason, is_sure=False)


def _values_of(operation: Transaction) -> list[Content]:
    return [Content(put.value) for put in (*operation.then, *operation.otherwise) if isinstance(put, Put)]


def _with_checks(operation: Transaction, replace: Callable[[Check], Check]) -> Transaction:
    """The same with other conditions."""
    checks, then_needs, otherwise_needs = (
        tuple(map(replace, some))
        for some in (operation.checks, operation.then_needs, operation.otherwise_needs)
    )
    return Transaction(checks, operation.then, operation.otherwise, then_needs, otherwise_needs)


def _check_keys(operation: Transaction, keys: Collection[bytes]) -> None:
    """Raises `GatewayError` where it changes more than these keys and their details."""
    for change in (*operation.then, *operation.otherwise):
        if subject_of(change.key) not in keys or (isinstance(change, Delete) and change.end):
            raise GatewayError("found a change of other keys than those of the rule")
        check_portable(change)
