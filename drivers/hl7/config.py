"""What users write of HL7 v2 over MLLP: where messages come in, and where they go."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final, Literal

from pydantic import BeforeValidator, Field

from drivers.hl7.wire.answers import AckMode
from drivers.hl7.wire.message import CHARACTER_SETS
from gateway.config.document_models import DestinationModel, ProbeTarget, SourceModel
from gateway.config.kinds import DocumentModels
from gateway.config.networks import NetworkField
from gateway.config.scalars import choice, shown
from gateway.config.tls_keys import TlsKeys
from gateway.config.values import Duration, Host, HostPort, Size, fault

PORT: Final = 2575  # IANA hl7
TYPE: Final = "hl7v2"


def _character_set(value: object) -> object:
    if isinstance(value, str) and value in CHARACTER_SETS:
        return value
    known = [name for name in CHARACTER_SETS if name]
    raise fault(shown(value), choice(str(value), known))


class Hl7Source(TlsKeys, SourceModel):
    """HL7 v2 messages that others send over MLLP. Each is on disk before it is acknowledged."""

    needed: ClassVar[tuple[str, ...]] = ("ca", "cert", "key_file")

    driver: Literal["hl7"] = Field(description="The kind of the source.")
    type: Literal["hl7v2"] = Field(TYPE, description="Always hl7v2.")
    listen: Annotated[HostPort, Host(default_port=PORT, port_low=0)] = Field(
        description=f"Address and port to listen on: `0.0.0.0` for all; without a port {PORT}."
    )
    allow: list[NetworkField] = Field(
        default_factory=list, description="Networks from which senders may connect. Default: all."
    )
    connections: int = Field(64, ge=1, le=1024, description="Most connections at once.")
    connections_per_peer: int | None = Field(
        None, ge=1, description="Most connections from one address. Default: all, until others need room."
    )
    idle_ns: Annotated[int, Duration("0s", "7d")] = Field(
        "0s",
        validate_default=True,
        alias="idle",
        description="A connection is closed after this time without data; 0s: never.",
    )
    # Limit (HL7): Size of a message at a source.
    # Beyond: The connection is closed.
    # Key: `message_max` of the source
    # Value: 50 MB
    message_max: Annotated[int, Size("1kB", "1GB")] = Field(
        "50MB",
        validate_default=True,
        description="Largest message. The connection of a longer one is closed.",
    )
    character_set: Annotated[str, BeforeValidator(_character_set)] | None = Field(
        None,
        description="Character set of messages that name none, as MSH-18 has it: `8859/1`. It is written "
        "into them. Default: they are ASCII.",
    )
    ack_mode: AckMode = Field(
        "auto",
        description="Acknowledgements that senders get. auto: as MSH-15 and MSH-16 ask. original: always one "
        "AA, AE or AR. commit: always one CA, CE or CR. none: never any.",
    )
    queries: Literal["refuse", "accept"] = Field(
        "refuse",
        description="The gateway cannot return the response to a query (QRY, QBP and others). refuse: answer "
        "AR. accept: store, acknowledge and route it like any other message.",
    )

    def place(self) -> str | None:
        return f"mllp {self.listen}" if self.listen.port else None


class Hl7Destination(TlsKeys, DestinationModel):
    """A receiver of HL7 v2 messages over MLLP. It gets each until it has answered."""

    driver: Literal["hl7"] = Field(description="The kind of the destination.")
    host: Annotated[HostPort, Host(default_port=PORT)] = Field(
        description=f"Address of the receiver; without a port {PORT}."
    )
    connections: int = Field(
        1,
        ge=1,
        le=64,
        description="Connections to the receiver, each with one message under way. Above 1, messages can "
        "overtake each other.",
    )
    timeout_ns: Annotated[int, Duration("100ms", "1h")] = Field(
        "30s",
        validate_default=True,
        alias="timeout",
        description="Longest wait for an answer. Then the same message is sent again, after a pause.",
    )
    copies: int = Field(
        10,
        ge=0,
        le=1000,
        description="After so many copies without an answer the queue is held until somebody releases it; 0: "
        "never.",
    )
    ack_mode: AckMode = Field(
        "auto",
        description="Acknowledgements that the receiver sends. auto: as MSH-15 and MSH-16 ask. original: it "
        "answers every message. commit: it answers every message, and CA is final. none: it never answers, "
        "so a message is delivered once it is sent.",
    )
    empty_msa_2: Literal["ignore", "accept"] = Field(
        "ignore",
        description="accept: an acknowledgement without a control id (MSA-2) counts for the message that was "
        "sent last on its connection.",
    )
    line_ends: Literal["unchanged", "cr"] = Field(
        "unchanged",
        description="cr: replace LF by CR and remove byte order marks, for receivers that need it. This is "
        "always done for messages from files.",
    )

    def place(self) -> str | None:
        return f"mllp {self.host}"

    def probe_target(self) -> ProbeTarget | None:
        files = self.ca, self.cert, self.key_file
        return ProbeTarget(self.host.host, self.host.port, self.transport == "tls", files)

    def at_once(self) -> int:
        return self.connections


MODELS: Final = DocumentModels(source=Hl7Source, destination=Hl7Destination)
