"""Secure Authentication settings of an outstation."""

from __future__ import annotations

import msgspec

from drivers.dnp3.wire import authentication as security
from drivers.dnp3.wire.authentication import OPTIONAL, Mac
from drivers.dnp3.wire.terms import Function
from gateway.core.errors import LocalProtocolError


class SecuritySettings(msgspec.Struct, frozen=True, kw_only=True):
    """An outstation's authentication requirements. Raises LocalProtocolError for invalid values."""

    mac: Mac = Mac.SHA256_16
    challenge_size: int = 16  # octets
    reply_s: float = 2.0  # timeout for the reply to a challenge
    keys_s: float = 900.0  # lifetime of session keys
    keys_uses: int = 1000  # maximum number of authentications per set of session keys
    also: frozenset[Function] = frozenset()  # functions from OPTIONAL that also require authentication
    aggressive: bool = False  # accept aggressive mode requests once a challenge has been answered

    def __post_init__(self) -> None:
        sizes = security.CHALLENGE_SIZES
        for name, value, low, high in (
            ("challenge_size", self.challenge_size, sizes.start, sizes.stop - 1),
            ("reply_s", self.reply_s, 0.05, 3600), ("keys_s", self.keys_s, 1, 86_400 * 7),
            ("keys_uses", self.keys_uses, 1, 1 << 20),
        ):  # fmt: skip
            if not low <= value <= high:
                raise LocalProtocolError(f"security {name}: found {value}, expected {low} to {high}")
        if not self.also <= OPTIONAL:
            raise LocalProtocolError(f"security also: found {self.also}, expected some of {OPTIONAL}")
