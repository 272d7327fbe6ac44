"""Logging in through a third-party OpenID Connect provider."""

from __future__ import annotations

import html
import http.cookiejar
import json
import re
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from gateway.features.demo.ports import free_port
from tests.console.console_process import Console, start_site
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.plant import CountingUnits

pytestmark = [pytest.mark.interop, pytest.mark.filterwarnings("ignore")]  # the provider's warnings


@pytest.fixture(scope="module")
def provider() -> Iterator[str]:
    require("oidc_provider_mock")
    import oidc_provider_mock

    with oidc_provider_mock.run_server_in_thread() as server:
        yield f"http://127.0.0.1:{server.server_port}"


@contextmanager
def running_console(folder: Path, plant: CountingUnits, provider: str, **keys: str) -> Iterator[Console]:
    port = free_port()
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
                **keys,
            },
        }

    site = start_site(folder, plant, change)
    try:
        yield site
    finally:
        site.kill()
        site.gateway.kill()


@pytest.fixture(scope="module")
def console(
    plant: CountingUnits, provider: str, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Console]:
    with running_console(tmp_path_factory.mktemp("site"), plant, provider) as site:
        yield site


class Browser:
    """An HTTP client that follows redirects and stores cookies."""

    def __init__(self, console: Console) -> None:
        self.url = console.url.replace("127.0.0.1", "localhost")
        cookies = urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
        self._open = urllib.request.build_opener(cookies).open

    def load(self, url: str, form: dict[str, str] | None = None) -> tuple[str, str]:
        """Return the final URL and the response body."""
        body = None if form is None else urllib.parse.urlencode(form).encode()
        try:
            with self._open(url, body, timeout=scaled_timeout(20)) as reply:
                return reply.url, reply.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                return error.url, error.read().decode()

    def log_in(self, name: str) -> str:
        """Log in at the provider and return the resulting page."""
        provider_url, _ = self.load(f"{self.url}/openid-login")
        assert "/oauth2/authorize" in provider_url
        return self.load(provider_url, {"sub": name})[1]


def admit(provider: str, name: str, groups: list[str], **more: object) -> None:
    claims = {"preferred_username": name, "groups": groups, **more}
    body = json.dumps(claims).encode()
    request = urllib.request.Request(
        f"{provider}/users/{name}", body, {"Content-Type": "application/json"}, method="PUT"
    )
    urllib.request.urlopen(request, timeout=scaled_timeout(10)).close()


def test_group_member_logs_in_with_role_of_group(console: Console, provider: str) -> None:
    assert "Log in with the plant" in Browser(console).load(f"{console.url}/login")[1]
    admit(provider, "olga", ["shift", "ot", "football"])
    browser = Browser(console)
    assert "Welcome, olga" in browser.log_in("olga")
    session = json.loads(browser.load(f"{browser.url}/api/v1/session")[1])
    assert (session["name"], session["role"]) == ("olga", "engineer")

    admit(provider, "olga", ["shift"])
    assert "Welcome, olga" in browser.log_in("olga")
    assert json.loads(browser.load(f"{browser.url}/api/v1/session")[1])["role"] == "operator"


def test_a_browser_logs_in_from_the_page_and_returns_to_its_link(
    chromium: Any, console: Console, provider: str
) -> None:
    """The provider is another site, so the browser's rules for cookies and redirects apply."""
    admit(provider, "bea", ["shift"])
    url = console.url.replace("127.0.0.1", "localhost")
    with chromium.new_context() as context:
        context.route(re.compile(r"^https://"), lambda route: route.abort())  # the provider's style sheet
        page = context.new_page()
        page.goto(f"{url}/tags/oven/sp")
        page.click("a:has-text('Log in with the plant')")
        page.wait_for_url(f"{provider}/**")
        page.fill("input[name=sub]", "bea")
        page.press("input[name=sub]", "Enter")
        page.wait_for_url(f"{url}/tags/oven/sp")
        session = page.request.get(f"{url}/api/v1/session").json()
    assert (session["name"], session["role"]) == ("bea", "operator")


@pytest.mark.parametrize(
    ("link", "target"),
    [
        ("tags/oven/sp", "tags/oven/sp"),
        ("trends?tag=oven%2Fsp&tag=oven%2Fr2", "trends?tag=oven%2Fsp&tag=oven%2Fr2"),
        ("login?to=//other.invalid/", "other.invalid/"),  # stays a path on this console
        ("", ""),
    ],
)
def test_login_continues_to_the_linked_page(console: Console, provider: str, link: str, target: str) -> None:
    admit(provider, "lena", ["shift"])
    browser = Browser(console)
    browser.load(f"{browser.url}/openid-login?to=abandoned")
    [button] = re.findall('href="(openid-login.*?)"', browser.load(f"{browser.url}/{link}")[1])
    _, page = browser.load(browser.load(f"{browser.url}/{button}")[0], {"sub": "lena"})
    assert f'url=./{html.escape(target)}"' in page


def test_other_logins_are_rejected_with_reason(console: Console, provider: str) -> None:
    admit(provider, "paul", ["football"])
    assert "paul is not in any group that may log in" in Browser(console).log_in("paul")
    admit(provider, "anna", ["shift"])  # a different person with the name of a local user
    assert "anna is already a local user of this gateway" in Browser(console).log_in("anna")
    other_browser = Browser(console)
    _, page = other_browser.load(f"{other_browser.url}/openid-return?code=1&state=2")
    assert "started in another browser" in page


def test_name_and_role_come_from_the_configured_claims(
    tmp_path: Path, plant: CountingUnits, provider: str
) -> None:
    admit(provider, "u4711", ["ot"], upn="ulla", roles=["shift"])
    admit(provider, "u4712", ["ot"], upn="timo")
    admit(provider, "u4713", ["ot"], roles=["shift"])
    with running_console(tmp_path, plant, provider, name_claim="upn", groups_claim="roles") as console:
        browser = Browser(console)
        assert "Welcome, ulla" in browser.log_in("u4711")
        session = json.loads(browser.load(f"{browser.url}/api/v1/session")[1])
        assert (session["name"], session["role"]) == ("ulla", "operator")
        assert "timo is not in any group that may log in" in Browser(console).log_in("u4712")
        assert "did not provide the claim upn" in Browser(console).log_in("u4713")
