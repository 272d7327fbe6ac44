"""Logging in at a provider of OpenID Connect that was not written here."""

from __future__ import annotations

import http.cookiejar
import json
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from typing import Any

import pytest

from gateway.features.demo.ports import free_port
from tests.console.console_process import Console, start_site
from tests.patience import patience
from tests.peers import require
from tests.system.plant import Plant

pytestmark = [pytest.mark.interop, pytest.mark.filterwarnings("ignore")]  # those of the provider


@pytest.fixture(scope="module")
def provider() -> Iterator[str]:
    require("oidc_provider_mock")
    import oidc_provider_mock

    with oidc_provider_mock.run_server_in_thread() as server:
        yield f"http://localhost:{server.server_port}"


@pytest.fixture(scope="module")
def console(plant: Plant, provider: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Console]:
    port = free_port()
    folder = tmp_path_factory.mktemp("site")
    (folder / "secret").write_text("of the client\n")

    def change(config: dict[str, Any]) -> None:
        config["console"] = {
            "listen": f"127.0.0.1:{port}",
            "openid": {
                "issuer": provider,
                "client": "gw1",
                "secret_file": str(folder / "secret"),
                "url": f"http://localhost:{port}",
                "label": "the plant",
                "groups": {"shift": "operator", "ot": "engineer"},
            },
        }

    made = start_site(folder, plant, change)
    yield made
    made.kill()
    made.gateway.kill()


class Browser:
    """Follows where it is sent, and keeps cookies."""

    def __init__(self, console: Console) -> None:
        self.url = console.url.replace("127.0.0.1", "localhost")
        cookies = urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
        self._open = urllib.request.build_opener(cookies).open

    def load(self, url: str, form: dict[str, str] | None = None) -> tuple[str, str]:
        """Where it ends, and what is there."""
        body = None if form is None else urllib.parse.urlencode(form).encode()
        try:
            with self._open(url, body, timeout=patience(20)) as reply:
                return reply.url, reply.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                return error.url, error.read().decode()

    def log_in(self, name: str) -> str:
        """At the provider; the page that comes of it."""
        there, _ = self.load(f"{self.url}/openid-login")
        assert "/oauth2/authorize" in there
        return self.load(there, {"sub": name})[1]


def admit(provider: str, name: str, groups: list[str]) -> None:
    claims = {"preferred_username": name, "groups": groups}
    body = json.dumps(claims).encode()
    request = urllib.request.Request(
        f"{provider}/users/{name}", body, {"Content-Type": "application/json"}, method="PUT"
    )
    urllib.request.urlopen(request, timeout=patience(10)).close()


def test_whoever_is_in_a_group_comes_in_with_its_role(console: Console, provider: str) -> None:
    assert "Log in with the plant" in Browser(console).load(f"{console.url}/login")[1]
    admit(provider, "olga", ["shift", "ot", "football"])
    browser = Browser(console)
    assert "Welcome, olga" in browser.log_in("olga")
    session = json.loads(browser.load(f"{browser.url}/api/v1/session")[1])
    assert (session["name"], session["role"]) == ("olga", "engineer")

    admit(provider, "olga", ["shift"])
    assert "Welcome, olga" in browser.log_in("olga")
    assert json.loads(browser.load(f"{browser.url}/api/v1/session")[1])["role"] == "operator"


def test_others_stay_outside_and_are_told_why(console: Console, provider: str) -> None:
    admit(provider, "paul", ["football"])
    assert "paul is in no group that may come in here" in Browser(console).log_in("paul")
    admit(provider, "anna", ["shift"])  # who has a password here, and is somebody else
    assert "anna is a user of this gateway already" in Browser(console).log_in("anna")
    stranger = Browser(console)
    _, page = stranger.load(f"{stranger.url}/openid-return?code=1&state=2")
    assert "begun in another browser" in page
