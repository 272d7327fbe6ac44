"""Writes at all sites of a rule or at none: this site asks the others for a promise, decides, and tells them.

The decision and the write at this site are one transaction. Before it, silence and refusals drop the write;
after it, everybody hears of it, however long that takes and whichever member speaks for the site by then.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

import msgspec

from gateway.cluster.asked_writes import WRITES, AskedWrite, WriteAnswer, answering
from gateway.cluster.guards import guard_of
from gateway.cluster.refusals import WriteDenied, WriteInvalid
from gateway.cluster.storage.engine import Compacted, NoAnswer
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgent
from gateway.cluster.storage.sites.agreement.agreed_keys import after, recorded, union
from gateway.cluster.storage.sites.agreement.messages import (
    DecideWrite,
    DecisionStored,
    Prepare,
    Promised,
    State,
)
from gateway.cluster.storage.sites.agreement.records import (
    BEGUN,
    COMMITTED,
    OTHER_RULES,
    RUNS,
    Begun,
    Changes,
    Committed,
    RunRecord,
    Seen,
    Versions,
    content_of,
    decode_begun,
    decode_committed,
    decode_run,
    encode,
    keys_of,
    open_step,
    split_name,
    unlocking,
)
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.storage.sites.agreement.store_steps import persist, unchanged
from gateway.cluster.storage.sites.agreement.waiting import WaitingWrites
from gateway.cluster.storage.sites.agreement.write_plan import WritePlan, plan_write
from gateway.cluster.storage.sites.changes.agreed import contents_of
from gateway.cluster.storage.sites.changes.records import digest_of
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.ports import SiteLines, SiteRefused, SiteSilent
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.backoff import PlainBackoff
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

PROMISE_S: Final = 10.0  # until a site that does not answer drops the write
LOCKED_S: Final = 12.0  # that a write waits for others of the same keys
PAUSE_S: Final = 0.05  # until it is tried again, and longer each time
PAUSE_S_MAX: Final = 1.0
TELL_S: Final = 15.0  # for an answer that the decision has arrived
AGAIN_S: Final = 2.0  # until it is told again
CONTENT_S: Final = 20.0  # for the content of files to reach the other sites
GREETING_POLL_S: Final = 0.05  # between two checks whether the other sites have greeted this agent


class Coordinator:
    """`run` it; `write` for each write that is asked for."""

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
    ) -> None:
        """`run`: a name that no other agent of this site ever had."""
        self._lines: Final = lines
        self._store: Final = store
        self._rules: Final = rules
        self._waiting: Final = waiting
        self._stream: Final = stream
        self._clock: Final = clock
        self._run: Final = run
        self._number = 0
        self._untold: Final[asyncio.Queue[str]] = asyncio.Queue()
        self._finishing: Final = asyncio.Lock()  # held while a `Committed` is updated

    def state_of(self, name: str) -> State:
        """Of a write that this site coordinates, or did."""
        copy = self._store.copy
        item = copy.get(BEGUN + name.encode())
        if item is not None:
            begun = decode_begun(item.value)
            return State.OPEN if not begun.is_decided else State.DONE if begun.is_done else State.DROPPED
        try:
            site, run, number = split_name(name)
        except ValueError:
            return State.UNKNOWN
        known = copy.get(RUNS + run.encode())
        is_known = known is not None and number <= decode_run(known.value).last
        return State.OVER if site == self._rules.own and is_known else State.UNKNOWN

    def is_committed(self, name: str) -> bool:
        """Return whether a write in steps that is `OVER` is known to have succeeded."""
        _, run, number = split_name(name)
        return number in self._committed(run)

    def _committed(self, run: str) -> Committed:
        item = self._store.copy.get(COMMITTED + run.encode())
        return Committed() if item is None else decode_committed(item.value)

    # One write

    async def write(self, name: bytes, asked: AskedWrite) -> None:
        """Until it is done here, refused or taken back. `name`: of the question."""
        if asked.written is not None:
            await self._waiting.wait(name, asked)
            return
        now_s, copy, operation = asyncio.get_running_loop().time, self._store.copy, asked.operation
        until_s, seen = now_s() + LOCKED_S, Seen()
        backoff = PlainBackoff(first_s=PAUSE_S, limit_s=PAUSE_S_MAX)
        while copy.get(WRITES + name) is not None:
            begun_s = now_s()
            try:
                locked = await self._attempt(name, operation, seen)
            except (NoAnswer, NotAgent):
                raise
            except GatewayError as error:
                await self._refuse(name, error)
                return
            if not locked:
                return
            if now_s() > until_s:
                await self._refuse(name, GatewayError(f"nothing was written: {locked}"))
                return
            await asyncio.sleep(backoff.wait_s() + self._rank() * 2 * (now_s() - begun_s))

    def _rank(self) -> int:
        """Sites that want the same at the same time give way by name."""
        return sorted([self._rules.own, *self._lines.others]).index(self._rules.own)

    async def _refuse(self, name: bytes, error: GatewayError) -> None:
        copy = self._store.copy

        async def refuse() -> None:
            if copy.get(WRITES + name) is not None:
                answer = answering(name, WriteAnswer.refusing(error))
                await self._store.change(answer, checks=[unchanged(copy, WRITES + name)])

        await persist(copy, refuse)

    async def _attempt(self, name: bytes, operation: Transaction, seen: Seen) -> str:
        """Why it has to be tried again; empty once it has its answer. Raises `GatewayError` for never."""
        copy = self._store.copy
        plan = plan_write(copy, self._rules, name, operation)
        is_waiting = self._waiting.concerns(plan.then)
        if is_waiting and plan.shares:
            text = "found keys that wait for another site beside keys that go to all or none"
            raise WriteInvalid(f"{text}, expected one write for each")
        if not plan.shares:
            awaited = tuple(self._rules.waiting(plan.then, copy.get))
            written = AskedWrite(operation, msgspec.structs.replace(plan.answer(), awaited=awaited))
            end = (Put(WRITES + name, encode(written)),) if is_waiting else answering(name, plan.answer())
            then = [*plan.then, *end]
            return "" if await self._store.change(then, checks=plan.checks) else "somebody else was quicker"
        await self._wait_for_greetings(plan)
        await self._bring_content(plan)
        with suppress(Compacted):  # then the stream reads all keys again by itself
            await self._stream.catch_up()
        keys = () if plan.is_stepwise else plan.keys
        if locked := next((item for key in keys if (item := copy.get(guard_of(key)))), None):
            return locked.value.decode(errors="replace")
        if plan.is_stepwise and (step := open_step(copy, plan.keys)):
            return f"{step} may still be undone"
        self._number += 1
        write = f"{self._rules.own}-{self._run}-{self._number}"
        if not await persist(copy, lambda: self._begin(write, plan)):
            return "somebody else was quicker"
        versions = {
            key: after(version, seen.get(key, {}))
            for key, version in self._stream.versions_for(plan.shared).items()
        }
        plan = msgspec.structs.replace(plan, versions=versions)
        troubles, locks = await self._ask_for_promises(write, plan, seen)
        if troubles or locks or not await persist(copy, lambda: self._decide(write, name, plan)):
            await persist(copy, lambda: self._drop(write))
        self._untold.put_nowait(write)
        if troubles:
            text = f"nothing was written: {'; '.join(troubles)}"
            raise WriteDenied(text) if OTHER_RULES in text else GatewayError(text)
        if copy.get(WRITES + name) is None:
            return ""
        return locks[0] if locks else "somebody else was quicker"

    async def _wait_for_greetings(self, plan: WritePlan) -> None:
        """Wait until each site has greeted this agent: only a greeting shows that the store was restored."""
        now_s = asyncio.get_running_loop().time
        until_s = now_s() + PROMISE_S
        while sites := [site for site in sorted(plan.shares) if self._stream.level(site) is None]:
            if silent := [site for site in sites if now_s() > until_s or not self._lines.is_reached(site)]:
                troubles = [f"{site} does not answer" for site in silent]
                raise GatewayError(f"nothing was written: {'; '.join(troubles)}")
            await asyncio.sleep(GREETING_POLL_S)

    async def _bring_content(self, plan: WritePlan) -> None:
        """Send the content of files first: a site that promises a write must be able to apply it."""

        async def bring(site: str, share: Changes) -> str:
            try:
                async with asyncio.timeout(CONTENT_S):
                    await self._stream.bring_content(site, contents_of(share).values())
            except TimeoutError:
                return f"{site} does not have the whole file yet; a retry resumes the transfer"
            except GatewayError as error:
                return f"the file does not reach {site}: {error}"
            return ""

        found = await asyncio.gather(*[bring(site, share) for site, share in sorted(plan.shares.items())])
        if troubles := [trouble for trouble in found if trouble]:
            raise GatewayError(f"nothing was written: {'; '.join(troubles)}")

    def _note_newer(self, plan: WritePlan, newer: Versions, seen: Seen) -> None:
        """Let the next attempt replace versions of another site that the stream has not brought yet.

        A write with a condition on such a key waits for the stream, unless the content is the same.
        """
        checked = plan.checked
        for key, version in newer.items():
            digest = digest_of(content_of(self._store.copy, key))
            if key not in checked or all(change.value == digest for change in version.changes):
                seen[key] = union(seen.get(key, {}), version.seen)

    async def _begin(self, write: str, plan: WritePlan) -> bool:
        """Lock the keys here, and remember whom else this concerns."""
        copy, key = self._store.copy, BEGUN + write.encode()
        if copy.get(key) is not None:
            return True
        keys = () if plan.is_stepwise else plan.keys
        guards = [guard_of(one) for one in keys]
        lock = f"it is written at all its sites or at none ({write})".encode()
        now_ms = self._clock.wall_ns() // 1_000_000
        begun = Begun(plan.shares, keys, now_ms, is_stepwise=plan.is_stepwise, is_versioned=True)
        then = [
            Put(key, encode(begun)),
            Put(RUNS + self._run.encode(), encode(RunRecord(self._number))),
            *[Put(guard, lock) for guard in guards],
        ]
        checks = [*plan.checks, Check(key, revision=0), *[Check(guard, revision=0) for guard in guards]]
        return await self._store.change(then, checks=checks) is not None

    async def _ask_for_promises(self, write: str, plan: WritePlan, seen: Seen) -> tuple[list[str], list[str]]:
        """Why it cannot be, and why not yet."""
        sites = tuple(sorted(plan.shares))

        async def ask(site: str) -> tuple[str, str]:
            share = plan.shares[site]
            versions = {key: plan.versions[key] for key in keys_of(share) if key in plan.versions}
            known = {
                key: union(recorded(self._stream, key).seen, seen.get(key, {}))
                for key in (*versions, *plan.checked)
                if site in self._rules.others_of(key)
            }
            try:
                request = Prepare(write, sites, share, plan.is_stepwise, versions, known)
                answer: Promised = await self._lines.ask(site, request, within_s=PROMISE_S)
            except SiteSilent:
                return f"{site} does not answer", ""
            except SiteRefused as error:
                return f"{site} refuses it: {error}", ""
            self._note_newer(plan, answer.newer, seen)
            return "", answer.locked and f"at {site}, {answer.locked}"

        found = []
        for some in [[site] for site in sites] if plan.is_stepwise else [sites]:
            found += await asyncio.gather(*map(ask, some))
            if any(map(any, found)):
                break  # no further step is taken
        return [trouble for trouble, _ in found if trouble], [lock for _, lock in found if lock]

    async def _decide(self, write: str, name: bytes, plan: WritePlan) -> bool:
        """Write it here, which is the decision. False where something else has changed."""
        copy, key = self._store.copy, BEGUN + write.encode()
        item = copy.get(key)
        assert item is not None
        begun = decode_begun(item.value)
        if begun.is_decided:
            return begun.is_done
        decided = msgspec.structs.replace(begun, is_decided=True, is_done=True)
        then = [
            *plan.then,
            *unlocking(begun.keys),
            Put(key, encode(decided)),
            *answering(name, plan.answer()),
        ]
        guards = [unchanged(copy, guard_of(one)) for one in begun.keys]
        checks = [*plan.checks, unchanged(copy, key), *guards]
        if plan.is_stepwise:  # no step of another site came in between
            if open_step(copy, plan.keys):
                return False
            checks += [unchanged(copy, one) for one in plan.keys]
        try:
            return await self._stream.commit(then, plan.versions, checks=checks) is not None
        except (NoAnswer, NotAgent):
            raise
        except GatewayError:  # such as a key of this site alone that is locked
            return False

    async def _drop(self, write: str) -> None:
        copy, key = self._store.copy, BEGUN + write.encode()
        while (item := copy.get(key)) is not None:
            begun = decode_begun(item.value)
            if begun.is_decided:
                return
            decided = msgspec.structs.replace(begun, is_decided=True)
            then = [*unlocking(begun.keys), Put(key, encode(decided))]
            if await self._store.change(then, checks=[unchanged(copy, key)]) is not None:
                return

    # Decisions

    async def run(self) -> None:
        """Drop what an agent before this one had begun, and tell all decisions. Until cancelled."""
        copy = self._store.copy
        for key, _ in list(copy.range(BEGUN, end_of(BEGUN))):
            write = key[len(BEGUN) :].decode()
            await persist(copy, lambda: self._drop(write))  # noqa: B023 - it is awaited here
            self._untold.put_nowait(write)
        async with asyncio.TaskGroup() as tasks:
            while True:
                tasks.create_task(self._tell(await self._untold.get()))

    async def _tell(self, write: str) -> None:
        """All others, until they have it."""
        key = BEGUN + write.encode()
        item = self._store.copy.get(key)
        assert item is not None
        begun = decode_begun(item.value)
        sites = sorted(begun.shares, reverse=True)  # steps are undone in this order
        for some in [[site] for site in sites] if begun.is_stepwise else [sites]:
            await asyncio.gather(*[self._tell_site(site, write, begun) for site in some])
        await persist(self._store.copy, lambda: self._finish(write, begun))

    async def _finish(self, write: str, begun: Begun) -> None:
        """Forget a write whose decision all sites have. Only the success of steps is remembered."""
        forget = Delete(BEGUN + write.encode())
        if not (begun.is_stepwise and begun.is_done):
            await self._store.change([forget])
            return
        _, run, number = split_name(write)
        copy, key = self._store.copy, COMMITTED + run.encode()
        async with self._finishing:
            while copy.get(forget.key) is not None:
                note = Put(key, encode(self._committed(run).adding(number)))
                await self._store.change([forget, note], checks=[unchanged(copy, key)])

    async def _tell_site(self, site: str, write: str, begun: Begun) -> None:
        while True:
            try:
                answer: DecisionStored = await self._lines.ask(
                    site, DecideWrite(write, begun.is_done), within_s=TELL_S
                )
                level = self._stream.level(site)
                if answer.is_known or (begun.is_versioned and level):
                    return
                if begun.is_versioned and level is None:  # repeating the write could replace a newer one
                    await asyncio.sleep(AGAIN_S)
                    continue
                share = begun.shares[site]
                again = Prepare(write, tuple(sorted(begun.shares)), share, begun.is_stepwise)
                # Its store is from before the promise, and the stream does not bring it this write.
                promised: Promised = await self._lines.ask(site, again, within_s=TELL_S)
                if promised.locked:
                    await asyncio.sleep(AGAIN_S)
            except (SiteSilent, SiteRefused):
                await asyncio.sleep(AGAIN_S)
