"""The base model of links that read from an MQTT broker."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import Annotated, Any, ClassVar, Final

from pydantic import Field

from gateway.config.form_hints import FormHints
from gateway.config.keys.certificate_keys import certificate_files
from gateway.config.keys.networks import is_local
from gateway.config.keys.proxy import HttpProxy
from gateway.config.keys.reconnect import Reconnect
from gateway.config.model import defaults
from gateway.config.models import Device, Link
from gateway.config.secret_marks import SecretInUrl
from gateway.config.site import LinkSpec
from gateway.config.tag import Tag
from gateway.config.values import Duration, FileRef, HostPort, Size, Text, duration_text
from gateway.core.errors import Problem
from gateway.core.pair.duty import Output
from gateway.kit.mqtt.credentials import read_credentials
from gateway.kit.mqtt.keys import MqttVersion, connection_problems, password_warnings
from gateway.kit.mqtt.url import BrokerUrl

# Limit (MQTT): Payload of a message that a link receives.
# Beyond: The message is skipped, counted and acknowledged.
# Key: `max_message` of the link
MESSAGE_BYTES_MAX: Final = 1_000_000
# Limit (MQTT): Messages a second that one link receives.
# Beyond: Further messages wait at the broker, and the link's status shows a warning.
# Key: `max_rate` of the link
RATE_MAX: Final = 50_000
_COMMAND_EXPIRY_S: Final = 10


class BrokerLink(Link):
    """A connection on which the gateway subscribes at an MQTT broker."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("url", "username", "password_file"),
        labels={"url": "Broker URL"},
        examples={"url": "mqtt://10.0.0.2:1883"},
        groups={"Broker and session": ("version", "client_id", "session_expiry")},
        help={
            "url": "`mqtt://HOST`, or `mqtts://HOST` with TLS. For WebSockets, use `ws://` or `wss://`.",
            "username": "",
        },
    )

    url: Annotated[BrokerUrl, SecretInUrl()] = Field(
        description="mqtt://HOST[:1883], or mqtts://HOST[:8883] for TLS, without user and password. Over "
        "WebSockets: ws://HOST[:80][/mqtt] or wss://HOST[:443][/mqtt]."
    )
    proxy: HttpProxy | None = Field(None, description="An HTTP proxy through which the broker is reached.")
    version: MqttVersion = Field("5", description="MQTT version.")
    client_id: Text | None = Field(
        None,
        min_length=1,
        max_length=256,
        description="Client identifier, under which the broker queues messages while the gateway is "
        "disconnected. No other client may use it. Default: gateway-NAME-link-LINK.",
    )
    username: Text | None = Field(None, min_length=1, description="User name.")
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the password, or credential:NAME. A newline at its end is ignored."
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None, description="File with the CA certificates that verify the broker (PEM). Default: the system's."
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="File with the client certificate (PEM)."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the private key of the client certificate (PEM), or credential:NAME."
    )
    alpn: Annotated[str, Field(pattern=r"^[!-~]+$", max_length=255)] | None = Field(
        None, description="Protocol name that is offered in the TLS handshake (ALPN)."
    )
    session_expiry_ns: Annotated[int, Duration("0s", "365d")] = Field(
        "7d",
        validate_default=True,
        alias="session_expiry",
        description="How long the broker queues messages while the gateway is disconnected, in whole "
        "seconds. With MQTT 3.1.1 the broker decides. 0s: nothing is queued.",
    )
    max_message_bytes: Annotated[int, Size("100B", "16MB")] = Field(
        f"{MESSAGE_BYTES_MAX // 10**6}MB",
        validate_default=True,
        alias="max_message",
        description="Largest payload. Larger messages are skipped, counted and acknowledged.",
    )
    max_rate: int = Field(
        RATE_MAX,
        ge=1,
        le=1_000_000,
        description="Maximum average number of messages per second. Further messages wait at the broker; a "
        "burst that has already arrived is stored at once.",
    )
    keep_alive_ns: Annotated[int, Duration("5s", "18h")] = Field(
        "60s",
        validate_default=True,
        alias="keep_alive",
        description="Maximum idle time before a ping is sent, in whole seconds.",
    )
    connect_timeout_ns: Annotated[int, Duration("100ms", "5m")] = Field(
        "10s",
        validate_default=True,
        alias="connect_timeout",
        description="Timeout for the broker to accept the connection, a subscription or a command.",
    )
    reconnect: Reconnect = Field(
        default_factory=defaults(Reconnect), description="Delays between connection attempts."
    )

    def broker(self) -> str:
        """Return an identifier of the broker, in the same form as an uplink's."""
        return f"mqtt {self.url.address}"

    def own_client_id(self, gateway: str, link: str) -> str:
        """Return the client identifier. The default differs from that of any uplink or other link."""
        return self.client_id or _default_client_id(gateway, link)

    @classmethod
    def settings_from_name(cls, name: str, settings: Mapping[str, Any], gateway: str) -> dict[str, Any]:
        # Each gateway of a pair has its own id on a shared link.
        return {} if settings.get("shared") else {"client_id": _default_client_id(gateway, name)}

    def wire(self) -> str | None:
        # the broker would disconnect each of two links with one client id in turn
        return None if self.client_id is None else f"the client id '{self.client_id}' at {self.url.address}"

    def wire_key(self) -> str:
        return "client_id"

    def peer(self) -> str:
        return str(self.url.address)

    def field_address(self) -> str:
        return self.peer().lower()

    def files(self) -> tuple[str, ...]:
        return (*certificate_files(self), *([self.password_file] if self.password_file else []))

    def weaknesses(self) -> Iterable[Problem]:
        """Return a warning if the password leaves this machine unencrypted."""
        return password_warnings(self, is_local)

    def problems(self) -> Iterable[Problem]:
        yield from connection_problems(self)
        if self.shared and self.client_id is not None:
            yield Problem(
                ("shared",), "a shared link with client_id", "no client_id, so that each gateway has its own"
            )
        if self.session_expiry_ns % 1_000_000_000:
            yield Problem(("session_expiry",), duration_text(self.session_expiry_ns), "whole seconds")
        if self.password_file is not None and self.username is None:
            yield Problem(("password_file",), "password_file without username", "username: as well")

    def write_timeout_ns(self, _device: Device, _tag: Tag) -> int:
        # With one client id, the broker closes the old connection before it accepts the partner's.
        return self.connect_timeout_ns if self.shared else 0

    def exclusive_output(self, _devices: Iterable[Device]) -> Output:
        return Output.SESSION

    def tcp_peers(self) -> tuple[HostPort, ...]:
        return () if self.proxy else (self.url.address,)

    def can_be_displaced(self) -> bool:
        return True  # both gateways of a pair use one session


def _default_client_id(gateway: str, link: str) -> str:
    return f"gateway-{gateway}-link-{link}"


def link_problems(spec: LinkSpec) -> list[Problem]:
    """Return the problems with a link's password and certificate files."""
    model = spec.model
    assert isinstance(model, BrokerLink)
    return read_credentials(model, path=spec.path, owner={"link": spec.name}, alpn=model.alpn)[1]


def command_expiry_s(response_timeout_s: float) -> int:
    """Return how long a broker may queue a command by default, given the time for the device's response."""
    return max(_COMMAND_EXPIRY_S, math.ceil(response_timeout_s))
