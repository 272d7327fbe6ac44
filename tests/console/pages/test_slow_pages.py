"""No click is lost because a script is late, or because a part of the page is refreshed."""

import pytest

from tests.console.form_rig import FORM, choose_device
from tests.system.waiting import until

pytestmark = pytest.mark.interop
REFRESH = """() => new Promise((done) => {
  document.body.addEventListener("htmx:beforeSwap", () => setTimeout(done), { once: true });
  document.body.dispatchEvent(new Event("draft-changed"));
})"""


def open_with_late_script(page, path, script):
    """Open a page, and return a function that lets the script arrive."""
    routes = []
    page.route(f"**/{script}", lambda route, _request: routes.append(route))
    page.goto(path, wait_until="commit")
    until(lambda: page.is_visible("footer") and routes, f"the request for {script}")
    return routes[0].continue_


def test_controls_are_disabled_until_their_script_has_run(open_page):
    page = open_page("erik", None)
    release = open_with_late_script(page, "devices", "entry-form.js")
    button = page.get_by_role("button", name="Add device")
    assert button.is_disabled()
    release()
    button.click()
    choose_device(page)
    page.wait_for_selector(FORM)


def test_a_click_opens_a_form_whose_script_arrives_later(open_page):
    page, routes = open_page("erik", None), []
    page.route("**/entry-form.js", lambda route, _request: routes.append(route))
    page.goto("tags/oven/sp", wait_until="domcontentloaded")
    page.click("text=Edit alarm")
    until(lambda: page.is_visible("footer") and routes, "the request for the script")
    routes[0].continue_()
    until(lambda: page.is_visible(FORM), "the form opens")


def test_a_form_is_not_submitted_without_its_script(open_page):
    """The browser would send the passwords in the URL."""
    page, urls = open_page("vera", "tags"), []
    page.on("request", lambda request: urls.append(request.url))
    release = open_with_late_script(page, "you", "forms.js")
    for field in page.locator("main [type=password]").all():
        field.fill("not-my-password", force=True)
    page.press("[name=old]", "Enter")
    assert not [url for url in urls if "not-my-password" in url]
    release()
    page.click("form[data-does] button.main")
    page.wait_for_selector("text=The current password is incorrect")


def test_frames_can_be_shown_before_the_script_for_scans_arrives(open_page):
    page = open_page("erik", None)
    open_with_late_script(page, "links/plc", "discovery.js")
    page.click("#watch")
    assert page.inner_text("#watch") == "Stop"


@pytest.mark.parametrize("is_released", [True, False])
def test_a_refresh_waits_briefly_for_a_pressed_button(open_page, is_released):
    page = open_page("erik", None)
    page.add_init_script("WebSocket = class { static OPEN = 1; };")  # no periodic refresh
    page.add_init_script("""
      const schedule = setTimeout;
      window.longTimers = [];
      setTimeout = (run, ms) => (ms >= 1000 ? -longTimers.push(run) : schedule(run, ms));
    """)
    page.goto("devices")
    button = page.wait_for_selector("[aria-label='Edit oven']")
    button.hover()
    page.mouse.down()
    page.evaluate(REFRESH)
    assert button.is_visible()
    if is_released:
        page.mouse.up()
        page.wait_for_selector(FORM)
    else:
        page.evaluate("longTimers.forEach((run) => run())")
    button.wait_for_element_state("hidden")
    assert page.locator("#devices [aria-label='Edit oven']").count() == page.locator("h1").count() == 1


def test_a_form_opens_right_after_another_has_closed(open_page):
    page = open_page("erik", "devices?add=device")
    choose_device(page)
    page.wait_for_selector(FORM)
    page.evaluate("""async () => {
      const url = new URL(`${document.body.dataset.static}entry-form.js`, location.href);
      const { openForm } = await import(url);
      document.getElementById("entry-form").close();
      openForm({ path: ["devices", "oven"] });
    }""")
    assert page.is_visible(FORM)
