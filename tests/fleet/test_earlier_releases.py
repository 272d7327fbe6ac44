"""Each part of a fleet works with the other parts of the previous release, and names an older one."""

from __future__ import annotations

import re
import subprocess
import sys
from contextlib import ExitStack

import msgspec
import pytest

from gateway.features.demo.ports import free_port
from gateway.fleet.cli.status import request_server
from gateway.fleet.locations import Locations
from gateway.fleet.report import Installed, Orders, Permit, Report, SavedCopy, Update, Wait
from gateway.fleet.server.views import FleetView
from script.releases import PREVIOUS_RELEASE, Release
from tests.fleet.coordinated_fleet import CoordinatedFleet, rollout
from tests.fleet.process_rig import Rig
from tests.support.release import STEP, release_prefix, unpack_release
from tests.support.seeds import sample
from tests.support.timeouts import scaled_timeout
from tests.system.conftest import background, make_gateway  # noqa: F401 - fixtures
from tests.system.waiting import ROOT, until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

# Loads the records into the release's coordinator, and passes it the report.
EARLIER_SERVER = """
import asyncio, json, sys, msgspec
from gateway.aio.clock import SystemClock
from gateway.fleet.report import Orders, Report
from gateway.fleet.rollout import GroupPlan
from gateway.fleet.server.coordinator import Coordinator

records, plans, report, orders = json.load(sys.stdin)
msgspec.json.decode(json.dumps(orders), type=Orders)

class Store:
    async def load(self, prefix):
        return {key: text.encode() for key, text in records.items() if key.startswith(prefix)}
    async def write(self, changes):
        records.update({key: data.decode() for key, data in changes.items()})

async def main():
    server = Coordinator(Store(), SystemClock(), lambda: None)
    await server.load()
    plan = msgspec.convert(plans, dict[str, GroupPlan])
    await server.set_plans(publication=7, expires_ms=0, plans=plan, awaiting={})
    return records, await server.check_in("a", msgspec.convert(report, Report))

sys.stdout.buffer.write(msgspec.json.encode(asyncio.run(main())))
"""


# Checks a configuration with another interpreter, as the installer does before it switches to a release.
EARLIER_CHECK = """
import sys
from pathlib import Path
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.gateway_user import GatewayUser
from gateway.fleet.installer.checker import Checker, raise_on_errors
from gateway.fleet.installer.credentials import CredentialFolder
from gateway.fleet.locations import Locations

state, config, python = map(Path, sys.argv[1:])
locations, user = Locations.from_state_dir(state, config), GatewayUser.from_state_dir(state)
checker = Checker(locations, user, CredentialFolder(RealFileSystem(), config, user))
raise_on_errors(checker.check(python), "the configuration")
"""
SITE = {"version": 1, "gateway": {"name": "pump"}, "http": {"listen": "127.0.0.1:0"}}


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    return unpack_release(tmp_path_factory.mktemp("release") / "source", PREVIOUS_RELEASE)


@pytest.fixture(scope="module")
def too_old(tmp_path_factory):
    return unpack_release(tmp_path_factory.mktemp("too-old") / "source", Release.V0_5_0)


def paired_gateway(make_gateway, repository, server, agent):  # noqa: F811
    """Return a running gateway that has joined the fleet of its own server."""
    repository.run("init", "repo")
    address = f"127.0.0.1:{free_port()}"
    fleet = {"ask": "2s", "server": {"listen": address, "repository": str(repository.folder / "repo")}}
    gateway = make_gateway(SITE | {"fleet": fleet})
    gateway.start()
    _, log = server.start("serve", at=gateway)
    until(lambda: "listens" in log.read_text(), "the fleet server", within_s=120)
    pairing, log = agent.start("pair", f"https://{address}", at=gateway)
    code = until(lambda: re.search(r"\b(\w{4}-)+\w{4}\b", log.read_text()), "a code", within_s=120)[0]
    server.run("admit", code, "--group=plants", at=gateway)
    assert pairing.wait(scaled_timeout(60)) == 0
    return gateway


def test_the_coordinator_names_a_gateway_that_is_too_old_until_its_upgrade(caplog):
    fleet = CoordinatedFleet(["a"])
    for version, is_named in (("0.5.0", True), ("0.6.0", False)):
        installed = (Installed(kind="release", name="gateway", version=version),)
        fleet.check_in(Report(gateway="a", group="plants", installed=installed))
        for texts in (fleet.coordinator.warnings(), fleet.gateway("a").attention):
            assert any("runs 0.5.0" in text and STEP in text for text in texts) == is_named
    assert sum(STEP in getattr(record, "reason", "") for record in caplog.records) == 1


@pytest.mark.long  # repeats the test above with the programs of 0.5.0
def test_the_server_names_a_gateway_that_is_too_old_until_its_upgrade(tmp_path, make_gateway, too_old):  # noqa: F811
    with ExitStack() as stack:
        current, old = Rig(tmp_path, stack), Rig(tmp_path, stack, too_old)
        gateway = paired_gateway(make_gateway, current, current, old)

        def is_named():
            view = request_server(gateway.state, "status", FleetView)
            texts = gateway.status()["health"]["warnings"], view.gateways[0].attention
            return [any("runs 0.5.0" in text and STEP in text for text in each) for each in texts]

        agent, _ = old.start("agent", at=gateway)
        until(lambda: all(is_named()), "the warning", within_s=60)
        assert STEP in (gateway.folder / "serve.log").read_text()
        agent.terminate()
        agent.wait()
        current.start("agent", at=gateway)
        until(lambda: not any(is_named()), "the end of the warning", within_s=60)


@pytest.mark.long  # runs the programs of 0.5.0
def test_an_installer_that_is_too_old_is_refused_by_the_check_of_this_release(make_gateway, too_old):  # noqa: F811
    gateway, prefix = make_gateway(SITE), release_prefix(too_old)

    def errors(python):
        command = [*prefix, sys.executable, "-c", EARLIER_CHECK, gateway.state, gateway.config_dir, python]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.stderr if done.returncode else ""

    refusal = "this gateway runs 0.5.0, but an update through the fleet needs 0.6.0: roll out 0.6.0 first"
    gateway.start(*prefix)
    assert refusal in errors(sys.executable)
    gateway.stop()

    # Where the fleet manages the releases, the gateway need not run.
    programs = Locations.from_state_dir(gateway.state).programs
    (programs / "releases/old").mkdir(parents=True)
    (programs / "releases/new").symlink_to(sys.prefix)
    for link in ("current", "last-good"):
        (programs / link).symlink_to("releases/old")
    listing, python = programs / "releases/old/release.json", programs / "releases/new/bin/python"
    listing.write_text('{"version": "0.5.0", "base": ""}')
    assert refusal in errors(python)
    listing.write_text('{"version": "0.6.0", "base": ""}')
    assert errors(python) == ""


def test_records_reports_and_orders_pass_through_an_earlier_server(release):
    fleet = CoordinatedFleet(["a"], rollout(1))
    fleet.send_request("return", rollout="1")
    fleet.publish(rollout(2, kind="firmware"), rollout(3, kind="configuration"))
    assert fleet.may_start("a", number=2)
    waiting = Update(rollout=2, phase="waiting", attempt=1, cause=Wait.CONDITION, is_tried=True)
    report = Report(
        gateway="a",
        group="plants",
        installed=(Installed(kind="maps", name="meters", version="1.4", rollout=1, is_drifted=True),),
        updates=(waiting,),
        saved_copies=(SavedCopy(id="1", file="gateway.yaml"),),
    )
    orders = fleet.check_in(report)
    report = msgspec.structs.replace(report, updates=(waiting, Update(rollout=3, phase="ready")))
    records = {key: data.decode() for key, data in fleet.store.records.items()}
    output = subprocess.check_output(
        [*release_prefix(release), sys.executable, "-c", EARLIER_SERVER],
        input=msgspec.json.encode([records, fleet.plans, report, orders]),
    )
    records, orders = msgspec.json.decode(output, type=tuple[dict[str, str], Orders])
    assert orders.start == (Permit(rollout=3),)
    fleet.store.records = {key: text.encode() for key, text in records.items()}
    fleet.restart()
    assert (fleet.rollout(2).state, fleet.rollout(3).under_way) == ("running", 1)
    assert fleet.check_in(report).go_back == (1,)


@pytest.mark.parametrize("earlier", sample(["repository-agent-installer", "server", "installer"], every=3))
def test_update_and_rollback_with_parts_of_an_earlier_release(tmp_path, make_gateway, release, earlier):  # noqa: F811
    with ExitStack() as stack:
        repository, server, agent, installer = (
            Rig(tmp_path, stack, release if part in earlier else ROOT)
            for part in ("repository", "server", "agent", "installer")
        )
        gateway = paired_gateway(make_gateway, repository, server, agent)
        agent.start("agent", at=gateway)
        installer.install_on_request(gateway)

        def counts():
            view = request_server(gateway.state, "status", FleetView)
            return [(entry.kept, entry.returned) for entry in view.rollouts]

        link = gateway.config_dir / "fleet-maps/meters"
        repository.publish_map("1.3", 'at: "hr:100"')
        until(lambda: counts() == [(1, 0)], "the maps are kept", within_s=120)
        assert link.exists()
        request_server(gateway.state, "return", type(None), rollout="1")
        until(lambda: counts() == [(0, 1)], "the maps are rolled back", within_s=120)
        assert not link.exists()
