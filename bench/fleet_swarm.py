"""Bytes over a site's line for one update: fifteen gateways that share, beside one gateway alone.

The fleet server and the agents are the real ones. A relay stands for the line, and counts both directions
with TLS, metadata and check-ins. The installers are left out: their status is written for them.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from pathlib import Path

from bench.rows import Figures
from gateway.features.demo.ports import free_port
from gateway.fleet.rollout import Policy, Rollout
from gateway.fleet.server.fleet_state import ASK_AGAIN_S_MAX
from gateway.fleet.server.views import FleetView
from gateway.fleet.settings import Address, ShareSettings
from tests.fleet.agent.support import JoinedGateway, noise, paired
from tests.fleet.server.servers import RunningServer
from tests.system.waiting import LOOPBACK, Background, until

GATEWAYS = 15
UPDATE_BYTES = 1_300_000  # as an ordinary update of a release
WATCH_CHECK_INS = round(Policy().watch_s / (0.875 * ASK_AGAIN_S_MAX))  # in the usual ten minutes of a trial
PATIENCE_S = 300


class Line:
    """Passes connections on to the fleet server, and counts their bytes."""

    def __init__(self, port: int) -> None:
        self.size_bytes = 0
        self._writers: list[asyncio.StreamWriter] = []
        self._port = port

    async def relay(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """One connection."""
        self._writers.append(writer)
        far_reader, far_writer = await asyncio.open_connection(LOOPBACK, self._port)
        await asyncio.gather(self._copy(reader, far_writer), self._copy(far_reader, writer))

    def hang_up(self) -> None:
        """As the server does with connections that are idle."""
        while self._writers:
            self._writers.pop().close()

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(65_536):
                self.size_bytes += len(data)
                writer.write(data)
                await writer.drain()


def fleet_swarm(folder: Path) -> Figures:
    """Each gateway must end with all pieces, and the server must have heard that each has kept the update."""
    alone, site = site_bytes(folder / "alone", 1), site_bytes(folder / "site", GATEWAYS)
    figures = Figures(row="fleet swarm")
    figures.extra["one gateway x"] = site / alone
    figures.lines.append(
        f"an update of {UPDATE_BYTES:,} bytes: {alone:,} over the line for one gateway, {site:,} for "
        f"{GATEWAYS}; each further one takes {(site - alone) // (GATEWAYS - 1):,}"
    )
    return figures


def site_bytes(folder: Path, count: int) -> int:
    """From the publication until the server knows that all have kept it."""
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(contextlib.closing(RunningServer(folder)))
        background, line = stack.enter_context(contextlib.closing(Background())), Line(server.port)
        relay = background.call(asyncio.start_server(line.relay, LOOPBACK, 0))
        background.at_end.append(lambda: background.do(relay.close))
        url = f"https://{LOOPBACK}:{relay.sockets[0].getsockname()[1]}"
        gateways = [
            paired(server, f"pump-{number}", url, share=ShareSettings(listen=Address(LOOPBACK, free_port())))
            for number in range(count)
        ]
        before = server.repository.roll_out("firmware", "board", "1", {"library": b"of before"})
        for gateway in gateways:
            gateway.installer_says(before, "kept")
            stack.enter_context(gateway.running()).ask("ask-now")
        time.sleep(1)  # they report it
        background.do(line.hang_up)
        before_bytes = line.size_bytes
        files = {f"library-{number}": noise(UPDATE_BYTES // 10, number) for number in range(10)}
        rollout = server.repository.roll_out("firmware", "board", "2", files)

        def kept() -> int | None:
            known = server.ask("status", FleetView).rollouts
            return next((one.kept for one in known if one.number == rollout.number), None)

        until(lambda: kept() is not None, "the server has the roll-out")
        for gateway in gateways:
            gateway.ask("notified")
        _install(gateways, rollout)
        until(lambda: kept() == count, "all tell", within_s=PATIENCE_S)
        return line.size_bytes - before_bytes


def _install(gateways: list[JoinedGateway], rollout: Rollout) -> None:
    waiting = list(gateways)

    def take_requests() -> bool:
        for gateway in [one for one in waiting if one.locations.request.exists()]:
            gateway.take_request()
            gateway.installer_says(rollout, "installing")
            waiting.remove(gateway)
        time.sleep(0.1)
        return not waiting

    until(take_requests, "all ask their installer", within_s=PATIENCE_S)
    for gateway in gateways:
        gateway.await_update(rollout, "installing")
    time.sleep(1)  # it is reported
    for gateway in gateways:
        gateway.installer_says(rollout, "watching")
    for gateway in gateways:
        gateway.await_update(rollout, "watching")
    time.sleep(1)
    for _ in range(WATCH_CHECK_INS):
        for gateway in gateways:
            gateway.ask("ask-now")
        time.sleep(0.1)  # the server takes twenty reports a second
    for gateway in gateways:
        gateway.installer_says(rollout, "kept")
