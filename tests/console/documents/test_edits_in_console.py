"""Edits of document routes in the console: the preview of a document, and the route's form."""

from __future__ import annotations

import pytest

from gateway.api.users.store import UserStore
from tests.console.api_client import ApiClient
from tests.console.documents_site import start_with_documents
from tests.console.form_rig import FORM, control, drafted, save
from tests.console.page_rig import FIND, SCRIPT
from tests.support.peers import require
from tests.system.documents.document_rig import drop, message
from tests.system.waiting import until

pytestmark = pytest.mark.interop
STEPS = [
    {"set": {"MSH-5": "007", "MSH-6": "", "PID-5.1": " <b>NO</b>"}},
    {"replace": {"PID-3.1": {"pattern": "^8+", "with": ""}}},
    {"each": "NTE", "when": {"NTE-1": ["x*", "a, b"]}, "remove": "."},
]
ROUTE = ("documents", "routes", 0)


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    def change(config):
        config["documents"]["routes"] = [
            {"to": "archive", "from": "ward", "edit": STEPS},
            {"to": "away", "from": "ward", "edit": [{"set": {"PV1-2": "I"}}]},
        ]

    folder = tmp_path_factory.mktemp("site")
    site = start_with_documents(folder, plant, change)
    UserStore(site.gateway.state).set_reads_documents("otto", is_allowed=True)
    drop(folder / "ward", "1.hl7", message("ADT^A01", 1, size=30))
    vera = ApiClient(site, "vera")
    for outcome in ("delivered", "refused"):
        until(lambda state=outcome: vera("GET", f"documents?outcome={state}").json["documents"], outcome)
    yield site
    site.kill()
    site.gateway.kill()


def test_preview_needs_the_permission_and_is_audited(console):
    erik = ApiClient(console, "erik")
    id_ = erik("GET", "documents").json["documents"][0]["id"]
    assert erik("GET", f"documents/{id_}/preview").code == 403
    assert ApiClient(console, "otto")("GET", f"documents/{id_}/preview").code == 200
    event = erik("GET", f"documents/{id_}/history").json["events"][-1]
    assert (event["did"], event["by"], event["outcome"]) == ("show", "otto", "done")


@pytest.mark.parametrize("width", [pytest.param(1280, marks=pytest.mark.long), 390])
def test_page_shows_changes_side_by_side_and_the_reason_of_a_failure(open_page, width):
    require("axe-core")
    page = open_page("otto", "documents", bypass_csp=True, viewport={"width": width, "height": 900})
    page.context.add_init_script(path=SCRIPT)
    page.locator("#found tr", has_text="archive: delivered with edit").locator("a").click()
    assert "DOE" not in page.content()
    page.click("#preview")
    row = page.locator("#shown tr", has_text="PID-5")
    row.wait_for()
    assert row.locator("td").all_text_contents() == ["DOE^JANE", " <b>NO</b>^JANE"]
    assert "would be dead-lettered: edit step 1 (set PV1-2)" in page.inner_text("#shown .notice.bad")
    assert page.evaluate(FIND, None) == []
    assert page.evaluate("document.documentElement.scrollWidth") == width


def test_route_form_preserves_adds_and_moves_steps(console, open_page):
    erik, page = console.client("erik"), open_page("erik", "connections")

    def open_form():
        page.locator("[data-kind=route] tr", has_text="set, replace").locator("[data-form]").click()
        page.wait_for_selector(f"{FORM} form")

    open_form()
    assert control(page, "edit.0.set.0").input_value() == "007"
    save(page, {"edit.0.set.0": "2.50"})
    first = {"set": {**STEPS[0]["set"], "MSH-5": "2.50"}}
    assert drafted(erik, *ROUTE)["edit"] == [first, *STEPS[1:]]

    open_form()
    page.click("[aria-label='Add to Edit']")
    control(page, "edit.3.action").select_option("replace")
    page.locator("[aria-label='Add to Replace']").last.click()
    page.locator(f"{FORM} button:text-is('Move up')").last.click()
    save(page, {"edit.3.replace.0.key": "PID-5.2", "edit.3.replace.0.pattern": " +"})
    added = {"replace": {"PID-5.2": {"pattern": " +", "with": ""}}}
    assert drafted(erik, *ROUTE)["edit"] == [first, STEPS[1], added, STEPS[2]]

    page.click("button:text-is('Add route')")
    page.click("[aria-label='Add to Edit']")
    control(page, "edit.0.action").select_option("remove")
    control(page, "edit.0.remove").fill("(0010,0010), PatientID")
    with page.expect_request("**/config/edits") as request:
        page.click(f"{FORM} button.main")
    assert request.value.post_data_json["operations"][0]["value"]["edit"] == [
        {"remove": ["(0010,0010)", "PatientID"]}
    ]


@pytest.mark.parametrize(
    ("action", "values", "step"),
    [
        (
            "insert",
            {"insert.segment": "ZPI|{PID-3}", "insert.after": "PID"},
            {"segment": "ZPI|{PID-3}", "after": "PID"},
        ),
        pytest.param("join", {"join.field": "OBX-5"}, {"field": "OBX-5"}, marks=pytest.mark.long),
        ("split", {}, "order"),
        ("time", {"time.0.key": "PID-7", "time.0.to": "iso"}, {"PID-7": {"to": "iso"}}),
    ],
)
def test_route_form_writes_only_the_keys_of_the_chosen_action(open_page, action, values, step):
    page = open_page("erik", "connections")
    page.click("button:text-is('Add route')")
    page.click("[aria-label='Add to Edit']")
    control(page, "edit.0.action").select_option(action)
    if action == "time":
        page.click("[aria-label='Add to Time']")
    for name, value in values.items():
        control(page, f"edit.0.{name}").fill(value)
    with page.expect_request("**/config/edits") as request:
        page.click(f"{FORM} button.main")
    assert request.value.post_data_json["operations"][0]["value"]["edit"] == [{action: step}]
