"""The asyncio corrections that libraries get on the gateway's event loop."""

import asyncio
import gc
import socket
import ssl
import sys

import pytest

from gateway.aio.host.loop import run


@pytest.fixture(autouse=True)
def as_it_was(monkeypatch):
    monkeypatch.setattr(asyncio, "wait_for", asyncio.tasks.wait_for)
    monkeypatch.setattr(asyncio, "TaskGroup", asyncio.taskgroups.TaskGroup)
    interval_s = sys.getswitchinterval()
    yield
    sys.setswitchinterval(interval_s)


async def library_waits(awaitable, seconds):
    return await asyncio.wait_for(awaitable, timeout=seconds)  # noqa: TID251 - as libraries do


def test_task_cancelled_as_its_result_arrives_is_cancelled():
    async def main():
        response = asyncio.get_running_loop().create_future()
        task = asyncio.create_task(library_waits(response, 60))
        await asyncio.sleep(0)
        response.set_result("an answer")
        task.cancel()
        await asyncio.wait([task])
        return task.cancelled()

    assert run(main())


def test_wait_for_still_returns_results_and_times_out():
    async def main():
        never = asyncio.get_running_loop().create_future()
        with pytest.raises(TimeoutError):
            await library_waits(never, 0.001)
        return never.cancelled(), await library_waits(asyncio.sleep(0, "an answer"), None)

    assert run(main()) == (True, "an answer")


@pytest.mark.parametrize("body_s", [0, 60])
def test_timeouts_work_after_a_task_group_child_has_failed(body_s):
    async def child():
        await asyncio.sleep(0.001)
        raise ZeroDivisionError

    async def with_children():
        async with asyncio.TaskGroup() as group:
            group.create_task(child())
            await asyncio.sleep(body_s)

    async def main():
        with pytest.raises(ExceptionGroup):
            await with_children()
        with pytest.raises(TimeoutError):
            await library_waits(asyncio.sleep(60), 0.001)
        return asyncio.current_task().cancelling()

    assert run(main()) == 0


@pytest.mark.parametrize("response", [b"", b"\x15\x03\x03\x00\x02\x02\x28"], ids=["closed", "alert"])
def test_tls_handshake_cancelled_at_its_start_logs_nothing(caplog, response):
    async def give_up_after(turns):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        with socket.create_server(("127.0.0.1", 0)) as server:
            connect = asyncio.get_running_loop().create_connection
            task = asyncio.create_task(connect(asyncio.Protocol, *server.getsockname(), ssl=tls))
            await asyncio.sleep(0)
            with server.accept()[0] as remote:
                remote.sendall(response)
                remote.shutdown(socket.SHUT_WR)
                for _ in range(turns):
                    await asyncio.sleep(0)
                task.cancel()
                await asyncio.gather(task, return_exceptions=True)
                await asyncio.sleep(0.01)

    gc.collect()  # the garbage of earlier tests may log too
    caplog.clear()
    for turns in range(4):
        run(give_up_after(turns))
    gc.collect()
    assert not caplog.records


def test_other_unretrieved_exceptions_are_logged(caplog):
    async def main():
        asyncio.get_running_loop().create_future().set_exception(ConnectionResetError())

    run(main())
    assert "never retrieved" in caplog.text
