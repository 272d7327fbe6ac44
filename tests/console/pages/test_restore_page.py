"""Before and after a restore, the backup page lists the users who regain access through it."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from gateway.api.users.store import UserStore
from gateway.cli.main import cli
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
    page.locator("#contents", has_text="Backup of gw1").wait_for()
    assert page.is_checked("#confirm [value=configuration]")
    page.check("#confirm [value=full]")
    page.locator("#set-aside", has_text="settings of users").wait_for()
    page.locator("#kept", has_text="the audit log").wait_for()
    page.locator("#warnings", has_text="from the backup: fired.").wait_for()
    page.fill("#confirm [name=gateway]", "gw1")
    page.click("#confirm button")
    page.locator("#notes", has_text="from the backup: fired.").wait_for()
    assert {"fired", "hired"} <= users.read().keys()


def test_backup_of_another_machine_preselects_a_full_restore(
    console: Console, open_page: Callable[..., Any], tmp_path: Path
) -> None:
    state, config, file = tmp_path / "other-state", tmp_path / "other", tmp_path / "other.backup"
    state.mkdir()
    UserStore(state).add("berta", Role.VIEWER)
    config.mkdir()
    (config / "gateway.yaml").write_text("version: 1\ngateway: {name: gw2}\n")
    done = CliRunner().invoke(cli, ["backup", str(file), "--config", str(config), "--state", str(state)])
    assert done.exit_code == 0, done.output

    page = open_page("anna", "system/backup")
    page.set_input_files("[name=file]", file)
    page.click("#restore button")
    page.locator("#set-aside", has_text="The configuration").wait_for()
    assert page.is_checked("#confirm [value=full]")

    newer = tmp_path / "newer.backup"
    done = CliRunner().invoke(cli, ["backup", str(newer), "--config", str(config), "--state", str(state)])
    assert done.exit_code == 0, done.output
    Client(console, "anna").request("PUT", "restore/file?from=0", newer.read_bytes())
    page.fill("#confirm [name=gateway]", "gw1")
    page.click("#confirm button")
    page.locator("#result", has_text="another backup has been uploaded").wait_for()
    assert "berta" not in UserStore(console.gateway.state).read()
