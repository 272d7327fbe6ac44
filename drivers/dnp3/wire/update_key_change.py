"""A master that brings its outstation a user's new update key: what it says, and what the answers mean."""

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
    """One new key. The master speaks for the authority, too."""

    def __init__(self, name: bytes, authority: Authority, sequence: int, cipher: Cipher) -> None:
        """`name`: of the user. `sequence`: higher than for any key of his before."""
        self.key: Final = cipher.random(KEY_SIZE)
        self._name: Final = name
        self._authority: Final = authority
        self._sequence: Final = sequence
        self._cipher: Final = cipher
        self._challenge: Final = cipher.random(CHALLENGE_SIZE)
        self._parties: Parties | None = None

    def certify(self) -> Objects:
        """First: who he is."""
        status = UserStatus(METHOD, Operation.CHANGE, self._sequence, SINGLE_USER, FOREVER, self._name)
        proof = update_keys.certify(self._authority.key, status)
        return security.objects_of(status._replace(proof=proof))

    def request(self) -> Objects:
        """Then: that his key is to change."""
        return security.objects_of(KeyRequest(METHOD, self._name, self._challenge))

    def meet(self, reply: KeyReply) -> None:
        """The outstation has said what the change has to quote."""
        station, ours = self._authority.outstation, self._challenge
        self._parties = Parties(station, self._name, reply.user, reply.sequence, ours, reply.challenge)

    def change(self) -> tuple[Objects, Objects]:
        """Last: the key, and that we have it, too."""
        parties = self._parties
        assert parties is not None  # they have met
        packed = update_keys.pack_key(self._name, self.key, parties.from_outstation)
        wrapped = self._cipher.wrap(self._authority.key, packed)
        proof = update_keys.confirm(self.key, parties, is_master=True)
        change = NewKey(parties.sequence, parties.user, wrapped)
        return security.objects_of(change), security.objects_of(Confirmation(proof))

    def is_confirmed(self, found: Confirmation) -> bool:
        """Whether the outstation has it."""
        assert self._parties is not None  # they have met
        return update_keys.is_proof(
            found.proof, update_keys.confirm(self.key, self._parties, is_master=False)
        )
