"""Application layer fragments: control octet, function code, a response's indications, and objects."""

from __future__ import annotations

from typing import Final, NamedTuple

from drivers.dnp3.wire.terms import Function, Indications
from gateway.core.errors import RemoteProtocolError

FRAGMENT_SIZE_MAX: Final = 2048  # the largest size that every station must accept
REQUEST_HEADER_SIZE: Final = 2
RESPONSE_HEADER_SIZE: Final = 4
SEQUENCE_MODULUS: Final = 16

_FIR: Final = 0x80
_FIN: Final = 0x40
_CON: Final = 0x20
_UNS: Final = 0x10
_SEQUENCE: Final = 0x0F
_RESPONSES: Final = 0x80  # function codes from here on are responses, with indications


class Fragment(NamedTuple):
    """An application fragment.

    `confirm` (CON) requests a CONFIRM. `unsolicited` (UNS) selects the unsolicited sequence.
    """

    function: int
    sequence: int
    objects: bytes = b""
    indications: Indications = Indications(0)  # responses only
    first: bool = True  # FIR
    final: bool = True  # FIN
    confirm: bool = False
    unsolicited: bool = False

    @property
    def is_response(self) -> bool:
        """Whether the fragment is a response from an outstation."""
        return self.function >= _RESPONSES


def encode(fragment: Fragment) -> bytes:
    """Encode a fragment. Its sequence number must be 0 to 15."""
    control = (
        fragment.sequence & _SEQUENCE
        | (_FIR if fragment.first else 0)
        | (_FIN if fragment.final else 0)
        | (_CON if fragment.confirm else 0)
        | (_UNS if fragment.unsolicited else 0)
    )
    header = bytes((control, fragment.function))
    if fragment.is_response:
        header += fragment.indications.to_bytes(2, "little")
    return header + fragment.objects


def decode(octets: bytes) -> Fragment:
    """Decode a fragment's header, leaving its objects as octets.

    Raises RemoteProtocolError if it is truncated.
    """
    if len(octets) < REQUEST_HEADER_SIZE:
        raise RemoteProtocolError(
            f"fragment: found {len(octets)} octets, expected at least {REQUEST_HEADER_SIZE}"
        )
    control, function = octets[0], octets[1]
    size = REQUEST_HEADER_SIZE
    indications = Indications(0)
    if function >= _RESPONSES:
        size = RESPONSE_HEADER_SIZE
        if len(octets) < size:
            raise RemoteProtocolError(f"response: found {len(octets)} octets, expected at least {size}")
        indications = Indications(octets[2] | octets[3] << 8)
    return Fragment(
        function, control & _SEQUENCE, octets[size:], indications,
        control & _FIR != 0, control & _FIN != 0, control & _CON != 0, control & _UNS != 0,
    )  # fmt: skip


def partial_header(octets: bytes) -> Fragment | None:
    """Return the control octet and function of a truncated header that `decode` rejects, or None."""
    if len(octets) < REQUEST_HEADER_SIZE:
        return None
    return Fragment(octets[1], octets[0] & _SEQUENCE, confirm=octets[0] & _CON != 0)


def confirmation(sequence: int, *, unsolicited: bool) -> bytes:
    """Encode the CONFIRM for a response."""
    return encode(Fragment(Function.CONFIRM, sequence, unsolicited=unsolicited))
