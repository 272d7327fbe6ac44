"""Outstation side of an update key change: verifies the master's messages and builds the responses."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from drivers.dnp3.wire import update_keys
from drivers.dnp3.wire.authentication import Cipher, Refusal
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


class Offer(NamedTuple):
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
        self._waiting: set[bytes] = set()  # certified users whose key may now be changed
        self._parties: Parties | None = None

    def certify(self, status: UserStatus) -> Refusal | None:
        """Verify and record a user status certified by the authority. Return the reason if it is rejected."""
        if status.method != METHOD or status.operation not in (Operation.ADD, Operation.CHANGE):
            return Refusal.KEY_CHANGE_NOT_PERMITTED
        if not update_keys.is_proof(status.proof, update_keys.certify(self._authority.key, status)):
            return Refusal.INVALID_CERTIFICATION
        if status.name not in self._names:
            return Refusal.UNKNOWN_USER
        # users always have full access here, so a lesser role cannot be granted
        if status.role != SINGLE_USER:
            return Refusal.NOT_AUTHORIZED
        last = self._certified.get(status.name)
        if status == last:
            return None  # a retransmission: the response was lost
        if last is not None and status.sequence <= last.sequence:
            return Refusal.INVALID_CERTIFICATION
        self._certified[status.name] = status
        self._waiting.add(status.name)
        return None

    def begin(self, request: KeyRequest, sequence: int) -> KeyReply | Refusal:
        """Start a key change with this `sequence` number.

        Return the reply, or the reason for rejecting it.
        """
        self._parties = None
        if request.method != METHOD:
            return Refusal.KEY_CHANGE_NOT_PERMITTED
        if request.name not in self._waiting or len(request.challenge) not in CHALLENGE_SIZES:
            return Refusal.UNKNOWN_USER
        user, challenge = self._names[request.name], self._cipher.random(CHALLENGE_SIZE)
        self._parties = Parties(
            self._authority.outstation, request.name, user, sequence, request.challenge, challenge
        )
        return KeyReply(sequence, user, challenge)

    def take(self, new_key: NewKey, confirmation: Confirmation) -> Offer | None:
        """Unwrap and verify the new key. Return None if verification fails; only one attempt is allowed."""
        parties, self._parties = self._parties, None
        if parties is None or (new_key.sequence, new_key.user) != (parties.sequence, parties.user):
            return None
        packed = self._cipher.unwrap(self._authority.key, new_key.wrapped)
        key = update_keys.unpack_key(packed, parties.user_name, parties.from_outstation)
        if key is None or not update_keys.is_proof(
            confirmation.proof, update_keys.confirm(key, parties, is_master=True)
        ):
            return None
        self._waiting.discard(parties.user_name)
        # truncate to the size of the master's MAC
        proof = update_keys.confirm(key, parties, is_master=False)[: len(confirmation.proof)]
        return Offer(parties.user, key, self._certified[parties.user_name].days, Confirmation(proof))

    def forget(self) -> None:
        """Abandon the key change in progress after the connection is lost."""
        self._parties = None
