"""A route that exits, returns no response or hangs does not affect the gateway or the other routes."""

from __future__ import annotations

import asyncio
import sys
from typing import Any

import pytest

from gateway.aio.tasks.threads import Worker
from gateway.api.management.router import Router
from gateway.api.request import Caller, Listener, Request, Response
from gateway.api.route_table import FeatureRoutes
from gateway.api.web import http_connection
from gateway.api.web.http_connection import CONNECTIONS_MAX
from gateway.core.role import Role
from tests.api.fake_source import FakeSource
from tests.api.request_rig import get, route, send_raw
from tests.api.v1_rig import http_server, make_router, send, send_sync
from tests.support.timeouts import scaled_timeout


def exits(_request: Request) -> None:
    sys.exit(3)


async def exits_later(_request: Request) -> None:
    await asyncio.sleep(0)
    sys.exit(3)


def returns_none(_request: Request) -> None:
    pass


async def returns_none_later(_request: Request) -> None:
    await asyncio.sleep(0)


def finished_future(_request: Request) -> asyncio.Future[None]:
    future: asyncio.Future[None] = asyncio.Future()
    future.set_result(None)
    return future


def pending_future(_request: Request) -> asyncio.Future[None]:
    return asyncio.ensure_future(asyncio.sleep(0))


@pytest.mark.parametrize("listener", [Listener.NETWORK, Listener.API])
@pytest.mark.parametrize(
    "handle", [exits, exits_later, returns_none, returns_none_later, finished_future, pending_future]
)
def test_a_route_that_exits_or_returns_none_gives_500(
    handle: Any, listener: Listener, caplog: pytest.LogCaptureFixture
) -> None:
    routes = [route(handle=handle, served=listener)]

    async def main() -> Response:
        async with asyncio.timeout(scaled_timeout(5)):
            if listener is Listener.NETWORK:
                return await send(make_router(routes), "GET", "/v1/hello")
            request = Request(caller=Caller(role=Role.VIEWER), method="GET", path="/hello")
            return await Router(routes).respond(request)

    assert asyncio.run(main()).code == 500
    assert caplog.messages == ["request failed"]


def test_an_exit_while_routes_are_loaded_gives_500() -> None:
    router = make_router([], [FeatureRoutes("hello", ("/v1/hello",), lambda: sys.exit(3))])
    assert send_sync(router, "GET", "/v1/hello").code == 500


@pytest.mark.parametrize("is_coroutine", [True, False])
def test_a_hanging_route_loses_its_slot_and_is_not_cancelled(
    *, is_coroutine: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    futures: list[asyncio.Future[Response]] = []

    def hang(_request: Request) -> asyncio.Future[Response]:
        futures.append(asyncio.Future())
        return futures[-1]

    async def hang_in_task(request: Request) -> Response:
        return await hang(request)

    async def main() -> None:
        server = http_server(FakeSource(), [route(handle=hang_in_task if is_coroutine else hang)])
        await server.start()
        try:
            async with asyncio.timeout(scaled_timeout(10)):
                monkeypatch.setattr(http_connection, "HALF_CLOSED_GRACE_S", 3600)
                clients = [
                    asyncio.create_task(send_raw(server, get("/v1/hello"))) for _ in range(CONNECTIONS_MAX)
                ]
                while len(futures) < CONNECTIONS_MAX:  # noqa: ASYNC110 - there is no event for it
                    await asyncio.sleep(0.01)
                assert (await send_raw(server, b"", eof=False)).startswith(b"HTTP/1.1 503")

                monkeypatch.setattr(http_connection, "HALF_CLOSED_GRACE_S", 0)
                assert (await send_raw(server, get("/v1/points"))).startswith(b"HTTP/1.1 200")
                assert not any(future.cancelled() for future in futures)

                for future in futures:
                    future.set_result(Response(200, b"late"))
                responses = await asyncio.gather(*clients)
                assert sum(response.endswith(b"late") for response in responses) == CONNECTIONS_MAX - 1
        finally:
            await server.close()

    asyncio.run(main())


@pytest.mark.parametrize("listener", [Listener.NETWORK, Listener.API])
def test_a_request_that_outlives_its_worker_gives_503(
    listener: Listener, caplog: pytest.LogCaptureFixture
) -> None:
    async def handle(_request: Request) -> Response:
        worker = Worker("stopped")
        worker.close()
        return await worker.run(lambda: Response(200, b""))

    async def main() -> Response:
        routes = [route(handle=handle, served=listener)]
        if listener is Listener.NETWORK:
            return await send(make_router(routes), "GET", "/v1/hello")
        return await Router(routes).respond(
            Request(caller=Caller(role=Role.VIEWER), method="GET", path="/hello")
        )

    assert asyncio.run(main()).code == 503
    assert caplog.messages == []
