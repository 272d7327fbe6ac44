"""The running fleet server, which lives as long as it holds its records and its settings are unchanged."""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final, Literal

import msgspec
from msgspec.structs import replace

from gateway.aio.tasks.supervisor import Supervisor
from gateway.config.plugins.installing import missing_library_message
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.fleet.errors import FleetError
from gateway.fleet.full_listeners import FullListeners
from gateway.fleet.identity import Member
from gateway.fleet.joining import read_name
from gateway.fleet.local_socket import Action, LocalRequest
from gateway.fleet.pairing.code import parse_code
from gateway.fleet.pairing.exchange import Admission
from gateway.fleet.repository.published import Published
from gateway.fleet.server.admission import check_admission, describe_replacement
from gateway.fleet.server.announcements import Announcements
from gateway.fleet.server.authority import Authority
from gateway.fleet.server.coordinator import Coordinator
from gateway.fleet.server.enrolling.enrolments import Enrolments
from gateway.fleet.server.enrolling.pairings import Invitation, Pairings
from gateway.fleet.server.https import HttpsServer, Limits
from gateway.fleet.server.publications import Publications
from gateway.fleet.server.repository_files import RepositoryFiles
from gateway.fleet.server.routes import FleetRoutes
from gateway.fleet.server.server_view import ServerView
from gateway.fleet.server.storage.records import ExclusiveRecordStore
from gateway.fleet.server.views import FleetView
from gateway.fleet.settings import Address, ServerSettings
from gateway.fleet.stick.reports import is_fingerprint_of, open_report

if TYPE_CHECKING:
    from gateway.fleet.server.announcement_stream import AnnouncementServer

_log = logging.getLogger("gateway.fleet")

CERTIFICATE_CHECK_S: Final = 3600.0

Outcome = Literal[
    "taken",
    "admitted",  # and the report was accepted
    "old",  # the server already has this report, or a newer one
    "unknown",  # no gateway has this name: an operator must confirm its fingerprint
    "other_key",  # the gateway with this name has a different key: needs confirmation too
]


class FleetServer:
    """The running fleet server. Use it as `async with server.serving()`."""

    def __init__(
        self,
        settings: ServerSettings,
        records: ExclusiveRecordStore,
        authority: Authority,
        announcements: Announcements,
        *,
        clock: Clock,
        limits: Limits,
        tick_s: float = 1.0,
    ) -> None:
        """Create the server.

        `tick_s` is the interval for polling the repository, roll-outs and connections.
        """
        self._settings: Final = settings
        self._authority: Final = authority
        self._announcements: Final = announcements
        self._clock: Final = clock
        self._tick_s: Final = tick_s
        self._tasks: Final = Supervisor()
        self._coordinator: Final = Coordinator(
            records, clock, announcements.notify_update, announcements.rollout
        )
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
            is_public=settings.serves_anybody,
            clock=clock,
        )
        self._https: Final = HttpsServer(authority.context, self._routes, self._tasks.launch, limits)
        self._stream: AnnouncementServer | None = None
        self._published: Published
        self._errors: Final[dict[str, str]] = {}  # last error by task name
        self._full: Final = FullListeners()
        self._address = ""

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[None]:
        """Serve for the duration of the block.

        Raises `GatewayError` if the store, repository or address is unusable.
        """
        await self._coordinator.load()
        await self._enrolments.load()
        await self._load_publication()
        async with AsyncExitStack() as exit_stack:
            await self._tasks.__aenter__()
            # exceptions propagate unchanged
            exit_stack.push_async_callback(self._tasks.__aexit__, None, None, None)
            exit_stack.callback(self._https.close)
            if self._settings.stream is not None:
                await self._start_stream(self._settings.stream, exit_stack)
            await self._listen(self._settings.listen)
            self._repeat("connections", self._each_second, self._tick_s)
            self._repeat("roll-outs", self._coordinator.each_second, self._tick_s)
            self._repeat("repository", self._load_publication, self._tick_s)
            self._repeat("requested files", self._routes.requested_files.expire, self._tick_s)
            self._repeat("certificate", self._renew_certificate, CERTIFICATE_CHECK_S)
            yield

    async def _listen(self, address: Address) -> None:
        try:
            port = await self._https.start(address.host, address.port)
        except OSError as error:
            raise FleetError(f"cannot listen on {address}: {error.strerror or error}") from error
        self._address = str(Address(address.host, port))
        _log.info("the fleet server listens", extra={"address": self._address})

    async def _start_stream(self, address: Address, exit_stack: AsyncExitStack) -> None:
        try:
            from gateway.fleet.server.announcement_stream import AnnouncementServer
        except ImportError as error:
            self._record_error("stream", f"stream: {missing_library_message(error.name) or error}")
            return
        self._stream = AnnouncementServer(
            address, self._announcements.marks, self._authority, self._routes.member_name
        )
        exit_stack.push_async_callback(self._stream.stop)
        await self._stream.listen()

    # Periodic tasks

    def _repeat(self, name: str, work: Callable[[], Awaitable[None]], pause_s: float) -> None:
        async def repeat() -> None:
            while True:
                await asyncio.sleep(pause_s)
                try:
                    await work()
                except GatewayError as error:
                    self._record_error(name, str(error))
                else:
                    self._errors.pop(name, None)

        self._tasks.spawn(name, repeat)

    def _record_error(self, name: str, error: str) -> None:
        if self._errors.get(name) != error:
            _log.warning("fleet server error", extra={"reason": error})
        self._errors[name] = error

    async def _each_second(self) -> None:
        self._https.each_second()
        self._routes.each_second()
        self._pairings.each_second()
        now_ns = self._clock.monotonic_ns()
        self._full.observe("listen (unidentified peers)", self._https.unauthenticated.load(), now_ns)
        self._full.observe("listen (members)", self._https.members.load(), now_ns)
        if self._stream is not None:
            self._full.observe("stream", await self._stream.sweep(), now_ns)

    async def _load_publication(self) -> None:
        published = await self._publications.poll()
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
        finally:  # the coordinator has the plans even if the store has failed
            self._announcements.publication(published.publication)

    async def _renew_certificate(self) -> None:
        try:
            self._authority.renew_server()
        except OSError as error:
            raise FleetError(f"cannot renew the server's certificate: {error}") from error
        if self._stream is not None:
            await self._stream.listen()

    # Operator commands

    def view(self) -> ServerView:
        """Return the server's status from the state in memory."""
        return ServerView(
            address=self._address,
            stream="" if self._stream is None else str(self._stream.address),
            publication=self._published.publication,
            groups=tuple(sorted({*self._published.plans, *self._published.awaiting})),
            connections=len(self._https.members) + len(self._https.unauthenticated),
            troubles=(
                *self._errors.values(),
                *self._full.warnings.values(),
                *self._announcements.errors(),
                *self._coordinator.warnings(),
            ),
        )

    def actions(self) -> dict[str, Action]:
        """Return the handlers for the server's local socket."""
        coordinator = self._coordinator
        actions = coordinator.actions()

        async def status(request: LocalRequest) -> FleetView:
            view = await actions["status"](request)
            assert isinstance(view, FleetView)
            return replace(view, troubles=self.view().troubles)

        return actions | {
            "status": status,
            "shut-out": self._dropping_former_members(actions["shut-out"]),
            "admit": self._invite,
            **self._enrolments.actions(),
            **self._routes.requested_files.actions(),
            "hand-in": self._dropping_former_members(self._submit_report),
            "pairings": _getter_action(self._pairings.waiting),
            "members": _getter_action(coordinator.members),
            "reports": _getter_action(coordinator.reports),
        }

    def _dropping_former_members(self, action: Action) -> Action:
        """Wrap an action that may end a gateway's membership, so that its connections are
        closed afterwards.
        """

        async def act(request: LocalRequest) -> object:
            try:
                return await action(request)
            finally:
                self._drop_former_members()

        return act

    def _drop_former_members(self) -> None:
        self._https.drop_former_members()
        if self._stream is not None:
            self._stream.drop_former_members()

    async def _submit_report(self, request: LocalRequest) -> object:
        return await submit_report(self._coordinator, request, self._clock.wall_ns() // 1_000_000)

    async def _invite(self, request: LocalRequest) -> Member:
        """Admit the gateway with a pairing code.

        Arguments: `code`, `group`, and optionally `name` and `replace=yes`.
        """
        group = self._read_group(request.argument("group"))
        name = request.arguments.get("name", "").strip()
        invitation = Invitation(
            code=parse_code(request.argument("code")),
            group=group,
            by=request.by,
            name=name and read_name("name", name),
            may_replace=request.arguments.get("replace") == "yes",
        )
        return await self._pairings.invite(invitation)

    def _read_group(self, typed: str) -> str:
        """Return a group name as spelled in the repository. Raises `FleetError`."""
        group, groups = read_name("group", typed), self.view().groups
        alike = [name for name in groups if name.lower() == group.lower()]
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


def _getter_action(getter: Callable[[], object]) -> Action:
    async def act(_: LocalRequest) -> object:
        return getter()

    return act


async def submit_report(coordinator: Coordinator, request: LocalRequest, now_ms: int) -> Outcome:
    """Verify and record a report from a stick. Raises `FleetError`.

    Arguments: `report` is the text of the report file. The optional `fingerprint` admits the gateway.
    """
    signed = open_report(request.argument("report").encode())
    name = signed.member.gateway
    member = coordinator.member(name)
    keys = signed.member.signing_key, signed.member.encryption_key
    is_known = member is not None and (member.signing_key, member.encryption_key) == keys
    if not is_known:
        if "fingerprint" not in request.arguments:
            return "unknown" if member is None else "other_key"
        if not is_fingerprint_of(signed.member, request.argument("fingerprint")):
            raise FleetError(
                f"{name} was not admitted: the fingerprint of its report differs from the one you specified"
            )
        check_admission(signed.member, coordinator.members(), may_replace=True)
        await coordinator.admit(
            msgspec.structs.replace(
                signed.member, admitted_ms=now_ms, admitted_by=request.by, is_revoked=False
            )
        )
    serials = [report.serial for report in coordinator.reports() if report.gateway == name]
    await coordinator.check_in(name, signed.report, by_stick=True)
    if serials and signed.report.serial <= serials[0]:
        return "old"
    return "taken" if is_known else "admitted"
