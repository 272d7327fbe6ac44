"""The topic declarations of links and uplinks, which are used to find feedback loops.

A topic is an MQTT topic, or the path of an HTTP request. `gateway.pipeline.plan.loops` does the check.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping, Sequence
from typing import Literal, Protocol, runtime_checkable

import msgspec

from gateway.config.keys.networks import is_local
from gateway.config.site import DeviceSpec
from gateway.config.values import HostPort


def peer_name(protocol: Literal["mqtt", "http"], address: HostPort) -> str:
    """Return a name that is equal for all spellings of an address. Host names are not resolved.

    The loopback addresses and the wildcard address of a listener all stand for this machine.
    """
    host = address.host.lower().removesuffix(".")
    try:
        ip = ipaddress.ip_address(host)
    except ValueError:
        pass  # a host name
    else:
        ip = getattr(ip, "ipv4_mapped", None) or ip
        host = "localhost" if ip.is_unspecified else str(ip)
    return f"{protocol} {HostPort('localhost' if is_local(host) else host, address.port)}"


class TopicInput(msgspec.Struct, frozen=True, kw_only=True):
    """Topics whose messages set tags of a device."""

    peer: str  # from `peer_name`
    filter: str  # may contain the MQTT wildcards
    device: DeviceSpec
    tags: Sequence[str]  # "*" stands for tags that are not discovered yet
    excluded: Sequence[str] = ()  # filters for topics that are ignored
    discovers: str = ""  # if `device` is a pattern: a glob for the names of the devices that it discovers
    where: Mapping[str, object] = {}  # by path: the value, or values, that a message must have


class CommandOutput(msgspec.Struct, frozen=True, kw_only=True):
    """The topic on which a link publishes the commands for a tag."""

    peer: str
    topic: str
    device: DeviceSpec
    tag: str


@runtime_checkable
class TopicLink(Protocol):
    """A compiled link that could receive the gateway's own messages."""

    def topic_inputs(self) -> Iterable[TopicInput]:
        """Return the topics that the link reads."""
        ...

    def command_outputs(self) -> Iterable[CommandOutput]:
        """Return the topics to which the link sends commands."""
        ...


@runtime_checkable
class TopicUplink(Protocol):
    """The model of an uplink whose messages a `TopicLink` could receive."""

    def peer_names(self) -> Iterable[str]:
        """Return the `peer_name` of each address to which the uplink may send."""
        ...

    def fixed_topic(self, section: str, device: str, names: Mapping[str, str]) -> str | None:
        """Return a device's topic for `publish` or `commands`, or None if each rule has its own `topic`.

        `names` holds the values of {gateway} and {site}.
        """
        ...
