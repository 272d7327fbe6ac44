"""The enrolment tokens of a fleet server, and their uses.

Each use is a separate record, named after the gateway's name and key, and stored before the gateway is
admitted. A retry after a lost response or a crash finds that record, so it is not counted twice.
"""

from __future__ import annotations

import hashlib
import hmac
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Member
from gateway.fleet.pairing.token import secret_hash, token_id
from gateway.fleet.server.storage.records import RecordStore, next_batch
from gateway.fleet.server.token_views import EnrolmentTokenView, TokenState

TOKENS: Final = "tokens/"
USES: Final = "token-uses/"
# Limit (Fleet): Enrolment tokens that the fleet server stores.
# Beyond: The oldest one that is no longer valid is deleted. If all are valid, none is created.
TOKENS_MAX: Final = 2000


class TokenRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The stored form of a token, without its secret."""

    id: str
    secret_sha256: str
    group: str
    uses: int
    url: str
    names: str
    note: str
    root_version: int
    root_fingerprint: str
    created_ms: int
    created_by: str
    expires_ms: int
    is_revoked: bool = False


class TokenStore:
    """Stores enrolment tokens and their uses.

    Call `load` first, and run one coroutine at a time. Each raises `GatewayError` if the store fails.
    """

    def __init__(self, records: RecordStore) -> None:
        self._records: Final = records
        self._tokens: Final[dict[str, TokenRecord]] = {}  # this and the next two are keyed by token id
        self._uses: Final[dict[str, set[str]]] = {}
        self.rejections: Final[dict[str, str]] = {}

    async def load(self) -> None:
        """Read all tokens and their uses."""
        for data in (await self._records.load(TOKENS)).values():
            record = msgspec.json.decode(data, type=TokenRecord)
            self._tokens[record.id] = record
        for key in await self._records.load(USES):
            identifier, _, use = key.removeprefix(USES).partition("/")
            self._uses.setdefault(identifier, set()).add(use)

    def __contains__(self, identifier: str) -> bool:
        return identifier in self._tokens

    def all(self) -> list[TokenRecord]:
        """Return the tokens, oldest first."""
        return sorted(self._tokens.values(), key=lambda record: record.created_ms)

    def by_id(self, identifier: str) -> TokenRecord:
        """Return the token with this id.

        Raises `FleetError`, without quoting the input, which may be a whole token.
        """
        record = self._tokens.get(identifier.strip().lower())
        if record is None:
            raise FleetError("found no token with this id, expected an id from `gateway fleet token list`")
        return record

    def by_secret(self, secret: bytes) -> TokenRecord:
        """Return the token with this secret, in any state. Raises `FleetError`."""
        record = self._tokens.get(token_id(secret))
        if record is None or not hmac.compare_digest(record.secret_sha256, secret_hash(secret)):
            raise FleetError("this server does not recognise the token: create a new one")
        return record

    def state(self, record: TokenRecord, now_ms: int) -> TokenState:
        """Return a token's state: valid, used up, expired or revoked."""
        if record.is_revoked:
            return "revoked"
        if len(self._uses.get(record.id, ())) >= record.uses:
            return "used up"
        return "expired" if now_ms >= record.expires_ms else "valid"

    def view(self, record: TokenRecord, now_ms: int) -> EnrolmentTokenView:
        """Describe a token for an administrator."""
        return EnrolmentTokenView(
            id=record.id,
            state=self.state(record, now_ms),
            group=record.group,
            uses=record.uses,
            used=len(self._uses.get(record.id, ())),
            url=record.url,
            names=record.names,
            note=record.note,
            root_fingerprint=record.root_fingerprint,
            created_ms=record.created_ms,
            created_by=record.created_by,
            expires_ms=record.expires_ms,
            last_rejection=self.rejections.get(record.id, ""),
        )

    async def add(self, record: TokenRecord) -> None:
        """Store a new token. Raises `FleetError` if there are too many valid ones."""
        if len(self._tokens) >= TOKENS_MAX:
            ended = [old for old in self.all() if self.state(old, record.created_ms) != "valid"]
            if not ended:
                raise FleetError(f"found {TOKENS_MAX:,} valid tokens, expected fewer: revoke some")
            await self._delete(ended[0])
        await self._records.write({TOKENS + record.id: msgspec.json.encode(record)})
        self._tokens[record.id] = record

    async def revoke(self, record: TokenRecord) -> TokenRecord:
        """Revoke a token. It is rejected from now on, even if the write fails."""
        record = self._tokens[record.id] = replace(record, is_revoked=True)
        await self._records.write({TOKENS + record.id: msgspec.json.encode(record)})
        return record

    def was_used_by(self, record: TokenRecord, member: Member) -> bool:
        """Return whether a use is counted for this name and these keys."""
        return _usage_digest(member) in self._uses.get(record.id, ())

    async def count_use(self, record: TokenRecord, member: Member) -> None:
        """Count a use, idempotently. It also counts if the write fails, since it may have been stored."""
        use = _usage_digest(member)
        self._uses.setdefault(record.id, set()).add(use)
        await self._records.write({f"{USES}{record.id}/{use}": member.gateway.encode()})

    async def _delete(self, record: TokenRecord) -> None:
        """Delete a token and its uses.

        It is revoked first, or deleting only its uses would make it valid again.
        """
        await self.revoke(record)
        pending: dict[str, bytes | None] = {
            f"{USES}{record.id}/{use}": None for use in self._uses.get(record.id, ())
        }
        pending[TOKENS + record.id] = None
        while batch := next_batch(pending):
            await self._records.write(batch)
            for key in batch:
                del pending[key]
        del self._tokens[record.id]
        self._uses.pop(record.id, None)
        self.rejections.pop(record.id, None)


def _usage_digest(member: Member) -> str:
    data = msgspec.json.encode((member.gateway, member.signing_key, member.encryption_key))
    return hashlib.sha256(data).hexdigest()[:32]
