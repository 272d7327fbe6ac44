"""End-to-end test of docs/fleet.md with real processes: a repository, a fleet server, two gateways and the
console.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from gateway.api.users.store import UserStore
from gateway.features.demo.ports import free_port
from gateway.fleet.cli.status import request_server
from gateway.fleet.locations import Locations
from gateway.fleet.server.views import FleetView
from tests.console.conftest import chromium  # noqa: F401 - a fixture
from tests.console.console_process import PASSWORD, USERS, Console
from tests.fleet.installer.sites import MAP
from tests.peers import mosquitto
from tests.system.conftest import background, make_gateway, plant  # noqa: F401 - fixtures
from tests.system.life_rig import site
from tests.system.waiting import ROOT, until
from tests.timeouts import scaled_timeout

pytestmark = [pytest.mark.kills, pytest.mark.interop, pytest.mark.timeout(600)]

FLEET = (sys.executable, "-m", "gateway.cli.main", "fleet")


class Rig:
    """Starts the fleet processes, as systemd does for an installed gateway."""

    def __init__(self, folder, ending):
        self.folder, self.exit_stack = folder, ending
        self.options = {"cwd": folder, "env": {**os.environ, "PYTHONPATH": str(ROOT), "HOME": str(folder)}}

    def run(self, *args, at=None):
        state = () if at is None else (f"--state={at.state}",)
        done = subprocess.run(
            [*FLEET, *args, *state], capture_output=True, text=True, check=False, **self.options
        )
        assert not done.returncode or args[0] == "status", done.stderr
        return done.stdout

    def start(self, *args, at):
        log = at.folder / f"{args[0]}.log"
        with log.open("ab") as file:
            process = subprocess.Popen(
                [*FLEET, *args, f"--state={at.state}"], stdout=file, stderr=file, **self.options
            )
        self.exit_stack.callback(lambda: (process.kill(), process.wait()))
        return process, log

    def install_on_request(self, gateway):
        ended, request = threading.Event(), Locations.from_state_dir(gateway.state).request

        def watch():
            while not ended.wait(0.2):
                if request.exists():
                    process, _ = self.start("install", f"--config={gateway.config_dir}", at=gateway)
                    while process.poll() is None and not ended.wait(0.2):
                        pass

        thread = threading.Thread(target=watch)
        thread.start()
        self.exit_stack.callback(lambda: (ended.set(), thread.join()))

    def console(self, gateway, browser):
        UserStore(gateway.state).add("anna", USERS["anna"], PASSWORD)
        console = Console(gateway)
        console.start()
        self.exit_stack.callback(console.kill)
        context = browser.new_context(base_url=console.url)
        self.exit_stack.callback(context.close)
        cookies = console.client("anna").cookies
        context.add_cookies(
            [{"name": cookie.name, "value": cookie.value, "url": console.url} for cookie in cookies]
        )
        return context.new_page()

    def publish_map(self, version, tag):
        maps = self.folder / "maps"
        maps.mkdir(exist_ok=True)
        (maps / "acme-meter.yaml").write_text(MAP.format(address=100).replace('at: "hr:100"', tag))
        self.run("add", "repo", "maps", "maps", "--name", "meters", "--version", version)
        self.run("publish", "repo", "maps", "meters", version, "--to=plants", "--stages=1,all", "--watch=2s")


def test_good_map_reaches_all_gateways_and_bad_map_only_the_first(tmp_path, make_gateway, plant, chromium):  # noqa: F811
    (tmp_path / "broker").mkdir()
    with mosquitto(tmp_path / "broker") as broker, ExitStack() as ending:
        rig, port = Rig(tmp_path, ending), free_port()
        rig.run("init", "repo")
        server = {"listen": f"127.0.0.1:{port}", "repository": str(tmp_path / "repo")}
        server_gateway = make_gateway(
            {
                "version": 1,
                "gateway": {"name": "keeper"},
                "http": {"listen": "127.0.0.1:0"},
                "fleet": {"server": server},
            },
            name="keeper",
        )
        server_gateway.start()
        _, log = rig.start("serve", at=server_gateway)
        until(lambda: "the fleet server listens" in log.read_text(), "the fleet server")
        page = rig.console(server_gateway, chromium)
        page.goto("system")
        page.click("a:text('Fleet')")

        def rollout(number, state):
            def has_state():
                with ThreadPoolExecutor(1) as pool:  # the browser's event loop runs in this thread
                    view = pool.submit(request_server, server_gateway.state, "status", FleetView).result()
                return (number, state) in [(entry.number, entry.state) for entry in view.rollouts]

            until(has_state, f"roll-out {number} is {state}", within_s=120)
            rollouts = json.loads(rig.run("status", "--json", at=server_gateway))["rollouts"]
            return next(entry for entry in rollouts if entry["number"] == number)

        gateways, configs = [], []
        for name in ("pump-1", "pump-2"):
            configs.append(site({"press": plant}, broker.port, scan={"fast": "200ms"}, fleet={"ask": "2s"}))
            configs[-1]["gateway"] = {"name": name}
            gateways.append(gateway := make_gateway(configs[-1], name=name))
            gateway.start()
            pairing, pairing_log = rig.start("pair", f"https://127.0.0.1:{port}", at=gateway)
            code = until(lambda: re.search(r"\b(\w{4}-)+\w{4}\b", pairing_log.read_text()), "a code")[0]  # noqa: B023
            if name == "pump-1":
                rig.run("admit", code, "--group=plants", at=server_gateway)
            else:
                page.click("text=Admit gateway")
                page.fill("[name=code]", code.lower().replace("-", " "))
                page.fill("[name=group]", "plants")
                page.click("dialog[open] button.main")
            assert pairing.wait(scaled_timeout(30)) == 0, pairing_log.read_text()
            rig.start("agent", at=gateway)
            rig.install_on_request(gateway)

        def values():
            return [
                (point["value"], point["quality"])
                for point in (node.points()["press/power"] for node in gateways)
            ]

        plant.setpoints[1, 100], plant.setpoints[1, 101] = 13, 14
        rig.publish_map("1.3", 'at: "hr:100"')
        assert rollout(1, "finished")["kept"] == 2
        for gateway, config in zip(gateways, configs, strict=True):
            config["devices"]["press"]["use"] = "acme-meter"
            gateway.configure(config)
            gateway.reload()
        until(lambda: values() == [(13, "good")] * 2, "the map is used")

        rig.publish_map("1.4", 'at: "hr:101"')
        assert rollout(2, "finished")["kept"] == 2
        assert values() == [(14, "good")] * 2
        page.reload()
        page.click("[aria-label='Roll back: maps meters 1.4']")
        page.click("dialog[open] button.main")
        assert rollout(2, "returned")["returned"] == 2
        until(lambda: values() == [(13, "good")] * 2, "the map of before is used")

        rig.publish_map("1.5", 'at: "hr:100", invalid: [13]')
        stopped = rollout(3, "stopped")
        assert (stopped["kept"], stopped["failed"], stopped["waiting"]) == (0, 1, 1)
        [failure] = stopped["failures"]
        assert "good" in failure["reason"]
        until(lambda: values() == [(13, "good")] * 2, "the first gateway is back")
        own_page = rig.console(
            next(node for node in gateways if node.folder.name == failure["gateway"]), chromium
        )
        own_page.goto("system")
        own_page.click("a:text('Updates')")
        assert "failed" in own_page.locator("tr", has_text="maps meters 1.5").inner_text()
        assert "maps meters\t1.3" in own_page.locator("table").last.inner_text()
    for log in tmp_path.glob("*/*.log"):
        assert "Traceback" not in log.read_text(), log
