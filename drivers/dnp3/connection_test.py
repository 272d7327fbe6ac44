"""The console's test of a DNP3 link: a link status request to each outstation.

It stays below the application layer and responds to nothing, so an outstation keeps all its events.
"""

from __future__ import annotations

import asyncio

from drivers.dnp3.config import Dnp3Device
from drivers.dnp3.transport import make_opener
from drivers.dnp3.wire.link import DIR, PRM, Deframer, Frame, encode
from drivers.dnp3.wire.terms import Primary
from drivers.dnp3.wiring import Wiring
from gateway.aio.connection_steps import (
    RawConnection,
    client_tls,
    describe_opened,
    raw_connection,
    step_listen,
    step_open_port,
)
from gateway.config.site import Site
from gateway.core.contracts.connection_test import WAIT_S, Claim, ConnectionTest, Tester


async def _test_master(test: ConnectionTest) -> None:
    link, steps = test.model, test.steps
    if link.is_listening:
        await step_listen(test, link.listen, link.transport)
        steps.begin("Outstations")
        steps.skipped("they connect to the gateway: apply the change and check the status")
        return
    steps.begin("Open" if link.transport == "serial" else "Connect")
    async with raw_connection(test, make_opener(link, test.clock, client_tls(link))) as connection:
        steps.passed(describe_opened(connection.address, link.transport))
        if not test.devices:
            steps.begin("DNP3 response")
            steps.skipped("the link has no device yet, so there is no outstation to query")
        for device in test.devices:
            assert isinstance(device.model, Dnp3Device)
            steps.begin(f"Device {device.name}")
            await _request_status(test, connection, device.model.remote)


async def _request_status(test: ConnectionTest, connection: RawConnection, remote: int) -> None:
    local, wait_s = test.model.local, min(WAIT_S, test.model.timeout_ns / 1e9)
    deframer, others = Deframer(), ""
    connection.send(encode(Frame(DIR | PRM | Primary.REQUEST_STATUS, remote, local)))
    try:
        async with asyncio.timeout(wait_s):
            while True:
                frames: list[Frame] = []
                deframer.feed(await connection.read(), frames)
                for frame in frames:
                    if (frame.source, frame.destination) == (remote, local):
                        test.steps.passed(
                            f"outstation {remote} responds to master {local}; no point was read"
                        )
                        return
                    if not frame.control & DIR:  # not an echo of the request
                        others = f"; outstation {frame.source} sent a frame to master {frame.destination}"
    except TimeoutError:
        noise = "; received data that is not DNP3" if deframer.noise else ""
        test.steps.failed(
            f"timeout: outstation {remote} did not respond to master {local} within {wait_s:g} s: check "
            f"`remote` and `local`{others or noise}"
        )


async def _test_outstation(test: ConnectionTest) -> None:
    link = test.model
    if link.port is not None:
        await step_open_port(test, make_opener(link, test.clock, None))
    elif link.listen is not None:
        await step_listen(test, link.listen, link.transport)
    else:
        test.steps.begin("Connect")
        async with raw_connection(test, make_opener(link, test.clock, client_tls(link))) as connection:
            await connection.check_stays_open()
            test.steps.passed(describe_opened(connection.address, link.transport))
        test.steps.begin("Master")
        test.steps.skipped("only the master starts an exchange: apply the change and check the status")


def _claims(link: Wiring, _site: Site) -> list[Claim]:
    wires = [link.wire()]
    if link.host is not None and link.listen is not None and link.listen.port:
        wires.append(f"listen udp {link.listen}")
    return [Claim.of_wire(wire) for wire in wires if wire is not None]


def tester_of(model: object) -> Tester:
    """Return the tester of a master or outstation link. Only TLS to a remote host uses a secret."""
    assert isinstance(model, Wiring)
    is_outstation = getattr(model, "role", "") == "outstation"
    return Tester(
        run=_test_outstation if is_outstation else _test_master,
        claims=_claims,
        peer_keys=("transport", "host", "ca", "cert", "server_name"),
        sends_secrets=model.transport == "tls" and model.host is not None,
    )
