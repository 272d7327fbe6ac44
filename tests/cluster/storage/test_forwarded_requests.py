"""Requests that the gateway forwards while the storage process is not connected."""

import asyncio

from gateway.api.management.wire import Reply, StorageState
from gateway.cluster.storage.service import NOT_RUNNING, RECONNECT_WAIT_S, StorageAccess
from tests.aio.memory import LoopClock
from tests.support.virtual_time import run


class Process:
    def send(self, message):
        self.settings = message

    async def request(self, method, path, **_options):
        return Reply(1, 200, f"{method} {path}".encode())


def after_disconnect(folder):
    access = StorageAccess(
        socket=folder, member=lambda: None, run_in_thread=None, clock=LoopClock(), launch=None, audit=None
    )
    process = Process()
    access.on_state(process, StorageState())
    access.on_disconnect(process)
    return access


def test_request_waits_for_a_process_that_is_reconnecting(tmp_path):
    async def main():
        access, loop = after_disconnect(tmp_path), asyncio.get_running_loop()
        started = loop.time()
        loop.call_later(1, access.on_state, Process(), StorageState())
        response = await access.forward_request("GET", "/applications", b"", "root")
        assert (response.body, round(loop.time() - started)) == (b"GET /applications", 1)

    run(main())


def test_only_requests_soon_after_the_disconnect_wait_for_a_missing_process(tmp_path):
    async def main():
        access, loop = after_disconnect(tmp_path), asyncio.get_running_loop()
        started = loop.time()
        for _ in range(3):
            response = await access.forward_request("GET", "/applications", b"", "root")
            assert NOT_RUNNING.encode() in response.body
            assert round(loop.time() - started) == RECONNECT_WAIT_S

    run(main())
