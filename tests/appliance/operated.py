"""Access to the appliance as its operators have it: the console over TLS, and the command line."""

from __future__ import annotations

import json
from typing import Any, Final

from tests.appliance.appliance import WAIT_S, Appliance
from tests.appliance.machine import until

USER_PASSWORD: Final = "long enough 1"
FETCH_AUTHORITY: Final = """
import ssl, urllib.request as r
first_visit = ssl._create_unverified_context()
pem = r.urlopen("https://127.0.0.1:8443/authority.pem", context=first_visit).read()
open("/srv/authority.pem", "wb").write(pem)
"""


class OperatedAppliance(Appliance):
    """An appliance whose console listens on port 8443. It needs `console_client.py` in /srv."""

    token = ""  # a session or API token with the administrator role

    def trust_console(self) -> None:
        """Download the console's certificate authority, and wait until the console responds."""
        run = self.machine.run
        until(
            lambda: not run("python3", "-c", FETCH_AUTHORITY, check=False), "TLS", within_s=WAIT_S, every_s=1
        )
        self.wait_for_console()

    def requests(self, requests: list[tuple[str, str, Any]], token: str | None = None) -> list[list[Any]]:
        """Return [status, body] for each (method, path, body). The status is 0 without a connection."""
        token = self.token if token is None else token
        output = self.machine.run("python3", "/srv/console_client.py", token, stdin=json.dumps(requests))
        return json.loads(output)

    def request(self, method: str, path: str, body: Any = None, token: str | None = None) -> Any:
        ((status, response),) = self.requests([(method, path, body)], token)
        assert 200 <= status < 300, f"{method} {path}: {status} {response}"
        return response

    def log_in(self, name: str) -> str:
        return self.request("POST", "/session", {"name": name, "password": USER_PASSWORD}, "")["secret"]

    def wait_for_console(self) -> None:
        entry = [("GET", "/entry", None)]
        try:
            until(lambda: self.requests(entry, "")[0][0] == 200, "the console", within_s=WAIT_S)
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.requests(entry, '')}") from None

    def wait_for(self, text: str, *command: str) -> None:
        """Repeat a gateway command until its output contains `text`."""
        try:
            until(lambda: text in self.gateway(*command, check=False), repr(text), within_s=WAIT_S)
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.gateway(*command, check=False)}") from None

    def gateway(self, *arguments: str, check: bool = True) -> str:
        return self.machine.run("gateway", *arguments, check=check)
