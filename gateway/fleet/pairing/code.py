"""The code that a new gateway shows, and a person types at the fleet server: `7KQ2-MX9D-4TBW`.

Twelve characters of Crockford's base 32. The first six say which pairing is meant, and travel openly. The
next five are the secret. The last one finds typing errors, which would otherwise use up the only guess.
"""

from __future__ import annotations

import secrets
import unicodedata
from typing import Final

import msgspec

from gateway.fleet.errors import FleetError

ALPHABET: Final = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"
LENGTH: Final = 12
PUBLIC_LENGTH: Final = 6
VALID_S: Final = 600.0
TYPED_CHARACTERS_MAX: Final = 100
_LOOK_ALIKE: Final = str.maketrans("OILU", "011V")
_POLYNOMIAL: Final = 0b100101  # x^5 + x^2 + 1: in GF(32) the check finds each wrong character and each swap


class PairingCode(msgspec.Struct, frozen=True):
    """`characters`: of `ALPHABET`, without dashes."""

    characters: str

    def __str__(self) -> str:
        return "-".join(self.characters[at : at + 4] for at in range(0, LENGTH, 4))

    @property
    def public_part(self) -> str:
        """What the gateway tells the server before either trusts the other."""
        return self.characters[:PUBLIC_LENGTH]


def new_code() -> PairingCode:
    """From the system's source of randomness."""
    body = "".join(secrets.choice(ALPHABET) for _ in range(LENGTH - 1))
    return PairingCode(body + ALPHABET[_remainder(body + "0")])


def read_code(typed: str) -> PairingCode:
    """Capitals, blanks and dashes do not matter; O is 0, I and L are 1, U is V. Raises `FleetError`."""
    expected = f"expected the {LENGTH} letters and digits that `gateway fleet pair` shows"
    if len(typed) > TYPED_CHARACTERS_MAX:
        raise FleetError(f"found a code of {len(typed):,} characters, {expected}")
    characters = "".join(filter(str.isalnum, unicodedata.normalize("NFKC", typed)))
    characters = characters.upper().translate(_LOOK_ALIKE)
    for character in characters:
        if character not in ALPHABET:
            raise FleetError(f"found {character!r} in the code, {expected}")
    if len(characters) != LENGTH:
        raise FleetError(f"found a code of {len(characters)} letters and digits, {expected}")
    code = PairingCode(characters)
    if _remainder(characters):
        raise FleetError(f"the code {code} has a typing error: compare it with what the gateway shows")
    return code


def _remainder(characters: str) -> int:
    remainder = 0
    for character in characters:
        remainder = (remainder << 1) ^ (_POLYNOMIAL if remainder & 0b10000 else 0) ^ ALPHABET.index(character)
    return remainder
