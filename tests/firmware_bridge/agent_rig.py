"""Send requests to the C agent, and sign images for it."""

import asyncio
from contextlib import asynccontextmanager
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from click.testing import CliRunner
from imgtool.main import imgtool

from firmware_bridge.agent_client import AgentClient
from firmware_bridge.board import Board
from gateway.aio.clock import SystemClock
from gateway.aio.transport.udp import UdpOpener
from tests.firmware_bridge.agent_board import KEY, LOOPBACK, boiler_board
from tests.support.timeouts import scaled_timeout


@asynccontextmanager
async def client(port, key=KEY, **options):
    board = Board("boiler", UdpOpener(LOOPBACK, port), clock=SystemClock())
    is_open = asyncio.Event()
    connection_task = asyncio.create_task(board.keep(up=is_open.set))
    await is_open.wait()
    try:
        async with asyncio.timeout(scaled_timeout(30)):
            yield board, AgentClient(board, key=key and bytes.fromhex(key), **options)
    finally:
        connection_task.cancel()
        await asyncio.wait([connection_task])


def run_with_agent(work, folder, key=KEY):
    async def main(port):
        async with client(port) as (board, agent):
            await work(board, agent)

    with boiler_board(folder, key) as port:
        asyncio.run(main(port))


def run_imgtool(*args):
    done = CliRunner().invoke(imgtool, [str(arg) for arg in args])
    assert done.exit_code == 0, done.output


@cache
def signed_image(kind, *options):
    """Return a signed image and the vendor's public key."""
    with TemporaryDirectory() as name:
        folder = Path(name)
        key, program, image, public = (
            folder / file_name for file_name in ("key.pem", "in.bin", "out.bin", "public.pem")
        )
        program.write_bytes(bytes(range(256)) * 8)
        run_imgtool("keygen", "--key", key, "--type", kind)
        run_imgtool("getpub", "--key", key, "--encoding", "pem", "--output", public)
        maker = ("--vid", "acme.com", "--cid", "boiler")
        size = ("--header-size", 32, "--pad-header", "--slot-size", 65_536)
        run_imgtool("sign", "--key", key, "--version", "1.4.0+7", *maker, *size, *options, program, image)
        return image.read_bytes(), public.read_bytes()
