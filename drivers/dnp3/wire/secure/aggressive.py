"""Aggressive mode of Secure Authentication version 5, in which a fragment carries its own MAC.

The first object holds the user and sequence number (g120v3), and the last one the MAC (g120v9). The MAC
covers the last challenge as received, and the fragment up to the MAC itself. This follows IEEE 1815-2012
Table A-9 as quoted by go-dnp3, whose octets were used for testing.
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

SEQUENCES: Final = 1 << 32  # modulus of challenge sequence numbers
_AGGRESSIVE_REQUEST: Final = struct.Struct("<BBBBIH")  # object header with count 1, then sequence and user
_PROOF: Final = struct.Struct("<BBBBH")  # object header with count 1, then the size
_AGGRESSIVE_REQUEST_HEADER: Final = (security.GROUP, 3, Qualifier.COUNT_8, 1)
_PROOF_HEADER: Final = (security.GROUP, 9, Qualifier.SIZED, 1)
_CHALLENGE_HEADER: Final = bytes((security.GROUP, 1, Qualifier.SIZED, 1))


class ProvenFragment(NamedTuple):
    """The parts of an aggressive mode fragment.

    `covered` is the data that the MAC covers after the challenge.
    """

    sequence: int
    user: int
    plain: bytes  # the fragment without the two authentication objects
    covered: bytes
    proof: bytes


class Prover(NamedTuple):
    """The user, key and MAC algorithm for authenticating a fragment, and the peer's last challenge as
    received.
    """

    user: int
    key: bytes
    mac: int
    challenge: bytes


def is_aggressive(octets: bytes) -> bool:
    """Return whether a fragment starts with an aggressive mode object. The rest is not checked."""
    return octets[_header_size(octets) :][:2] == bytes(_AGGRESSIVE_REQUEST_HEADER[:2])


def add_mac(octets: bytes, sequence: int, speaker: Prover) -> bytes:
    """Add the aggressive mode objects and MAC to a fragment.

    Raises RemoteProtocolError for an unknown MAC algorithm.
    """
    start = _header_size(octets)
    size = security.mac_size(speaker.mac)
    covered = b"".join(
        (
            octets[:start], _AGGRESSIVE_REQUEST.pack(*_AGGRESSIVE_REQUEST_HEADER, sequence, speaker.user),
            octets[start:], _PROOF.pack(*_PROOF_HEADER, size),
        )
    )  # fmt: skip
    return covered + security.compute_mac(speaker.mac, speaker.key, speaker.challenge, covered)


def split_mac(octets: bytes, mac: int) -> ProvenFragment | None:
    """Split an aggressive mode fragment into its parts without verifying it.

    Return None if it is malformed or its MAC has the wrong size for this algorithm.
    """
    start, size = _header_size(octets), security.mac_size(mac)
    stop = len(octets) - size  # end of the covered data
    if stop - _PROOF.size < start + _AGGRESSIVE_REQUEST.size:
        return None
    *first, sequence, user = _AGGRESSIVE_REQUEST.unpack_from(octets, start)
    if tuple(first) != _AGGRESSIVE_REQUEST_HEADER:
        return None
    if octets[stop - _PROOF.size : stop] != _PROOF.pack(*_PROOF_HEADER, size):
        return None
    inner = octets[:start] + octets[start + _AGGRESSIVE_REQUEST.size : stop - _PROOF.size]
    return ProvenFragment(sequence, user, inner, octets[:stop], octets[stop:])


class Request(NamedTuple):
    """A response that ends with a challenge, which means that its CONFIRM must be authenticated."""

    challenge: Challenge
    octets: bytes  # the complete fragment as received
    plain: bytes  # the fragment without the challenge


def split_request(octets: bytes) -> Request | None:
    """Split a trailing challenge off a response.

    Return None if there is none or the response is unparsable.
    """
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
    """A master's aggressive mode state.

    Requests carry their own MAC once the outstation has accepted a challenge reply.
    """

    def __init__(self, *, is_wanted: bool) -> None:
        self.is_wanted = is_wanted  # also False if the outstation does not support it
        self.prover: Prover | None = None  # from the last challenge replied to
        self.number = 0  # sequence number of the last MAC
        self.asked = -1  # sequence of the last challenged request
        self.is_accepted = False
        self.plain = b""  # the last request without its MAC, if it had one

    def start(self, sequence: int, number: int, speaker: Prover) -> None:
        """Record that a challenge has been replied to."""
        self.prover, self.number, self.asked, self.is_accepted = speaker, number, sequence, False

    def end(self) -> None:
        """Reset after losing the keys, the link or the outstation's trust.

        The next request must be challenged.
        """
        self.prover, self.asked, self.is_accepted = None, -1, False

    def seal(self, octets: bytes) -> bytes:
        """Return the request with its MAC if aggressive mode is active, the request is critical and the
        result fits.
        """
        self.plain, self.asked = b"", -1
        speaker = self.prover if self.is_wanted and self.is_accepted else None
        if speaker is None or octets[1] in security.OPTIONAL:
            return octets
        number = (self.number + 1) % SEQUENCES
        sealed = add_mac(octets, number, speaker)
        if len(sealed) > FRAGMENT_SIZE_MAX:
            return octets
        self.number, self.plain = number, octets
        return sealed


def _header_size(octets: bytes) -> int:
    is_response = len(octets) >= REQUEST_HEADER_SIZE and octets[1] >= Function.RESPONSE
    return RESPONSE_HEADER_SIZE if is_response else REQUEST_HEADER_SIZE
