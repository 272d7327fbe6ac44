"""The fleet server at work, for as long as it holds its records and its settings stay the same."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from gateway.aio.supervisor import Supervisor
from gateway.config.installing import what_to_install
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.fleet.errors import FleetError
from gateway.fleet.full_listeners import FullListeners
from gateway.fleet.identity import Member
from gateway.fleet.joining import read_name
from gateway.fleet.local_socket import Action, Question
from gateway.fleet.pairing.code import read_code
from gateway.fleet.pairing.exchange import Admission
from gateway.fleet.repository.published import Published
from gateway.fleet.server.admission import check_admission, describe_replacement
from gateway.fleet.server.announcements import Announcements
from gateway.fleet.server.authority import Authority
from gateway.fleet.server.coordinator import Coordinator
from gateway.fleet.server.enrolments import Enrolments
from gateway.fleet.server.https import HttpsServer, Limits
from gateway.fleet.server.pairings import Invitation, Pairings
from gateway.fleet.server.publications import Publications
from gateway.fleet.server.records import HeldRecords
from gateway.fleet.server.repository_files import RepositoryFiles
from gateway.fleet.server.routes import FleetRoutes
from gateway.fleet.server.server_view import ServerView
from gateway.fleet.server.views import FleetView
from gateway.fleet.settings import Address, ServerSettings
from gateway.fleet.stick.handing_in import hand_in

if TYPE_CHECKING:  # grpcio is loaded only for a stream
    from gateway.fleet.server.news_stream import NewsStream

_log = logging.getLogger("gateway.fleet")

CERTIFICATE_LOOK_S: Final = 3600.0


class FleetServer:
    """`async with server.serving()`."""

    def __init__(
        self,
        settings: ServerSettings,
        records: HeldRecords,
        authority: Authority,
        announcements: Announcements,
        *,
        clock: Clock,
        limits: Limits,
        tick_s: float = 1.0,
    ) -> None:
        """`tick_s`: between two looks at the repository, the roll-outs and the connections."""
        self._settings: Final = settings
        self._authority: Final = authority
        self._announcements: Final = announcements
        self._clock: Final = clock
        self._tick_s: Final = tick_s
        self._tasks: Final = Supervisor()
        self._coordinator: Final = Coordinator(records, clock, announcements.news, announcements.rollout)
        self._publications: Final = Publications(Path(settings.repository), records)
        self._pairings: Final = Pairings(clock, check=self._check_admission, admit=self._admit)
        self._enrolments: Final = Enrolments(
            records=records,
            coordinator=self._coordinator,
            authority=authority,
            repository=Path(settings.repository),
            clock=clock,
            default_url=self._default_url,
            read_group=self._read_group,
        )
        self._routes: Final = FleetRoutes(
            coordinator=self._coordinator,
            records=records,
            authority=authority,
            pairings=self._pairings,
            enrolments=self._enrolments,
            files=RepositoryFiles(Path(settings.repository)),
            serves_anybody=settings.serves_anybody,
            clock=clock,
        )
        self._https: Final = HttpsServer(authority.context, self._routes, self._tasks.launch, limits)
        self._stream: NewsStream | None = None
        self._published: Published
        self._troubles: Final[dict[str, str]] = {}  # by task
        self._full: Final = FullListeners()
        self._address = ""

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[None]:
        """Raises `GatewayError` where store, repository or address cannot be used."""
        await self._coordinator.load()
        await self._enrolments.load()
        await self._take_publication()
        async with AsyncExitStack() as at_end:
            await self._tasks.__aenter__()
            at_end.push_async_callback(self._tasks.__aexit__, None, None, None)  # errors pass as they are
            at_end.callback(self._https.close)
            if self._settings.stream is not None:
                await self._start_stream(self._settings.stream, at_end)
            await self._listen(self._settings.listen)
            self._repeat("connections", self._each_second, self._tick_s)
            self._repeat("roll-outs", self._coordinator.each_second, self._tick_s)
            self._repeat("repository", self._take_publication, self._tick_s)
            self._repeat("requested files", self._routes.requested_files.expire, self._tick_s)
            self._repeat("certificate", self._renew_certificate, CERTIFICATE_LOOK_S)
            yield

    async def _listen(self, address: Address) -> None:
        try:
            port = await self._https.start(address.host, address.port)
        except OSError as error:
            raise FleetError(f"cannot listen on {address}: {error.strerror or error}") from error
        self._address = str(Address(address.host, port))
        _log.info("the fleet server listens", extra={"address": self._address})

    async def _start_stream(self, address: Address, at_end: AsyncExitStack) -> None:
        try:
            from gateway.fleet.server.news_stream import NewsStream
        except ImportError as error:
            self._note("stream", f"stream: {what_to_install(error.name) or error}")
            return
        self._stream = NewsStream(
            address, self._announcements.marks, self._authority, self._routes.member_behind
        )
        at_end.push_async_callback(self._stream.stop)
        await self._stream.listen()

    # By itself

    def _repeat(self, name: str, work: Callable[[], Awaitable[None]], pause_s: float) -> None:
        async def repeat() -> None:
            while True:
                await asyncio.sleep(pause_s)
                try:
                    await work()
                except GatewayError as error:
                    self._note(name, str(error))
                else:
                    self._troubles.pop(name, None)

        self._tasks.spawn(name, repeat)

    def _note(self, name: str, trouble: str) -> None:
        if self._troubles.get(name) != trouble:
            _log.warning("the fleet server has trouble", extra={"reason": trouble})
        self._troubles[name] = trouble

    async def _each_second(self) -> None:
        self._https.each_second()
        self._routes.each_second()
        self._pairings.each_second()
        now_ns = self._clock.monotonic_ns()
        self._full.observe("listen (unidentified peers)", self._https.strangers.load(), now_ns)
        self._full.observe("listen (members)", self._https.members.load(), now_ns)
        if self._stream is not None:
            self._full.observe("stream", await self._stream.sweep(), now_ns)

    async def _take_publication(self) -> None:
        published = await self._publications.look()
        if published is None:
            return
        self._published = published
        try:
            await self._coordinator.set_plans(
                publication=published.publication,
                expires_ms=published.expires_ms,
                plans=published.plans,
                awaiting=published.awaiting,
            )
        finally:  # the coordinator has the plans even where the store has failed
            self._announcements.publication(published.publication)

    async def _renew_certificate(self) -> None:
        try:
            self._authority.renew_server()
        except OSError as error:
            raise FleetError(f"the server's certificate cannot be renewed: {error}") from error
        if self._stream is not None:
            await self._stream.listen()

    # For people

    def view(self) -> ServerView:
        """From memory."""
        return ServerView(
            address=self._address,
            stream="" if self._stream is None else str(self._stream.address),
            publication=self._published.publication,
            groups=tuple(sorted({*self._published.plans, *self._published.awaiting})),
            connections=len(self._https.members) + len(self._https.strangers),
            troubles=(
                *self._troubles.values(),
                *self._full.troubles.values(),
                *self._announcements.troubles(),
            ),
        )

    def actions(self) -> dict[str, Action]:
        """For the server's socket."""
        coordinator = self._coordinator
        actions = coordinator.actions()

        async def status(question: Question) -> FleetView:
            view = await actions["status"](question)
            assert isinstance(view, FleetView)
            return replace(view, troubles=self.view().troubles)

        return actions | {
            "status": status,
            "shut-out": self._dropping(actions["shut-out"]),
            "admit": self._invite,
            **self._enrolments.actions(),
            **self._routes.requested_files.actions(),
            "hand-in": self._dropping(self._hand_in),
            "pairings": _telling(self._pairings.waiting),
            "members": _telling(coordinator.members),
            "reports": _telling(coordinator.reports),
        }

    def _dropping(self, action: Action) -> Action:
        """For an action after which a gateway may be no member any more."""

        async def act(question: Question) -> object:
            try:
                return await action(question)
            finally:
                self._drop_former_members()

        return act

    def _drop_former_members(self) -> None:
        self._https.drop_former_members()
        if self._stream is not None:
            self._stream.drop_former_members()

    async def _hand_in(self, question: Question) -> object:
        return await hand_in(self._coordinator, question, self._clock.wall_ns() // 1_000_000)

    async def _invite(self, question: Question) -> Member:
        """Arguments: `code`, `group`; optionally `name`, and `replace` as `yes`."""
        group = self._read_group(question.argument("group"))
        name = question.arguments.get("name", "").strip()
        invitation = Invitation(
            code=read_code(question.argument("code")),
            group=group,
            by=question.by,
            name=name and read_name("name", name),
            may_replace=question.arguments.get("replace") == "yes",
        )
        return await self._pairings.invite(invitation)

    def _read_group(self, typed: str) -> str:
        """Return the group as the repository spells it. Raises `FleetError`."""
        group, groups = read_name("group", typed), self.view().groups
        alike = [known for known in groups if known.lower() == group.lower()]
        return alike[0] if alike and group not in groups else group

    def _default_url(self) -> str:
        host, _, port = self._address.rpartition(":")
        is_wildcard = host in {"", "0.0.0.0", "[::]"}  # noqa: S104 - only compared
        return f"{socket.gethostname()}:{port}" if is_wildcard else self._address

    def _check_admission(self, member: Member, invitation: Invitation) -> None:
        check_admission(member, self._coordinator.members(), may_replace=invitation.may_replace)

    async def _admit(self, member: Member) -> Admission:
        replacement = describe_replacement(self._coordinator.member(member.gateway), member)
        try:
            await self._coordinator.admit(member)
        finally:
            self._drop_former_members()
        if replacement:
            await self._coordinator.audit(member.admitted_by, replacement)
        return Admission(
            gateway=member.gateway,
            group=member.group,
            root=self._published.root,
            authority=self._authority.certificate,
            certificate=self._authority.issue(member, self._clock.wall_ns() / 1e9),
        )


def _telling(tell: Callable[[], object]) -> Action:
    async def act(_: Question) -> object:
        return tell()

    return act
