"""The messages of pairing, and the proofs in them: SPAKE2 with key confirmation.

    gateway → Hello          again and again, until a person has typed the code at the server
    server  → Challenge      it proves that it knows the code
    gateway → Confirmation   it proves the same
    server  → Welcome        root, authority and certificate

Each proof covers the whole `Hello` with the gateway's keys, and the TLS certificate of the server. Whoever
stands between the two has one guess at the code, and learns nothing by which to guess again.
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


class NotProved(FleetError):
    """The other end does not know the code, or somebody has changed a message."""


class Hello(msgspec.Struct, frozen=True, kw_only=True):
    """Nothing in it is trusted before the `Confirmation`."""

    code: PublicPart
    gateway: Name
    signing_key: str
    encryption_key: Sha256  # 32 bytes in hex
    spake: SpakeMessage


class Challenge(msgspec.Struct, frozen=True, kw_only=True):
    """The server answers one `Hello` for each code."""

    spake: SpakeMessage
    proof: bytes


class Confirmation(msgspec.Struct, frozen=True, kw_only=True):
    """Without a proof it tells the server that the `Challenge` was wrong."""

    code: PublicPart
    proof: bytes = b""


class Admission(msgspec.Struct, frozen=True, kw_only=True):
    """What the gateway needs to be a member. Certificates are PEM."""

    gateway: Name
    group: Name
    root: bytes
    authority: str
    certificate: str


class Welcome(msgspec.Struct, frozen=True, kw_only=True):
    """`admission`: an `Admission` in JSON, as the proof covers it."""

    admission: bytes
    proof: bytes


class _Proofs:
    def __init__(self, spake: SPAKE2_A | SPAKE2_B, theirs: bytes, hello: Hello, server_sha256: bytes) -> None:
        try:
            key = spake.finish(theirs)
        except Exception as error:  # for a bad point the library raises anything from AssertionError on
            raise NotProved("the other end has sent no valid key") from error
        context = msgspec.json.encode(
            (hello.code, hello.gateway, hello.signing_key, hello.encryption_key, server_sha256)
        )
        self._key: Final = hmac.digest(key, context, hashlib.sha256)

    def make(self, purpose: str, data: bytes = b"") -> bytes:
        return hmac.digest(self._key, purpose.encode() + b"\0" + data, hashlib.sha256)

    def check(self, proof: bytes, purpose: str, data: bytes = b"") -> None:
        if not hmac.compare_digest(proof, self.make(purpose, data)):
            raise NotProved(f"the proof in the {purpose} is wrong")


class GatewaySide:
    """For one code. Its methods raise `NotProved`."""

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
        """Once only. `server_sha256`: of the certificate that the server showed on this connection."""
        self._proofs = _Proofs(self._spake, challenge.spake, self.hello, server_sha256)
        self._proofs.check(challenge.proof, "challenge")
        return Confirmation(code=self.hello.code, proof=self._proofs.make("confirmation"))

    def open(self, welcome: Welcome) -> Admission:
        """After `confirm`."""
        self._proofs.check(welcome.proof, "welcome", welcome.admission)
        return msgspec.json.decode(welcome.admission, type=Admission)


class ServerSide:
    """For one `Hello`. Making it raises `NotProved`."""

    def __init__(self, code: PairingCode, hello: Hello, server_sha256: bytes) -> None:
        """`server_sha256`: of this server's certificate."""
        spake = SPAKE2_B(code.characters.encode(), **_IDENTITIES)
        message = spake.start()
        self._proofs: Final = _Proofs(spake, hello.spake, hello, server_sha256)
        self.challenge: Final = Challenge(spake=message, proof=self._proofs.make("challenge"))

    def check(self, confirmation: Confirmation) -> None:
        """Raises `NotProved`."""
        self._proofs.check(confirmation.proof, "confirmation")

    def welcome(self, admission: Admission) -> Welcome:
        """After `check`."""
        data = msgspec.json.encode(admission)
        return Welcome(admission=data, proof=self._proofs.make("welcome", data))
