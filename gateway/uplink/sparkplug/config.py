"""Configuration model of the Sparkplug uplink."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Annotated, ClassVar, Final, Literal

from pydantic import BeforeValidator, Field

from gateway.config.form_hints import NETWORK, FormHints
from gateway.config.secret_marks import SecretInUrl
from gateway.config.values import Duration, Text
from gateway.core.errors import Problem
from gateway.kit.sparkplug.wire.topics import Address, HostVersion, MessageType, name_error
from gateway.uplink.mqtt.config import BrokerUplink, BrokerUrl

_RULE_KEYS: Final = {
    "publish": frozenset(
        {"match", "where", "uplink", "rename", "nest", "report", "buffer", "traffic", "on_slow_line"}
    ),
    "commands": frozenset({"match", "where", "uplink", "rule"}),
}


def _as_text(version: object) -> object:
    """Accept a version without quotes, which YAML reads as a number."""
    return str(version) if isinstance(version, float) else version


_UNQUOTED: Final = BeforeValidator(_as_text, json_schema_input_type=float | HostVersion)


class SparkplugUplink(BrokerUplink):
    """A Sparkplug edge node at a broker."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="Sparkplug B",
        common=("url", "group", "node"),
        groups={
            "Host application": ("primary_host", "host_version", "host_silence", "aliases", "echo"),
            NETWORK: ("more_brokers",),
        },
        labels={"node": "Edge node"},
    )

    kind: Literal["sparkplug"] = Field(description="The kind of the uplink.")
    client_id: str | None = Field(
        None, min_length=1, max_length=256, description="Client identifier. Default: GROUP-NODE."
    )
    max_in_flight: int = Field(
        256,
        ge=1,
        le=65535,
        description="Maximum number of records that are sent but not yet confirmed by the broker.",
    )
    more_brokers: tuple[Annotated[BrokerUrl, SecretInUrl()], ...] = Field(
        (),
        strict=False,
        max_length=8,
        description="URLs of further brokers with the same settings. The next one is used if a broker is "
        "down or has no primary host.",
    )
    group: Text = Field(min_length=1, description="Group of the edge node; may contain {site} and {gateway}.")
    node: Text = Field(
        "{gateway}", min_length=1, description="Name of the edge node; may contain {site} and {gateway}."
    )
    primary_host: Text | None = Field(
        None,
        min_length=1,
        description="Host application that must be online before values are sent. Until then they are "
        "buffered on disk. Default: none.",
    )
    host_version: Annotated[HostVersion, _UNQUOTED] = Field(
        "3.0",
        description='Sparkplug version of the hosts. "2.2": their state is the text ONLINE or OFFLINE '
        "on the topic STATE/HOST.",
    )
    aliases: bool = Field(
        False,
        description="true: data messages carry numbers instead of metric names, and are smaller. Some hosts, "
        "such as Eclipse Tahu, reject these numbers in a repeated DBIRTH.",
    )
    echo: Literal["births", True, False] = Field(
        "births",
        description="How the node detects access rules that drop its messages silently. births: it checks "
        "its births, with or without read access. true: it keeps values until the broker has sent them back, "
        "which needs read access and doubles the traffic. false: no check.",
    )
    host_silence_ns: Annotated[int, Duration(high="1h")] = Field(
        "2m",
        validate_default=True,
        alias="host_silence",
        description="Maximum time between a failure of a host and its offline STATE: 1.5 times its "
        "keep-alive, and a margin. Values sent during this time are resent. 0s: none are resent.",
    )

    def address(self, names: dict[str, str]) -> Address:
        """Return the node's address, with {site} and {gateway} substituted from `names`."""
        group, node = (
            re.sub(r"\{(\w+)\}", lambda found: names[found[1]], text) for text in (self.group, self.node)
        )
        return Address(group, node)

    def brokers(self) -> tuple[BrokerUrl, ...]:
        return (self.url, *self.more_brokers)

    def own_client_id(self, gateway: str, site: str) -> str:
        address = self.address({"gateway": gateway, "site": site})
        return self.client_id or f"{address.group}-{address.node}"

    def topics(self) -> Iterable[tuple[str, str]]:
        return (("node", Address(self.group, self.node).topic(MessageType.NBIRTH)),)

    def fixed_topic(self, section: str, device: str, names: Mapping[str, str]) -> str | None:
        kind = MessageType.DDATA if section == "publish" else MessageType.DCMD
        return self.address(dict(names)).topic(kind, device)

    def rule_keys(self, section: str) -> frozenset[str]:
        return _RULE_KEYS[section]

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        for index, url in enumerate(self.more_brokers):
            if url.is_tls != self.url.is_tls:
                expected = f"{self.url.scheme}://, the same as in url"
                yield Problem(("more_brokers", index), str(url), expected)
        for key in ("group", "node", "primary_host"):
            if problem := name_error(getattr(self, key) or "x"):
                yield Problem((key,), problem.found, problem.expected)
