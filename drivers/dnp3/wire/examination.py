"""What an outstation has to prove of what it says, and responses that wait for their proof."""

from __future__ import annotations

import enum
from collections.abc import Callable
from typing import Final, NamedTuple

from drivers.dnp3.wire import authentication as security
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.aggressive import SEQUENCES, open_fragment
from drivers.dnp3.wire.authentication import Challenge, Fault, Mac, Reply
from drivers.dnp3.wire.fragment import SEQUENCE_MODULUS, Fragment
from drivers.dnp3.wire.terms import Function

MAC: Final = Mac.SHA256_16
CHALLENGE_SIZE: Final = 16  # octets
_CRITICAL: Final = 1  # the only reason for a challenge


class ResponseKind(enum.Enum):
    """Responses with objects, by what they answer."""

    POLLS = "polls"  # a READ
    COMMANDS = "commands"  # any other request
    UNSOLICITED = "unsolicited"


class UnprovenResponse(NamedTuple):
    """A response that waits for its proof."""

    octets: bytes
    challenge: bytes
    number: int
    key: bytes
    due_ns: int


class Examiner:
    """Holds at most one response to a request, and one unsolicited response.

    `wanted`: what has to be proven. `random`: octets fit for challenges.
    """

    def __init__(self, wanted: frozenset[ResponseKind], random: Callable[[int], bytes]) -> None:
        self.wanted: Final = wanted
        self.held: Final[dict[bool, UnprovenResponse]] = {}  # by unsolicited
        self._random: Final = random
        self._number = 0
        self._last_challenge = b""
        self._last_opened = b""

    def begin(self, response: bytes, *, user: int, key: bytes, due_ns: int, unsolicited: bool) -> bytes:
        """The challenge for a response, which is held from now on. `key`: for what the outstation says."""
        self._number = (self._number + 1) % SEQUENCES
        asked = Challenge(self._number, user, MAC, _CRITICAL, self._random(CHALLENGE_SIZE))
        octets = codec.encode_one(security.objects_of(asked))
        sequence = response[0] % SEQUENCE_MODULUS
        challenge = fragments.encode(Fragment(Function.AUTHENTICATION_REQUEST, sequence, octets))
        self.held[unsolicited] = UnprovenResponse(response, challenge, self._number, key, due_ns)
        self._last_challenge = challenge
        return challenge

    def end(self, said: Reply | Fault, sequence: int) -> tuple[bool, UnprovenResponse] | None:
        """The response that this speaks of is held no longer; None where it speaks of none.

        `sequence`: of the fragment. A fault with that of a held answer speaks of it, whatever number it has:
        its request cannot be refused any more.
        """
        for unsolicited, held in self.held.items():
            is_known = held.number == said.sequence or (isinstance(said, Fault) and not unsolicited)
            if is_known and held.octets[0] % SEQUENCE_MODULUS == sequence:
                return unsolicited, self.held.pop(unsolicited)
        return None

    def open(self, response: bytes, key: bytes) -> bytes | None:
        """One that brings its own proof, without it; None where that is not good."""
        found = open_fragment(response, MAC)
        if found is None or not self._last_challenge:
            return None
        if response == self._last_opened:
            return found.plain
        is_next = 0 < (found.sequence - self._number) % SEQUENCES < SEQUENCES // 2
        if not is_next or not security.is_proven(MAC, key, found.proof, self._last_challenge, found.covered):
            return None
        self._number, self._last_opened = found.sequence, response
        return found.plain


def is_good(held: UnprovenResponse, reply: Reply) -> bool:
    """Whether this proves the response."""
    return security.is_proven(MAC, held.key, reply.proof, held.challenge, held.octets)
