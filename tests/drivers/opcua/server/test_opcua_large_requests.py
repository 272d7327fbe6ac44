"""A large request is decoded off the event loop, and answered like any other."""

import asyncio
import threading
from pathlib import Path

import pytest
from asyncua import Client, ua

from drivers.opcua import structures
from gateway.aio.tasks.ordered_parsing import INLINE_BYTES_MAX
from tests.drivers.opcua.running_server import VALUE, Reading, running, url_of
from tests.support.timeouts import scaled_timeout


def test_a_large_request_is_decoded_on_a_thread_and_not_overtaken(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    decode, decoded = structures.decode, []

    def recording_decode(data: bytes) -> structures.Structure:
        decoded.append((len(data) > INLINE_BYTES_MAX, threading.current_thread() is threading.main_thread()))
        return decode(data)

    async def main() -> None:
        async with running(tmp_path, Reading()) as server:
            client = Client(url_of(server), timeout=scaled_timeout(10), watchdog_intervall=3600)
            async with client:
                monkeypatch.setattr(structures, "decode", recording_decode)
                nodes = [client.get_node(ua.NodeId("x" * size, 1)) for size in (INLINE_BYTES_MAX, 1)]
                assert await asyncio.gather(*(node.read_value() for node in nodes)) == [VALUE, VALUE]
                assert decoded == [(True, False), (False, True)]

    asyncio.run(main())
