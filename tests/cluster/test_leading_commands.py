"""Three gateways hear every command: the one that leads carries it out, and only that one answers."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from gateway.api.users.store import Role, UserStore
from tests.cluster.member_rig import site
from tests.cluster.members import Members
from tests.console.console_process import CHROMIUM_ARGUMENTS, PASSWORD, Console
from tests.peers import mosquitto, require
from tests.system.listeners import PahoListener
from tests.system.plant import Plant
from tests.system.process import no_tracebacks
from tests.system.waiting import Background, until

pytestmark = [pytest.mark.kills, pytest.mark.interop, pytest.mark.timeout(120)]


@pytest.mark.long
def test_a_command_is_carried_out_once_whoever_leads(tmp_path: Path, background: Background) -> None:
    require("paho")
    plant = Plant(background)
    plant.start()
    with mosquitto(tmp_path) as broker:
        members = Members(tmp_path / "members", site=site(plant, broker.port))
        station = PahoListener(broker.port, "plant/+/+/ack", name="station")
        try:
            members.begin()
            for gateway in members.gateways.values():
                gateway.await_connected()
            for number in (1, 2):
                station.publish("plant/d1/sp/set", {"id": f"c{number}", "v": number})
                until(lambda number=number: final(station, f"c{number}"), f"an answer to command {number}")  # type: ignore[misc]  # mypy does not infer it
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


@pytest.mark.long
def test_the_lead_is_handed_over_on_the_page(tmp_path: Path) -> None:
    """A quick one, without a cluster, is in tests/console/test_system_pages.py."""
    members = Members(tmp_path)
    try:
        members.begin()
        hand_over(members)
    finally:
        members.stop()
    no_tracebacks(members.gateways.values())


def hand_over(members: Members) -> None:
    """In a browser, at the console of the member that leads."""
    program = require("chromium")
    require("playwright")
    from playwright.sync_api import sync_playwright

    leader = members.leader()
    console = Console(members.gateways[leader])
    UserStore(console.gateway.state).add("anna", Role.ADMINISTRATOR, PASSWORD)
    console.start()
    members.lead(leader)  # still
    try:
        with sync_playwright() as playwright:
            chromium = playwright.chromium
            browser = chromium.launch(executable_path=program, args=CHROMIUM_ARGUMENTS)
            page = browser.new_page(base_url=console.url)
            page.goto("login?to=system/cluster")
            page.fill("[name=name]", "anna")
            page.fill("[name=password]", PASSWORD)
            page.click("button.main")
            button = page.get_by_role("button", name="Transfer leadership").last
            chosen = int(button.get_attribute("data-lead") or 0)
            button.click()
            page.wait_for_selector(f"text=leadership transfer to member {chosen}")
            browser.close()
        until(lambda: members.leader() == chosen, f"member {chosen} leads")
    finally:
        console.kill()


def final(station: PahoListener, identity: str) -> list[Any]:
    """Answers that say how a command ended."""
    heard = [one.json for one in station.on("plant/d1/sp/ack")]
    return [one for one in heard if one["id"] == identity and one["outcome"] != "accepted"]
