"""The commands of docs/gateways/pair-machines.md, with real processes and TLS."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from contextlib import ExitStack

import pytest

from gateway.features.demo.ports import free_port
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import ROOT, until

# Long: test_pair_machines.py has the single steps.
pytestmark = [pytest.mark.slow, pytest.mark.integration, pytest.mark.long]
MANUAL = (ROOT / "docs/gateways/pair-machines.md").read_text()
HTTP = 'http: {listen: "127.0.0.1:0"}\n'
SITE = f"""version: 1
gateway: {{name: north}}  # the pump house
{HTTP}include: [devices.yaml]
"""
DEVICES = """links: {memory: {driver: memory}}
devices: {orders: {link: memory, tags: {limit: {type: int, write: {max: 99}}}}}
"""


def is_settled(gateway):
    view = gateway.get("/v1/redundancy").json
    return view["active"] and view["has_majority"] and not view["problems"]


def test_a_gateway_is_converted_replaced_and_restored_as_the_manual_says(tmp_path):
    convert, join, replace, follow, join_again, restore = re.findall(r"(?m)^    gateway (.*?) +#", MANUAL)
    first, second, voter, new = gateways = [Gateway(tmp_path / str(member)) for member in (1, 2, 3, 4)]
    local = {f"10.0.0.1{member}": f"127.0.0.1:{free_port()}" for member in (1, 2, 3)}
    local |= {"site": "config", "pair": str(tmp_path / "pair")}

    def run(gateway, command):
        words = [local.get(word, word) for word in command.split()]
        done = subprocess.run(
            [sys.executable, "-m", "gateway.cli.main", *words, "--state", str(gateway.state)],
            cwd=gateway.folder,
            capture_output=True,
            text=True,
            check=False,
            timeout=scaled_timeout(60),
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def install(gateway, command):
        shutil.copytree(
            tmp_path / f"pair/north-{gateway.folder.name}", gateway.config_dir, dirs_exist_ok=True
        )
        path = gateway.config_dir / "gateway.yaml"
        path.write_text(re.sub(r"(?m)^http:.*\n", HTTP, path.read_text()))
        run(gateway, command)
        gateway.start()

    with ExitStack() as stack:
        for gateway in gateways:
            stack.callback(gateway.kill)
        (first.config_dir / "gateway.yaml").write_text(SITE)
        (first.config_dir / "devices.yaml").write_text(DEVICES)
        first.start()
        run(first, convert)
        install(second, join)
        install(voter, join)
        first.stop()
        first.start()
        until(lambda: is_settled(first) and is_settled(second), "the pair", within_s=40)

        first.stop()
        until(lambda: second.get("/v1/redundancy/active").code == 200, "the takeover", within_s=30)
        for gateway in (second, voter):
            until(lambda at=gateway: at.get("/v1/cluster").json["leader"] in {2, 3}, "a leader")
        printed = run(second, replace)
        assert follow.replace("site", "DIR").replace("10.0.0.11", local["10.0.0.11"]) in printed
        assert "warning" not in run(voter, follow)
        install(new, join_again)
        until(lambda: is_settled(second) and is_settled(new), "the new pair", within_s=40)
        assert "# the pump house" in (new.config_dir / "gateway.yaml").read_text()
        assert len({(each.config_dir / "member-tls/member.key").read_text() for each in gateways}) == 4

        run(new, "backup site.backup --config site")
        new.stop()
        run(new, restore)
        new.start()
        until(lambda: is_settled(second) and is_settled(new), "the restored pair", within_s=40)
        assert "gateway 4 is active" in run(new, "redundancy switch --to 4")
