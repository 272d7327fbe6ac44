"""Where the files of the fleet lie on a gateway, and who may write them."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from gateway.disk.state_directory import (
    FLEET_AGENT,
    FLEET_PROGRAMS,
    FLEET_SERVER,
    FLEET_SETTINGS,
    FLEET_UPDATES,
    INSTALLED_CONFIG,
    INSTALLED_STATE,
    INSTALLED_UPDATES,
)

INSTALLED_PROGRAMS: Final = Path("/opt/edge-gateway")
INSTALLED_STICKS: Final = Path("/media/edge-gateway")


class Locations(msgspec.Struct, frozen=True, kw_only=True):
    """Root writes `programs` and `updates`, the gateway's user `state` and `configuration`."""

    programs: Path = INSTALLED_PROGRAMS
    updates: Path = INSTALLED_UPDATES
    state: Path = INSTALLED_STATE
    configuration: Path = INSTALLED_CONFIG

    @classmethod
    def of(cls, state: Path, configuration: Path | None = None) -> Locations:
        """For a gateway that is not the installed service, everything lies in its state."""
        if state.absolute() == INSTALLED_STATE:
            return cls(configuration=configuration or INSTALLED_CONFIG)
        return cls(
            programs=state / FLEET_PROGRAMS,
            updates=state / FLEET_UPDATES,
            state=state,
            configuration=configuration or Path(),
        )

    @property
    def is_installed(self) -> bool:
        """Whether it is the gateway that systemd runs as a service."""
        return self.state.absolute() == INSTALLED_STATE

    # Written by root, read by all

    @property
    def store(self) -> Path:
        """Files by their hash."""
        return self.programs / "store"

    @property
    def unpacked(self) -> Path:
        """Maps and firmware: a folder for each tree, with links into `store`."""
        return self.programs / "unpacked"

    @property
    def firmware(self) -> Path:
        """A link into `unpacked` for each name. Boards name it as their `firmware: folder`."""
        return self.programs / "firmware"

    @property
    def installer(self) -> Path:
        """What the installer keeps for itself. Only root reads it."""
        return self.updates / "installer"

    @property
    def identity(self) -> Path:
        """`Identity`, as JSON."""
        return self.updates / "identity.json"

    @property
    def trust(self) -> Path:
        """The TUF metadata that the installer has verified. Its first root comes when the gateway joins."""
        return self.updates / "trust"

    @property
    def installer_status(self) -> Path:
        """`InstallerStatus`, as JSON."""
        return self.updates / "status.json"

    @property
    def sent_files(self) -> Path:
        """`SentFiles`, as JSON. Only the gateway's user reads it: it has digests of files with secrets."""
        return self.updates / "sent.json"

    @property
    def decryption_key(self) -> Path:
        """For configurations. Only root reads it."""
        return self.updates / "decryption.key"

    # Of the gateway's user

    @property
    def agent(self) -> Path:
        """All that the agent keeps."""
        return self.state / FLEET_AGENT

    @property
    def settings(self) -> Path:
        """What the section `fleet` said when the gateway last ran."""
        return self.agent / FLEET_SETTINGS

    @property
    def inbox(self) -> Path:
        """What was fetched, laid out as a repository. The installer trusts it no more than a stick."""
        return self.agent / "inbox"

    @property
    def agent_trust(self) -> Path:
        """The TUF metadata that the agent has verified. It begins with the installer's root."""
        return self.agent / "trust"

    @property
    def agent_memory(self) -> Path:
        """See `gateway.fleet.agent.memory`."""
        return self.agent / "memory.json"

    @property
    def request(self) -> Path:
        """`InstallRequest`, as JSON. The installer starts when it is there, and removes it."""
        return self.agent / "request.json"

    @property
    def sticks(self) -> Path:
        """A folder for each stick that is plugged in. On the installed service root mounts them there."""
        return INSTALLED_STICKS if self.state == INSTALLED_STATE else self.agent / "sticks"

    @property
    def signing_key(self) -> Path:
        """Private, ECDSA P-256, PEM: for TLS, and for reports on sticks."""
        return self.agent / "key.pem"

    @property
    def certificate(self) -> Path:
        """Of `signing_key`, from the fleet server."""
        return self.agent / "certificate.pem"

    @property
    def authority(self) -> Path:
        """From which the certificate of the fleet server, or of the plain web server, must come."""
        return self.agent / "authority.pem"

    @property
    def agent_socket(self) -> Path:
        """See `gateway.fleet.local_socket`."""
        return self.agent / "socket"

    @property
    def server(self) -> Path:
        """All that the fleet server keeps outside the store, on the gateway that keeps the fleet."""
        return self.state / FLEET_SERVER

    @property
    def server_settings(self) -> Path:
        """What `fleet: server:` said when the gateway last ran."""
        return self.server / FLEET_SETTINGS

    @property
    def server_socket(self) -> Path:
        """As `agent_socket`."""
        return self.server / "socket"

    @property
    def server_store(self) -> Path:
        """The socket at which the gateway offers its cluster's store to the fleet server."""
        return self.server / "store"
