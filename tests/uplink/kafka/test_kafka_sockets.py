"""A connection that fails during the login releases its socket without waiting for the broker."""

import asyncio
import ssl
from types import SimpleNamespace

from gateway.uplink.kafka.cluster import Cluster
from gateway.uplink.kafka.config import KafkaUplink
from tests.support.certificates import Authority


def test_an_abandoned_login_over_tls_leaves_no_socket(tmp_path):
    authority = Authority(tmp_path, "ca")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("broker"))
    credentials = SimpleNamespace(tls=ssl.create_default_context(cafile=authority.file), secrets={})

    async def main():
        accepted = asyncio.Queue()
        server = await asyncio.start_server(lambda *ends: accepted.put_nowait(ends), "127.0.0.1", ssl=context)
        address = server.sockets[0].getsockname()
        model = KafkaUplink.model_validate(
            {"kind": "kafka", "brokers": [f"127.0.0.1:{address[1]}"], "tls": True}
        )
        login = asyncio.create_task(
            Cluster(model, credentials, gateway="gw", site="", timeout_s=600).connect()
        )
        async with server:
            reader, writer = await accepted.get()
            await reader.readexactly(1)
            writer.transport.pause_reading()  # the broker hangs, so it does not answer the TLS shutdown
            [client] = [
                transport.get_extra_info("socket")
                for transport in asyncio.get_running_loop()._transports.values()
                if transport.get_extra_info("peername") == address
            ]
            login.cancel()
            await asyncio.wait([login])
            descriptor = client.fileno()
            writer.transport.abort()
        return descriptor

    assert asyncio.run(main()) == -1
