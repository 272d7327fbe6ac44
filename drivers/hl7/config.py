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
from gateway.config.keys.networks import AllowField, is_local
from gateway.config.keys.tls_keys import TlsKeys
from gateway.config.keys.web_client import SECRET_FILE_KEYS, Url, WebClientKeys
from gateway.config.kinds import DocumentModels
from gateway.config.parsing.scalars import choice, format_value
from gateway.config.values import Duration, FileRef, Host, HostPort, Size, Text, fault
from gateway.core.errors import Problem

PORT: Final = 2575  # the IANA port for hl7
TYPE: Final = "hl7v2"
_HTTP_SOURCE_KEYS: Final = ("path", "username", "password_file", "token_file")
_LISTENER_KEYS: Final = ("protocol", "allow", "connections", "connections_per_peer")
_HTTP_DESTINATION_KEYS: Final = tuple(
    key for key in WebClientKeys.model_fields if key not in {"url", *CERTIFICATE_KEYS}
)


def _character_set(value: object) -> object:
    if isinstance(value, str) and value in CHARACTER_SETS:
        return value
    names = [name for name in CHARACTER_SETS if name]
    raise fault(format_value(value), choice(str(value), names))


def _changed_keys(model: TlsKeys, keys: Iterable[str]) -> list[str]:
    """Return those of the keys that do not have their default value."""
    fields = type(model).model_fields
    return [key for key in keys if getattr(model, key) != fields[key].get_default(call_default_factory=True)]


class Hl7Source(TlsKeys, SourceModel):
    """A source that receives HL7 v2 messages over MLLP or HTTP. Each is on disk before it is acknowledged."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="HL7 v2",
        common=("listen", "host", "protocol", "allow"),
        labels={"host": "Connect to"},
        hidden_if=dict.fromkeys(_LISTENER_KEYS, ("host",)),
        examples={"listen": "0.0.0.0:2575"},
        shown_if=dict.fromkeys(_HTTP_SOURCE_KEYS, ("protocol", "http")),
    )

    driver: Literal["hl7"] = Field(description="The source's driver.")
    type: Literal["hl7v2"] = Field(TYPE, description="Always hl7v2.")
    listen: Annotated[HostPort, Host(default_port=PORT, port_low=0)] | None = Field(
        None,
        description="Address and port to listen on; `0.0.0.0` means all interfaces. The default port "
        f"is {PORT}. Required unless the gateway connects to the sender.",
    )
    host: Annotated[HostPort, Host(default_port=PORT)] | None = Field(
        None,
        description="Address of an MLLP sender that waits for the gateway to connect. "
        f"The default port is {PORT}.",
    )
    first_message_file: Annotated[str, FileRef()] | None = Field(
        None,
        description="With `host`: file with an HL7 message to send after each connect, such as the "
        "subscription that a monitor awaits.",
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
    allow: AllowField = Field(
        default_factory=list,
        description="Addresses or networks that may connect, or `any`. Required if other machines can send "
        "without a certificate, a password or a token.",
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
        "written into their MSH-18. Default: ASCII or UTF-8.",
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
        if self.host is not None:  # sending to the same address is a loop only if it is the gateway's
            return f"mllp {self.host}" if is_local(self.host.host) else f"mllp sender {self.host}"
        return f"{self.protocol} {self.listen}" if self.listen and self.listen.port else None

    def files(self) -> tuple[str, ...]:
        own = self.password_file, self.token_file, self.first_message_file
        return (*super().files(), *filter(None, own))

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        is_http = self.protocol == "http"
        if self.host is not None:
            for key in _changed_keys(self, ("listen", *_LISTENER_KEYS)):
                yield Problem(
                    (key,),
                    f"{key} together with host",
                    f"no {key}: with host, the source makes one MLLP connection",
                )
        elif self.listen is None:
            yield Problem((), "no 'listen'", f"listen: 0.0.0.0:{PORT}, or host to connect to the sender")
        elif self.transport == "tls":
            reason = "TLS needs the gateway's certificate" if is_http else "mutual TLS is required"
            for key in ("cert", "key_file") if is_http else CERTIFICATE_KEYS:
                if getattr(self, key) is None:
                    yield Problem((), f"no '{key}'", f"{key}: {reason}")
        if self.first_message_file is not None and self.host is None:
            yield Problem(
                ("first_message_file",), "first_message_file without host", "host instead of listen"
            )
        for key in () if is_http else _HTTP_SOURCE_KEYS:
            if getattr(self, key) is not None:
                yield Problem((key,), f"{key} with MLLP", f"no {key}, or protocol: http")
        if (self.username is None) != (self.password_file is None):
            yield Problem((), "only one of username and password_file", "both or neither")
        if ":" in (self.username or ""):  # RFC 7617, section 2
            yield Problem(("username",), "a user name with a colon", "none: Basic login cannot send it")

    def unauthenticated_address(self) -> HostPort | None:
        return None if self.allow or self.ca or self.username or self.token_file else self.listen

    def weaknesses(self) -> Iterator[Problem]:
        """Yield a warning if a secret crosses the network unencrypted."""
        is_exposed = self.listen is not None and not is_local(self.listen.host)
        if (self.username or self.token_file) and self.transport != "tls" and is_exposed:
            found = f"unencrypted HTTP on {self.listen}: the password or token can be intercepted"
            yield Problem(("listen",), found, "transport: tls, or 127.0.0.1 behind a TLS proxy")


class Hl7Destination(TlsKeys, WebClientKeys, DestinationModel):
    """A receiver of HL7 v2 messages over MLLP or HTTP. Each message is resent until it is acknowledged."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="HL7 v2",
        common=("host", "url", "listen", "allow"),
        examples={"host": "10.0.0.9:2575"},
        shown_if={"allow": ("listen",)},
        hidden_if={"connections": ("listen",)},
    )

    driver: Literal["hl7"] = Field(description="The destination's driver.")
    host: Annotated[HostPort, Host(default_port=PORT)] | None = Field(
        None,
        description=f"Address of an MLLP receiver. The default port is {PORT}. Required without `url` "
        "or `listen`.",
    )
    url: Url = Field("", description="URL of a receiver of HL7 over HTTP, instead of `host`.")
    listen: Annotated[HostPort, Host(default_port=PORT)] | None = Field(
        None,
        description="Address and port on which the gateway waits for an MLLP receiver to connect, such as "
        f"`0.0.0.0:2576`. The default port is {PORT}.",
    )
    allow: AllowField = Field(
        default_factory=list,
        description="Addresses or networks from which the receiver may connect. Required with `listen`, "
        "unless TLS is used.",
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="CA certificates that verify the receiver (PEM). Default: the system's, except with "
        "`listen`.",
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
        """The receiver's address, from `host` or `url`, or the address to which it connects."""
        return self.host or self.listen or self.address.host

    def place(self) -> str | None:
        return f"{'http' if self.url else 'mllp'} {self.receiver}"

    def files(self) -> tuple[str, ...]:
        secrets = [getattr(self, key) for key in SECRET_FILE_KEYS]
        return (*super().files(), *filter(None, (*secrets, self.proxy.password_file if self.proxy else None)))

    def problems(self) -> Iterable[Problem]:
        if self.allow and self.listen is None:
            yield Problem(
                ("allow",), "allow without listen", "no allow, or listen for a receiver that connects"
            )
        if not self.url:
            yield from super().problems()
            if self.listen is not None:
                yield from self._listener_problems()
            elif self.host is None:
                yield Problem((), "no 'host'", "host or listen for MLLP, or url for HL7 over HTTP")
            for key in _HTTP_DESTINATION_KEYS:
                if getattr(self, key):
                    yield Problem((key,), f"{key} with MLLP", f"no {key}, or url instead of host")
            return
        yield from self.client_problems()
        for key in _changed_keys(self, ("host", "listen", "transport", "empty_msa_2")):
            yield Problem((key,), f"{key} together with url", f"no {key}: it applies only to MLLP")

    def _listener_problems(self) -> Iterator[Problem]:
        for key in _changed_keys(self, ("host", "connections")):
            yield Problem(
                (key,), f"{key} together with listen", f"no {key}: with listen, one receiver connects"
            )
        if self.transport == "tls":
            for key in CERTIFICATE_KEYS:
                if getattr(self, key) is None:
                    yield Problem((), f"no '{key}'", f"{key}: mutual TLS is required")
        elif not self.allow or any(network.prefixlen == 0 for network in self.allow):
            found = "a port that would send patient data to anyone who connects"
            expected = "allow with the receiver's address, or transport: tls"
            yield Problem(("allow" if self.allow else "listen",), found, expected)

    def weaknesses(self) -> Iterator[Problem]:
        """Yield a warning if a secret crosses the network unencrypted."""
        return self.plaintext_problems(is_local)

    def probe_target(self) -> ProbeTarget | None:
        if self.listen is not None:
            return None
        files = self.ca, self.cert, self.key_file
        has_tls = self.address.scheme == "https" if self.url else self.transport == "tls"
        return ProbeTarget(self.receiver.host, self.receiver.port, has_tls, files, proxy=self.proxy)

    def at_once(self) -> int:
        return self.connections


MODELS: Final = DocumentModels(source=Hl7Source, destination=Hl7Destination)
