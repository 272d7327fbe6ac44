"""The cryptographic interfaces that Secure Conversation needs. The ciphers are implemented elsewhere.

Part 6, 6.7.5 defines key derivation; Part 7, 6.6 lists the algorithms of each security policy.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Protocol


class SecurityMode(IntEnum):
    """Whether messages are signed and encrypted (Part 4, 7.20)."""

    NONE = 1
    SIGN = 2
    SIGN_AND_ENCRYPT = 3


class Keys(Protocol):
    """The symmetric keys for one direction of a channel."""

    @property
    def signature_size(self) -> int:
        """The size of a signature in bytes."""

    @property
    def block_size(self) -> int:
        """The cipher's block size in bytes."""

    def sign(self, data: bytes) -> bytes:
        """Return the signature of `data`."""

    def verify(self, data: bytes, signature: bytes) -> bool:
        """Return whether `signature` is valid for `data`."""

    def encrypt(self, data: bytes) -> bytes:
        """Encrypt whole blocks. The result has the same length."""

    def decrypt(self, data: bytes) -> bytes:
        """Decrypt whole blocks. The result has the same length."""


class Envelope(Protocol):
    """Asymmetric cryptography with both sides' certificates, used to open and renew a channel."""

    policy_uri: str
    own_certificate: bytes
    peer_thumbprint: bytes

    # Sending
    signature_size: int
    plain_block_size: int
    cipher_block_size: int
    has_extra_padding: bool  # for keys of more than 2048 bits

    # Receiving
    peer_signature_size: int
    peer_has_extra_padding: bool  # whether messages from the peer have the extra padding byte

    def sign(self, data: bytes) -> bytes:
        """Sign `data` with the local private key."""

    def verify(self, data: bytes, signature: bytes) -> bool:
        """Return whether `signature` is valid for `data` under the peer's certificate."""

    def encrypt(self, data: bytes) -> bytes:
        """Encrypt whole plaintext blocks with the peer's public key."""

    def decrypt(self, data: bytes) -> bytes:
        """Decrypt `data` with the local private key.

        Raises ValueError if it was not encrypted for that key.
        """
