"""The settings that the gateway derives from its `fleet` section and writes for the agent and the fleet
server.

Those processes never read the YAML, because they must work even if the configuration is invalid and the
gateway does not start.
"""

from __future__ import annotations

from pathlib import Path
from typing import TypeVar

import msgspec

from gateway.config.parsing.bounded_read import read_regular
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
    """The settings from `fleet: proxy`."""

    address: Address
    username: str = ""
    password: str = ""


class ShareSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings from `fleet: share`."""

    listen: Address
    neighbours: tuple[Address, ...] = ()
    bytes_per_s: int = 2_000_000


class FleetSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The agent's settings.

    The defaults apply to a gateway that has joined a fleet but has no `fleet` section.
    """

    gateway: str = ""  # the name in the configuration; the name in the fleet is in `Identity`
    site: str = ""
    time_zone: str | None = None  # None: the machine's time zone
    ask_s: float = 900.0
    bytes_per_s: int = 0  # limit for downloads from the server; 0: no limit
    line: str = ""  # name of an uplink; empty: all uplinks together
    cheap_minutes: tuple[int, int] | None = None  # minutes since midnight; the end may be on the next day
    proxy: ProxySettings | None = None
    share: ShareSettings | None = None
    stick: StickRule = "ask"
    stream: Address | None = None  # the fleet server's gRPC notification stream
    remote_support: bool = True
    keeps_local_changes: bool = False


class WebhookSettings(msgspec.Struct, frozen=True, kw_only=True):
    """One entry of `fleet: server: webhooks`. Without a key, its messages are not signed."""

    url: str
    key: bytes | None = None
    proxy: ProxySettings | None = None


class ClusterSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster whose store holds the fleet's state, and this gateway's member number."""

    name: str
    member: int


class ServerSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The fleet server's settings."""

    gateway: str = ""
    site: str = ""
    time_zone: str | None = None
    listen: Address
    repository: str  # an absolute path
    names: tuple[str, ...] = ()
    stream: Address | None = None
    webhooks: tuple[WebhookSettings, ...] = ()
    serves_anybody: bool = False
    cluster: ClusterSettings | None = None  # None: the fleet's state is stored in a file


def read_settings(path: Path, kind: type[T]) -> T | None:
    """Read a settings file. Return None if the configuration has no such section. Raises `FleetError`."""
    try:
        return msgspec.json.decode(read_regular(path), type=kind)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise FleetError(f"cannot read {path}: {error.strerror}") from error
    except msgspec.DecodeError as error:
        raise FleetError(f"{path} is damaged ({error}): restart the gateway to rewrite it") from error
