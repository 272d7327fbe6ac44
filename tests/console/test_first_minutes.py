"""A new user's first minutes: the plant of `script/run`, in the browser and with the README's commands."""

from __future__ import annotations

import contextlib
import os
import pty
import pwd
import re
import shlex
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.terminal.gateway_client import GatewayClient
from tests.console.form_rig import apply_draft, choose_device, fill, run_test, save
from tests.drivers.modbus.pymodbus_server import pymodbus_server
from tests.support.readme import plant_commands
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT, until

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]
SHOWS = {  # patterns for the output of commands other than `read`
    "frames": r"EEC1 from 0x00: EngineSpeed",
    "documents": r"(?s)(?=.*records: delivered by oru-to-fhir)(?=.*pacs: delivered)",
    "uplinks": r"\nbroker ",
    "status": r"rule broker plant/",
    "alarms": r"server-ups/charge:low",
    "consumption": r"boiler-1/gas .* \d+\.\d+ ",
}


class Plant(NamedTuple):
    address: str
    keyboard: int
    state: Path
    client: GatewayClient
    log: Path


def clone_as_ordinary_user(folder):
    """Return the arguments of `Popen` that run `script/run` in a new clone, without root's privileges."""
    subprocess.run(["git", "clone", "--quiet", ROOT, folder / "clone"], check=True)
    arguments = {"args": ["script/run"], "cwd": folder / "clone"}
    if os.geteuid() == 0:
        nobody = pwd.getpwnam("nobody")
        subprocess.run(["chown", "-R", "nobody", folder], check=True)
        arguments |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
    return arguments


@pytest.fixture(scope="module", params=["installed", pytest.param("clone", marks=pytest.mark.long)])
def demo(request):
    """The running plant. Whatever the tests do with it, it must end without a failure."""
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        folder, log = Path(name), Path(name, "log")
        environment = {**os.environ, "TMPDIR": name, "PYTHONUNBUFFERED": "1"}
        arguments = {"args": [sys.executable, "-m", "gateway.cli.main", "demo", "plant"], "cwd": ROOT}
        if request.param == "clone":
            arguments = clone_as_ordinary_user(folder)
            environment |= {"HOME": name, "PATH": "/usr/local/bin:/usr/bin:/bin"}
        keyboard, terminal = pty.openpty()
        stack.callback(os.close, keyboard)
        stack.callback(os.close, terminal)
        out = stack.enter_context(log.open("wb"))
        process = subprocess.Popen(
            **arguments, env=environment, stdin=terminal, stdout=out, stderr=out, start_new_session=True
        )
        try:
            until(lambda: "press u" in log.read_text() or process.poll(), log.read_text, within_s=240)
            assert process.poll() is None, log.read_text()
            url, config = re.search(r"(http:\S+)/v1/status, (\S+)", log.read_text()).groups()
            client = stack.enter_context(contextlib.closing(GatewayClient(url, timeout_s=scaled_timeout(10))))
            address = re.search(r"in a browser: (\S+)", log.read_text())[1]
            yield Plant(address, keyboard, Path(config).with_name("state"), client, log)
        finally:
            process.terminate()
            code = process.wait(scaled_timeout(60))
            with contextlib.suppress(ProcessLookupError):  # `script/run` may still be building the manual
                os.killpg(process.pid, signal.SIGKILL)
        assert code == 0, log.read_text()[-3000:]


@pytest.mark.parametrize("command", plant_commands())
def test_each_command_of_the_readme_shows_its_feature(demo, command):
    words, results = shlex.split(command)[1:], []
    expected = SHOWS.get(words[0]) or "(?s)" + "".join(rf"(?=.*\n{name}\b)" for name in words[1:])

    def shows_it():
        results.append(CliRunner().invoke(cli, words, env={"GATEWAY_STATE": str(demo.state)}))
        return results[-1].exit_code == 0 and re.search(expected, results[-1].output)

    until(shows_it, lambda: results[-1].output, within_s=60)


@pytest.mark.long  # each of its steps has a test on a smaller site
def test_the_address_leads_to_a_command_an_alarm_an_outage_and_a_new_device(demo, chromium):
    assert re.fullmatch(r"http://127\.0\.0\.1:\d+/display#gwt_\S{40,}", demo.address)
    with contextlib.closing(chromium.new_context(base_url=demo.address.partition("display")[0])) as context:
        page = context.new_page()
        page.goto(demo.address)
        page.wait_for_selector("#overview")
        send_command(page)
        acknowledge_alarm(page)
        open_document(page)
        cut_and_restore_uplink(page, demo)
        assert not re.search(r" [1-9]\d* (wrong|missing)", demo.log.read_text())
        add_device(page)


def send_command(page):
    page.goto("tags/boiler-1/setpoint")
    page.wait_for_selector("#now.good")
    assert page.locator("#no-history").count() == 0
    page.click("[data-opens=write]")
    page.fill("#write [name=value]", "85")
    page.click("#write button.main:has-text('Set to 85'):enabled")
    page.wait_for_selector("#now .value:has-text('85')")


def acknowledge_alarm(page):
    page.goto("alarms")
    alarm = page.locator(".alarm", has_text="The battery of the UPS is not full")
    alarm.get_by_role("button", name="Acknowledge").click()
    alarm.filter(has_text="active, acknowledged").wait_for()


def open_document(page):
    def newest():
        return page.request.get("api/v1/documents").json()["documents"]

    page.goto(f"documents/{until(newest, 'a document', within_s=60)[0]['id']}")
    page.click("#look")
    page.wait_for_selector("#shown > *")


def cut_and_restore_uplink(page, demo):
    def uplink():
        return demo.client.status().uplinks[0]

    page.goto("./")
    os.write(demo.keyboard, b"u")
    page.wait_for_selector("#overview .headline:has-text('broker')")
    until(lambda: uplink().state != "up" and uplink().backlog > 100, "a backlog")
    os.write(demo.keyboard, b"u")
    until(lambda: uplink().state == "up" and uplink().backlog < 30, "the delivery of the backlog")
    page.wait_for_selector("#overview .headline:not(:has-text('broker'))")


def add_device(page):
    """The demo's subscriber gets values of this device, which none of its simulators has."""
    with pymodbus_server(unit=1, bits=[[False] * 16] * 2, words=[[0x4366, 0x8000, *[0] * 38], [0]]) as port:
        page.goto("devices?add=device")
        choose_device(page)
        fill(page, {"name": "meter", "link.host": f"127.0.0.1:{port}"})
        assert run_test(page)[0] == "passed"
        save(page)
        page.click("[data-node='hr:0'] .cell:text-is('230.5')")
        page.fill("#browse-picks [name=name]", "voltage")
        page.click("#browse-add")
        apply_draft(page)
        page.goto("tags/meter/voltage")
        page.wait_for_selector("#now.good .value:text-is('230.5')")
