"""Every page and every dialog passes axe-core in both themes, and fits a phone.

The second tier has one page of each kind. The others are `long`; many are also checked by their own tests.
"""

import re
from contextlib import closing

import pytest

from gateway.console.page_list import all_parts
from tests.console.complete_site import start_complete_site
from tests.console.console_pages import ConsolePages
from tests.console.form_rig import FORM, choose_device, fill, run_test
from tests.console.page_rig import SCRIPT
from tests.support.dead_port import dead_port
from tests.support.peers import require
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]
DESKTOP, PHONE = {"width": 1280, "height": 800}, {"width": 390, "height": 800}
NAMES = {"link": "plc", "device": "oven", "tag": "sp", "name": "Hall", "id": "mes"}
NAMES |= {"uplink": "cloud", "server": "scada"}
WIDGETS = [
    {"kind": "value", "tags": ["hoist/load"]},  # has no good value
    {"kind": "gauge", "tags": ["oven/sp"], "low": 0, "high": 200},
    {"kind": "state", "tags": ["oven/door"]},
    {"kind": "setpoint", "tags": ["oven/sp"]},
    {"kind": "trend", "tags": ["oven/sp", "oven/door"], "span_ms": 900_000},
    {"kind": "alarms"},
]
# An open dialog makes the rest of the page inert, so only the dialog is checked.
VIOLATIONS = """async (rules) => {
  const options = { resultTypes: ["violations"], ...(rules ? { runOnly: rules } : {}) };
  const scope = [...document.querySelectorAll("dialog[open]")].at(-1) ?? document;
  return (await axe.run(scope, options)).violations.map(
    ({ help, nodes: [node] }) => `${help}: ${node.html.slice(0, 200)} ${node.any[0]?.message ?? ""}`);
}"""
OVERFLOW = """() => [document.documentElement, ...document.querySelectorAll("dialog[open]")].some(
  (node) => node.scrollWidth > node.clientWidth)"""
PATHS = [*(page.path for page in all_parts().pages), "/trends?tag=oven/sp"]
# a diagram, a table with forms, a chart with a command, a list, the editor and plain dialogs
USUAL = {"/", "/devices", "/tags/{device}/{tag}", "/alarms", "/configuration", "/users"}
OPENS_DIALOG = re.compile(r"…$|^Add (?!tags$)\w|^New dashboard$")
OPENS_BROWSER_DIALOG = {"New file …", "Print …", "Restart gateway …"}


@pytest.fixture(scope="module")
def console(plant, tmp_path_factory):
    """A site like the shared one, with a dashboard."""
    site = start_complete_site(tmp_path_factory.mktemp("site"), plant, has_server=True)
    try:
        response = site.client("anna")("POST", "dashboards", {"name": "Hall", "widgets": WIDGETS})
        assert response.code < 300, response.json
        yield site
    finally:
        site.kill()
        site.gateway.kill()


class Audit:
    """An administrator's browser, and the violations that were found in it."""

    def __init__(self, page):
        self.page, self.violations = page, []

    def open(self, path):
        self.page.goto(path or "./")
        assert "/login" not in self.page.url
        if self.page.locator("#clock").count():
            self.page.wait_for_selector("#clock:has-text(':')")

    def check(self, label):
        """Check what is on the screen: light on a desktop, dark, and on a phone."""
        page = self.page
        page.wait_for_function("() => !document.querySelector('[aria-busy]')")
        found = page.evaluate(VIOLATIONS, None)
        page.emulate_media(color_scheme="dark")
        found += [f"dark: {text}" for text in page.evaluate(VIOLATIONS, ["color-contrast"])]
        page.set_viewport_size(PHONE)
        page.evaluate("() => new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
        found += [f"phone: {text}" for text in page.evaluate(VIOLATIONS, ["scrollable-region-focusable"])]
        if page.evaluate(OVERFLOW):
            found.append("phone: it is wider than the screen")
        page.set_viewport_size(DESKTOP)
        page.emulate_media(color_scheme="light")
        self.violations += [f"{label}: {text}" for text in found]

    def check_dialogs(self):
        """Open and check one dialog for each distinct label of the page's buttons."""
        buttons = self.page.locator("main button:visible:enabled")
        labels = (text.partition("\n")[0].strip() for text in buttons.all_inner_texts())
        for label in dict.fromkeys(filter(OPENS_DIALOG.search, labels)):
            if label in OPENS_BROWSER_DIALOG:
                continue
            buttons.filter(has_text=re.compile(rf"^\s*{re.escape(label)}")).first.click()
            self.page.wait_for_selector("dialog[open]")
            self.check(label)
            self.page.keyboard.press("Escape")
            self.page.wait_for_selector("dialog[open]", state="detached")


@pytest.fixture(scope="module")
def pages(chromium, console):
    with closing(ConsolePages(chromium, console)) as pages:
        yield pages


@pytest.fixture(scope="module")
def tab(pages):
    """One tab for all tests, so that the browser compiles axe-core and the console's scripts only once."""
    require("axe-core")
    page = pages.open("anna", "you", viewport=DESKTOP, bypass_csp=True)
    page.context.add_init_script(path=SCRIPT)
    return page


@pytest.fixture
def audit(pages, tab):
    yield Audit(tab)
    pages.check()


@pytest.mark.parametrize(
    "path", [pytest.param(path, marks=() if path in USUAL else pytest.mark.long) for path in PATHS]
)
def test_page_and_its_dialogs(audit, console, path):
    vera = console.client("vera")
    [document] = until(lambda: vera("GET", "documents?limit=1").json["documents"], "a document")
    audit.open(path[1:].replace("{epoch}/{number}", document["id"]).format(**NAMES))
    audit.check("page")
    audit.check_dialogs()
    assert not audit.violations, "\n".join(audit.violations)


def test_dashboard_in_the_editor_and_on_a_wall(audit):
    audit.open("dashboards/Hall?wall")
    audit.check("wall")
    audit.open("dashboards/Hall")
    audit.page.click("#edit-dashboard")
    audit.check("editor")
    audit.check_dialogs()
    assert not audit.violations, "\n".join(audit.violations)


def test_form_with_errors_and_results_picked_tags_and_the_draft(audit):
    page = audit.page
    audit.open("devices?add=device")
    choose_device(page)
    fill(page, {"name": "a/b", "link.host": f"127.0.0.1:{dead_port()}"})
    page.click(f"{FORM} button.main")
    page.wait_for_selector(f"{FORM} [aria-invalid]")
    page.evaluate("() => document.querySelectorAll('details').forEach((node) => { node.open = true; })")
    audit.check("form with an error and all fields")
    fill(page, {"name": "meter"})
    assert run_test(page)[0] == "failed"
    audit.check("form with a test result")
    page.click(f"{FORM} button.main")
    page.wait_for_url("**/devices/meter/browse")
    audit.check("unreachable device")
    audit.open("devices/oven/browse")
    page.click("[data-node='hr:10'] .cell")
    page.wait_for_selector("#browse-picks [name=name]")
    audit.check("picked tag")
    page.click("#draft-review")
    page.wait_for_selector("#review-dialog button.main:enabled")
    audit.check("review")
    assert not audit.violations, "\n".join(audit.violations)
