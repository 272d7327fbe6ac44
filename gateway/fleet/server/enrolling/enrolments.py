"""The server's side of pairing with an enrolment token, and the actions that manage tokens."""

from __future__ import annotations

import asyncio
import hashlib
import logging
import secrets
import ssl
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.core.clock import Clock
from gateway.core.formatting import format_count
from gateway.fleet.errors import FleetError, SourceUnavailableError
from gateway.fleet.identity import Member
from gateway.fleet.local_socket import Action, LocalRequest
from gateway.fleet.pairing.connection import fleet_server_url
from gateway.fleet.pairing.exchange import Admission
from gateway.fleet.pairing.names import HOSTNAME, MACHINE_ID, check_template
from gateway.fleet.pairing.token import (
    SECRET_BYTES,
    EnrolmentRequest,
    EnrolmentToken,
    format_token,
    secret_hash,
    token_id,
)
from gateway.fleet.server.admission import check_enrolment
from gateway.fleet.server.authority import Authority
from gateway.fleet.server.coordinator import Coordinator
from gateway.fleet.server.storage.records import RecordStore
from gateway.fleet.server.token_views import EnrolmentTokenView, NewEnrolmentToken
from gateway.fleet.server.tokens import TokenRecord, TokenStore
from gateway.fleet.source import FolderSource
from gateway.fleet.trust.layout import ROOT, ROOT_BYTES_MAX, metadata_path, root_versions
from gateway.fleet.trust.verify import root_fingerprint

_log = logging.getLogger("gateway.fleet")


class Enrolments:
    """Manages enrolment tokens and admits gateways that present one.

    Call `load` first. `actions` serves administrators, and `enrol` serves requests from the network.
    """

    def __init__(
        self,
        *,
        records: RecordStore,
        coordinator: Coordinator,
        authority: Authority,
        repository: Path,
        clock: Clock,
        default_url: Callable[[], str],
        read_group: Callable[[str], str],
    ) -> None:
        """Create the handler.

        `read_group` validates a group name and returns it as spelled in the repository.
        """
        self._tokens: Final = TokenStore(records)
        self._coordinator: Final = coordinator
        self._authority: Final = authority
        self._repository: Final = repository
        self._clock: Final = clock
        self._default_url: Final = default_url
        self._read_group: Final = read_group
        self._lock: Final = asyncio.Lock()  # makes checking and counting a use atomic
        self._unsaved: Final[set[str]] = set()  # members whose admission the store has not confirmed

    async def load(self) -> None:
        """Read the tokens. Raises `GatewayError`."""
        await self._tokens.load()

    # Gateways

    async def enrol(self, request: EnrolmentRequest, address: str) -> Admission:
        """Admit a gateway.

        Raises `FleetError` if it is rejected, and another `GatewayError` if the store fails.
        """
        # a peer without a valid token never takes the lock
        identifier = self._tokens.by_secret(request.secret).id
        try:
            async with self._lock:
                return await self._enrol(self._tokens.by_id(identifier), request)
        except FleetError as error:
            rejection = f"{request.gateway} at {address}: {error}"
            if self._tokens.rejections.get(identifier) != rejection:
                _log.warning("enrolment rejected", extra={"id": identifier, "reason": rejection})
                self._tokens.rejections[identifier] = rejection
            raise

    async def _enrol(self, record: TokenRecord, request: EnrolmentRequest) -> Admission:
        coordinator, now_ms = self._coordinator, self._now_ms()
        member = Member(
            gateway=request.gateway,
            group=record.group,
            signing_key=request.signing_key,
            encryption_key=request.encryption_key,
            admitted_ms=now_ms,
            admitted_by=f"enrolment token {record.id}",
        )
        state = self._tokens.state(record, now_ms)
        if state == "revoked" or (state != "valid" and not self._tokens.was_used_by(record, member)):
            raise FleetError(f"the token {record.id} is {state}: create a new one")
        check_enrolment(member, coordinator.members())
        root = await asyncio.to_thread(self._pinned_root, record)
        if coordinator.member(member.gateway) is None:
            await self._tokens.count_use(record, member)
        check_enrolment(member, coordinator.members())  # an administrator may have acted meanwhile
        if coordinator.member(member.gateway) is None or member.gateway in self._unsaved:
            self._unsaved.add(member.gateway)
            await coordinator.admit(member)
            self._unsaved.remove(member.gateway)
        return Admission(
            gateway=member.gateway,
            group=member.group,
            root=root,
            authority=self._authority.certificate,
            certificate=self._authority.issue(member, now_ms / 1000),
        )

    def _pinned_root(self, record: TokenRecord) -> bytes:
        """Read the root that the token pins. The gateway follows later rotations from there."""
        root = self._read_root(record.root_version)
        if root_fingerprint(root) != record.root_fingerprint:
            raise FleetError(f"the token {record.id} was created for another repository: create a new one")
        return root

    def _read_root(self, version: int) -> bytes:
        try:
            return FolderSource(self._repository).read(metadata_path(ROOT, version), ROOT_BYTES_MAX)
        except FleetError as error:
            raise SourceUnavailableError(f"cannot read the repository's root {version}: {error}") from error

    # Administrators

    def actions(self) -> dict[str, Action]:
        """Return the actions for the server's socket.

        `token-create` takes the fields of `NewEnrolmentToken`, `token-revoke` an `id`, and `tokens-revoke`
        `created_by`.
        """
        return {
            "tokens": self._with_lock(self._list),
            "token-create": self._with_lock(self._create),
            "token-revoke": self._with_lock(self._revoke),
            "tokens-revoke": self._with_lock(self._revoke_of_creator),
        }

    def _with_lock(self, action: Callable[[LocalRequest], Awaitable[object]]) -> Action:
        async def act(request: LocalRequest) -> object:
            async with self._lock:
                return await action(request)

        return act

    async def _list(self, _: LocalRequest) -> list[EnrolmentTokenView]:
        return [self._tokens.view(record, self._now_ms()) for record in self._tokens.all()]

    async def _create(self, request: LocalRequest) -> EnrolmentTokenView:
        try:
            new = msgspec.convert(request.arguments, NewEnrolmentToken, strict=False)
        except msgspec.ValidationError as error:
            raise FleetError(f"cannot create the token: {error}") from None
        names = check_template(new.names.strip() or HOSTNAME)
        if new.uses > 1 and HOSTNAME not in names and MACHINE_ID not in names:
            raise FleetError(
                f"found the fixed name {names} for {new.uses} gateways, expected {HOSTNAME} "
                f"or {MACHINE_ID} in it"
            )
        version = max(await asyncio.to_thread(root_versions, self._repository), default=1)
        root = await asyncio.to_thread(self._read_root, version)
        while token_id(secret := secrets.token_bytes(SECRET_BYTES)) in self._tokens:
            pass
        now_ms = self._now_ms()
        record = TokenRecord(
            id=token_id(secret),
            secret_sha256=secret_hash(secret),
            group=self._read_group(new.group),
            uses=new.uses,
            url=fleet_server_url(new.url.strip() or self._default_url()),
            names=names,
            note=" ".join(new.note.split()),
            root_version=version,
            root_fingerprint=root_fingerprint(root),
            created_ms=now_ms,
            created_by=request.by,
            expires_ms=now_ms + 1000 * new.valid_s,
        )
        await self._tokens.add(record)
        expires = datetime.fromtimestamp(record.expires_ms / 1000, UTC)
        await self._coordinator.audit(
            request.by,
            f"created the enrolment token {record.id} for {format_count(record.uses, 'gateway')} of "
            "the group "
            f"{record.group}, until {expires:%Y-%m-%d %H:%M} UTC",
        )
        token = EnrolmentToken(
            authority=ssl.PEM_cert_to_DER_cert(self._authority.certificate),
            root_sha256=hashlib.sha256(root).digest(),
            url=record.url,
            group=record.group,
            names=record.names,
            secret=secret,
        )
        return replace(self._tokens.view(record, now_ms), token=format_token(token))

    async def _revoke(self, request: LocalRequest) -> EnrolmentTokenView:
        return await self._revoke_record(self._tokens.by_id(request.argument("id")), request.by)

    async def _revoke_of_creator(self, request: LocalRequest) -> list[EnrolmentTokenView]:
        creator = request.argument("created_by")
        return [
            await self._revoke_record(record, request.by)
            for record in self._tokens.all()
            if record.created_by == creator and not record.is_revoked
        ]

    async def _revoke_record(self, record: TokenRecord, by: str) -> EnrolmentTokenView:
        record = await self._tokens.revoke(record)
        await self._coordinator.audit(by, f"revoked the enrolment token {record.id}")
        return self._tokens.view(record, self._now_ms())

    def _now_ms(self) -> int:
        return self._clock.wall_ns() // 1_000_000
