"""Benchmark: the bytes on a site's network link for one update, for fifteen sharing gateways and for a single
one.

The fleet server and the agents are real. A relay represents the network link and counts both directions,
including TLS, metadata and check-ins. The installers are not run: the benchmark writes their status.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from pathlib import Path

from bench.harness.rows import Figures
from gateway.features.demo.ports import free_port
from gateway.fleet.rollout import Policy, Rollout
from gateway.fleet.server.fleet_state import POLL_INTERVAL_S_MAX
from gateway.fleet.server.views import FleetView
from gateway.fleet.settings import Address, ShareSettings
from tests.fleet.agent.support import JoinedGateway, noise, paired_gateway
from tests.fleet.server.servers import RunningServer
from tests.system.waiting import LOOPBACK, Background, until

GATEWAYS = 15
UPDATE_BYTES = 1_300_000  # size of a typical release update
# during the default ten minutes of probation
WATCH_CHECK_INS = round(Policy().watch_s / (0.875 * POLL_INTERVAL_S_MAX))
TIMEOUT_S = 300


class CountingRelay:
    """A TCP relay to the fleet server that counts the bytes in both directions."""

    def __init__(self, port: int) -> None:
        self.size_bytes = 0
        self._writers: list[asyncio.StreamWriter] = []
        self._port = port

    async def relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Relay one connection."""
        self._writers.append(writer)
        far_reader, far_writer = await asyncio.open_connection(LOOPBACK, self._port)
        await asyncio.gather(
            self._copy_and_count(reader, far_writer), self._copy_and_count(far_reader, writer)
        )

    def close_connections(self) -> None:
        """Close all connections, as the server does with idle ones."""
        while self._writers:
            self._writers.pop().close()

    async def _copy_and_count(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(65_536):
                self.size_bytes += len(data)
                writer.write(data)
                await writer.drain()


def measure_swarm_update(folder: Path) -> Figures:
    """Measure an update.

    Every gateway must get all chunks, and the server must learn that each has kept the update.
    """
    alone, site = measure_site_bytes(folder / "alone", 1), measure_site_bytes(folder / "site", GATEWAYS)
    figures = Figures(row="fleet swarm")
    figures.extra["one gateway x"] = site / alone
    figures.lines.append(
        f"an update of {UPDATE_BYTES:,} bytes: {alone:,} over the network link for one gateway, {site:,} "
        f"for {GATEWAYS}; each additional gateway takes {(site - alone) // (GATEWAYS - 1):,}"
    )
    return figures


def measure_site_bytes(folder: Path, count: int) -> int:
    """Return the bytes transferred from publication until the server knows that all gateways have kept the
    update.
    """
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(contextlib.closing(RunningServer(folder)))
        background, counter = (
            stack.enter_context(contextlib.closing(Background())),
            CountingRelay(server.port),
        )
        relay = background.call(asyncio.start_server(counter.relay, LOOPBACK, 0))
        background.at_end.append(lambda: background.do(relay.close))
        url = f"https://{LOOPBACK}:{relay.sockets[0].getsockname()[1]}"
        gateways = [
            paired_gateway(
                server, f"pump-{number}", url, share=ShareSettings(listen=Address(LOOPBACK, free_port()))
            )
            for number in range(count)
        ]
        before = server.repository.roll_out("firmware", "board", "1", {"library": b"of before"})
        for gateway in gateways:
            gateway.set_installer_phase(before, "kept")
            stack.enter_context(gateway.running()).send_request("ask-now")
        time.sleep(1)  # let the gateways report it
        background.do(counter.close_connections)
        before_bytes = counter.size_bytes
        files = {f"library-{number}": noise(UPDATE_BYTES // 10, number) for number in range(10)}
        rollout = server.repository.roll_out("firmware", "board", "2", files)

        def count_kept_updates() -> int | None:
            rollouts = server.send_request("status", FleetView).rollouts
            return next((view.kept for view in rollouts if view.number == rollout.number), None)

        until(lambda: count_kept_updates() is not None, "the server has the roll-out")
        for gateway in gateways:
            gateway.send_request("notified")
        _simulate_installers(gateways, rollout)
        until(lambda: count_kept_updates() == count, "all gateways have reported", within_s=TIMEOUT_S)
        return counter.size_bytes - before_bytes


def _simulate_installers(gateways: list[JoinedGateway], rollout: Rollout) -> None:
    waiting = list(gateways)

    def consume_install_requests() -> bool:
        for gateway in [candidate for candidate in waiting if candidate.locations.request.exists()]:
            gateway.consume_request()
            gateway.set_installer_phase(rollout, "installing")
            waiting.remove(gateway)
        time.sleep(0.1)
        return not waiting

    until(consume_install_requests, "all gateways have requested the installation", within_s=TIMEOUT_S)
    for gateway in gateways:
        gateway.await_update(rollout, "installing")
    time.sleep(1)  # let the gateways report it
    for gateway in gateways:
        gateway.set_installer_phase(rollout, "watching")
    for gateway in gateways:
        gateway.await_update(rollout, "watching")
    time.sleep(1)
    for _ in range(WATCH_CHECK_INS):
        for gateway in gateways:
            gateway.send_request("ask-now")
        time.sleep(0.1)  # the server accepts twenty reports per second
    for gateway in gateways:
        gateway.set_installer_phase(rollout, "kept")
