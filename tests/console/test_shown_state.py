"""A dialog acts on what it showed, and a page shows what was observed. A second session changes the state."""

from __future__ import annotations

import asyncio
import contextlib
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from gateway.fleet.agent.views import AgentView
from gateway.fleet.local_socket import send_request
from gateway.fleet.locations import Locations
from gateway.fleet.report import Installed
from gateway.fleet.rollout import Policy
from gateway.fleet.server.views import FleetView
from tests.console.documents_site import start_with_documents
from tests.fleet.agent.support import paired_gateway
from tests.fleet.busy_fleet import serve_actions, served_at
from tests.fleet.coordinated_fleet import CoordinatedFleet, rollout
from tests.fleet.server.servers import RunningServer
from tests.support.peers import mosquitto
from tests.system.documents.document_rig import drop
from tests.system.process import no_tracebacks
from tests.system.waiting import until

# Long: CI has no time for these tests of the console.
pytestmark = [pytest.mark.interop, pytest.mark.long]
DIALOG = "dialog[open]"
CONFIRM = f"{DIALOG} form button.main"


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    """A site with documents that cannot be delivered.

    One broker rejects its login, and another the topic of a set-point.
    """
    folder = tmp_path_factory.mktemp("site")
    (folder / "acl").write_text("topic readwrite gateway/#\n")

    def change(config):
        config["fleet"] = {}
        config["uplinks"] = {
            "locked": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{locked.port}"},
            "picky": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{picky.port}"},
        }
        config["publish"] = [
            {"match": "oven/sp", "uplink": name, "topic": name + "/{tag}"} for name in config["uplinks"]
        ]

    with (
        mosquitto(folder / "locked", "allow_anonymous false") as locked,
        mosquitto(folder / "picky", f"acl_file {folder / 'acl'}") as picky,
    ):
        site = start_with_documents(folder, plant, change)
        try:
            site.gateway.await_good("oven/sp")
            yield site
        finally:
            site.kill()
            site.gateway.kill()
    assert "Traceback" not in site.log, site.log
    no_tracebacks([site.gateway])


def confirm(page):
    with page.expect_event("load"):
        page.click(CONFIRM)


def asked_again(page, text):
    page.click(CONFIRM)
    page.wait_for_selector(f"{DIALOG} .notice:has-text('{text}')")


def queue_of(client):
    return next(
        queue for queue in client("GET", "documents/queues").json["destinations"] if queue["name"] == "away"
    )


def add_documents(console, waiting):
    otto = console.client("otto")
    before = queue_of(otto)
    total = len(otto("GET", "documents").json["documents"])
    for number in range(total, total + waiting):
        message = f"MSH|^~\\&|HIS|WARD|LAB|CLINIC|20260101||ADT^A01|C{number}|P|2.5\rPID|1||{number}\r"
        drop(console.gateway.folder / "ward", f"{number}.hl7", message.encode())
    until(lambda: queue_of(otto)["waiting"] == before["waiting"] + waiting, "the documents")


def open_button(page, label):
    page.click(f"#queues [aria-label='{label}: away']")
    return page


def skip_next(client):
    return client("PUT", "documents/queues/away", {"do": "aside"}).json["done"].split()[0]


def test_only_the_counted_documents_are_discarded_and_each_is_audited(console, open_page):
    otto, erik = console.client("otto"), console.client("erik")
    add_documents(console, 4)
    counted = [skip_next(otto), skip_next(otto)]
    page = open_button(open_page("erik", "documents"), "Discard 2 dead-lettered")
    later = [skip_next(otto), skip_next(otto)]
    confirm(page)
    assert sorted(
        item["id"] for item in otto("GET", "documents?outcome=refused").json["documents"]
    ) == sorted(later)
    assert "since startup" in page.inner_text("#queues thead")
    rows = [row["about"] for row in erik("GET", "audit?find=delete").json["deeds"] if row["did"] == "delete"]
    assert sorted(rows) == sorted(f"away {identity}" for identity in counted)
    for identity in (*counted, *later):
        events = erik("GET", f"documents/{identity}/history").json["events"]
        assert [event["by"] for event in events if event["did"] == "delete"] == ["erik"] * (
            identity in counted
        )


def test_discard_says_so_if_its_documents_were_resent_and_have_failed_again(console, open_page):
    otto = console.client("otto")
    add_documents(console, 1)
    skip_next(otto)
    count = queue_of(otto)["refused"]
    page = open_button(open_page("erik", "documents"), f"Discard {count} dead-lettered")
    assert otto("PUT", "documents/queues/away", {"do": "retry"}).json["documents"] == count
    for _ in range(queue_of(otto)["waiting"]):
        skip_next(otto)
    refused = queue_of(otto)["refused"]
    asked_again(page, "resent or discarded meanwhile")
    assert queue_of(otto)["refused"] == refused
    assert f"Discard {refused} dead-lettered" in page.inner_text(DIALOG)
    confirm(page)
    assert queue_of(otto)["refused"] == 0


def test_only_the_counted_documents_are_resent(console, open_page):
    otto = console.client("otto")
    add_documents(console, 2)
    skip_next(otto)
    page = open_button(open_page("erik", "documents"), f"Resend {queue_of(otto)['refused']}")
    page.wait_for_selector("text=Documents that will be sent")
    later = skip_next(otto)
    confirm(page)
    assert [item["id"] for item in otto("GET", "documents?outcome=refused").json["documents"]] == [later]


def test_a_queue_is_not_released_or_skipped_after_another_operator_has_acted(console, open_page):
    otto = console.client("otto")
    add_documents(console, 3)
    page = open_button(open_page("erik", "documents"), "Skip next")
    skip_next(otto)
    refused = queue_of(otto)["refused"]
    asked_again(page, "another next document")
    assert queue_of(otto)["refused"] == refused
    confirm(page)
    assert queue_of(otto)["refused"] == refused + 1

    open_button(page, "Retry now")
    otto("PUT", "documents/queues/away", {"do": "hold", "why": "the wrong server"})
    asked_again(page, "is now held: the wrong server")
    assert page.inner_text(CONFIRM) == "Release"
    assert queue_of(otto)["state"] == "held"


def test_the_chosen_role_applies_and_names_the_tokens_that_it_revokes(console, open_page):
    anna = console.client("anna")

    def role():
        return next(user["role"] for user in anna("GET", "users").json if user["name"] == "vera")

    page = open_page("anna", "users", permissions=["clipboard-read", "clipboard-write"])
    anna("PATCH", "users/vera", {"role": "administrator"})
    page.click("[aria-label='Change role of vera']")
    assert page.input_value(f"{DIALOG} [name=role]") == "viewer"
    assert console.client("vera")("POST", "tokens", {"name": "mes", "role": "engineer"}).code == 201
    asked_again(page, "tokens of vera have changed")
    assert "are revoked: mes." in page.inner_text(DIALOG)
    assert role() == "administrator"
    confirm(page)
    assert (role(), anna("GET", "tokens").json) == ("viewer", [])

    page.click("text=Add token")
    page.fill(f"{DIALOG} [name=name]", "reports")
    page.click(f"{DIALOG} form [data-closes]")
    page.click("#question button:text-is('Keep editing')")
    page.click(CONFIRM)
    page.click("[data-copies]")
    assert page.evaluate("navigator.clipboard.readText()") == page.input_value(".result textarea") != ""


def test_release_leaves_an_inhibit_that_the_page_did_not_show(console, open_page):
    otto, path = console.client("otto"), "interventions/oven/sp"
    assert otto("PUT", path, {"do": "block", "why": "probe"}).code == 200
    page = open_page("erik", "tags/oven/sp")
    assert otto("PUT", path, {"do": "inhibit", "why": "work on the burner"}).code == 200
    page.click("button.release")
    page.wait_for_selector("#people .notice:has-text('work on the burner')")
    assert "nothing was done" in page.inner_text("#release-problem")
    assert "inhibited" in [item["kind"] for item in otto("GET", "interventions").json["interventions"]]
    page.click("button.release")
    until(lambda: not otto("GET", "interventions").json["interventions"], "the release")


def test_an_outdated_substitution_shows_the_block_that_it_would_replace(console, open_page):
    otto, path = console.client("otto"), "interventions/oven/sp"
    page = open_page("erik", "tags/oven/sp")
    page.click("[data-opens=hold]")
    page.fill("#hold [name=value]", "5")
    page.fill("#hold [name=why]", "probe")
    assert otto("PUT", path, {"do": "block", "why": "hands in machine"}).code == 200
    asked_again(page, "hands in machine")
    assert re.search("Out of service by .*otto since", page.inner_text(DIALOG))
    (override,) = otto("GET", "interventions").json["interventions"]
    assert override["why"] == "hands in machine"
    page.click(CONFIRM)
    page.wait_for_selector("#people .notice:has-text('Substituted as 5')")
    assert otto("DELETE", path).code == 200


def test_a_later_edit_of_the_draft_is_neither_lost_by_apply_nor_discarded(console, open_page):
    erik = console.client("erik")

    def describe(tag, text):
        operation = {"op": "set", "path": ["devices", "oven", "tags", tag, "description"], "value": text}
        assert erik("POST", "config/edits", {"operations": [operation], "effect": False}).code == 200

    describe("r2", "first edit")
    for path, review, tag in ("you", "#draft-review", "r3"), ("configuration", "#review", "count"):
        page = open_page("erik", path)
        page.click(review)
        page.fill("#review-dialog [name=why]", "tidy")
        describe(tag, f"later edit of {tag}")
        page.click("#review-dialog button.main")
        page.wait_for_selector("#review-dialog .notice:has-text('nothing was applied')")
        assert f"later edit of {tag}" in page.inner_text("#review-dialog")
        assert page.input_value("#review-dialog [name=why]") == "tidy"
        assert erik("GET", "config/change").json is None
        page.close()

    page = open_page("erik", "configuration")
    page.locator(".cm-line").first.click()
    describe("r2", "beside the editor")
    page.keyboard.type(" ")
    page.wait_for_selector("text=could not be saved")
    page.click("#review")
    page.wait_for_selector("#review-dialog:has-text('A form has changed your draft')")
    assert "beside the editor" in str(erik("GET", "config/draft").json)
    page.close()

    page = open_page("erik", "you")
    page.click("#draft-bar button:text-is('Discard')")
    describe("sp", "last edit")
    page.click("#question .main")
    page.wait_for_selector("#question:has-text('nothing was discarded. It now has 4 changes')")
    assert "last edit" in str(erik("GET", "config/draft").json)
    page.click("#question .main")
    until(lambda: erik("GET", "config/draft").code == 404, "the discarded draft")


def test_a_value_that_no_broker_has_accepted_is_not_shown_as_sent(console, open_page):
    vera = console.client("vera")

    def is_rejected():
        uplinks = {uplink["name"]: uplink for uplink in vera("GET", "status").json["uplinks"]}
        return uplinks["locked"]["reason"] and vera("GET", "uplinks/refused").json["topics"]

    until(is_rejected, "both rejections")
    page = open_page("vera", "tags/oven/sp")
    steps = page.locator(".steps li")
    assert re.search(
        "waiting, because locked is not connected: .*authori", steps.filter(has_text="to locked").inner_text()
    )
    assert re.search("rejected since .*not authorized", steps.filter(has_text="to picky").inner_text())


def test_later_rejected_messages_and_later_losses_stay(console, open_page):
    erik = console.client("erik")

    def rejected():
        return sum(topic["messages"] for topic in erik("GET", "uplinks/refused").json["topics"])

    def lost():
        return sum(loss["records"] for loss in erik("GET", "losses").json["losses"])

    until(rejected, "a rejection")
    page = open_page("erik", "uplinks/picky")
    page.click("text=Discard …")
    shown = int(page.inner_text(f"{DIALOG} [data-text=amount]").split()[0])
    page.fill(f"{DIALOG} [name=why]", "obsolete")
    assert erik("POST", "commands/oven/sp", {"value": 77}).code == 200
    until(lambda: rejected() > shown, "another rejection")
    confirm(page)
    assert (lost(), rejected() > 0) == (shown, True)

    page.goto("./")
    page.wait_for_selector("#acknowledge-losses")
    page.route(
        "**/*", lambda route: route.abort() if "hx-request" in route.request.headers else route.fallback()
    )
    later = erik("PUT", "uplinks/refused", {"do": "discard", "uplink": "picky"}).json["messages"]
    with page.expect_event("load"):
        page.click("#acknowledge-losses")
    assert lost() == later > 0


def test_a_secret_that_was_added_meanwhile_is_not_replaced(console, open_page):
    page = open_page("erik", "configuration")
    page.click("#secrets button:has-text('Add secret')")
    page.fill("dialog [name=name]", "broker")
    page.fill("dialog [name=value]", "mine")
    assert console.client("anna")("PUT", "config/secrets/broker", {"value": "hers"}).code == 204
    page.click("dialog button.main")
    page.wait_for_selector("dialog .notice:has-text('already exists')")
    assert (console.gateway.state / "credentials/broker").read_text() == "hers"


def test_a_rollback_is_shown_and_a_resumption_covers_only_the_failures_that_it_showed(console, open_page):
    fleet = CoordinatedFleet(["pump-1", "pump-2"], rollout(1, stages=("all",)))
    installed = (Installed(kind="maps", name="meters", version="1.3"),)
    assert all(fleet.may_start(name) for name in ("pump-1", "pump-2"))
    fleet.report_phase("pump-1", "failed", reason="link meters is down", installed=installed)
    with served_at(console.gateway.state, fleet):
        page = open_page("anna")
        assert re.search(r"pump-1 was rolled back to version 1\.3 at \d", page.inner_text("#overview"))
        page.click("text=The roll-out of maps meters 1.4 was stopped")
        page.wait_for_url("**/system/fleet")
        page.click("[aria-label='Resume: maps meters 1.4']")
        fleet.report_phase("pump-2", "failed", reason="it hangs; the rollback failed too: no space")
        asked_again(page, "has changed meanwhile")
        assert "2 failed" in page.inner_text(DIALOG)
        assert [failure.rolled_back_to for failure in fleet.rollout().failures] == ["version 1.3", ""]
        assert fleet.rollout().state == "stopped"
        confirm(page)
        assert fleet.rollout().state != "stopped"

        page.click("text=Admit gateway")
        page.fill(f"{DIALOG} [name=code]", "ABCD")
        page.fill(f"{DIALOG} [name=group]", "plnats")
        asked_again(page, "Nothing is published to plnats yet. The repository has: plants.")
        assert not console.client("anna")("GET", "audit?find=fleet-admit").json["deeds"]
        with page.expect_request("**/api/v1/fleet/gateways"):
            page.click(CONFIRM)


def test_a_roll_out_that_stops_while_the_dialog_is_open_is_not_installed(
    console, open_page, tmp_path, monkeypatch
):
    def run_in_thread(coroutine, run=asyncio.run):
        with ThreadPoolExecutor() as pool:
            return pool.submit(run, coroutine).result()

    monkeypatch.setattr(asyncio, "run", run_in_thread)  # the browser uses this thread's event loop
    with contextlib.closing(RunningServer(tmp_path)) as server:
        update = server.repository.roll_out(
            "maps", "meters", "1.4", {"meter.yaml": b"tags: {}"}, policy=Policy(stages=("1", "all"))
        )
        first, second = (paired_gateway(server, name) for name in ("pump-1", "pump-2"))
        until(lambda: server.send_request("status", FleetView).rollouts, "the publication")

        def relay_to(gateway):
            async def relay(request):
                return await send_request(gateway.locations.agent_socket, request, AgentView)

            socket = Locations.from_state_dir(console.gateway.state).agent_socket
            return serve_actions(socket, dict.fromkeys(("status", "install"), relay))

        with first.running(), second.running():
            first.send_request("ask-now")
            first.consume_request()
            second.send_request("ask-now")
            second.await_update(update, "ready")
            with relay_to(second):
                page = open_page("erik", "system/updates")
                page.click("text=Install now")
                first.set_installer_phase(update, "failed", "link meters is down")
                until(
                    lambda: server.send_request("status", FleetView).rollouts[0].state == "stopped",
                    "the stop",
                )
                asked_again(page, "the roll-out was stopped: pump-1 failed: link meters is down")
                assert page.is_disabled(CONFIRM)
                with page.expect_event("load"):
                    page.click(f"{DIALOG} [data-closes]")
                text = page.inner_text("#updates")
                assert re.search("The roll-out was stopped at .*: pump-1 failed", text)
                assert "ready" not in text
                assert "Install now" not in text
            assert not second.locations.request.exists()
            first.send_request("ask-now")
            with relay_to(first):
                page.reload()
                assert "rolled back to its previous state" in page.inner_text("#updates")
                assert page.locator("[data-opens=install]").count() == 0
