"""Both ends of an OPC UA secure channel, connected in memory."""

from __future__ import annotations

from typing import Any

from drivers.opcua import structures
from drivers.opcua.channel import ServerChannel
from drivers.opcua.security.security_policies import NONE_URI, POLICIES, RsaEnvelope
from drivers.opcua.wire.chunks import ChannelError
from drivers.opcua.wire.security import SecurityMode
from drivers.opcua.wire.status_codes import StatusCode
from tests.drivers.opcua.scripted_client import WALL_NS, ScriptedClient, certificate_of, der, key_of, talk


class Security:
    """A security provider that trusts only the test client's certificates."""

    def __init__(self, bits: int = 2048) -> None:
        self.bits = bits

    def envelope(self, policy_uri: str, certificate: bytes, thumbprint: bytes) -> RsaEnvelope:
        client = next(
            (
                candidate
                for bits in (2048, 3072)
                if der(candidate := certificate_of("client", bits)) == certificate
            ),
            None,
        )
        if client is None:
            raise ChannelError(StatusCode.BadCertificateUntrusted, "a stranger")
        return RsaEnvelope(
            POLICIES[policy_uri],
            own_certificate=der(certificate_of("server", self.bits)),
            own_key=key_of("server", self.bits),
            peer=client,
        )

    def check_mode(self, policy_uri: str, mode: SecurityMode) -> None:
        pass


class Server:
    """A server channel and the events that it has emitted."""

    def __init__(self, *, message_size_max: int = 1 << 20, bits: int = 2048) -> None:
        self.events: list[Any] = []
        self.channel = ServerChannel(
            channel_id=77,
            security=Security(bits),
            random=lambda size: b"\x5a" * size,
            wall_ns=lambda: WALL_NS,
            message_size_max=message_size_max,
        )


def client_of(uri: str = NONE_URI, mode: SecurityMode = SecurityMode.NONE, **more: Any) -> ScriptedClient:
    return ScriptedClient(policy_uri=uri, mode=mode, server=certificate_of("server"), **more)


def open_channel_pair(
    uri: str = NONE_URI, mode: SecurityMode = SecurityMode.NONE, **more: Any
) -> tuple[ScriptedClient, Server]:
    client, server = client_of(uri, mode), Server(**more)
    talk(client, server, client.hello(), client.open())
    assert client.errors == []
    server.channel.admit()
    return client, server


def read(size: int = 1) -> structures.ReadRequest:
    return structures.ReadRequest(nodes_to_read=[structures.ReadValueId(index_range="x" * size)])
