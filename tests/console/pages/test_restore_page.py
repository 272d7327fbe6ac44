"""Before and after a restore, the backup page lists the users who regain access through it."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from gateway.api.users.store import UserStore
from gateway.core.role import Role
from tests.console.console_process import Console
from tests.console.page_rig import Client

pytestmark = pytest.mark.interop


def test_user_who_regains_access_is_listed(
    console: Console, open_page: Callable[..., Any], tmp_path: Path
) -> None:
    users, anna = UserStore(console.gateway.state), Client(console, "anna")
    users.add("fired", Role.VIEWER)
    job = anna.wait_for_job(anna.request("POST", "backup", {"passphrase": "a long secret"})["id"])
    file = tmp_path / job["result"]
    file.write_bytes(anna.load("GET", f"jobs/{job['id']}/result"))
    users.remove("fired")
    users.add("hired", Role.VIEWER)

    page = open_page("anna", "system/backup")
    page.set_input_files("[name=file]", file)
    page.fill("#restore [name=passphrase]", "a long secret")
    page.click("#restore button")
    page.check("#confirm [value=full]")
    page.locator("#set-aside", has_text="settings of users").wait_for()
    page.locator("#kept", has_text="the audit log").wait_for()
    page.locator("#warnings", has_text="from the backup: fired.").wait_for()
    page.fill("#confirm [name=gateway]", "gw1")
    page.click("#confirm button")
    page.locator("#notes", has_text="from the backup: fired.").wait_for()
    assert {"fired", "hired"} <= users.read().keys()
