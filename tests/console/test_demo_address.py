"""`gateway demo` prints a URL that opens the demo plant without a login, and every button there works."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from typing import Any

import pytest

from gateway.api.users.store import Role, UserStore
from gateway.console.page_list import all_parts
from tests.console.button_walk import ButtonWalk
from tests.console.console_process import PASSWORD
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT, until

pytestmark = pytest.mark.interop
# Two demos that start together would both find the default ports free.
ON_FREE_PORTS = """
from gateway.cli.main import main
from gateway.features.demo import ports
ports._is_free = lambda port: False
main()
"""
NAMES = {"link": "plc", "device": "boiler", "tag": "setpoint", "uplink": "local", "name": "Demo plant"}
NOT_IN_DEMO = ("documents", "servers/", "system/applications")
PATHS = [*(page.path[1:] for page in all_parts().pages), "trends?tag=boiler/setpoint"]
USUAL = ["", "links/{link}", "tags/{device}/{tag}", "system", "trends?tag=boiler/setpoint"]
SET = """async (value) => {
  const headers = { "X-CSRF-Token": document.body.dataset.csrf, "Content-Type": "application/json" };
  const command = { method: "POST", headers, body: JSON.stringify({ value }) };
  const answer = await fetch("../../api/v1/commands/boiler/setpoint", command);
  return (await answer.json()).outcome;
}"""


@pytest.fixture(scope="module")
def demo(tmp_path_factory):
    """The printed URL and the state directory of a running demo."""
    directory = tmp_path_factory.mktemp("demo")
    log = directory / "log"
    with log.open("wb") as out:
        process = subprocess.Popen(
            [sys.executable, "-c", ON_FREE_PORTS, "demo", "--for", "1h"],
            cwd=ROOT, env={**os.environ, "TMPDIR": str(directory)}, stdout=out, stderr=out,
        )  # fmt: skip
    try:
        address = until(lambda: re.search(r"in a browser: (\S+)", log.read_text()), log.read_text)[1]
        yield address, next(directory.glob("*/state"))
    finally:
        process.terminate()
        assert process.wait(scaled_timeout(20)) is not None


def test_demo_url_opens_plant_and_allows_writing_set_point(chromium: Any, demo) -> None:
    address, _ = demo
    context = chromium.new_context()
    page = context.new_page()
    page.goto(address)
    page.wait_for_selector("#overview")
    assert "#" not in page.url
    page.goto(f"{page.url}tags/boiler/setpoint")
    page.wait_for_selector("#now.good")
    page.click("[data-opens=write]")
    page.fill("#write [name=value]", "66")
    assert page.is_enabled("#write button.main")
    # uses the API because the dialog objects if the demo writes in the meantime
    assert page.evaluate(SET, 66) == "verified"
    assert page.locator("#no-history").count() == 0
    page.goto(address.replace("display#", "display?page=alarms#"))
    page.locator(".alarm", has_text="due for a service").get_by_role("button", name="Acknowledge").click()
    page.wait_for_selector("text=active, acknowledged")
    page.click("a:text-is('Devices')")
    page.wait_for_selector("text=Add device")
    context.close()


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("user", "paths", "presses_min"),
    [
        pytest.param("anna", USUAL, 40, id="some"),
        pytest.param("alex", PATHS, 150, id="all", marks=pytest.mark.long),
    ],
)
def test_no_button_causes_a_script_error_or_an_error_page(
    chromium: Any, demo, user, paths, presses_min
) -> None:
    address, state = demo
    UserStore(state).add(user, Role.ADMINISTRATOR, PASSWORD)
    with chromium.new_context(base_url=address.partition("display#")[0]) as context:
        walk = ButtonWalk(context)
        walk.log_in(user, PASSWORD)
        for path in paths:
            if not path.startswith(NOT_IN_DEMO):
                walk.press_all(path.format(**NAMES))
        assert not walk.errors, "\n".join(walk.errors)
        assert len(walk.pressed) > presses_min, walk.pressed
