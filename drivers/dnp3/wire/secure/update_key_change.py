"""Master side of an update key change: builds the messages and verifies the outstation's responses."""

from __future__ import annotations

from typing import Final

from drivers.dnp3.wire import authentication as security
from drivers.dnp3.wire import update_keys
from drivers.dnp3.wire.authentication import Cipher
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.update_keys import (
    CHALLENGE_SIZE,
    FOREVER,
    KEY_SIZE,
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


class UpdateKeyChange:
    """One change of a user's update key. The master also acts as the authority."""

    def __init__(self, name: bytes, authority: Authority, sequence: int, cipher: Cipher) -> None:
        """Generate a new key for the user `name`.

        `sequence` must be higher than for any earlier key of that user.
        """
        self.key: Final = cipher.random(KEY_SIZE)
        self._name: Final = name
        self._authority: Final = authority
        self._sequence: Final = sequence
        self._cipher: Final = cipher
        self._challenge: Final = cipher.random(CHALLENGE_SIZE)
        self._parties: Parties | None = None

    def certify(self) -> Objects:
        """Return the first message: the user's status, certified by the authority."""
        status = UserStatus(METHOD, Operation.CHANGE, self._sequence, SINGLE_USER, FOREVER, self._name)
        proof = update_keys.certify(self._authority.key, status)
        return security.wrap_object(status._replace(proof=proof))

    def request(self) -> Objects:
        """Return the second message: the request to change the user's update key."""
        return security.wrap_object(KeyRequest(METHOD, self._name, self._challenge))

    def record_reply(self, reply: KeyReply) -> None:
        """Record the user number, sequence number and challenge from the outstation's reply."""
        station, master_challenge = self._authority.outstation, self._challenge
        self._parties = Parties(
            station, self._name, reply.user, reply.sequence, master_challenge, reply.challenge
        )

    def change(self) -> tuple[Objects, Objects]:
        """Return the last message: the wrapped key, and the confirmation that the master has it."""
        parties = self._parties
        assert parties is not None  # the outstation's reply has been recorded
        packed = update_keys.pack_key(self._name, self.key, parties.from_outstation)
        wrapped = self._cipher.wrap(self._authority.key, packed)
        proof = update_keys.confirm(self.key, parties, is_master=True)
        change = NewKey(parties.sequence, parties.user, wrapped)
        return security.wrap_object(change), security.wrap_object(Confirmation(proof))

    def is_confirmed(self, confirmation: Confirmation) -> bool:
        """Return whether the outstation's confirmation proves that it has the new key."""
        assert self._parties is not None  # the outstation's reply has been recorded
        return update_keys.is_valid_mac(
            confirmation.proof, update_keys.confirm(self.key, self._parties, is_master=False)
        )
