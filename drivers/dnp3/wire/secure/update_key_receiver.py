"""Outstation side of an update key change: verifies the master's messages and builds the responses."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from drivers.dnp3.wire import update_keys
from drivers.dnp3.wire.authentication import AuthErrorCode, Cipher
from drivers.dnp3.wire.update_keys import (
    CHALLENGE_SIZE,
    METHOD,
    SINGLE_USER,
    Authority,
    Confirmation,
    KeyReply,
    KeyRequest,
    NewKey,
    Operation,
    Parties,
    UserStatus,
)

CHALLENGE_SIZES: Final = range(4, 65)  # allowed sizes of the master's challenge, in octets


class VerifiedKey(NamedTuple):
    """A verified new update key, valid for `days` days."""

    user: int
    key: bytes
    days: int
    confirmation: Confirmation


class UpdateKeyReceiver:
    """Receiver of new update keys for existing users. It does not add or delete users."""

    def __init__(self, authority: Authority, names: Mapping[bytes, int], cipher: Cipher) -> None:
        """Create a receiver. `names` maps user names to user numbers."""
        self._authority: Final = authority
        self._names: Final = names
        self._cipher: Final = cipher
        self._certified: dict[bytes, UserStatus] = {}  # by user name; at most one entry per user
        self._changeable: set[bytes] = set()  # certified users whose key may now be changed
        self._parties: Parties | None = None

    def certify(self, status: UserStatus) -> AuthErrorCode | None:
        """Verify and record a user status certified by the authority. Return the reason if it is rejected."""
        if status.method != METHOD or status.operation not in (Operation.ADD, Operation.CHANGE):
            return AuthErrorCode.KEY_CHANGE_NOT_PERMITTED
        if not update_keys.is_valid_mac(status.proof, update_keys.certify(self._authority.key, status)):
            return AuthErrorCode.INVALID_CERTIFICATION
        if status.name not in self._names:
            return AuthErrorCode.UNKNOWN_USER
        # users always have full access here, so a lesser role cannot be granted
        if status.role != SINGLE_USER:
            return AuthErrorCode.NOT_AUTHORIZED
        last = self._certified.get(status.name)
        if status == last:
            return None  # a retransmission: the response was lost
        if last is not None and status.sequence <= last.sequence:
            return AuthErrorCode.INVALID_CERTIFICATION
        self._certified[status.name] = status
        self._changeable.add(status.name)
        return None

    def start(self, request: KeyRequest, sequence: int) -> KeyReply | AuthErrorCode:
        """Start a key change with this `sequence` number.

        Return the reply, or the reason for rejecting it.
        """
        self._parties = None
        if request.method != METHOD:
            return AuthErrorCode.KEY_CHANGE_NOT_PERMITTED
        if request.name not in self._changeable or len(request.challenge) not in CHALLENGE_SIZES:
            return AuthErrorCode.UNKNOWN_USER
        user, challenge = self._names[request.name], self._cipher.random(CHALLENGE_SIZE)
        self._parties = Parties(
            self._authority.outstation, request.name, user, sequence, request.challenge, challenge
        )
        return KeyReply(sequence, user, challenge)

    def receive_key(self, new_key: NewKey, confirmation: Confirmation) -> VerifiedKey | None:
        """Unwrap and verify the new key. Return None if verification fails; only one attempt is allowed."""
        parties, self._parties = self._parties, None
        if parties is None or (new_key.sequence, new_key.user) != (parties.sequence, parties.user):
            return None
        packed = self._cipher.unwrap(self._authority.key, new_key.wrapped)
        key = update_keys.unpack_key(packed, parties.user_name, parties.from_outstation)
        if key is None or not update_keys.is_valid_mac(
            confirmation.proof, update_keys.confirm(key, parties, is_master=True)
        ):
            return None
        self._changeable.discard(parties.user_name)
        # truncate to the size of the master's MAC
        proof = update_keys.confirm(key, parties, is_master=False)[: len(confirmation.proof)]
        return VerifiedKey(parties.user, key, self._certified[parties.user_name].days, Confirmation(proof))

    def abort(self) -> None:
        """Abandon the key change in progress after the connection is lost."""
        self._parties = None
