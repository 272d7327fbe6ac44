"""Three gateways receive every command. Only the leader executes it and responds."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from gateway.api.users.store import Role, UserStore
from tests.cluster.member_rig import site
from tests.cluster.members import STABLE_ELECTION, Members
from tests.console.browser import running_chromium
from tests.console.console_process import PASSWORD, Console
from tests.peers import mosquitto, require
from tests.system.listeners import PahoListener
from tests.system.plant import Plant
from tests.system.process import no_tracebacks
from tests.system.waiting import Background, until

pytestmark = [pytest.mark.kills, pytest.mark.interop, pytest.mark.timeout(120)]


def test_command_is_executed_once_across_leader_changes(tmp_path: Path, background: Background) -> None:
    require("paho")
    plant = Plant(background)
    plant.start()
    with mosquitto(tmp_path) as broker:
        members = Members(tmp_path / "members", site=site(plant, broker.port), election=STABLE_ELECTION)
        station = PahoListener(broker.port, "plant/+/+/ack", name="station")
        try:
            members.start_all()
            for gateway in members.gateways.values():
                gateway.await_connected()
            for number in (1, 2):
                station.publish("plant/d1/sp/set", {"id": f"c{number}", "v": number})
                until(lambda number=number: final(station, f"c{number}"), f"an answer to command {number}")  # type: ignore[misc]  # mypy cannot infer the lambda
                leader = members.leader()
                members.gateways[leader].stop()
                members.leader()
                members.launch(leader)
                members.gateways[leader].await_log("gateway runs")
                members.gateways[leader].await_connected()
            assert [value for _unit, register, value in plant.writes if register == 100] == [1, 2]
            assert [len(final(station, f"c{number}")) for number in (1, 2)] == [1, 1]
        finally:
            members.stop()
            station.close()
            plant.stop()
    no_tracebacks(members.gateways.values())


def test_leadership_is_transferred_in_the_console(tmp_path: Path) -> None:
    """A faster test without a cluster is in tests/console/test_system_pages.py."""
    members = Members(tmp_path, election=STABLE_ELECTION)
    try:
        members.start_all()
        hand_over(members)
    finally:
        members.stop()
    no_tracebacks(members.gateways.values())


def hand_over(members: Members) -> None:
    """Transfer leadership in a browser, using the leader's console."""
    leader = members.leader()
    console = Console(members.gateways[leader])
    UserStore(console.gateway.state).add("anna", Role.ADMINISTRATOR, PASSWORD)
    console.start()
    try:
        with running_chromium() as browser:
            page = browser.new_page(base_url=console.url)
            page.goto("login?to=system/cluster")
            page.fill("[name=name]", "anna")
            page.fill("[name=password]", PASSWORD)
            members.make_leader(leader)  # only the leader's page has the button
            page.click("button.main")
            button = page.get_by_role("button", name="Transfer leadership").last
            chosen = int(button.get_attribute("data-lead") or 0)
            button.click()
            page.wait_for_selector(f"text=leadership transfer to member {chosen}")
        until(lambda: members.leader() == chosen, f"member {chosen} leads")
    finally:
        console.kill()


def final(station: PahoListener, identity: str) -> list[Any]:
    """Return the responses that give a command's final outcome."""
    responses = [message.json for message in station.on("plant/d1/sp/ack")]
    return [
        response for response in responses if response["id"] == identity and response["outcome"] != "accepted"
    ]
