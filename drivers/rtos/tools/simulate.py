"""`gateway simulate rtos`: a simulated board that answers over UDP."""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from drivers.rtos.config import RtosLink
from drivers.rtos.simulated_board import board_of
from firmware_bridge.simulation.board import FAULTS, SimulatedBoard
from gateway.aio.lines_in import on_lines
from gateway.aio.process import on_stop_signal
from gateway.aio.tcp import socket_address
from gateway.aio.waiting import wait_at_most
from gateway.client.simulate.screen import say
from gateway.config.load import load
from gateway.config.scalars import choice
from gateway.config.values import HostPort
from gateway.core.errors import ConfigError, LinkError
from gateway.pipeline.plan.kinds import kinds

TICK_S: Final = 0.1
HELP: Final = "fault NAME · clear · quit"


class BoardPeer(asyncio.DatagramProtocol):
    """Answers whoever asks."""

    def __init__(self, board: SimulatedBoard, now_us: Callable[[], int]) -> None:
        self._board: Final = board
        self._now_us: Final = now_us
        self._transport: asyncio.DatagramTransport | None = None

    def connection_made(self, transport: asyncio.DatagramTransport) -> None:  # type: ignore[override]  # of datagrams
        self._transport = transport

    def datagram_received(self, data: bytes, address: tuple[str | bytes, int]) -> None:
        answer = self._board.answer(data, self._now_us())
        if answer is not None and self._transport is not None:
            self._transport.sendto(answer, address)


def make_board(directory: Path | None, name: str | None, key: bytes | None) -> SimulatedBoard:
    """The one of a link, or a boiler's. Raises `ConfigError`."""
    if directory is None:
        return SimulatedBoard(random_bytes=os.urandom, key=key)
    from drivers.rtos.assemble import compile_link

    site = load(directory, kinds())
    links = {one: spec for one, spec in site.links.items() if isinstance(spec.model, RtosLink)}
    if name is not None and name not in links:
        raise ConfigError(f"--link: found {name!r}, expected {choice(name, links)}")
    chosen = [spec for one, spec in links.items() if name in (None, one) and site.devices_of(one)]
    if len(chosen) != 1:
        found = "no board" if not chosen else f"{len(chosen)} boards"
        raise ConfigError(f"{site.directory}: found {found} of driver rtos, expected one; --link chooses")
    return board_of(compile_link(chosen[0], site.devices_of(chosen[0].name), site.scans))


async def simulate(board: SimulatedBoard, listen: HostPort, *, for_s: float | None) -> int:
    """Until Ctrl-C, `quit`, or for so long; returns the exit code. Raises `LinkError`."""
    stop, loop, began_ns = asyncio.Event(), asyncio.get_running_loop(), time.monotonic_ns()

    def now_us() -> int:
        return (time.monotonic_ns() - began_ns) // 1000

    on_stop_signal(stop.set)
    try:
        transport, _ = await loop.create_datagram_endpoint(
            lambda: BoardPeer(board, now_us), (listen.host, listen.port)
        )
    except OSError as error:
        raise LinkError(f"{listen}: {error.strerror or error}") from error
    try:
        host, port, *_ = transport.get_extra_info("sockname")
        say(f"listening on {socket_address(host, port)}, UDP")
        on_lines(lambda line: execute(line, board, stop.set))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(for_s):
                while not stop.is_set():
                    board.advance(now_us())
                    await wait_at_most(TICK_S, stop)
    finally:
        transport.close()
    say(f"{board.answered} questions answered")
    return 0


def execute(line: str, board: SimulatedBoard, stop: Callable[[], object]) -> None:
    """One line of standard input."""
    match line.split():
        case ["quit"]:
            stop()
        case ["clear"]:
            for fault in FAULTS:
                board.set_fault(fault, is_there=False)
            say("all faults are gone")
        case ["fault", name] if name in FAULTS:
            fault = next(one for one in FAULTS if one == name)
            board.set_fault(fault, is_there=True)
            say(f"{name}: {FAULTS[fault]}")
        case []:
            pass
        case ["fault", *_]:
            say(f"found {line!r}, expected fault {', '.join(FAULTS)}")
        case _:
            say(f"found {line!r}, expected {HELP}")
