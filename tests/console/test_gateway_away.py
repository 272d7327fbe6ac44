"""While the gateway is away or busy, each route of the console says so, and when to try again."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from starlette.routing import Route

from gateway.api.management.wire import Ask
from gateway.console.app import ConsoleApp
from tests.api.roles import RIGHTS
from tests.console.console_in_memory import Answer, Gateway, Said, ask, console
from tests.virtual_time import run

ANNA = {"cookie": "gateway-session=of-anna; gateway-openid=x", "accept": "text/html"}
WITHOUT = {  # what a console answers by itself
    "GET /static/a/a",
    "GET /authority.pem",
    "GET /display",
    "GET /a",  # there is no such page
}


def questions(app: ConsoleApp) -> Iterator[tuple[str, str]]:
    """Method and path of everything there is; what is variable in it is `a`."""
    for line in RIGHTS:
        method, path = line.split()
        yield method, "/api/v1" + re.sub(r"{.*?}", "a", path)
    for route in app.routes:
        if isinstance(route, Route) and not route.path.startswith("/api/"):
            for method in sorted((route.methods or set()) - {"HEAD"}):
                yield method, re.sub(r"{.*?}", "a", route.path)


async def asked(app: ConsoleApp, method: str, path: str) -> Said:
    query = "?state=x" if path == "/openid-return" else ""
    body = b"name=a&password=b&again=b" if "/api/" not in path else b"{}"
    return await ask(app, method, path + query, body, **ANNA, x_csrf_token=app.visitors.csrf("of-anna"))


def judge(said: Said, where: str, *, seconds: str) -> None:
    assert said.code == 503, (where, said)
    assert said.headers["retry-after"] == seconds, (where, said)
    expected = "application/problem+json" if "/api/" in where else "text/html"
    assert said.headers["content-type"].startswith(expected), (where, said)


def test_without_a_gateway_every_route_says_when_to_try_again(tmp_path: Path) -> None:
    async def main() -> None:
        app = console(tmp_path)
        count = 0
        for method, path in questions(app):
            if f"{method} {path}" in WITHOUT:
                continue
            judge(await asked(app, method, path), f"{method} {path}", seconds="5")
            count += 1
        assert count > len(RIGHTS) + 20

    run(main())


def test_what_a_busy_gateway_says_reaches_who_asked(tmp_path: Path) -> None:
    def busy(_ask: Ask) -> Answer:
        return 503, {"title": "Busy", "detail": "64 requests are under way"}

    async def main() -> None:
        app, gateway = console(tmp_path), Gateway(busy, headers=(("Retry-After", "7"),))
        gateway.meet(app)
        for path in ("/", "/system/logs", "/links/plc", "/api/v1/status", "/openid-login"):
            said = await asked(app, "GET", path)
            judge(said, path, seconds="7")
            assert b"64 requests are under way" in said.body
        judge(await asked(app, "POST", "/login"), "/login", seconds="7")

    run(main())
