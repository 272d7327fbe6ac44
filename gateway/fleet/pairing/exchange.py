"""The pairing messages and their proofs: SPAKE2 with key confirmation.

    gateway → Hello          repeated until an operator enters the code on the server
    server  → Challenge      proves that the server knows the code
    gateway → Confirmation   proves that the gateway knows the code
    server  → Welcome        repository root, CA certificate and gateway certificate

Each proof covers the whole `Hello`, including the gateway's keys, and the server's TLS certificate. A man in
the middle gets one guess at the code, and learns nothing that helps with another guess.
"""

from __future__ import annotations

import hashlib
import hmac
from typing import Annotated, Final, TypeAlias

import msgspec
from spake2 import SPAKE2_A, SPAKE2_B

from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Name, Sha256
from gateway.fleet.pairing.code import PairingCode

HELLO_PATH: Final = "/v1/pairing/hello"
CONFIRMATION_PATH: Final = "/v1/pairing/confirmation"
_IDENTITIES: Final = {"idA": b"edge-gateway fleet member 1", "idB": b"edge-gateway fleet server 1"}

PublicPart: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"^[0-9A-Z]{6}\Z")]
SpakeMessage: TypeAlias = Annotated[bytes, msgspec.Meta(min_length=33, max_length=33)]


class PairingProofError(FleetError):
    """The peer does not know the pairing code, or a message was tampered with."""


class Hello(msgspec.Struct, frozen=True, kw_only=True):
    """The gateway's first message. Nothing in it is trusted until the `Confirmation` is verified."""

    code: PublicPart
    gateway: Name
    signing_key: str
    encryption_key: Sha256  # 32 bytes in hex
    spake: SpakeMessage


class Challenge(msgspec.Struct, frozen=True, kw_only=True):
    """The server's response to a `Hello`. It responds to only one `Hello` per code."""

    spake: SpakeMessage
    proof: bytes


class Confirmation(msgspec.Struct, frozen=True, kw_only=True):
    """The gateway's proof that it knows the code.

    An empty proof tells the server that the `Challenge` was wrong.
    """

    code: PublicPart
    proof: bytes = b""


class Admission(msgspec.Struct, frozen=True, kw_only=True):
    """The identity and certificates that make a gateway a fleet member. Certificates are in PEM."""

    gateway: Name
    group: Name
    root: bytes
    authority: str
    certificate: str


class Welcome(msgspec.Struct, frozen=True, kw_only=True):
    """The server's final message.

    `admission` is a JSON-encoded `Admission`, because the proof covers its bytes.
    """

    admission: bytes
    proof: bytes


class _Proofs:
    def __init__(
        self, spake: SPAKE2_A | SPAKE2_B, peer_message: bytes, hello: Hello, server_sha256: bytes
    ) -> None:
        try:
            key = spake.finish(peer_message)
        except Exception as error:  # for an invalid point, the library raises many types, even AssertionError
            raise PairingProofError("the peer sent an invalid key") from error
        context = msgspec.json.encode(
            (hello.code, hello.gateway, hello.signing_key, hello.encryption_key, server_sha256)
        )
        self._key: Final = hmac.digest(key, context, hashlib.sha256)

    def make(self, purpose: str, data: bytes = b"") -> bytes:
        return hmac.digest(self._key, purpose.encode() + b"\0" + data, hashlib.sha256)

    def check(self, proof: bytes, purpose: str, data: bytes = b"") -> None:
        if not hmac.compare_digest(proof, self.make(purpose, data)):
            raise PairingProofError(f"the proof in the {purpose} is invalid")


class GatewaySide:
    """The gateway's side of the exchange for one code. Methods raise `PairingProofError`."""

    def __init__(self, code: PairingCode, *, gateway: str, signing_key: str, encryption_key: str) -> None:
        self._spake: Final = SPAKE2_A(code.characters.encode(), **_IDENTITIES)
        self._proofs: _Proofs
        self.hello: Final = Hello(
            code=code.public_part,
            gateway=gateway,
            signing_key=signing_key,
            encryption_key=encryption_key,
            spake=self._spake.start(),
        )

    def confirm(self, challenge: Challenge, server_sha256: bytes) -> Confirmation:
        """Verify the server's challenge and return the confirmation. Call this only once.

        `server_sha256` is the hash of the certificate that the server presented on this connection.
        """
        self._proofs = _Proofs(self._spake, challenge.spake, self.hello, server_sha256)
        self._proofs.check(challenge.proof, "challenge")
        return Confirmation(code=self.hello.code, proof=self._proofs.make("confirmation"))

    def open(self, welcome: Welcome) -> Admission:
        """Verify the welcome and return its admission. Call this after `confirm`."""
        self._proofs.check(welcome.proof, "welcome", welcome.admission)
        return msgspec.json.decode(welcome.admission, type=Admission)


class ServerSide:
    """The server's side of the exchange for one `Hello`. The constructor can raise `PairingProofError`."""

    def __init__(self, code: PairingCode, hello: Hello, server_sha256: bytes) -> None:
        """Compute the challenge. `server_sha256` is the hash of this server's certificate."""
        spake = SPAKE2_B(code.characters.encode(), **_IDENTITIES)
        message = spake.start()
        self._proofs: Final = _Proofs(spake, hello.spake, hello, server_sha256)
        self.challenge: Final = Challenge(spake=message, proof=self._proofs.make("challenge"))

    def check(self, confirmation: Confirmation) -> None:
        """Verify the gateway's confirmation. Raises `PairingProofError`."""
        self._proofs.check(confirmation.proof, "confirmation")

    def welcome(self, admission: Admission) -> Welcome:
        """Return the welcome message that carries `admission`. Call this after `check`."""
        data = msgspec.json.encode(admission)
        return Welcome(admission=data, proof=self._proofs.make("welcome", data))
