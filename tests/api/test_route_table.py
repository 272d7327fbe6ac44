"""Routes are served only on their declared listeners, and feature routes are loaded on first use."""

from __future__ import annotations

import asyncio
import json

import pytest

from gateway.api.request import Caller, Listener, Request, Response, json_response
from gateway.api.route import Route
from gateway.api.route_table import FeatureRoutes
from gateway.api.v1_router import Pending
from gateway.core.role import Role
from tests.api.request_rig import route
from tests.api.v1_rig import make_router, send_sync


def test_a_route_needs_a_role_that_its_listeners_can_check() -> None:
    with pytest.raises(TypeError, match="Missing required argument 'role'"):
        Route(method="GET", path="/new", handle=route().handle, summary="")  # type: ignore[call-arg]  # no role
    with pytest.raises(TypeError, match="found the role 'viewer', expected a Role"):
        route(role="viewer")
    with pytest.raises(TypeError, match="GET /hello requires a role above viewer"):
        route(role=Role.OPERATOR)


@pytest.mark.parametrize("path", ["/hello", "/hello/{name}"])
@pytest.mark.parametrize("listener", list(Listener.V1))
@pytest.mark.parametrize("served", [*Listener])
def test_a_route_is_served_only_on_its_listeners(path: str, served: Listener, listener: Listener) -> None:
    router = make_router([route(path, served=served)])
    response = send_sync(router, "GET", "/v1" + path.format(name="a"), listener=listener)
    assert (response.code == 200) is (listener is served)


def test_other_methods_and_listeners_get_a_reason() -> None:
    router = make_router([route("/a/{name}", method="PUT", served=Listener.SOCKET)])
    assert send_sync(router, "PUT", "/v1/a/x%2Fy", who="anna").body == b'{"name":"x/y"}'
    assert b"on the socket `control`" in send_sync(router, "PUT", "/v1/a/x").body
    response = send_sync(router, "GET", "/v1/a/x", who="anna")
    assert (response.code, response.headers) == (405, (("Allow", "PUT"),))


def test_a_feature_is_loaded_once_by_the_first_request_for_its_prefix() -> None:
    built = []

    def build() -> list[Route]:
        built.append(True)
        return [route(), route("/bye")]

    router = make_router([route("/own")], [FeatureRoutes("hello", ("/v1/hello", "/v1/bye"), build)])
    assert [send_sync(router, "GET", path).code for path in ("/v1/own", "/v1/hellothere")] == [200, 404]
    assert not built
    assert [send_sync(router, "GET", path).code for path in ("/v1/hello", "/v1/bye")] == [200, 200]
    assert built == [True]


@pytest.mark.parametrize(
    ("routes", "fault"),
    [
        ([route(), route("/own")], "found a route at /v1/own, expected /v1/hello"),
        ([route(served=Listener.V1 | Listener.API)], "found a route at /api/v1/hello, expected /v1/hello"),
        ([route("/hello/{a}"), route("/hello/{b}")], "GET /hello/{b} is declared twice"),
    ],
)
def test_bad_declarations_are_reported_with_the_feature(routes: list[Route], fault: str) -> None:
    router = make_router([route("/own")], [FeatureRoutes("hello", ("/v1/hello",), lambda: routes)])
    response = send_sync(router, "GET", "/v1/hello")
    assert response.code == 500
    assert json.loads(response.body)["error"].startswith("feature hello cannot serve /v1/hello")
    assert router.table.errors == [f"the routes of feature hello cannot be loaded: ValueError: {fault}"]
    assert send_sync(router, "GET", "/v1/own").code == 200


def test_a_malformed_prefix_is_reported() -> None:
    [error] = make_router([], [FeatureRoutes("hello", ("/hello",), list)]).table.errors
    assert "feature hello" in error
    assert "found the prefix '/hello'" in error


def test_a_handler_that_raises_is_logged_with_its_feature(caplog: pytest.LogCaptureFixture) -> None:
    async def fail(_request: Request) -> Response:
        raise KeyError("secret")

    router = make_router([], [FeatureRoutes("hello", ("/v1/hello",), lambda: [route(handle=fail)])])
    response = send_sync(router, "GET", "/v1/hello")
    assert (response.code, b"secret" in response.body) == (500, False)
    assert [vars(record)["feature"] for record in caplog.records] == ["hello"]


def test_client_disconnect_cancels_a_future_but_not_a_change() -> None:
    async def main() -> None:
        future, changed = asyncio.get_running_loop().create_future(), asyncio.Event()

        async def change(_request: Request) -> Response:
            await asyncio.sleep(0)
            changed.set()
            return json_response({})

        router = make_router([route("/read", handle=lambda _: future), route("/change", handle=change)])
        for path in ("/v1/read", "/v1/change"):
            pending = router.respond(
                Request(caller=Caller(), method="GET", path=path, listener=Listener.SOCKET)
            )
            assert isinstance(pending, Pending)
            pending.cancel()
        assert future.cancelled()
        for _ in range(5):
            await asyncio.sleep(0)
        assert changed.is_set()

    asyncio.run(main())
