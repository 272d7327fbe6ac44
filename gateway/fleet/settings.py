"""What the section `fleet` says, as the gateway writes it down for the agent and the fleet server.

They never read the YAML: they must work where the configuration is wrong and the gateway does not start.
"""

from __future__ import annotations

from pathlib import Path
from typing import TypeVar

import msgspec

from gateway.config.whole_file import read_regular
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import StickRule

T = TypeVar("T")


class Address(msgspec.Struct, frozen=True):
    """A host (name, IPv4, or IPv6 without brackets) and a port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class ProxySettings(msgspec.Struct, frozen=True, kw_only=True):
    """`fleet: proxy`."""

    address: Address
    username: str = ""
    password: str = ""


class ShareSettings(msgspec.Struct, frozen=True, kw_only=True):
    """`fleet: share`."""

    listen: Address
    neighbours: tuple[Address, ...] = ()
    bytes_per_s: int = 2_000_000


class FleetSettings(msgspec.Struct, frozen=True, kw_only=True):
    """For the agent. The defaults hold on a gateway that has joined a fleet and has no section `fleet`."""

    gateway: str = ""  # as the configuration calls it; its name in the fleet is that of `Identity`
    site: str = ""
    time_zone: str | None = None  # None: that of the machine
    ask_s: float = 900.0
    bytes_per_s: int = 0  # over the line; 0: no limit
    line: str = ""  # an uplink; empty: all together
    cheap_minutes: tuple[int, int] | None = None  # since midnight; the end may be on the next day
    proxy: ProxySettings | None = None
    share: ShareSettings | None = None
    stick: StickRule = "ask"
    stream: Address | None = None  # of the fleet server
    remote_support: bool = True


class WebhookSettings(msgspec.Struct, frozen=True, kw_only=True):
    """One of `fleet: server: webhooks`. Without a key its messages are not signed."""

    url: str
    key: bytes | None = None


class ClusterSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster in whose store the fleet is kept, and which member this gateway is."""

    name: str
    member: int


class ServerSettings(msgspec.Struct, frozen=True, kw_only=True):
    """For the fleet server."""

    gateway: str = ""
    site: str = ""
    time_zone: str | None = None
    listen: Address
    repository: str  # absolute
    names: tuple[str, ...] = ()
    stream: Address | None = None
    webhooks: tuple[WebhookSettings, ...] = ()
    serves_anybody: bool = False
    cluster: ClusterSettings | None = None  # None: the fleet is kept in a file


def read_settings(path: Path, kind: type[T]) -> T | None:
    """None where the configuration has no such section. Raises `FleetError`."""
    try:
        return msgspec.json.decode(read_regular(path), type=kind)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise FleetError(f"{path} cannot be read: {error.strerror}") from error
    except msgspec.DecodeError as error:
        raise FleetError(f"{path} is damaged ({error}): restart the gateway, which writes it anew") from error
