"""The demo, the commands and the console page, with real processes."""

from __future__ import annotations

import json

import pytest
from click.testing import CliRunner

from gateway.api.users.store import Role, UserStore
from gateway.features.demo.cli import pair_demo_command
from gateway.features.redundancy.cli import redundancy
from tests.cluster.members import Members
from tests.console.browser import running_chromium
from tests.console.console_process import PASSWORD, Console
from tests.system.process import no_tracebacks
from tests.system.waiting import until

pytestmark = [pytest.mark.kills, pytest.mark.interop, pytest.mark.timeout(240)]


def test_the_demo_ends_without_a_gap(capsys):
    with pytest.raises(SystemExit) as ended:
        pair_demo_command([])
    output = capsys.readouterr().out
    assert ended.value.code == 0, output
    assert "gaps        0" in output


def test_the_role_is_moved_and_forced_by_an_operator(tmp_path):
    members = Members(tmp_path, site={"redundancy": {"name": "north", "gateways": [1, 2]}})
    gateway = members.gateways[2]
    console = Console(gateway)

    def command(*arguments, **options):
        return CliRunner().invoke(redundancy, [*arguments, "--state", str(gateway.state)], **options)

    def status():
        return json.loads(command("status", "--json").stdout)

    try:
        members.start_all()
        until(lambda: "gateway 2 is active" in command("switch", "--to", "2").output, "the switch")
        until(lambda: command("sync").exit_code == 0, "the copy of the configuration")
        UserStore(gateway.state).add("anna", Role.ADMINISTRATOR, PASSWORD)
        console.start()
        with running_chromium() as browser:
            page = browser.new_page(base_url=console.url)
            page.on("dialog", lambda dialog: dialog.accept())
            page.goto("login?to=system/redundancy")
            page.fill("[name=name]", "anna")
            page.fill("[name=password]", PASSWORD)
            page.click("button.main")
            page.wait_for_url("system/redundancy")  # the button works once the scripts have loaded
            page.click("#switch[data-member='1']")
            page.wait_for_selector("#result:has-text('Gateway 1 took the role at')")
            members.gateways[1].kill()
            page.wait_for_selector("#pair[data-active='2']")
            page.wait_for_selector("#result", state="hidden")
            members.gateways[3].kill()
            until(lambda: status()["can_force"] and status()["active"] is None, "the loss of the majority")
            assert "inhibits may be missing" in command("force", input="n\n").output
            assert command("status").exit_code == 1
            page.reload()
            page.click("#force")
            page.wait_for_selector("text=The active role is forced")
        assert status()["is_forced"]
        metrics = {"active": 1, "forced": 1, "majority": 0, "backfilled_records_total": 0}
        until(
            lambda: {name: gateway.metric(f"gateway_redundancy_{name}") for name in metrics} == metrics,
            "the metrics of a forced role",
        )
    finally:
        console.kill()
        members.stop()
    no_tracebacks(members.gateways.values())
