"""What the section `cluster` makes of a member: its algorithm, keys, identity and peers."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from gateway.cluster.algorithm import Algorithm
from gateway.cluster.config import ClusterSection
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.embedded.tls import MemberTls, tls_of
from gateway.cluster.incoming import Identity
from gateway.cluster.peers import MemberAddress
from gateway.cluster.service import CLIENTS_GROUP
from gateway.config.credentials import credential_name, credential_path
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError

if TYPE_CHECKING:
    from gateway.cluster.keyring import Keyring

GROUP: Final = CLIENTS_GROUP  # the one group that there is so far


def algorithm_of(section: ClusterSection, keys: Keyring | None, clock: Clock) -> Algorithm:
    """As configured; the others are not even loaded."""
    heartbeat_ns, election_ns = section.heartbeat_ns, section.election_ns
    if keys is not None:
        from gateway.cluster.algorithms.pbft import PbftAlgorithm
        from gateway.cluster.consensus.pbft.settings import Settings as PbftSettings

        settings = PbftSettings(heartbeat_ns=heartbeat_ns, election_ns=election_ns)
        return PbftAlgorithm(settings, keys, wall_ms=lambda: clock.wall_ns() // 1_000_000)
    if section.algorithm == "paxos":
        from gateway.cluster.algorithms.paxos import PaxosAlgorithm
        from gateway.cluster.consensus.paxos.settings import Settings as PaxosSettings

        return PaxosAlgorithm(PaxosSettings(heartbeat_ns=heartbeat_ns, election_ns=election_ns))
    if section.algorithm == "zab":
        from gateway.cluster.algorithms.zab import ZabAlgorithm
        from gateway.cluster.consensus.zab.settings import Settings as ZabSettings

        settle_ns = min(2 * heartbeat_ns, election_ns)
        return ZabAlgorithm(
            ZabSettings(heartbeat_ns=heartbeat_ns, election_ns=election_ns, settle_ns=settle_ns)
        )
    from gateway.cluster.algorithms.raft import RaftAlgorithm
    from gateway.cluster.consensus.raft.settings import Settings

    return RaftAlgorithm(Settings(heartbeat_ns=heartbeat_ns, election_ns=election_ns))


def keyring_of(section: ClusterSection, home: Path) -> Keyring | None:
    """None without pbft. Raises `ConfigError` where a key is not ours, or somebody's is missing."""
    if section.secret_file is None or section.public_file is None:
        return None
    # Here, because only a cluster with pbft should pay for the cryptography.
    from gateway.cluster.keyring import Keyring, name_of_member, public_line, read_secret

    name = credential_name(section.secret_file)
    secret_file = credential_path(name, home) if name else home / section.secret_file
    secret, public = read_secret(secret_file), read_keys(section, home)
    own = name_of_member(section.member)
    if secret.name != own:
        raise ConfigError(f"{secret_file}: found the key of {secret.name}, expected that of {own}")
    if secret.public_line() != public_line(own, public[own]):
        raise ConfigError(
            f"{section.public_file}: the line of {own} does not belong to the key in {secret_file}"
        )
    return Keyring(secret, public, cluster=section.name, group=GROUP)


def read_keys(section: ClusterSection, home: Path) -> Mapping[str, tuple[bytes, bytes]]:
    """The public ones of all members, and of clients. Raises `ConfigError` where one is missing."""
    from gateway.cluster.keyring import name_of_member, read_public

    assert section.public_file is not None
    public_file = home / section.public_file
    public = read_public(public_file)
    for name in map(name_of_member, section.members):
        if name not in public:
            raise ConfigError(f"{public_file}: found no line for {name}, expected one for each member")
    return public


def places_of(section: ClusterSection) -> dict[NodeId, MemberAddress]:
    """Where members are reached."""
    return {number: MemberAddress(at.host, at.port) for number, at in section.members.items()}


def identity_with(section: ClusterSection, tls: MemberTls | None) -> Identity:
    """Return the member's identity, which follows each renewal of `tls`."""
    if tls is None:
        return Identity(section.name, section.member)
    return Identity(section.name, section.member, tls.client, tls.server)


def identity_of(section: ClusterSection, home: Path) -> Identity:
    """With TLS where the section has certificates. Raises `ConfigError`."""
    return identity_with(section, tls_of(section, home))
