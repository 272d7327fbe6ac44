"""The pairing code that a new gateway shows and an operator enters on the fleet server: `7KQ2-MX9D-4TBW`.

It has twelve characters of Crockford's base 32. The first six identify the pairing and are sent in the clear.
The next five are the secret. The last is a check character for typing errors, which would otherwise use up
the only guess.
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
_POLYNOMIAL: Final = 0b100101  # x^5 + x^2 + 1: in GF(32) the check detects any wrong character and any swap


class PairingCode(msgspec.Struct, frozen=True):
    """A pairing code. `characters` consists of `ALPHABET` characters, without dashes."""

    characters: str

    def __str__(self) -> str:
        return "-".join(self.characters[at : at + 4] for at in range(0, LENGTH, 4))

    @property
    def public_part(self) -> str:
        """The part of the code that the gateway sends before either side is authenticated."""
        return self.characters[:PUBLIC_LENGTH]


def new_code() -> PairingCode:
    """Generate a code from the system's secure random source."""
    body = "".join(secrets.choice(ALPHABET) for _ in range(LENGTH - 1))
    return PairingCode(body + ALPHABET[_remainder(body + "0")])


def parse_code(typed: str) -> PairingCode:
    """Parse and validate a code that a user typed. Raises `FleetError`.

    Case, spaces and dashes are ignored. O is read as 0, I and L as 1, and U as V.
    """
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
