"""A client that reads the gateway's OPC UA server."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from drivers.opcua import structures
from drivers.opcua.client_channel import ClientChannel, Security
from drivers.opcua.one_shot_client import OneShotClient
from drivers.opcua.wire.values import DataValue, NodeId
from gateway.core.errors import LinkError, RemoteProtocolError
from tests.aio.memory import LoopClock
from tests.simulation.gateway.parts.client import Client
from tests.simulation.gateway.parts.part import Config

VALUE_ATTRIBUTE = 13
NAMESPACE = 1


class Mes(Client):
    name, port, share = "mes", 4840, 0.12

    def configure(self, config: Config) -> None:
        link = {"driver": "opcua", "security": ["none"], "anonymous": "viewer"}
        self.add_server(config, link, {"points": {tag: {} for tag in self.tags}})

    async def talk(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        url = f"opc.tcp://{self.address}"
        channel = ClientChannel(url, Security(), bytes)
        client = OneShotClient(channel, reader, writer, clock=LoopClock(), within_s=5)
        nodes = [
            structures.ReadValueId(node_id=NodeId(NAMESPACE, tag), attribute_id=VALUE_ATTRIBUTE)
            for tag in self.tags
        ]
        with suppress(LinkError, RemoteProtocolError):  # the second is how a server says that it stops
            await client.exchange(channel.hello())
            await client.exchange(channel.open())
            session = await client.request(
                structures.CreateSessionRequest(endpoint_url=url, requested_session_timeout=60_000.0)
            )
            channel.token = session.authentication_token
            await client.request(structures.ActivateSessionRequest())
            while True:
                self.keep_alive()
                response = await client.request(structures.ReadRequest(nodes_to_read=nodes))
                for tag, result in zip(self.tags, response.results, strict=True):
                    self._receive(tag, result)
                await asyncio.sleep(self.poll_s)

    def _receive(self, tag: str, result: DataValue) -> None:
        self.world.arrive(
            self.name,
            tag,
            result.value and result.value.value,
            ("good", "uncertain", "bad")[result.status >> 30],
            time_ms=result.source_time_ns and result.source_time_ns // 10**6,
            origin="device",
            is_response=True,
        )
