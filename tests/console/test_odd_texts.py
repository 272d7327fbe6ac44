"""Any tag name is treated as plain text in pages, URLs and responses."""

from __future__ import annotations

import html
from pathlib import Path
from urllib.parse import quote, unquote

import pytest

from gateway.api.management.wire import TagInfo, WireRequest
from tests.console.console_in_memory import Answer, Gateway, console, send_request
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

VERA = {"cookie": "gateway-session=of-vera"}
TEXTS = (
    "<script>alert(1)",
    "\" onmouseover=alert(1) x='",
    "{{ 7 * 7 }}",
    "درجة الحرارة\u202e",  # right-to-left text and a right-to-left override character
    "x" * 300,
    "a&b?c=d#e %2e%2e",
)


def respond(request: WireRequest) -> Answer:
    """Respond to the requests that a tag's page makes."""
    return 200, {
        "/history/recording": {"state": "on", "excluded": []},
        "/interventions": {"interventions": []},
        "/changes": {"changes": []},
        "/explain": {"steps": []},
    }.get(request.path, {"alarms": []})


@pytest.mark.parametrize("text", TEXTS, ids=range(len(TEXTS)))
def test_name_is_shown_verbatim_and_links_to_its_page(tmp_path: Path, text: str) -> None:
    async def main() -> None:
        app = console(tmp_path)
        tag = TagInfo(name=text, unit=text, description=text, labels={"1": text}, type="int")
        Gateway(respond, tags=(tag,)).connect_console(app)
        result = (await send_request(app, "GET", f"/api/v1/tags?find={quote(text)}", **VERA)).json
        assert [(row["name"], row["unit"], row["text"]) for row in result["tags"]] == [
            (f"oven/{text}", text, text)
        ]
        quoted = quote(text, safe="")
        assert (await send_request(app, "GET", f"/api/v1/tags/oven/{quoted}", **VERA)).json[
            "description"
        ] == text
        for path in ("/tags", f"/tags/oven/{quoted}", f"/trends?tag=oven/{quoted}"):
            page = await send_request(app, "GET", path, **VERA)
            assert page.code == 200, path
            body = page.body.decode()
            assert text in html.unescape(body), path
            for raw in ("<script>alert", '" onmouseover', ">49<"):
                assert raw not in body, path

    run(main())


@pytest.mark.parametrize("text", [*TEXTS, "</script>", "100 %41"], ids=range(len(TEXTS) + 2))
def test_name_in_url_reaches_gateway_unchanged(tmp_path: Path, text: str) -> None:
    async def main() -> None:
        app, gateway = console(tmp_path), Gateway()
        gateway.connect_console(app)
        bearer = {"authorization": "Bearer of-anna"}
        await send_request(app, "DELETE", f"/api/v1/users/{quote(text, safe='')}", **bearer)
        users, name = gateway.requests[-1].path.removeprefix("/").split("/")  # as the gateway's router does
        assert (users, unquote(name)) == ("users", text)

    run(main())
