"""`gateway demo` prints a URL that opens the demo plant without a login."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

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
SET = """async (value) => {
  const headers = { "X-CSRF-Token": document.body.dataset.csrf, "Content-Type": "application/json" };
  const command = { method: "POST", headers, body: JSON.stringify({ value }) };
  const answer = await fetch("../../api/v1/commands/boiler/setpoint", command);
  return (await answer.json()).outcome;
}"""


def test_demo_url_opens_plant_and_allows_writing_set_point(chromium: Any, tmp_path: Path) -> None:
    log = tmp_path / "log"
    with log.open("wb") as out:
        demo = subprocess.Popen(
            [sys.executable, "-c", ON_FREE_PORTS, "demo", "--for", "1h"],
            cwd=ROOT, env={**os.environ, "TMPDIR": str(tmp_path)}, stdout=out, stderr=out,
        )  # fmt: skip
    try:
        address = until(lambda: re.search(r"in a browser: (\S+)", log.read_text()), log.read_text)[1]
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
    finally:
        demo.terminate()
        assert demo.wait(scaled_timeout(20)) is not None
