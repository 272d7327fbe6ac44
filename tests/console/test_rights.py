"""Each route gives each role what the table of rights says: also those that are new."""

from __future__ import annotations

import asyncio
import re

import pytest

from gateway.api.management.router import Router
from gateway.api.request import Answer, Caller, Request
from gateway.api.route import Route
from gateway.core.role import Role
from tests.api.roles import FOR_DISPLAYS, RIGHTS
from tests.console.asking import ask, log_in
from tests.console.console_process import PASSWORD, PEOPLE, Console

NOBODY = ""


@pytest.fixture(scope="module")
def secrets(console: Console) -> dict[str, str]:
    """Of a session of each role."""
    return {name: log_in(console.url, name, PASSWORD) for name in PEOPLE}


@pytest.mark.parametrize("route", RIGHTS)
def test_each_route_lets_in_those_whom_the_table_names(
    console: Console, secrets: dict[str, str], route: str
) -> None:
    method, path = route.split()
    needed = RIGHTS[route]
    # What may be asked changes nothing: there is no such thing, and the body is none.
    place, body = re.sub(r"\{.*?\}", "no-such-thing", path.lstrip("/")), None if method == "GET" else b"{"
    for who, role in {NOBODY: None, **PEOPLE}.items():
        is_end = who and route == "DELETE /session"
        secret = log_in(console.url, who, PASSWORD) if is_end else secrets.get(who, "")
        said = ask(console.url, method, f"api/v1/{place}", body, token=secret)
        if needed is None or (role is not None and role >= needed):
            assert said.code not in {401, 403, 405, 500}, (who, said)
        else:
            assert said.code == (401 if role is None else 403), (who, said)
            assert said.headers["content-type"] == "application/problem+json"
            assert said.json["detail"]


def test_a_display_only_looks_also_where_a_viewer_may_set_a_tag(
    console: Console, secrets: dict[str, str]
) -> None:
    new = {"name": "wall", "opens_pages": True}
    display = ask(console.url, "POST", "api/v1/tokens", new, token=secrets["anna"]).json["token"]
    for who, code, buttons in ((secrets["vera"], 200, 1), (display, 403, 0)):
        said = ask(console.url, "POST", "api/v1/commands/oven/r3", {"value": 1}, token=who)
        assert said.code == code, said
        page = ask(console.url, "GET", "tags/oven/r3", token=who)
        assert (page.code, page.body.count(b'data-opens="write"')) == (200, buttons)
    assert "only looks" in said.json["detail"]


def test_no_route_lets_a_display_change_anything() -> None:
    """Whatever its role, and also one that is new."""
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

    async def refused() -> set[str]:
        found = set()
        for route, needed in RIGHTS.items():
            method, path = route.split()
            place = re.sub(r"\{.*?\}", "x", path)
            said = await router.answer(Request(caller=display, method=method, path=place))
            if needed is not None and said.code == 403:
                found.add(route)
        return found

    changes = {route for route, needed in RIGHTS.items() if needed and not route.startswith("GET ")}
    assert asyncio.run(refused()) == changes - {"POST /session/activity", "POST /documents/search"}


async def _handle(_request: Request) -> Answer:
    return Answer(204, b"")
