"""Whatever people call their tags is text: in pages, addresses and answers."""

from __future__ import annotations

import html
from pathlib import Path
from urllib.parse import quote, unquote

import pytest

from gateway.api.management.wire import Ask, TagInfo
from tests.console.console_in_memory import Answer, Gateway, ask, console
from tests.virtual_time import run

VERA = {"cookie": "gateway-session=of-vera"}
TEXTS = (
    "<script>alert(1)",
    "\" onmouseover=alert(1) x='",
    "{{ 7 * 7 }}",
    "درجة الحرارة\u202e",  # from right to left, and a character that turns what follows
    "x" * 300,
    "a&b?c=d#e %2e%2e",
)


def said(ask: Ask) -> Answer:
    """What a tag's page wants to know."""
    return 200, {
        "/alarms": {"alarms": []},
        "/interventions": {"interventions": []},
        "/changes": {"changes": []},
        "/explain": {"steps": []},
    }.get(ask.path, {})


@pytest.mark.parametrize("text", TEXTS, ids=range(len(TEXTS)))
def test_a_name_is_shown_as_it_is_and_leads_to_its_page(tmp_path: Path, text: str) -> None:
    async def main() -> None:
        app = console(tmp_path)
        tag = TagInfo(name=text, unit=text, description=text, labels={"1": text}, type="int")
        Gateway(said, tags=(tag,)).meet(app)
        found = (await ask(app, "GET", f"/api/v1/tags?find={quote(text)}", **VERA)).json
        assert [(one["name"], one["unit"], one["text"]) for one in found["tags"]] == [
            (f"oven/{text}", text, text)
        ]
        place = quote(text, safe="")
        assert (await ask(app, "GET", f"/api/v1/tags/oven/{place}", **VERA)).json["description"] == text
        for path in ("/tags", f"/tags/oven/{place}", f"/trends?tag=oven/{place}"):
            page = await ask(app, "GET", path, **VERA)
            assert page.code == 200, path
            body = page.body.decode()
            assert text in html.unescape(body), path
            for raw in ("<script>alert", '" onmouseover', ">49<"):
                assert raw not in body, path

    run(main())


@pytest.mark.parametrize("text", [*TEXTS, "</script>", "100 %41"], ids=range(len(TEXTS) + 2))
def test_a_name_in_an_address_reaches_the_gateway_as_it_is(tmp_path: Path, text: str) -> None:
    async def main() -> None:
        app, gateway = console(tmp_path), Gateway()
        gateway.meet(app)
        bearer = {"authorization": "Bearer of-anna"}
        await ask(app, "DELETE", f"/api/v1/users/{quote(text, safe='')}", **bearer)
        users, name = gateway.asks[-1].path.removeprefix("/").split("/")  # as the gateway's router does
        assert (users, unquote(name)) == ("users", text)

    run(main())
