"""The locations of the fleet's files on a gateway, and which user may write them."""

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
    """The fleet's paths.

    Root writes `programs` and `updates`; the gateway's user writes `state` and `configuration`.
    """

    programs: Path = INSTALLED_PROGRAMS
    updates: Path = INSTALLED_UPDATES
    state: Path = INSTALLED_STATE
    configuration: Path = INSTALLED_CONFIG

    @classmethod
    def from_state_dir(cls, state: Path, configuration: Path | None = None) -> Locations:
        """Return the locations for a state directory.

        Unless it is the installed service's, everything is inside it.
        """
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
        """Whether this is the gateway that systemd runs as a service."""
        return self.state.absolute() == INSTALLED_STATE

    # Written by root, readable by all users

    @property
    def store(self) -> Path:
        """The content-addressed store, which holds files by their hash."""
        return self.programs / "store"

    @property
    def unpacked_dir(self) -> Path:
        """The directory of unpacked maps and firmware: one folder per tree, with links into `store`."""
        return self.programs / "unpacked"

    @property
    def firmware(self) -> Path:
        """The directory with one link into `unpacked_dir` per firmware name.

        Boards use it as their `firmware: folder`.
        """
        return self.programs / "firmware"

    @property
    def installer(self) -> Path:
        """The installer's private directory. Only root can read it."""
        return self.updates / "installer"

    @property
    def identity(self) -> Path:
        """The JSON file with the gateway's `Identity`."""
        return self.updates / "identity.json"

    @property
    def trust(self) -> Path:
        """The directory of TUF metadata that the installer has verified.

        The first root is stored on joining.
        """
        return self.updates / "trust"

    @property
    def installer_status(self) -> Path:
        """The JSON file with the `InstallerStatus`."""
        return self.updates / "status.json"

    @property
    def sent_files(self) -> Path:
        """The JSON file with `SentFiles`.

        Only the gateway's user reads it, since it has digests of secret files.
        """
        return self.updates / "sent.json"

    @property
    def decryption_key(self) -> Path:
        """The private key that decrypts configurations. Only root can read it."""
        return self.updates / "decryption.key"

    # Owned by the gateway's user

    @property
    def agent(self) -> Path:
        """The agent's state directory."""
        return self.state / FLEET_AGENT

    @property
    def settings(self) -> Path:
        """The agent's settings, written from the `fleet` section when the gateway last ran."""
        return self.agent / FLEET_SETTINGS

    @property
    def inbox(self) -> Path:
        """The directory of downloads, laid out as a repository.

        The installer trusts it no more than a USB stick.
        """
        return self.agent / "inbox"

    @property
    def agent_trust(self) -> Path:
        """The directory of TUF metadata that the agent has verified. It starts from the installer's root."""
        return self.agent / "trust"

    @property
    def agent_memory(self) -> Path:
        """The agent's persistent state. See `gateway.fleet.agent.memory`."""
        return self.agent / "memory.json"

    @property
    def request(self) -> Path:
        """The JSON file with an `InstallRequest`. The installer starts when it appears, and removes it."""
        return self.agent / "request.json"

    @property
    def sticks(self) -> Path:
        """The directory with one folder per connected USB stick.

        For the installed service, root mounts them there.
        """
        return INSTALLED_STICKS if self.state == INSTALLED_STATE else self.agent / "sticks"

    @property
    def signing_key(self) -> Path:
        """The private ECDSA P-256 key in PEM, used for TLS and to sign reports on USB sticks."""
        return self.agent / "key.pem"

    @property
    def certificate(self) -> Path:
        """The certificate for `signing_key`, issued by the fleet server."""
        return self.agent / "certificate.pem"

    @property
    def authority(self) -> Path:
        """The CA certificate that must have issued the certificate of the fleet server or
        plain web server.
        """
        return self.agent / "authority.pem"

    @property
    def agent_socket(self) -> Path:
        """The agent's local socket. See `gateway.fleet.local_socket`."""
        return self.agent / "socket"

    @property
    def server(self) -> Path:
        """The fleet server's directory, for all its state outside the cluster's store."""
        return self.state / FLEET_SERVER

    @property
    def server_settings(self) -> Path:
        """The fleet server's settings, written from `fleet: server:` when the gateway last ran."""
        return self.server / FLEET_SETTINGS

    @property
    def server_socket(self) -> Path:
        """The fleet server's local socket. See `gateway.fleet.local_socket`."""
        return self.server / "socket"

    @property
    def server_store(self) -> Path:
        """The socket through which the fleet server accesses the cluster's store."""
        return self.server / "store"
