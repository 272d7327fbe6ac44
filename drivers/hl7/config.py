"""Configuration models for sources and destinations of HL7 v2 over MLLP or HTTP."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Annotated, ClassVar, Final, Literal

from pydantic import BeforeValidator, Field

from drivers.hl7.wire.acks import AckMode
from drivers.hl7.wire.message import CHARACTER_SETS
from gateway.config.document_models import DestinationModel, ProbeTarget, SourceModel
from gateway.config.form_hints import FormHints
from gateway.config.keys.certificate_keys import CERTIFICATE_KEYS
from gateway.config.keys.networks import NetworkField, is_local
from gateway.config.keys.tls_keys import TlsKeys
from gateway.config.keys.web_client import SECRET_FILE_KEYS, Url, WebClientKeys
from gateway.config.kinds import DocumentModels
from gateway.config.parsing.scalars import choice, format_value
from gateway.config.values import Duration, FileRef, Host, HostPort, Size, Text, fault
from gateway.core.errors import Problem

PORT: Final = 2575  # the IANA port for hl7
TYPE: Final = "hl7v2"
_HTTP_SOURCE_KEYS: Final = ("path", "username", "password_file", "token_file")
_HTTP_DESTINATION_KEYS: Final = tuple(
    key for key in WebClientKeys.model_fields if key not in {"url", *CERTIFICATE_KEYS}
)


def _character_set(value: object) -> object:
    if isinstance(value, str) and value in CHARACTER_SETS:
        return value
    names = [name for name in CHARACTER_SETS if name]
    raise fault(format_value(value), choice(str(value), names))


class Hl7Source(TlsKeys, SourceModel):
    """A source that receives HL7 v2 messages over MLLP or HTTP. Each is on disk before it is acknowledged."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="HL7 v2",
        common=("listen", "protocol", "allow"),
        examples={"listen": "0.0.0.0:2575"},
        shown_if=dict.fromkeys(_HTTP_SOURCE_KEYS, ("protocol", "http")),
    )

    driver: Literal["hl7"] = Field(description="The source's driver.")
    type: Literal["hl7v2"] = Field(TYPE, description="Always hl7v2.")
    listen: Annotated[HostPort, Host(default_port=PORT, port_low=0)] = Field(
        description="Address and port to listen on; `0.0.0.0` means all interfaces. The default port "
        f"is {PORT}."
    )
    protocol: Literal["mllp", "http"] = Field(
        "mllp", description="mllp, or http: each message is the body of a POST request."
    )
    path: str | None = Field(
        None,
        pattern=r"^/[^?#\s]*$",
        max_length=1024,
        description="With http: the path to which senders post, such as /lab/adt. Default: any path.",
    )
    username: Text | None = Field(
        None, min_length=1, description="With http: the user name that senders use for Basic authentication."
    )
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the password of `username`, or credential:NAME."
    )
    token_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="With http: file with the bearer token that senders use, or credential:NAME."
    )
    allow: list[NetworkField] = Field(
        default_factory=list, description="Networks from which senders may connect. Default: all."
    )
    connections: int = Field(64, ge=1, le=1024, description="Maximum number of concurrent connections.")
    connections_per_peer: int | None = Field(
        None,
        ge=1,
        description="Maximum number of connections from one address. Default: no limit until other senders "
        "need a connection.",
    )
    idle_ns: Annotated[int, Duration("0s", "7d")] = Field(
        "0s",
        validate_default=True,
        alias="idle",
        description="Idle timeout: a connection is closed after this time without data. 0s disables it.",
    )
    # Limit (HL7): Size of a message at a source.
    # Beyond: The connection is closed; over HTTP, with status 413.
    # Key: `message_max` of the source
    # Value: 50 MB
    message_max: Annotated[int, Size("1kB", "1GB")] = Field(
        "50MB",
        validate_default=True,
        description="Maximum message size. A connection that sends a larger message is closed.",
    )
    character_set: Annotated[str, BeforeValidator(_character_set)] | None = Field(
        None,
        description="Character set for messages that specify none, in MSH-18 notation: `8859/1`. It is "
        "written into their MSH-18. Default: ASCII.",
    )
    ack_mode: AckMode = Field(
        "auto",
        description="Acknowledgements sent to senders. auto: as requested by MSH-15 and MSH-16. original: "
        "always one AA, AE or AR. commit: always one CA, CE or CR. none: no acknowledgements.",
    )
    queries: Literal["refuse", "accept"] = Field(
        "refuse",
        description="The gateway cannot return the response to a query (QRY, QBP and others). refuse: "
        "respond with AR. accept: store, acknowledge and route it like any other message.",
    )

    def completion(self) -> Callable[[bytes], bytes] | None:
        """Return the function that writes `character_set` into a message that specifies none."""
        from drivers.hl7.frames import with_default_character_set
        from drivers.hl7.wire.header import read_header

        name = self.character_set
        return (lambda data: with_default_character_set(data, read_header(data), name)) if name else None

    def place(self) -> str | None:
        return f"{self.protocol} {self.listen}" if self.listen.port else None

    def files(self) -> tuple[str, ...]:
        return (*super().files(), *filter(None, (self.password_file, self.token_file)))

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        is_http = self.protocol == "http"
        if self.transport == "tls":
            reason = "TLS needs the gateway's certificate" if is_http else "mutual TLS is required"
            for key in ("cert", "key_file") if is_http else CERTIFICATE_KEYS:
                if getattr(self, key) is None:
                    yield Problem((), f"no '{key}'", f"{key}: {reason}")
        for key in () if is_http else _HTTP_SOURCE_KEYS:
            if getattr(self, key) is not None:
                yield Problem((key,), f"{key} with MLLP", f"no {key}, or protocol: http")
        if (self.username is None) != (self.password_file is None):
            yield Problem((), "only one of username and password_file", "both or neither")
        if ":" in (self.username or ""):  # RFC 7617, section 2
            yield Problem(("username",), "a user name with a colon", "none: Basic login cannot send it")

    def weaknesses(self) -> Iterator[Problem]:
        """Yield a warning if a secret crosses the network unencrypted."""
        if (self.username or self.token_file) and self.transport != "tls" and not is_local(self.listen.host):
            found = f"unencrypted HTTP on {self.listen}: the password or token can be intercepted"
            yield Problem(("listen",), found, "transport: tls, or 127.0.0.1 behind a TLS proxy")


class Hl7Destination(TlsKeys, WebClientKeys, DestinationModel):
    """A receiver of HL7 v2 messages over MLLP or HTTP. Each message is resent until it is acknowledged."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="HL7 v2", common=("host", "url"), examples={"host": "10.0.0.9:2575"}
    )

    driver: Literal["hl7"] = Field(description="The destination's driver.")
    host: Annotated[HostPort, Host(default_port=PORT)] | None = Field(
        None, description=f"Address of an MLLP receiver. The default port is {PORT}. Required without `url`."
    )
    url: Url = Field("", description="URL of a receiver of HL7 over HTTP, instead of `host`.")
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="CA certificates that verify the receiver (PEM). Default: the system's.",
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="The gateway's certificate (PEM), with tls or https."
    )
    connections: int = Field(
        1,
        ge=1,
        le=64,
        description="Number of connections to the receiver, each with one message in flight. Above 1, "
        "messages can arrive out of order.",
    )
    timeout_ns: Annotated[int, Duration("100ms", "1h")] = Field(
        "30s",
        validate_default=True,
        alias="timeout",
        description="Acknowledgement timeout. When it expires, the message is resent after a delay.",
    )
    copies: int = Field(
        10,
        ge=0,
        le=1000,
        description="After this many unacknowledged copies of a message, the queue is held until an operator "
        "releases it. 0 means never.",
    )
    ack_mode: AckMode = Field(
        "auto",
        description="Acknowledgements that the receiver sends. auto: as requested by MSH-15 and MSH-16. "
        "original: it acknowledges every message. commit: it acknowledges every message, and CA is final. "
        "none: it never acknowledges, so a message counts as delivered once it is sent.",
    )
    empty_msa_2: Literal["ignore", "accept"] = Field(
        "ignore",
        description="accept: an acknowledgement without a control ID (MSA-2) applies to the last message "
        "sent on its connection.",
    )
    line_ends: Literal["unchanged", "cr"] = Field(
        "unchanged",
        description="cr: replace LF with CR and remove byte order marks, for receivers that need it. This is "
        "always done for messages from files.",
    )

    @property
    def receiver(self) -> HostPort:
        """The receiver's address, from `host` or `url`."""
        return self.host or self.address.host

    def place(self) -> str | None:
        return f"{'http' if self.url else 'mllp'} {self.receiver}"

    def files(self) -> tuple[str, ...]:
        secrets = [getattr(self, key) for key in SECRET_FILE_KEYS]
        return (*super().files(), *filter(None, (*secrets, self.proxy and self.proxy.password_file)))

    def problems(self) -> Iterable[Problem]:
        if not self.url:
            yield from super().problems()
            if self.host is None:
                yield Problem((), "no 'host'", "host for MLLP, or url for HL7 over HTTP")
            for key in _HTTP_DESTINATION_KEYS:
                if getattr(self, key):
                    yield Problem((key,), f"{key} with MLLP", f"no {key}, or url instead of host")
            return
        yield from self.client_problems()
        for key in ("host", "transport", "empty_msa_2"):
            if getattr(self, key) != type(self).model_fields[key].default:
                yield Problem((key,), f"{key} together with url", f"no {key}: it applies only to MLLP")

    def weaknesses(self) -> Iterator[Problem]:
        """Yield a warning if a secret crosses the network unencrypted."""
        return self.plaintext_problems(is_local)

    def probe_target(self) -> ProbeTarget | None:
        files = self.ca, self.cert, self.key_file
        has_tls = self.address.scheme == "https" if self.url else self.transport == "tls"
        return ProbeTarget(self.receiver.host, self.receiver.port, has_tls, files, proxy=self.proxy)

    def at_once(self) -> int:
        return self.connections


MODELS: Final = DocumentModels(source=Hl7Source, destination=Hl7Destination)
