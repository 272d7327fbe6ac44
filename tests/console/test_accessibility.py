"""Every page works with a keyboard, a screen reader and weak eyes: axe-core finds nothing to mend."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

import pytest

from gateway.api.users.store import UserStore
from gateway.console.page_list import all_parts
from tests.console.console_process import Console
from tests.console.page_rig import FIND, SCRIPT
from tests.peers import require
from tests.system.waiting import until

pytestmark = pytest.mark.interop
WITH_NAMES: Final = ("links/plc", "tags/oven/sp")
BEFORE_LOGIN: Final = ("login", "display", "no-such-page")


@pytest.fixture(scope="module")
def console(whole_site: Console) -> Console:
    return whole_site


@pytest.fixture
def no_administrator(console: Console) -> Iterator[Callable[[], None]]:
    """Removes the only one; afterwards she is there again."""
    users = UserStore(console.gateway.state)
    before = users.path.read_bytes()
    yield lambda: users.remove("anna")
    users.path.write_bytes(before)


@pytest.mark.parametrize(
    ("scheme", "rules"), [pytest.param("light", None, marks=pytest.mark.long), ("dark", ["color-contrast"])]
)
def test_no_page_keeps_anybody_out(
    open_page: Callable[..., Any],
    console: Console,
    no_administrator: Callable[[], None],
    scheme: str,
    rules: list[str] | None,
) -> None:
    require("axe-core")
    vera = console.client("vera")
    [document] = until(lambda: vera("GET", "documents?limit=1").json["documents"], "a document")
    with_names = (*WITH_NAMES, f"documents/{document['id']}")
    page = open_page("anna", "you", color_scheme=scheme, bypass_csp=True)
    page.context.add_init_script(path=SCRIPT)
    faults = []

    def look(path: str) -> None:
        page.goto(f"{console.url}/{path}")
        if page.locator("#clock").count():
            page.wait_for_selector("#clock:has-text(':')")
        faults.extend(page.evaluate(FIND, rules))

    paths = [one.path.removeprefix("/") for one in all_parts().pages if "{" not in one.path]
    for path in (*paths, *with_names) if rules is None else ("", "alarms", "documents", *with_names):
        look(path)
    page.context.clear_cookies()
    for path in BEFORE_LOGIN:
        look(path)
    page.goto(f"{console.url}/login")
    page.fill("[name=name]", "vera")
    page.fill("[name=password]", "wrong")
    page.click("button.main")
    page.wait_for_selector("[role=alert]")
    faults += page.evaluate(FIND, rules)
    no_administrator()
    look("login")
    assert page.locator("[name=code]").count() == 1
    assert not faults, "\n".join(faults)
