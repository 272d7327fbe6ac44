"""The applications page: add an application, authenticate with the displayed secret, and revoke it."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from typing import Any

import grpc
import pytest

from gateway.api.users.store import UserStore
from gateway.cluster.storage.generated.application_service_pb2 import GetTokenRequest
from gateway.cluster.storage.generated.storage_service_pb2 import ReadRequest, WriteRequest
from tests.cluster.members import Members
from tests.cluster.storage.storage_process import Storage
from tests.console.console_process import PASSWORD, USERS, Console
from tests.console.page_rig import FIND, SCRIPT
from tests.support.grpc_stubs.application_service_pb2_grpc import ApplicationServiceStub
from tests.support.grpc_stubs.storage_service_pb2_grpc import StorageServiceStub
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.process import no_tracebacks
from tests.system.waiting import until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.long]


@pytest.fixture(scope="module")
def storage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Storage]:
    members = Members(tmp_path_factory.mktemp("site"), 1, site={"storage": {"listen": "127.0.0.1:0"}})
    members.start_all()
    storage = Storage(members.gateways[1])
    storage.start()
    yield storage
    storage.kill()
    members.stop()
    no_tracebacks([storage.gateway])


@pytest.fixture(scope="module")
def console(storage: Storage) -> Iterator[Console]:
    users = UserStore(storage.gateway.state)
    for name in ("vera", "anna"):
        users.add(name, USERS[name], PASSWORD)
    started_console = Console(storage.gateway)
    started_console.start()
    yield started_console
    started_console.kill()
    assert "Traceback" not in started_console.log, started_console.log


def test_application_is_added_edited_and_revoked(
    open_page: Callable[..., Any], storage: Storage, console: Console
) -> None:
    require("axe-core")
    page = open_page("anna", "system", bypass_csp=True)
    page.context.add_init_script(path=SCRIPT)
    page.click("text=Applications")
    page.wait_for_selector("text=No applications")
    page.click("text=Add application")
    add = page.locator("dialog[open]")
    add.locator("[name=id]").fill("mes")
    add.locator("[name=may]").fill("reed recipes/*")
    add.locator("button.main").first.click()
    page.wait_for_selector("text=found the verb 'reed'")
    add.locator("[name=may]").fill("read,write recipes/*\ncommand press/sp\n")
    add.locator("[name=until_ms]").fill("2100-12-31")
    add.locator("[name=stored_bytes_max]").fill("1.5")
    add.locator("button.main").first.click()
    page.wait_for_selector("dialog[open] .result:not([hidden])")
    match = re.fullmatch(r"id: mes\nsecret: (gws_\S+)", add.locator("textarea[readonly]").input_value())
    assert match is not None
    with grpc.insecure_channel(storage.address) as channel:
        stub = ApplicationServiceStub(channel)
        request = GetTokenRequest(id="mes", secret=match[1])
        assert stub.GetToken(request, timeout=scaled_timeout(10)).token
        page.click("dialog[open] >> text=Done")
        row = page.locator("tr", has_text="mes")
        row.wait_for()
        assert page.evaluate(FIND, None) == []
        assert "read,write recipes/*" in row.inner_text()
        assert "2100-12-31" in row.inner_text()
        assert "0 keys" in row.inner_text()
        check_activity_page(page, channel, stub.GetToken(request, timeout=scaled_timeout(10)).token)
        page.click("[aria-label='Edit mes']")
        assert page.evaluate(FIND, None) == []
        change = page.locator("dialog[open]")
        assert change.locator("[name=may]").input_value() == "read,write recipes/*\ncommand press/sp"
        assert change.locator("[name=until_ms]").input_value() == "2100-12-31"
        assert change.locator("[name=stored_bytes_max]").input_value() == "1.5"
        change.locator("[name=may]").fill("read recipes/*")
        change.locator("button.main").click()
        page.wait_for_selector("tr >> text=read recipes/*")
        page.click("[aria-label='Revoke mes']")
        page.click("dialog[open] button.main")
        page.wait_for_selector("tr >> text=revoked")
        with pytest.raises(grpc.RpcError):
            stub.GetToken(request, timeout=scaled_timeout(10))
    lines = [line for line in storage.gateway.audit("access") if "application" in line["did"]]
    actions = [line["did"] for line in lines if "why_not" not in line]
    assert actions == ["add-application", "add-application", "change-application", "revoke-application"]


def check_activity_page(page: Any, channel: grpc.Channel, token: str) -> None:
    stub, metadata = StorageServiceStub(channel), (("authorization", f"Bearer {token}"),)
    stub.Write(WriteRequest(write={"key": "recipes/1", "value": bytes(200_000)}), metadata=metadata)
    with pytest.raises(grpc.RpcError):
        stub.Read(ReadRequest(key="forbidden"), metadata=metadata)

    fetch = "fetch('../api/v1/applications/mes/activity').then((response) => response.json())"

    def has_error() -> bool:
        return any(step["errors_per_s"] for step in page.evaluate(fetch).get("hour", {}).get("steps", ()))

    until(has_error, "the error in the history", within_s=60)
    page.click("th >> a:text-is('mes')")
    page.wait_for_selector("#activity canvas")
    page.wait_for_selector("#activity >> text=/No data|Cannot load/", state="detached")
    assert "1 denied" in page.inner_text("#application")
    assert page.evaluate(FIND, None) == []
    page.click(".crumbs >> text=Applications")
    page.wait_for_url("**/system/applications")


def test_page_requires_administrator_role(open_page: Callable[..., Any]) -> None:
    assert "requires the role administrator" in open_page("vera", "system/applications").inner_text("main")


def test_open_form_does_not_restore_a_permission_or_move_the_date(
    open_page: Callable[..., Any], storage: Storage
) -> None:
    storage.app("add", "contractor", "--may", "read, write recipes/*", "--until", "2100-03-31")

    def stored() -> dict[str, Any]:
        lines = map(json.loads, storage.app("list", "--json").splitlines())
        return next(application for application in lines if application["id"] == "contractor")

    def save(field: str, text: str) -> None:
        page.click("[aria-label='Edit contractor']")
        page.fill(f"dialog[open] [name={field}]", text)
        page.click("dialog[open] button.main")

    before, page = stored(), open_page("anna", "system/applications")
    assert before["may"] == ["read,write recipes/*"]
    storage.app("change", "contractor", "--may", "read recipes/*")
    save("may", "read,write recipes/*\nread orders/*")
    page.wait_for_selector("text=have changed since you opened them")
    page.click("dialog[open] >> text=Cancel")
    page.click("#question button:text-is('Close')")
    with page.expect_navigation():
        save("calls_per_s", "5")
    assert stored() == before | {"may": ["read recipes/*"], "calls_per_s": 5}
    storage.app("change", "contractor", "--storage", "2MB")
    save("stored_bytes_max", "0")
    page.wait_for_selector("text=must be more than 0")
    assert stored()["stored_bytes_max"] == 2_000_000
    page.fill("dialog[open] [name=stored_bytes_max]", "1")
    with page.expect_navigation():
        page.click("dialog[open] button.main")
    storage.app("change", "contractor", "--storage", "3MB")
    with page.expect_navigation():
        save("stored_bytes_max", "1")  # as the outdated page shows it
    assert stored()["stored_bytes_max"] == 1_000_000


BROKEN_WORDS = r"""() => {
  const broken = [], texts = document.createTreeWalker(document.querySelector("table"), NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) for (const word of texts.currentNode.data.matchAll(/\w+/g)) {
    const range = new Range();
    range.setStart(texts.currentNode, word.index);
    range.setEnd(texts.currentNode, word.index + word[0].length);
    if (range.getClientRects().length > 1) broken.push(word[0]);
  }
  return broken;
}"""


def test_table_has_whole_words_at_1280_pixels(open_page: Callable[..., Any], storage: Storage) -> None:
    metadata = storage.log_in(
        "vision-station", "read,write pictures/line-3/inspection/*", "read-tags,command press/*"
    )
    storage.app("change", "vision-station", "--until", "2100-03-31", "--storage", "20GB")
    with grpc.insecure_channel(storage.address) as channel, pytest.raises(grpc.RpcError):
        StorageServiceStub(channel).Read(ReadRequest(key="forbidden"), metadata=metadata)
    page = open_page("anna", "system/applications")
    page.set_viewport_size({"width": 1280, "height": 720})
    assert "1 denied" in page.inner_text("table")
    assert page.evaluate(BROKEN_WORDS) == []
    assert page.evaluate("document.documentElement.scrollWidth") <= 1280


def test_open_form_for_a_new_secret_does_not_undo_a_revocation(
    open_page: Callable[..., Any], storage: Storage
) -> None:
    def state() -> str:
        lines = map(json.loads, storage.app("list", "--json").splitlines())
        return next(application["state"] for application in lines if application["id"] == "vendor")

    def rotate() -> str:
        page.click("[aria-label='Rotate secret for vendor']")
        page.click("dialog[open] form button.main")
        page.wait_for_selector("dialog[open] :is(.notice, .result):not([hidden])")
        return page.inner_text("dialog[open]")

    storage.app("add", "vendor", "--may", "read *")
    page = open_page("anna", "system/applications")
    storage.app("revoke", "vendor")
    assert "has been revoked" in rotate()
    assert state() == "revoked"
    page.reload()
    rotate()
    assert state() == "active"
