"""Every route, including newly added ones, enforces the role that the permissions table specifies."""

from __future__ import annotations

import asyncio
import re

import pytest

from gateway.api.management.router import Router
from gateway.api.request import Caller, Request, Response
from gateway.api.route import Route
from gateway.core.role import Role
from tests.api.roles import FOR_DISPLAYS, RIGHTS
from tests.console.console_process import PASSWORD, USERS, Console
from tests.console.http_requests import log_in, send_request

pytestmark = pytest.mark.slow

ANONYMOUS = ""


@pytest.fixture(scope="module")
def secrets(console: Console) -> dict[str, str]:
    """A session secret for the user of each role."""
    return {name: log_in(console.url, name, PASSWORD) for name in USERS}


@pytest.mark.parametrize("route", RIGHTS)
def test_each_route_enforces_role_from_table(console: Console, secrets: dict[str, str], route: str) -> None:
    method, path = route.split()
    needed = RIGHTS[route]
    # Authorised requests change nothing, because the resource does not exist and the body is invalid.
    concrete_path, body = (
        re.sub(r"\{.*?\}", "no-such-thing", path.lstrip("/")),
        None if method == "GET" else b"{",
    )
    for user, role in {ANONYMOUS: None, **USERS}.items():
        is_end = user and route == "DELETE /session"
        secret = log_in(console.url, user, PASSWORD) if is_end else secrets.get(user, "")
        response = send_request(console.url, method, f"api/v1/{concrete_path}", body, token=secret)
        if needed is None or (role is not None and role >= needed):
            assert response.code not in {401, 403, 405, 500}, (user, response)
        else:
            assert response.code == (401 if role is None else 403), (user, response)
            assert response.headers["content-type"] == "application/problem+json"
            assert response.json["detail"]


def test_display_is_view_only_even_for_tag_that_viewer_may_write(
    console: Console, secrets: dict[str, str]
) -> None:
    new = {"name": "wall", "opens_pages": True}
    display = send_request(console.url, "POST", "api/v1/tokens", new, token=secrets["anna"]).json["token"]
    for token, code, buttons in ((secrets["vera"], 200, 1), (display, 403, 0)):
        response = send_request(console.url, "POST", "api/v1/commands/oven/r3", {"value": 1}, token=token)
        assert response.code == code, response
        page = send_request(console.url, "GET", "tags/oven/r3", token=token)
        assert (page.code, page.body.count(b'data-opens="write"')) == (200, buttons)
    assert "is view-only" in response.json["detail"]


def test_no_route_lets_a_display_change_anything() -> None:
    """This applies whatever the display's role is, and also to newly added routes."""
    router = Router(
        Route(
            method=line.split()[0],
            path=line.split()[1],
            role=role,
            handle=_handle,
            summary="Any.",
            for_displays=line in FOR_DISPLAYS,
        )
        for line, role in RIGHTS.items()
    )
    display = Caller(name="wall", role=Role.ADMINISTRATOR, kind="display")

    async def rejected_routes() -> set[str]:
        rejected = set()
        for route, needed in RIGHTS.items():
            method, path = route.split()
            concrete_path = re.sub(r"\{.*?\}", "x", path)
            response = await router.respond(Request(caller=display, method=method, path=concrete_path))
            if needed is not None and response.code == 403:
                rejected.add(route)
        return rejected

    changes = {route for route, needed in RIGHTS.items() if needed and not route.startswith("GET ")}
    assert asyncio.run(rejected_routes()) == changes - {"POST /session/activity", "POST /documents/search"}


async def _handle(_request: Request) -> Response:
    return Response(204, b"")
