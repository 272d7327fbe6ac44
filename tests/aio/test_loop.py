"""What libraries find on the gateway's loop."""

import asyncio
import gc
import socket
import ssl
import sys

import pytest

from gateway.aio.loop import run


@pytest.fixture(autouse=True)
def as_it_was(monkeypatch):
    monkeypatch.setattr(asyncio, "wait_for", asyncio.tasks.wait_for)
    monkeypatch.setattr(asyncio, "TaskGroup", asyncio.taskgroups.TaskGroup)
    interval_s = sys.getswitchinterval()
    yield
    sys.setswitchinterval(interval_s)


async def library_waits(answer, seconds):
    return await asyncio.wait_for(answer, timeout=seconds)  # noqa: TID251 - as libraries do


def test_a_task_that_is_stopped_as_its_answer_comes_ends():
    async def main():
        answer = asyncio.get_running_loop().create_future()
        task = asyncio.create_task(library_waits(answer, 60))
        await asyncio.sleep(0)
        answer.set_result("an answer")
        task.cancel()
        await asyncio.wait([task])
        return task.cancelled()

    assert run(main())


def test_answers_and_time_limits_come_as_ever():
    async def main():
        never = asyncio.get_running_loop().create_future()
        with pytest.raises(TimeoutError):
            await library_waits(never, 0.001)
        return never.cancelled(), await library_waits(asyncio.sleep(0, "an answer"), None)

    assert run(main()) == (True, "an answer")


@pytest.mark.parametrize("body_s", [0, 60])
def test_time_limits_hold_after_a_child_of_a_task_group_has_failed(body_s):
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


def test_a_handshake_that_is_given_up_as_it_begins_logs_nothing(caplog):
    async def give_up_after(turns):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        with socket.create_server(("127.0.0.1", 0)) as server:
            connect = asyncio.get_running_loop().create_connection
            task = asyncio.create_task(connect(asyncio.Protocol, *server.getsockname(), ssl=tls))
            await asyncio.sleep(0)
            with server.accept()[0] as far:
                far.shutdown(socket.SHUT_WR)
                for _ in range(turns):
                    await asyncio.sleep(0)
                task.cancel()
                await asyncio.gather(task, return_exceptions=True)
                await asyncio.sleep(0.01)

    for turns in range(4):
        run(give_up_after(turns))
    gc.collect()
    assert not caplog.records


def test_other_errors_that_nobody_asked_for_are_logged(caplog):
    async def main():
        asyncio.get_running_loop().create_future().set_exception(ConnectionResetError())

    run(main())
    assert "never retrieved" in caplog.text
