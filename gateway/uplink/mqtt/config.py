"""Configuration models of the MQTT uplink."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal

from pydantic import Field, model_validator

from gateway.config.form_hints import SECURITY, FormHints
from gateway.config.keys.allowance import Allowance
from gateway.config.keys.proxy import HttpProxy
from gateway.config.keys.slow_lines import Budget, Traffic, traffic_problems
from gateway.config.model import Matches, Model, defaults
from gateway.config.models import UplinkModel
from gateway.config.resolve.loops import peer_name
from gateway.config.secret_marks import SecretInUrl
from gateway.config.values import Duration, FileRef, HostPort, Size, Text, duration_text
from gateway.core.errors import Problem
from gateway.kit.mqtt.keys import MqttVersion, connection_problems, password_warnings
from gateway.kit.mqtt.url import PORTS
from gateway.kit.mqtt.url import BrokerUrl as BrokerUrl  # noqa: PLC0414 - part of the models
from gateway.kit.mqtt.wire.stall import PING_INTERVAL_NS
from gateway.uplink.backoff import Backoff
from gateway.uplink.mqtt.presets import (
    FIXED_CLIENT_ID,
    PRESETS,
    Preset,
    PresetName,
    counted_topic_part,
    preset_of_host,
    with_preset,
)
from gateway.uplink.rate_limiter import sustained_rate

_LOOPBACK_HOSTS: Final = frozenset({"127.0.0.1", "::1", "localhost"})  # assumed to be an encrypting tunnel


class Limits(Model):
    """Limits of the broker, if it does not announce them. Messages and rules are checked against them."""

    messages: int | None = Field(None, ge=1, description="Maximum number of messages per second.")
    bytes: Annotated[int, Size("100B")] | None = Field(
        None, description="Maximum number of bytes per second."
    )
    topic_levels: int | None = Field(None, ge=1, description="Maximum number of levels in a topic.")
    topic_bytes: int | None = Field(None, ge=1, description="Maximum length of a topic, in bytes.")
    filters: int = Field(
        100, ge=1, le=1000, description="Maximum number of topic filters in one SUBSCRIBE request."
    )
    subscriptions: int | None = Field(None, ge=1, description="Maximum total number of subscriptions.")


class BrokerUplink(UplinkModel):
    """Connection settings for an MQTT broker, independent of the message format."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("url", "username", "password_file"),
        labels={
            "url": "Broker URL",
            "preset": "Cloud service",
            "version": "MQTT version",
            "limits": "Broker limits",
        },
        examples={"url": "mqtt://10.0.0.2:1883"},
        groups={"Broker and session": ("preset", "version", "client_id"), SECURITY: ("sas_key_file",)},
        help={
            "url": "`mqtt://HOST`, or `mqtts://HOST` with TLS. For WebSockets, use `ws://` or `wss://`.",
            "username": "",
        },
    )

    url_schemes = tuple(PORTS)

    preset: PresetName | None = Field(
        None,
        description="Default settings and limits for a cloud broker; your own settings override them. "
        "Default: detected from the host in url. none: no preset. See cloud-brokers.md.",
    )
    url: Annotated[BrokerUrl, SecretInUrl()] = Field(
        description="mqtt://HOST[:1883], or mqtts://HOST[:8883] for TLS, without user and password. Over "
        "WebSockets: ws://HOST[:80][/mqtt] or wss://HOST[:443][/mqtt]."
    )
    proxy: HttpProxy | None = Field(None, description="An HTTP proxy through which the broker is reached.")
    version: MqttVersion | None = Field(
        None, description="MQTT version. Default: 5, or 3.1.1 if the broker rejects version 5."
    )
    client_id: str | None = Field(
        None, min_length=1, max_length=256, description="Client identifier. Default: gateway-NAME."
    )
    username: Text | None = Field(None, min_length=1, description="User name.")
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="File with the password, or credential:NAME. A newline at its end is ignored.",
    )
    sas_key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="For Azure IoT Hub: file with the device's key, or its connection string. The "
        "password is made from it.",
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="File with the CA certificates that verify the broker (PEM). Default: the system's.",
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="File with the client certificate (PEM)."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the private key of the client certificate (PEM), or credential:NAME."
    )
    alpn: Annotated[str, Field(max_length=255), Matches(r"^[!-~]+$")] | None = Field(
        None,
        description="Protocol name that is offered in the TLS handshake (ALPN). Default: none, or the one "
        "that AWS IoT Core needs on port 443.",
    )
    keep_alive_ns: Annotated[int, Duration("5s", "18h")] = Field(
        "60s",
        validate_default=True,
        alias="keep_alive",
        description="Maximum idle time before a ping is sent, in whole seconds.",
    )
    max_in_flight: int = Field(
        256,
        ge=1,
        le=65535,
        description="Maximum number of messages that are sent but not yet acknowledged. The broker may "
        "allow fewer.",
    )
    limits: Limits = Field(
        default_factory=defaults(Limits),
        description="Limits of the broker, if it does not announce them itself.",
    )
    max_packet_bytes: Annotated[int, Size("1kB", "268MB")] | None = Field(
        None,
        alias="max_packet",
        description="Largest packet that the broker accepts, if it does not announce it (3.1.1). Larger "
        "messages are dead-lettered.",
    )
    traffic: Traffic = Field(
        default_factory=dict,
        description="Traffic classes and their shares of the line, in bytes: `{process: 80%, bulk: "
        "20%}`. Each rule can name its class; rules without one share the rest. See slow-lines.md.",
    )
    budget: Budget | None = Field(
        None, description="Data volume that the uplink may use: `{month: 500MB}`. See slow-lines.md."
    )
    connect_timeout_ns: Annotated[int, Duration("100ms", "5m")] = Field(
        "10s",
        validate_default=True,
        alias="connect_timeout",
        description="Timeout for the broker to accept the connection.",
    )
    backoff: Backoff = Field(
        default_factory=defaults(Backoff), description="Delays between connection attempts."
    )

    @model_validator(mode="before")
    @classmethod
    def _fill_in_preset(cls, written: Any) -> Any:
        if not isinstance(written, dict):
            return written
        name = written.get("preset")
        if name is None and isinstance(written.get("url"), str):
            name = preset_of_host(re.split("[:/]", written["url"].partition("://")[2])[0])
        if not isinstance(name, str) or name not in PRESETS:
            return written
        keys = {field.alias or key for key, field in cls.model_fields.items()}
        return {
            key: value for key, value in with_preset(name, written).items() if key in keys | written.keys()
        }

    @property
    def shares(self) -> Mapping[str, float]:
        return self.traffic

    @property
    def data_budget(self) -> Budget | None:
        return self.budget

    @property
    def command_ping_s(self) -> float:
        return PING_INTERVAL_NS / 1e9 if self.budget is None else 0.0

    @property
    def cloud(self) -> Preset | None:
        """The cloud broker preset, either configured or detected from the host name."""
        return PRESETS.get(self.preset or preset_of_host(self.url.address.host) or "")

    @property
    def alpn_protocol(self) -> str | None:
        """The protocol name to offer in the TLS handshake. See AWS's "Device communication protocols"."""
        is_aws_web_port = self.cloud is PRESETS["aws-iot-core"] and self.url.address.port == 443
        if self.alpn is None and is_aws_web_port and self.url.scheme == "mqtts":
            return "mqtt" if self.cert is None else "x-amzn-mqtt-ca"  # a custom authorizer, or a certificate
        return self.alpn

    def websocket_path(self, url: BrokerUrl) -> str:
        """Return the path to request for one of the uplink's WebSocket URLs."""
        return url.path or ("" if self.cloud is None else self.cloud.websocket_path) or "/mqtt"

    def allowances(self) -> Iterable[Allowance]:
        limits = self.limits
        yield Allowance(
            unit="messages", period="second", limit=limits.messages and sustained_rate(limits.messages)
        )
        if limits.bytes:
            yield Allowance(unit="bytes", period="second", limit=sustained_rate(limits.bytes))
        yield Allowance(unit="messages", period="day")
        if self.cloud is not None:
            yield from self.cloud.metering

    def broker(self) -> str | None:
        return f"mqtt {self.url.address}"

    def brokers(self) -> tuple[BrokerUrl, ...]:
        """Return the URLs of all brokers to which the uplink may connect."""
        return (self.url,)

    def tcp_peers(self) -> tuple[HostPort, ...]:
        return () if self.proxy else tuple(url.address for url in self.brokers())

    def can_be_displaced(self) -> bool:
        return self.cloud in FIXED_CLIENT_ID

    def peer_names(self) -> Iterable[str]:
        """Return the brokers' names for the loop check. See `TopicUplink`."""
        return [peer_name("mqtt", url.address) for url in self.brokers()]

    def fixed_topic(self, section: str, device: str, names: Mapping[str, str]) -> str | None:  # noqa: ARG002
        """Return the topic that the protocol defines for a device, if any. See `TopicUplink`."""
        return None

    def own_client_id(self, gateway: str, site: str) -> str:  # noqa: ARG002 - used by a subclass
        """Return the uplink's client identifier. Azure IoT Hub uses the device ID."""
        return self.client_id or (gateway if self.cloud is PRESETS["azure-iot-hub"] else f"gateway-{gateway}")

    def listeners_problems(self, is_local: Callable[[str], bool]) -> Iterable[Problem]:
        return password_warnings(self, is_local)

    @property
    def restricts_topics(self) -> bool:
        cloud, limits = self.cloud, self.limits
        has_shape = cloud is not None and bool(cloud.topics)
        return has_shape or limits.topic_levels is not None or limits.topic_bytes is not None

    def topic_problem(self, topic: str, purpose: str) -> tuple[str, str] | None:
        if not self.restricts_topics:
            return None
        cloud, limits = self.cloud, self.limits
        part = counted_topic_part(topic)
        levels, size_bytes = part.count("/") + 1, len(part.encode())
        if cloud is not None and cloud.topics and not re.fullmatch(cloud.topics, topic):
            if purpose == "commands":
                expected = f"$iothub/methods/POST/NAME: {cloud.label} has no topics for single tags"
                return f"the topic '{topic}'", expected
            return f"the topic '{topic}'", f"{cloud.topics_expected}: {cloud.label} accepts no other topics"
        if limits.topic_levels is not None and levels > limits.topic_levels:
            return (
                f"the topic '{topic}' with {levels} levels",
                f"at most {limits.topic_levels} for this broker",
            )
        if limits.topic_bytes is not None and size_bytes > limits.topic_bytes:
            return (
                f"the topic '{topic}' with {size_bytes} bytes",
                f"at most {limits.topic_bytes} for this broker",
            )
        return None

    def is_inbox(self, topic: str) -> bool:
        return (
            topic.startswith("devices/")
            and "/messages/events/" in topic
            and self.cloud is PRESETS["azure-iot-hub"]
        )

    def identity_problem(self, topic: str, gateway: str, site: str) -> tuple[str, str] | None:
        if not self.is_inbox(topic):
            return None
        client_id = self.own_client_id(gateway, site)
        own_topic = f"devices/{client_id.replace('/', '/modules/', 1)}/messages/events/"
        if topic.startswith(own_topic):
            return None
        expected = (
            f"{own_topic}: Azure IoT Hub disconnects the client '{client_id}' for another device's topic"
        )
        return f"the topic '{topic}'", expected

    @property
    def subscriptions_max(self) -> int | None:
        return self.limits.subscriptions

    @property
    def are_limits_sure(self) -> bool:
        return self.preset is not None or preset_of_host(self.url.address.host) is None

    def limit_warnings(self, gateway: str, site: str) -> Iterable[Problem]:
        if (cloud := self.cloud) is None:
            return
        if self.preset != "azure-event-grid":  # there it is an error
            yield from self._keep_alive_problems(cloud)
        size_bytes = len(self.own_client_id(gateway, site).encode())
        if cloud.client_id_bytes_max is not None and size_bytes > cloud.client_id_bytes_max:
            expected = f"at most {cloud.client_id_bytes_max} for {cloud.label}"
            yield Problem(("client_id",), f"a client id of {size_bytes} bytes", expected)

    def _keep_alive_problems(self, cloud: Preset) -> Iterable[Problem]:
        if cloud.keep_alive_s_max is not None and self.keep_alive_ns > cloud.keep_alive_s_max * 10**9:
            expected = f"at most {cloud.keep_alive_s_max}s for {cloud.label}"
            yield Problem(("keep_alive",), duration_text(self.keep_alive_ns), expected)

    def _cloud_problems(self) -> Iterable[Problem]:
        if self.sas_key_file is not None and self.password_file is not None:
            yield Problem(("sas_key_file",), "both sas_key_file and password_file", "only one of them")
        cloud = None if self.preset is None else PRESETS.get(self.preset)
        if cloud is None:
            return
        if not self.url.is_tls and self.url.address.host not in _LOOPBACK_HOSTS:
            expected = f"{self.url.tls_scheme}://, which this broker requires"
            yield Problem(("url",), f"{self.url} for {cloud.label}", expected)
        if cloud is PRESETS["aws-iot-core"] and self.url.is_websocket and self.cert and not self.username:
            found = f"WebSockets with a certificate, which {cloud.label} does not accept as a login"
            yield Problem(("url",), found, f"mqtts://{self.url.address.host}:443")
        if cloud is PRESETS["azure-event-grid"]:  # the others accept the connection, so they get a warning
            yield from self._keep_alive_problems(cloud)
        if cloud.needs_password and (self.username is None or self.password_file is None):
            found = f"{cloud.label} without username and password_file"
            yield Problem(("preset",), found, "both, as this broker requires a login")

    def problems(self) -> Iterable[Problem]:
        if self.backoff.min_ns > self.backoff.max_ns:
            found = f"min {duration_text(self.backoff.min_ns)} above max {duration_text(self.backoff.max_ns)}"
            yield Problem(("backoff",), found, "min at or below max")
        yield from connection_problems(self)
        yield from self._cloud_problems()
        yield from traffic_problems(self.traffic, self.budget)
        if self.budget is not None:
            yield from (
                Problem(("budget", *problem.path), problem.found, problem.expected)
                for problem in self.budget.problems()
            )
        is_named = self.username is not None or self.cloud is PRESETS["azure-iot-hub"]
        if self.password_file is not None and not is_named:
            yield Problem(("password_file",), "password_file without username", "username: as well")


class HomeAssistant(Model):
    """Topics of Home Assistant, as configured in its MQTT integration."""

    prefix: Annotated[str, Field(max_length=128), Matches(r"^[^+#/$][^+#]*[^+#/]$")] = Field(
        "homeassistant", description="Discovery prefix: the first level of Home Assistant's discovery topics."
    )
    birth: Annotated[str, Field(max_length=128), Matches(r"^[^+#/$][^+#]*[^+#/]$")] = Field(
        "homeassistant/status",
        description="Topic on which Home Assistant publishes `online` after it starts.",
    )


class MqttUplink(BrokerUplink):
    """A connection to an MQTT broker."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="MQTT",
        groups={
            "Broker and session": ("qos",),
            "Status and discovery": ("status", "status_every", "home_assistant"),
        },
        labels={"qos": "Default QoS", "status": "Status topic", "status_every": "Status interval"},
        help={"home_assistant": "For publish rules with Home Assistant discovery."},
    )

    takes_documents = True
    retains_messages = True

    kind: Literal["mqtt"] = Field(description="The kind of the uplink.")
    status: Annotated[Text, Field(min_length=1)] | Literal[False] = Field(
        "gateway/{gateway}/status",
        description="Topic of the retained status (birth and will). It may contain {gateway} and {site}. "
        "false: none.",
    )
    status_every_ns: Annotated[int, Duration("10s", "1d")] = Field(
        "1m",
        validate_default=True,
        alias="status_every",
        description="Interval at which the status is republished while connected.",
    )
    qos: Literal[0, 1] = Field(1, description="Quality of service of rules that do not set it.")
    home_assistant: HomeAssistant = Field(
        default_factory=defaults(HomeAssistant),
        description="Topics of Home Assistant, for rules with `home_assistant: true`.",
    )

    def topics(self) -> Iterable[tuple[str, str]]:
        return (("status", self.status),) if self.status else ()

    @property
    def statuses_per_s(self) -> float:
        return 1e9 / self.status_every_ns if self.status else 0.0

    def status_topic(self, gateway: str, site: str) -> str:
        """Return the status topic with its placeholders filled in, or an empty string if it is disabled."""
        return (
            "" if self.status is False else self.status.replace("{gateway}", gateway).replace("{site}", site)
        )
