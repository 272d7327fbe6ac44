"""The tutorial "Your first device", followed in a browser, with a wheel installed outside the checkout.

The commands and the labels are read from the page. Only the ports differ: tests cannot share the defaults.
"""

import json
import os
import re
import shlex
import subprocess
import sys
import sysconfig
import venv
from contextlib import closing

import pytest

from tests.console.api_client import PASSWORD
from tests.console.first_device import broker, meter
from tests.console.first_run import ADDRESS
from tests.console.form_rig import choose_device
from tests.support.peers import free_port
from tests.system.listeners import PahoListener
from tests.system.waiting import ROOT, until

__all__ = ["broker", "meter"]
# Long: test_commissioning.py takes a similar way through the console.
pytestmark = [pytest.mark.interop, pytest.mark.timeout(300), pytest.mark.long]
PAGE = (ROOT / "docs/start/tutorials/first-device.md").read_text()
SECTION = PAGE.partition("\n## In the console\n")[2].partition("\n#")[0]


@pytest.fixture
def directory(tmp_path):
    """A directory whose `.venv` has the wheel. It shares our libraries, but not the path to the checkout."""
    environment = tmp_path / "user/.venv"
    venv.create(environment, symlinks=True)
    build = [sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", tmp_path]
    subprocess.run(build, cwd=ROOT, check=True)
    pip = [sys.executable, "-m", "pip", "--python", environment / "bin/python", "install", "--quiet"]
    subprocess.run([*pip, "--no-deps", "--no-index", "--no-compile", *tmp_path.glob("*.whl")], check=True)
    (packages,) = environment.glob("lib/*/site-packages")
    (packages / "libraries.pth").write_text(sysconfig.get_path("purelib"))
    return environment.parent


@pytest.fixture
def address(directory):
    """The address that the section's first command prints, while its second command runs."""
    init, run = (shlex.split(line, comments=True) for line in re.findall(r"(?m)^    (\S.*)", SECTION))
    environment = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
    options = {"cwd": directory, "env": environment, "text": True}
    assert f"Manual: {directory}/.venv/share/" in subprocess.check_output([init[0], "--help"], **options)
    printed = subprocess.check_output([*init, "--listen", f"127.0.0.1:{free_port()}"], **options)
    assert shlex.join(run) in printed
    with (directory / "site/gateway.yaml").open("a") as file:
        file.write('\nhttp: {listen: "127.0.0.1:0"}\n')
    log = directory / "log"
    with log.open("w") as output, subprocess.Popen(run, stdout=output, stderr=output, **options) as process:
        try:
            until(
                lambda: "#code=" in log.read_text() or process.poll() is not None, "the console", within_s=120
            )
            assert f"{run[0]} console code" in log.read_text()
            yield re.search(ADDRESS, printed)[0]
        finally:
            process.terminate()
    assert "Traceback" not in log.read_text()


def test_a_value_of_the_first_device_reaches_the_broker(meter, broker, chromium, address):
    add_device, test, send_data, review = re.findall(r"\*\*(.+?)\*\*", SECTION)
    with closing(chromium.new_context()) as context, closing(PahoListener(broker.port, "#")) as listener:
        page = context.new_page()
        dialog = page.get_by_role("dialog")

        def choose(label, within=page):
            within.get_by_role("link", name=label).or_(within.get_by_role("button", name=label)).first.click()

        page.goto(address)
        page.wait_for_selector("[name=code]", state="hidden")
        for name, text in {"name": "anna", "password": PASSWORD, "again": PASSWORD}.items():
            page.fill(f"[name={name}]", text)
        page.keyboard.press("Enter")

        choose(add_device)
        choose_device(page)
        dialog.locator("[name=name]").fill("meter")
        dialog.locator("[name='link.host']").fill(f"127.0.0.1:{meter}")
        choose(test, dialog)
        page.wait_for_selector("#test-result[data-outcome=passed]")
        choose("Save", dialog)

        page.get_by_text("230.5", exact=True).first.click()
        page.fill("#browse-picks [name=name]", "voltage")
        page.click("#browse-add")

        choose(send_data)
        dialog.locator("[name=name]").fill("plant")
        dialog.get_by_label("Gateway name").fill("north")
        dialog.get_by_label("Broker URL").fill(f"mqtt://127.0.0.1:{broker.port}")
        choose("Save", dialog)
        dialog.wait_for(state="hidden")

        choose(review)
        dialog.get_by_text(f"mqtt://127.0.0.1:{broker.port}").first.wait_for()
        choose("Apply", dialog)
        message = listener.wait_for(
            lambda message: (
                message.topic == "north/meter/voltage" and json.loads(message.payload)["q"] == "good"
            ),
            "the value",
        )
    assert json.loads(message.payload)["v"] == 230.5
