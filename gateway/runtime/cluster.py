"""The gateway as a member of a cluster.

It starts and stops the member, shows its state, and executes what people ask of it.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal

from gateway.aio.pump import Pump
from gateway.aio.supervisor import Supervisor
from gateway.api.answers import Handler, refusal
from gateway.api.cluster import (
    FILES,
    PATH,
    ChangesView,
    ClusterRequest,
    Done,
    Interest,
    KeysView,
    KeyView,
    answer_cluster,
    text_of,
)
from gateway.api.cluster_files import ClusterFiles
from gateway.api.source import ClusterView, MemberView
from gateway.cluster.asked_writes import COMMANDS, is_for_agent
from gateway.cluster.member import Member
from gateway.cluster.node import GroupSpec
from gateway.cluster.peers import MemberAddress
from gateway.cluster.queries import FOUND_MAX, look_up
from gateway.cluster.requests import Answer, Answered, Refusal, Unknown
from gateway.cluster.service import ClusterMember
from gateway.cluster.wire.changes import end_of, first_of
from gateway.cluster.wire.commands import Delete, Outcome, Put
from gateway.cluster.wire.frames import Look
from gateway.config.cluster import ClusterSection, survivors
from gateway.consensus import quorum
from gateway.consensus.strategy import NOBODY, Members, NodeId, Transfer
from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError, GatewayError, StorageError
from gateway.core.service import Service, ServiceHealth
from gateway.disk.filesystem import FileSystem
from gateway.runtime.cluster_advice import advice_for
from gateway.runtime.cluster_birth import DIRECTORY, read_birth
from gateway.runtime.cluster_changes import follow
from gateway.runtime.cluster_reads import read, why_not_here
from gateway.runtime.cluster_settings import (
    GROUP,
    algorithm_of,
    identity_of,
    keyring_of,
    places_of,
    read_keys,
)

if TYPE_CHECKING:
    from gateway.cluster.keyring import Keyring

_log = logging.getLogger("gateway.cluster")

TASK: Final = "cluster"
LEADS_NS: Final = 2_000_000_000  # for a majority to confirm who leads
ANSWER_NS: Final = 10_000_000_000  # for what people ask


class EmbeddedMember(Service[ClusterSection]):
    """Implements `ClusterSource` and `Leading`. A fault of the member is shown, and stops nothing else."""

    def __init__(
        self, *, home: Path, state: Path, filesystem: FileSystem, clock: Clock, supervisor: Supervisor
    ) -> None:
        """`home`: the directory of the configuration."""
        self._home: Final = home
        self._state: Final = state
        self._filesystem: Final = filesystem
        self._clock: Final = clock
        self._supervisor: Final = supervisor
        self._section: ClusterSection
        self._reason = ""
        self._service: ClusterMember | None = None
        self._keys: Keyring | None = None

    async def start(self, section: ClusterSection) -> None:
        """Take part, where this is a member; else the status says why it is none."""
        self.prepare(section)
        if self._service is not None:
            self._supervisor.spawn(TASK, self._service.run)

    def prepare(self, section: ClusterSection) -> None:
        """All of the start that needs no other member."""
        self._section = section
        state, filesystem, clock = self._state, self._filesystem, self._clock
        advice = advice_for(self._home, section, state)
        try:
            birth = read_birth(filesystem, state, section, advice=advice)
            identity = identity_of(section, self._home)
            self._keys = keyring_of(section, self._home)
            algorithm = algorithm_of(section, self._keys, clock)
        except (ConfigError, StorageError) as error:
            self._reason = str(error)
            return
        listen = section.listen or section.members[section.member]
        self._service = ClusterMember(
            state / DIRECTORY,
            {GROUP: GroupSpec(Members(birth.first), algorithm)},
            identity,
            places=places_of(section),
            listen=MemberAddress(listen.host, listen.port),
            filesystem=filesystem,
            clock=clock,
            is_joining=birth.is_joining,
            advice=advice,
        )

    async def leads(self) -> bool:
        """Whether this gateway leads, as a majority confirms after it was asked: two never both do."""
        try:
            member = self._member()
        except GatewayError:
            return False
        if member.leader != member.node or member.doubts is not None:  # then reads confirm no lead
            return False
        confirmed: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

        def passed(problem: Refusal | Unknown | None) -> None:
            if not confirmed.done():
                confirmed.set_result(problem is None)

        now_ns = self._clock.monotonic_ns()
        member.read(passed, now_ns, until_ns=now_ns + LEADS_NS)
        assert self._service is not None
        self._service.wake()
        is_leader = await confirmed and member.leader == member.node
        if not is_leader or member.store.get(COMMANDS) is None:
            return is_leader
        return await self._site_leads(now_ns)

    async def _site_leads(self, asked_ns: int) -> bool:
        """Whether its agent says so, soon enough for a command: among several sites one leads."""
        answered: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()

        def answer(found: Answer) -> None:
            if not answered.done():
                answered.set_result(found)

        self._ask_agent(Put(COMMANDS, b""), answer)
        try:
            async with asyncio.timeout(LEADS_NS / 1e9):
                found = await answered
        except TimeoutError:
            return False
        is_soon = self._clock.monotonic_ns() - asked_ns < 2 * LEADS_NS
        return is_soon and isinstance(found, Outcome) and not found.error

    async def stop(self) -> None:
        """Have another member lead, where this one does; it takes part until the gateway has ended."""
        if self._service is not None:
            await self._service.hand_over()

    async def reload(self, section: ClusterSection) -> bool:
        """Take over who may take part and where; False where something else changed: at the next start."""
        if self._service is None:
            return False
        own = section.member
        if section.model_copy(update={"members": self._section.members}) != self._section:
            return False
        if section.listen is None and section.members[own] != self._section.members[own]:
            return False
        if self._keys is not None:
            try:
                self._keys.learn(read_keys(section, self._home))
            except ConfigError as error:
                _log.error("the cluster's members stay as they were", extra={"reason": str(error)})
                return False
        self._section = section
        await self._service.set_places(places_of(section))
        return True

    def admit(self) -> Pump | None:
        """For a program on this machine, whose user was judged; None where this is no member."""
        return None if self._service is None else self._service.incoming.admit()

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        return () if self._service is None else self._service.levels()

    def handlers(self) -> Mapping[str, Handler]:
        """As `Answering.handlers`."""
        own = self.large_values()
        if own is None:
            why = (
                self._reason or "members that do not trust each other keep no files, only text of up to 1 MB"
            )
            files: Handler = lambda *_: refusal(409, why)  # noqa: E731 - as the other one
        else:
            files = own.answer
        return {FILES: files, PATH: partial(answer_cluster, self)}  # the longer path first

    def large_values(self) -> ClusterFiles | None:
        """As `ClusterSource.large_values`."""
        if self._service is None or self._section.algorithm == "pbft":
            return None
        return ClusterFiles(self, self._service.files, self._supervisor.launch)

    def status(self) -> ClusterView:
        """For `/v1/status`."""
        return self.view()

    # ClusterSource

    def view(self) -> ClusterView:
        """As `ClusterSource.view`."""
        section, service = self._section, self._service
        try:
            member = self._member()
        except GatewayError as error:
            reason = self._reason if service is None else service.absence or str(error)
            return ClusterView(name=section.name, member=section.member, state="stopped", reason=reason)
        assert service is not None
        told = member.strategy.audit()
        now_ns = self._clock.monotonic_ns()
        able = service.standing.able(now_ns)
        members = told.members
        voters = quorum.all_voters(members)
        return ClusterView(
            name=section.name,
            member=section.member,
            state="quarantined" if told.quarantined else told.role,
            reason=service.standing.trouble(now_ns) or self._why_nobody_leads(told.leader),
            leader=None if told.leader == NOBODY else told.leader,
            term=told.term,
            committed=told.committed,
            applied=told.applied,
            keys=len(member.store),
            revision=member.store.revision,
            survives=service.standing.spare(now_ns),
            members=tuple(
                MemberView(
                    number=number,
                    address=str(at),
                    role=_role(number, members, voters),
                    is_connected=number in able or number == section.member,
                    trouble="" if number == section.member else _trouble_of(service, number, now_ns),
                )
                for number, at in sorted(section.members.items())
            ),
        )

    def _why_nobody_leads(self, leader: NodeId) -> str:
        assert self._service is not None
        refusals = self._service.peers.refusals()
        if leader != NOBODY or not refusals:
            return ""
        return "; ".join(f"member {node} refuses it: {reason}" for node, reason in refusals.items())

    def health(self) -> ServiceHealth:
        """Ill where this gateway does not do its part, or nobody can."""
        view = self.view()
        reason, warning = _reason_of(view), self._warning_of(view)
        files = self._service.files if self._service is not None else None
        missing = (
            f"{files.missing} files of the store are not here: {files.trouble}"
            if files and files.trouble
            else ""
        )
        return ServiceHealth(
            reasons=(reason,) if reason else (), warnings=tuple(filter(None, (warning, missing)))
        )

    def _warning_of(self, view: ClusterView) -> str:
        """Why no other member may fail now, where one could if all did their part; else empty."""
        voters = [member for member in view.members if member.role in {"voter", "witness"}]
        if view.leader is None or view.survives or not survivors(self._section.algorithm, len(voters)):
            return ""
        missing = (
            f"member {one.number} {one.trouble or 'is not reached'}" for one in voters if not one.is_connected
        )
        return f"no other member may fail now: {'; '.join(missing) or 'members change'}"

    def execute(
        self,
        request: ClusterRequest,
        *,
        done: Callable[[KeyView | KeysView | Done], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """As `ClusterSource.execute`."""
        try:
            member = self._member()
        except GatewayError as error:
            refused(503, str(error))
            return
        now_ns = self._clock.monotonic_ns()
        until_ns = now_ns + ANSWER_NS

        def answered(answer: Answer) -> None:
            if (
                isinstance(answer, Outcome)
                and request.action == "delete"
                and not answer.count
                and not answer.error
            ):
                refused(404, f"there is no key {request.key}")
            elif isinstance(answer, Outcome) and not answer.error:
                done(
                    Done(
                        done=f"{request.action} is {'under way' if request.member else 'done'}",
                        revision=answer.revision,
                    )
                )
            else:
                refused(*_why_not(answer))

        if request.action in {"get", "list"}:
            self._read(member, request, done, refused)
        elif request.action in {"put", "delete"}:
            key = request.key.encode()
            change = Put(key, request.value.encode()) if request.action == "put" else Delete(key)
            asked = partial(self._written, change, answered)
            if reason := why_not_here(member, key, now_ns=now_ns):
                refused(503, reason)
            else:
                member.ask(change, asked, now_ns, until_ns=until_ns)
        elif request.action == "snapshot":
            if member.store.applied:
                member.take_snapshot(
                    lambda: done(Done(done="snapshot is on disk", revision=member.store.revision))
                )
            else:
                refused(409, "nothing was decided yet")
        else:
            members = member.strategy.audit().members
            if request.action == "transfer":
                member.change(Transfer(request.member), answered, now_ns, until_ns=until_ns)
            elif request.member not in quorum.everybody(members):
                refused(404, f"found member {request.member}, which takes no part")
            else:
                member.change(_without(members, request.member), answered, now_ns, until_ns=until_ns)
        assert self._service is not None
        self._service.wake()

    def _written(self, change: Put | Delete, answered: Answered, answer: Answer) -> None:
        """Where only the agent of this site may write it, that is asked."""
        if self._service is None or not (isinstance(answer, Outcome) and is_for_agent(answer.error)):
            answered(answer)
            return
        self._ask_agent(change, answered)

    def _ask_agent(self, change: Put | Delete, answered: Answered) -> None:
        # Here, because only a gateway of several sites needs it.
        from gateway.runtime.cluster_agent_writes import AgentWrite

        service = self._service
        assert service is not None
        AgentWrite(
            service.member(GROUP),
            service.watchers,
            change,
            answered,
            clock=self._clock,
            wake=service.wake,
        ).begin()

    def _read(
        self,
        member: Member,
        request: ClusterRequest,
        done: Callable[[KeyView | KeysView], None],
        refused: Callable[[int, str], None],
    ) -> None:
        def passed(problem: Refusal | Unknown | None) -> None:
            if problem is not None:
                refused(*_why_unread(problem))
                return
            key, is_one = request.key.encode(), request.action == "get"
            look = Look(key) if is_one else Look(first_of(key), end_of(key), FOUND_MAX)
            if reason := why_not_here(member, look.first, look.end, now_ns=self._clock.monotonic_ns()):
                refused(503, reason)
                assert self._service is not None
                self._service.wake()
                return
            found, is_all = look_up(member.store, look)
            keys = tuple(
                KeyView(
                    key=held.key.decode(errors="backslashreplace"),
                    value=text_of(held.value, is_exact=request.is_exact),
                    revision=held.revision,
                    member=member.node,
                )
                for held in found
            )
            if is_one:
                done(keys[0] if keys else KeyView(key=request.key, member=member.node))
            else:
                done(KeysView(revision=member.store.revision, keys=keys, is_all=is_all))

        self._confirm(member, passed)

    def _confirm(self, member: Member, passed: Callable[[Refusal | Unknown | None], None]) -> None:
        """`passed(None)` once its store shows everything acknowledged until now."""
        assert self._service is not None
        until_ns = self._clock.monotonic_ns() + ANSWER_NS
        read(member, passed, clock=self._clock, until_ns=until_ns, wake=self._service.wake)

    def follow(
        self,
        interest: Interest,
        *,
        done: Callable[[ChangesView], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """As `ClusterSource.follow`."""
        service = self._service
        try:
            member = self._member()
        except GatewayError as error:
            refused(503, str(error))
            return
        assert service is not None
        now_ns = self._clock.monotonic_ns()

        def begin(problem: Refusal | Unknown | None) -> None:
            if problem is not None:
                refused(*_why_unread(problem))
                return
            after = member.store.revision if interest.after is None else interest.after
            follow(member, service.watchers, interest, after=after, now_ns=now_ns, done=done, refused=refused)

        if interest.after is None:
            self._confirm(member, begin)
        else:
            begin(None)
        service.wake()

    def _member(self) -> Member:
        if self._service is None:
            raise GatewayError(self._reason)
        return self._service.member(GROUP)


def _reason_of(view: ClusterView) -> str:
    if view.state == "stopped":
        return f"takes no part: {view.reason}"
    if view.leader is None:
        return f"nobody leads, nothing can be written{f': {view.reason}' if view.reason else ''}"
    return view.reason


def _trouble_of(service: ClusterMember, number: NodeId, now_ns: int) -> str:
    """Why another member does not do its part, where that is known."""
    if number in service.incoming.forgetful:
        return "has forgotten what it promised"
    return service.standing.trouble_of(number, now_ns)


def _role(
    number: int, members: Members, voters: frozenset[int]
) -> Literal["voter", "learner", "witness", "outside"]:
    if number in members.witnesses:
        return "witness"
    if number in voters:
        return "voter"
    return "learner" if number in members.learners else "outside"


def _without(members: Members, number: int) -> Members:
    def others(numbers: tuple[int, ...]) -> tuple[int, ...]:
        return tuple(one for one in numbers if one != number)

    return Members(
        others(members.voters), (), others(members.learners), others(members.witnesses), members.places
    )


def _why_unread(problem: Refusal | Unknown) -> tuple[int, str]:
    return (504, problem.reason) if isinstance(problem, Unknown) else _why_not(problem)


def _why_not(answer: Answer) -> tuple[int, str]:
    if isinstance(answer, Outcome):
        return 409, answer.error
    if isinstance(answer, Unknown):
        return 504, f"{answer.reason}: it may have happened, or happen still"
    return 409, answer.reason + (f"; member {answer.leader} does" if answer.leader else "")
