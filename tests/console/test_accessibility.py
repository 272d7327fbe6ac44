"""axe-core reports no violations on the pages before the login.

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

pytestmark = pytest.mark.interop
BEFORE_LOGIN: Final = ("login", "display", "no-such-page")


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
def test_login_pages_have_no_accessibility_violations(
    open_page: Callable[..., Any],
    console: Console,
    no_administrator: Callable[[], None],
    scheme: str,
    rules: list[str] | None,
) -> None:
    require("axe-core")
    page = open_page(color_scheme=scheme, bypass_csp=True)
    page.context.add_init_script(path=SCRIPT)
    violations = []

    def check_page(path: str) -> None:
        page.goto(f"{console.url}/{path}")
        violations.extend(page.evaluate(FIND, rules))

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
