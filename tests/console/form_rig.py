"""Fills in the console's forms in a browser."""

from __future__ import annotations

import json
from urllib.parse import urlencode

FORM = "#entry-form"
# A screen is a page or a dialog in which the user enters or decides something. Following a link or opening a
# dialog leads to the next screen, and is not one itself.
COUNT_SCREENS = """
for (const type of ["input", "click"]) addEventListener(type, ({ target }) => {
  const dialog = target.closest("dialog");
  if (type === "click" && !target.closest("button")) return; // Playwright repeats a click that misses
  if (!dialog && type === "click" && target.closest("a, [data-form], #draft-review, #pin")) return;
  const screen = dialog ?? document.body;
  const title = screen.querySelector(dialog ? "h2" : "h1").firstChild.textContent.trim();
  if (!screen.isCounted) countScreen(title);
  screen.isCounted = true;
}, true);
"""
ERRORS = """() => {
  const form = document.getElementById("entry-form");
  if (!form) return "none";
  return [...form.querySelectorAll(".error, .notice.bad")].map((node) => node.textContent).join("");
}"""
REVEAL = """(node) => {
  for (let fold = node; (fold = fold.parentElement.closest("details"));) fold.open = true;
  return node.options && [...node.options].map((option) => option.value);
}"""
OTHER = "…"


def open_form(page, **request):
    script = """async (request) => {
      const url = new URL(`${document.body.dataset.static}entry-form.js`, location.href);
      const { openForm } = await import(url);
      openForm(request);
    }"""
    page.evaluate(script, request)
    page.wait_for_selector(f"{FORM} :is(form, .notice.bad)")


def choose_device(page, choice="modbus"):
    """Choose a driver, `use:MAP` or `discover:NAME` in the first step of "Add device"."""
    page.click(f"#device-catalogue [data-choice='{choice}']")


def control(page, name):
    return page.locator(f"{FORM} [name='{name}']")


def fill(page, values):
    """Enter values by the names of their controls, in order. Folded groups are opened."""
    for name, value in values.items():
        target = control(page, name)
        options = target.evaluate(REVEAL)
        if isinstance(value, bool):
            target.set_checked(value)
        elif options and OTHER in options and value not in options:
            target.select_option(OTHER)
            control(page, f"{name}.other").fill(value)
        elif options:
            target.select_option(value)
        else:
            target.fill(value)


def save(page, values=None):
    """Save the form, and fail with its errors if it stays open."""
    fill(page, values or {})
    page.click(f"{FORM} button.main")
    page.wait_for_function(f"() => ({ERRORS})()", polling=50)  # by default, it draws 60 frames a second
    if page.is_visible(FORM):
        raise AssertionError(page.evaluate(ERRORS))


def error_at(page, name):
    """Wait for the error that describes a control, and return its text."""
    page.wait_for_selector(f"{FORM} [name='{name}'][aria-invalid]")
    return page.inner_text(f"#{control(page, name).get_attribute('id')}-error")


def run_test(page):
    """Press Test, and return the outcome and the text."""
    page.click("#entry-test")
    result = page.wait_for_selector("#test-result[data-outcome]")
    return result.get_attribute("data-outcome"), result.inner_text()


def apply_draft(page):
    page.click("#draft-review")
    page.click("#review-dialog button.main:enabled")
    page.wait_for_selector("#draft-bar[data-state=applied]")


def drafted(client, *path):
    """Return the value at a path of the client's draft."""
    return client("GET", f"config/entries?{urlencode({'path': json.dumps(path)})}").json["value"]
