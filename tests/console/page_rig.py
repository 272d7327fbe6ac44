"""Browser scripts and an API client for tests of console pages."""

from __future__ import annotations

import json
import urllib.error
import urllib.request
from typing import Any, Final

from tests.console.console_process import PASSWORD, Console
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT, until

SCRIPT: Final = ROOT / "tests/console/peer/node_modules/axe-core/axe.min.js"
FIND: Final = """async (rules) => {
  const options = { resultTypes: ["violations"], ...(rules ? { runOnly: rules } : {}) };
  return (await axe.run(document, options)).violations.map(
    (fault) => `${location.pathname}: ${fault.help}: ${fault.nodes[0].html.slice(0, 200)}`);
}"""
RECORD_TEXTS: Final = """
  window.drawn = new Map();
  const context = CanvasRenderingContext2D.prototype;
  const { fillText, clearRect } = context;
  context.clearRect = function (...box) { drawn.clear(); clearRect.apply(this, box); };
  context.fillText = function (text, x, y) { drawn.set(text, y); fillText.call(this, text, x, y); };
"""


def audit(page: Any) -> None:
    """Fail if axe-core finds a violation. It is loaded once for each document."""
    if not page.evaluate("'axe' in window"):
        page.evaluate(SCRIPT.read_text())
    assert page.evaluate(FIND) == []


def drawn(page: Any, *texts: str) -> Any:
    """Wait until the chart shows these texts, and return their vertical positions. Needs `RECORD_TEXTS`."""
    script = "(texts) => texts.every((text) => drawn.has(text)) && texts.map((text) => drawn.get(text))"
    return page.wait_for_function(script, arg=texts, polling=50).json_value()


class Client:
    """An API client that uses a user's session."""

    def __init__(self, console: Console, name: str) -> None:
        self.url = console.url
        self.secret = ""
        self.secret = self.request("POST", "session", {"name": name, "password": PASSWORD})["secret"]

    def load(self, method: str, path: str, body: object = None) -> bytes:
        data = body if isinstance(body, bytes) or body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.url}/api/v1/{path}", data, method=method)
        if self.secret:
            request.add_header("Authorization", f"Bearer {self.secret}")
        try:
            with urllib.request.urlopen(request, timeout=scaled_timeout(30)) as reply:
                return reply.read()
        except urllib.error.HTTPError as error:
            error.close()
            raise

    def request(self, method: str, path: str, body: object = None) -> Any:
        return json.loads(self.load(method, path, body) or b"null")

    def wait_for_job(self, job: str) -> Any:
        return until(
            lambda: status if (status := self.request("GET", f"jobs/{job}"))["state"] != "running" else None,
            "the job",
        )
