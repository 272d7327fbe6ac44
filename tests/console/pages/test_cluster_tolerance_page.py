"""The Cluster page of a real cluster in which one member's storage platform is killed."""

from __future__ import annotations

import contextlib

import pytest

from gateway.api.users.store import Role, UserStore
from tests.cluster.members import Members
from tests.cluster.storage.storage_process import Storage
from tests.console.console_pages import ConsolePages
from tests.console.console_process import PASSWORD, Console

pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.long]


def test_the_leader_and_the_member_without_its_storage_platform_give_one_answer(chromium, tmp_path):
    members = Members(tmp_path, site={"storage": {"listen": "127.0.0.1:0"}})
    with contextlib.ExitStack() as stack:
        stack.callback(members.stop)
        members.start_all()
        storages = {number: Storage(gateway) for number, gateway in members.gateways.items()}
        for storage in storages.values():
            stack.callback(storage.kill)
            storage.start()
        leader = members.leader()
        victim, pages = leader % 3 + 1, []
        for number in (leader, victim):
            UserStore(members.gateways[number].state).add("vera", Role.VIEWER, PASSWORD)
            console = Console(members.gateways[number])
            stack.callback(console.kill)
            console.start()
            browser = stack.enter_context(contextlib.closing(ConsolePages(chromium, console)))
            pages.append(browser.open("vera", "system/cluster"))
        for page in pages:
            page.wait_for_selector("dt:text-is('Failures tolerated') + dd:text-is('1')")
        storages[victim].kill()
        for page in pages:
            page.wait_for_selector("dt:text-is('Failures tolerated') + dd:text-is('0')")
            assert "If one more member fails, files or objects may become unreadable" in page.inner_text(
                "#cluster"
            )
