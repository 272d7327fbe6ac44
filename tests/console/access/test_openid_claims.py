"""Logging in through a provider behind an HTTP proxy, and with groups that the provider has left out."""

import urllib.error
import urllib.request
from urllib.parse import parse_qs, urlencode, urlsplit

import pytest

from gateway.aio.clock import SystemClock
from gateway.api.management.auth.openid import OpenId, OpenIdError
from gateway.config.keys.console import ConsoleOpenId
from gateway.core.role import Role
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.support.tinyproxy import tinyproxy

pytestmark = [pytest.mark.interop, pytest.mark.filterwarnings("ignore")]  # the provider's warnings

CLAIMS = {
    "preferred_username": "olga",
    "roles": ["shift"],
    "_claim_names": {"groups": "src1"},
    "_claim_sources": {"src1": {"endpoint": "https://graph.example/getMemberObjects"}},
}


class NoRedirect(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *_arguments):
        return None


@pytest.fixture
def log_in(tmp_path):
    require("oidc_provider_mock")
    import oidc_provider_mock

    (tmp_path / "secret").write_text("secret\n")
    user = oidc_provider_mock.User(sub="1", claims=CLAIMS)
    with oidc_provider_mock.run_server_in_thread(user_claims=[user]) as server:

        def log_in(**keys):
            keys |= {"issuer": f"http://127.0.0.1:{server.server_port}", "url": "http://localhost:8443"}
            keys |= {
                "client": "gw1",
                "secret_file": str(tmp_path / "secret"),
                "groups": {"shift": "operator"},
            }
            client = OpenId(ConsoleOpenId.model_validate(keys), clock=SystemClock())
            address, state = client.start_login()
            browser = urllib.request.build_opener(NoRedirect, urllib.request.ProxyHandler({}))
            with pytest.raises(urllib.error.HTTPError) as redirect:
                browser.open(address, urlencode({"sub": "1"}).encode(), timeout=scaled_timeout(20))
            with redirect.value as response:
                return client.finish(state, parse_qs(urlsplit(response.headers["Location"]).query)["code"][0])

        yield log_in


def test_a_reference_instead_of_the_groups_is_named(log_in):
    with pytest.raises(OpenIdError, match=r"a reference instead of the groups of olga.*groups_claim: roles"):
        log_in()


def test_the_provider_is_reached_through_the_proxy(log_in, tmp_path):
    with tinyproxy(tmp_path) as proxy:
        keys = {"groups_claim": "roles", "proxy": {"address": f"127.0.0.1:{proxy.port}"}}
        assert log_in(**keys).role is Role.of("operator")
    with pytest.raises(OpenIdError, match=r"the request to 127\.0\.0\.1 failed"):
        log_in(**keys)
