"""Fragments that bring their own proof: the aggressive mode of Secure Authentication 5.

The first object says who speaks, and counts (g120v3), the last one proves it (g120v9). The proof covers the
last challenge, as it came, and the fragment up to the proof itself: IEEE 1815-2012 Table A-9, as quoted by
go-dnp3, with whose octets this was tried.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from drivers.dnp3.wire import authentication as security
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.authentication import Challenge
from drivers.dnp3.wire.fragment import FRAGMENT_SIZE_MAX, REQUEST_HEADER_SIZE, RESPONSE_HEADER_SIZE
from drivers.dnp3.wire.terms import Function, Qualifier
from gateway.core.errors import RemoteProtocolError

SEQUENCES: Final = 1 << 32  # of challenges and proofs
_SPEAKER: Final = struct.Struct("<BBBBIH")  # header with a count of one; sequence, user
_PROOF: Final = struct.Struct("<BBBBH")  # header with a count of one and the size
_SPEAKER_HEADER: Final = (security.GROUP, 3, Qualifier.COUNT_8, 1)
_PROOF_HEADER: Final = (security.GROUP, 9, Qualifier.SIZED, 1)
_CHALLENGE_HEADER: Final = bytes((security.GROUP, 1, Qualifier.SIZED, 1))


class ProvenFragment(NamedTuple):
    """What `open_fragment` found. `covered`: what the proof is for, behind the challenge."""

    sequence: int
    user: int
    plain: bytes  # the fragment without these two objects
    covered: bytes
    proof: bytes


class Prover(NamedTuple):
    """Who proves something, and with what. `challenge`: the last one from the other station, as it came."""

    user: int
    key: bytes
    mac: int
    challenge: bytes


def is_aggressive(octets: bytes) -> bool:
    """Whether a fragment begins as one with its own proof, whatever the rest of it is."""
    return octets[_header_size(octets) :][:2] == bytes(_SPEAKER_HEADER[:2])


def close_fragment(octets: bytes, sequence: int, speaker: Prover) -> bytes:
    """The fragment with its proof. Raises RemoteProtocolError for a MAC that is not known."""
    start = _header_size(octets)
    size = security.proof_size(speaker.mac)
    covered = b"".join(
        (
            octets[:start], _SPEAKER.pack(*_SPEAKER_HEADER, sequence, speaker.user),
            octets[start:], _PROOF.pack(*_PROOF_HEADER, size),
        )
    )  # fmt: skip
    return covered + security.prove(speaker.mac, speaker.key, speaker.challenge, covered)


def open_fragment(octets: bytes, mac: int) -> ProvenFragment | None:
    """Take it apart; nothing is proven by that. None where it is not made so, with a proof of this MAC."""
    start, size = _header_size(octets), security.proof_size(mac)
    stop = len(octets) - size  # of what is covered
    if stop - _PROOF.size < start + _SPEAKER.size:
        return None
    *first, sequence, user = _SPEAKER.unpack_from(octets, start)
    if tuple(first) != _SPEAKER_HEADER:
        return None
    if octets[stop - _PROOF.size : stop] != _PROOF.pack(*_PROOF_HEADER, size):
        return None
    plain = octets[:start] + octets[start + _SPEAKER.size : stop - _PROOF.size]
    return ProvenFragment(sequence, user, plain, octets[:stop], octets[stop:])


class Request(NamedTuple):
    """A response that ends with a challenge: its CONFIRM has to bring a proof."""

    challenge: Challenge
    octets: bytes  # the whole fragment, as it came
    plain: bytes  # without the challenge


def split_request(octets: bytes) -> Request | None:
    """None for a response that ends otherwise, or cannot be read."""
    if _CHALLENGE_HEADER not in octets:
        return None
    try:
        last = codec.decode(octets[RESPONSE_HEADER_SIZE:], Function.RESPONSE)[-1]
        if (last.group, last.variation, len(last.indexes)) != (security.GROUP, 1, 1):
            return None
        challenge = security.decode(1, last.columns[0][0])
    except RemoteProtocolError:
        return None
    assert isinstance(challenge, Challenge)  # variation 1
    size = len(codec.encode_one(last))
    return Request(challenge, octets, octets[:-size])


class AggressiveMode:
    """How requests bring their own proof (aggressive mode), once the outstation has believed one."""

    def __init__(self, *, is_wanted: bool) -> None:
        self.is_wanted = is_wanted  # False, too, for one that does not take it
        self.speaker: Prover | None = None  # from the last challenge that was answered
        self.number = 0  # of the last proof
        self.asked = -1  # sequence of the request whose challenge was answered
        self.is_believed = False
        self.plain = b""  # the last request without its proof, where it has one

    def begin(self, sequence: int, number: int, speaker: Prover) -> None:
        """A challenge was answered."""
        self.speaker, self.number, self.asked, self.is_believed = speaker, number, sequence, False

    def end(self) -> None:
        """Keys, link or belief are gone: the next request has to be challenged."""
        self.speaker, self.asked, self.is_believed = None, -1, False

    def seal(self, octets: bytes) -> bytes:
        """With its proof, where the outstation takes it so and there is room."""
        self.plain, self.asked = b"", -1
        speaker = self.speaker if self.is_wanted and self.is_believed else None
        if speaker is None or octets[1] in security.OPTIONAL:
            return octets
        number = (self.number + 1) % SEQUENCES
        sealed = close_fragment(octets, number, speaker)
        if len(sealed) > FRAGMENT_SIZE_MAX:
            return octets
        self.number, self.plain = number, octets
        return sealed


def _header_size(octets: bytes) -> int:
    is_response = len(octets) >= REQUEST_HEADER_SIZE and octets[1] >= Function.RESPONSE
    return RESPONSE_HEADER_SIZE if is_response else REQUEST_HEADER_SIZE
