"""axe-core reports no violations on the main pages, or on those before the login.

`test_accessibility_everywhere` checks all other pages and the dialogs.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

import pytest

from gateway.api.users.store import UserStore
from tests.console.console_process import Console
from tests.console.page_rig import FIND, SCRIPT
from tests.support.peers import require
from tests.system.waiting import until

pytestmark = pytest.mark.interop
WITH_NAMES: Final = ("links/plc", "tags/oven/sp")
BEFORE_LOGIN: Final = ("login", "display", "no-such-page")


@pytest.fixture(scope="module")
def console(whole_site: Console) -> Console:
    return whole_site


@pytest.fixture
def no_administrator(console: Console) -> Iterator[Callable[[], None]]:
    """A function that removes the only administrator, who is restored after the test."""
    users = UserStore(console.gateway.state)
    before = users.path.read_bytes()
    yield lambda: users.remove("anna")
    users.path.write_bytes(before)


@pytest.mark.parametrize(
    ("scheme", "rules"),
    [("light", None), ("dark", ["color-contrast"])],
)
def test_main_and_login_pages_have_no_accessibility_violations(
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
    violations = []

    def check_page(path: str) -> None:
        page.goto(f"{console.url}/{path}")
        if page.locator("#clock").count():
            page.wait_for_selector("#clock:has-text(':')")
        # axe-core skips the configuration editor while it is loading
        page.wait_for_selector("[aria-busy]", state="detached")
        violations.extend(page.evaluate(FIND, rules))

    for path in ("", "alarms", "documents", *with_names):
        check_page(path)
    page.context.clear_cookies()
    for path in BEFORE_LOGIN:
        check_page(path)
    page.goto(f"{console.url}/login")
    page.fill("[name=name]", "vera")
    page.fill("[name=password]", "wrong")
    page.click("button.main")
    page.wait_for_selector("[role=alert]")
    violations += page.evaluate(FIND, rules)
    no_administrator()
    check_page("login")
    assert page.locator("[name=code]").count() == 1
    assert not violations, "\n".join(violations)
