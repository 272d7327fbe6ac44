"""The console's test of an IEC 60870-5-104 link: one test frame to each address.

Data transfer is never started, because a station then sends its buffered events and may discard them.
"""

from __future__ import annotations

import asyncio
from typing import Final

from drivers.iec104.link import Iec104Link
from drivers.iec104.wire.apci import Framer, decode, u_frame
from drivers.iec104.wire.terms import Function
from gateway.aio.connection_steps import (
    RawConnection,
    client_tls,
    describe_opened,
    raw_connection,
    step_listen,
)
from gateway.aio.transport.tcp import TcpOpener
from gateway.config.site import Site
from gateway.core.contracts.connection_test import WAIT_S, Claim, ConnectionTest, Tester
from gateway.core.errors import LinkError


async def _test_client(test: ConnectionTest) -> None:
    link: Iec104Link = test.model
    steps = test.steps
    for host in (link.host, *link.standby):
        suffix = f" ({host})" if link.standby else ""
        steps.begin(f"Connect{suffix}")
        opener = TcpOpener(host.host, host.port, tls=client_tls(link), server_name=link.server_name)
        try:
            async with raw_connection(test, opener) as connection:
                steps.passed(describe_opened(connection.address, link.transport))
                steps.begin(f"Test frame{suffix}")
                await _exchange_test_frame(connection)
                steps.passed("the station confirmed it")
        except LinkError as error:
            steps.failed(str(error))
    if test.devices and all(step.ok for step in steps.results):
        steps.begin("Common address")
        steps.skipped("only an interrogation can check it, which would take the station's buffered events")


async def _exchange_test_frame(connection: RawConnection) -> None:
    framer = Framer()
    connection.send(u_frame(Function.TESTFR_ACT))
    try:
        async with asyncio.timeout(WAIT_S):
            while True:
                frames: list[bytes] = []
                framer.feed(await connection.read(), frames)
                if any(decode(frame).function is Function.TESTFR_CON for frame in frames):
                    return
    except TimeoutError:
        raise LinkError(f"timeout: no TESTFR con within {WAIT_S:g} s: is it an IEC 104 station?") from None


async def _test_server(test: ConnectionTest) -> None:
    await step_listen(test, test.model.listen, test.model.transport)


def _claims(link: Iec104Link, _site: Site) -> list[Claim]:
    return [Claim(f"tcp {host.port}", host.host) for host in (link.host, *link.standby)]


CLIENT: Final = Tester(
    run=_test_client, claims=_claims, peer_keys=("transport", "host", "standby", "ca", "cert", "server_name")
)
SERVER: Final = Tester(run=_test_server, sends_secrets=False)
