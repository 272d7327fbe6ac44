"""Build a member's algorithm, keys, identity and peer addresses from the `cluster` section."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from gateway.cluster.algorithm import Algorithm
from gateway.cluster.config import ClusterSection
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.embedded.tls import MemberTls, load_tls
from gateway.cluster.incoming import Identity
from gateway.cluster.peers import MemberAddress
from gateway.cluster.service import CLIENTS_GROUP
from gateway.config.credentials import credential_name, credential_path
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError

if TYPE_CHECKING:
    from gateway.cluster.keyring import Keyring

GROUP: Final = CLIENTS_GROUP  # currently the only consensus group


def algorithm_of(section: ClusterSection, keys: Keyring | None, clock: Clock) -> Algorithm:
    """Return the configured consensus algorithm. The others are not imported."""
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


def keyring_of(section: ClusterSection, config_dir: Path) -> Keyring | None:
    """Return the PBFT keyring, or None for other algorithms.

    Raise `ConfigError` if the secret key is not this member's or a public key is missing.
    """
    if section.secret_file is None or section.public_file is None:
        return None
    # Imported here so that only PBFT clusters load the cryptography library.
    from gateway.cluster.keyring import Keyring, name_of_member, public_line, read_secret

    name = credential_name(section.secret_file)
    secret_file = credential_path(name, config_dir) if name else config_dir / section.secret_file
    secret, public = read_secret(secret_file), read_keys(section, config_dir)
    member_name = name_of_member(section.member)
    if secret.name != member_name:
        raise ConfigError(f"{secret_file}: found the key of {secret.name}, expected that of {member_name}")
    if secret.public_line() != public_line(member_name, public[member_name]):
        raise ConfigError(
            f"{section.public_file}: the public key of {member_name} does not match the key in {secret_file}"
        )
    return Keyring(secret, public, cluster=section.name, group=GROUP)


def read_keys(section: ClusterSection, config_dir: Path) -> Mapping[str, tuple[bytes, bytes]]:
    """Return the public keys of all members and clients. Raise `ConfigError` if a member's key is missing."""
    from gateway.cluster.keyring import name_of_member, read_public

    assert section.public_file is not None
    public_file = config_dir / section.public_file
    public = read_public(public_file)
    for name in map(name_of_member, section.members):
        if name not in public:
            raise ConfigError(f"{public_file}: found no line for {name}, expected one for each member")
    return public


def addresses_of(section: ClusterSection) -> dict[NodeId, MemberAddress]:
    """Return the address of each member."""
    return {number: MemberAddress(at.host, at.port) for number, at in section.members.items()}


def renewing_identity(section: ClusterSection, tls: MemberTls | None) -> Identity:
    """Return the member's identity, which follows each renewal of `tls`."""
    if tls is None:
        return Identity(section.name, section.member)
    return Identity(section.name, section.member, tls.client, tls.server)


def identity_of(section: ClusterSection, config_dir: Path) -> Identity:
    """Return the member's identity, with TLS if the section has certificates. Raise `ConfigError`."""
    return renewing_identity(section, load_tls(section, config_dir))
