"""The compact serialization of a signed JSON Web Token (RFC 7515 §7.1, RFC 7519).

This module trusts nothing and verifies nothing. The caller chooses the algorithms, checks the signature and
then the claims, so that no token can choose how it is verified.
"""

from __future__ import annotations

import base64
from collections.abc import Callable
from typing import Final


class MalformedTokenError(ValueError):
    """The text does not consist of three parts in base64url."""


class UnverifiedToken:
    """A token split into its parts. Each part is decoded on access, which can raise `MalformedTokenError`."""

    def __init__(self, text: str, *, characters_max: int) -> None:
        """Raises `MalformedTokenError` if the text is too long, not ASCII, or not in three parts."""
        if len(text) > characters_max or text.count(".") != 2 or not text.isascii():
            raise MalformedTokenError
        self._header, self._claims, self._signature = text.split(".")
        self.signing_input: Final = f"{self._header}.{self._claims}".encode()

    @property
    def header(self) -> bytes:
        """The header, as unparsed JSON."""
        return decode_base64url(self._header)

    @property
    def claims(self) -> bytes:
        """The claims, as unparsed JSON."""
        return decode_base64url(self._claims)

    @property
    def signature(self) -> bytes:
        """The signature of `signing_input`."""
        return decode_base64url(self._signature)


def encode_token(*, header: bytes, claims: bytes, sign: Callable[[bytes], bytes]) -> str:
    """Build a token from its header and claims in JSON. `sign` returns the signature of its input."""
    signing_input = f"{base64url(header)}.{base64url(claims)}"
    return f"{signing_input}.{base64url(sign(signing_input.encode()))}"


def base64url(data: bytes) -> str:
    """Encode bytes in base64url without padding (RFC 7515 §2)."""
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def decode_base64url(text: str) -> bytes:
    """Decode base64url, with or without padding. Raises `MalformedTokenError`."""
    try:
        return base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
    except ValueError:
        raise MalformedTokenError from None
