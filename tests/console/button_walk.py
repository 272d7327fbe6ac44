"""Presses the buttons of console pages and of their dialogs, and records script errors and error pages."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable
from typing import Any, Final

SETTLE_S: Final = 5  # a request that takes longer continues while the next button is pressed
# Other requests that are not GET could scan the network, open ports or restart the gateway.
HARMLESS: Final = (
    r"/login$|/api/v1/(alarms|browse|commands/|config/(check|copies|diff|draft|edits)|dashboards|devices/"
    r"|device-dashboards/|interventions/|links/|session/activity|tokens|translate/|trend-views)"
)
REJECT_OTHERS: Final = f"""
  const [send, harmless] = [fetch, new RegExp({json.dumps(HARMLESS)})];
  window.fetch = async (url, options) => {{
    const method = options?.method ?? "GET";
    const deletesPage = method === "DELETE" && String(url).includes("/dashboards");
    if (method === "GET" || (harmless.test(url) && !deletesPage)) return send(url, options);
    return Response.json({{ detail: "this test does not send the request" }}, {{ status: 409 }});
  }};
"""
# The buttons of a list's rows count as one if their first words are equal. Those that close come last.
PRESS_NEXT: Final = """([pressed, wanted]) => {
  const dialog = [...document.querySelectorAll("dialog[open]")].at(-1);
  const nameOf = (button) => {
    const text = (button.ariaLabel || button.textContent).replace(/\\s+/g, " ").trim();
    const name = button.dataset.choice ? "a choice" : button.closest("tr, li") ? text.split(" ")[0] : text;
    return `${dialog ? `${dialog.id} > ` : ""}${name.replace(/all \\d+/, "all").slice(0, 40)}`;
  };
  const scope = dialog ?? document.querySelector("main");
  for (const fold of scope.querySelectorAll("details")) fold.open = true;
  const name = dialog?.id !== "entry-form" && dialog?.querySelector("input[name=name]:invalid");
  if (name) name.value = "walk";
  const closes = (button) => Number(/(Cancel|Close)$/.test(nameOf(button)));
  const left = [...scope.querySelectorAll("button:enabled")].filter((button) => button.checkVisibility())
    .filter((button) => (wanted ? nameOf(button) === wanted : !pressed.includes(nameOf(button))))
    .sort((first, second) => closes(first) - closes(second));
  if (!left.length) return null;
  const result = [nameOf(left[0]), left.some((button) => nameOf(button) !== nameOf(left[0]))];
  left[0].click();
  return result;
}"""
CLOSE_DIALOGS: Final = "() => document.querySelectorAll('dialog[open]').forEach((each) => each.close())"
NEXT_TASKS: Final = "() => new Promise((done) => setTimeout(() => setTimeout(done, 0, true)))"


class ButtonWalk:
    """One tab. Each dialog is explored on the first page that opens it."""

    def __init__(self, context: Any) -> None:
        self.errors: Final[list[str]] = []
        self.pressed: Final[list[str]] = []
        self._in_dialogs: Final[list[str]] = []
        self._requests: Final[set[Any]] = set()
        self._address = ""
        context.add_init_script(REJECT_OTHERS)
        context.grant_permissions(["clipboard-read", "clipboard-write"])
        self._page: Final = context.new_page()
        self._page.on("pageerror", lambda error: self._record(error.stack or error.message))
        self._page.on("dialog", lambda dialog: dialog.accept())
        self._page.on("filechooser", lambda _: None)
        self._page.on("request", self._on_request)
        self._page.on("response", self._on_response)
        self._page.on("framenavigated", self._on_navigated)
        for event in ("requestfinished", "requestfailed"):
            self._page.on(event, self._on_finished)

    def log_in(self, name: str, password: str) -> None:
        """Log in through the form."""
        self._page.goto("login")
        self._page.fill("[name=name]", name)
        self._page.fill("[name=password]", password)
        self._page.click("button.main")
        self._page.wait_for_selector("#clock")

    def press_all(self, path: str) -> None:
        """Press each button of a page, including those that appear meanwhile."""
        on_page: list[str] = []
        self._open(path)
        while pressed := self._press(path, on_page):
            opener = pressed[0]
            while self._has_dialog() and (in_dialog := self._press(path, self._in_dialogs)):
                if in_dialog[1] and not self._has_dialog():  # it has closed before its last button
                    self._return_to(path)
                    self._press(path, [], opener)
            self._return_to(path)

    def _open(self, path: str) -> None:
        self.pressed.append(f"/{path}")
        self._call(self._page.goto, path or "./")
        self._settle()
        self._address = self._page.url.partition("?")[0]

    def _return_to(self, path: str) -> None:
        self._call(self._page.evaluate, CLOSE_DIALOGS)
        self._settle()
        if self._page.url.partition("?")[0] != self._address:
            self._open(path)

    def _has_dialog(self) -> bool:
        return self._call(self._page.locator("dialog[open]").count) > 0

    def _press(self, path: str, pressed: list[str], wanted: str = "") -> tuple[str, bool] | None:
        """Press the next button or the `wanted` one. Return its name, and whether others are left."""
        result = self._call(self._page.evaluate, PRESS_NEXT, [pressed, wanted])
        if result:
            pressed.append(result[0])
            self.pressed.append(f"/{path}: {result[0]}")
            self._settle()
        return result

    def _settle(self) -> None:
        """Wait until the page has no requests in progress, and has handled their responses."""
        deadline = time.monotonic() + SETTLE_S
        while time.monotonic() < deadline:
            was_idle = not self._requests
            self._page.wait_for_function(NEXT_TASKS)
            if was_idle and not self._requests:
                break
            self._page.wait_for_timeout(50)
        self._requests.clear()
        self._page.wait_for_load_state()

    def _call(self, method: Callable[..., Any], *arguments: Any) -> Any:
        """Call a method of the page, and repeat it if the last button's navigation interrupts it."""
        from playwright.sync_api import Error

        try:
            return method(*arguments)
        except Error as error:
            if not re.search("navigation|ERR_ABORTED", error.message):
                raise
        self._settle()
        return method(*arguments)

    def _on_navigated(self, _frame: Any) -> None:
        if any(request.is_navigation_request() for request in self._requests):
            self._requests.clear()  # those of the previous page never finish

    def _on_finished(self, request: Any) -> None:
        self._requests.discard(request)

    def _on_request(self, request: Any) -> None:
        self._requests.add(request)
        if request.method != "GET" and not re.search(HARMLESS, request.url):
            self._record(f"unexpected request: {request.method} {request.url}")

    def _on_response(self, response: Any) -> None:
        is_data = response.request.resource_type == "fetch"  # a page shows why its request was rejected
        if response.status == 500 or (response.status >= 400 and not is_data):
            self._record(f"status {response.status} for {response.url}")

    def _record(self, error: str) -> None:
        self.errors.append(f"after {self.pressed[-1:]}: {error}")
