"""Mail with an OAuth login, against aiosmtpd with the XOAUTH2 exchange that Microsoft documents."""

from __future__ import annotations

import base64
import email
import email.policy
import ssl
from urllib.parse import parse_qs

import pytest

from gateway.features.alarms.notifications.mail import DeliveryError, send_mail
from tests.features.alarms.notifications.mail_rig import ANNA, Mailbox, mail_server, serving
from tests.support.certificates import Authority
from tests.support.tinyproxy import tinyproxy
from tests.uplink.http.receiver import Response, receiving

SCOPE = "https://outlook.office365.com/.default"
OAUTH = {"username": "gw1@plant.example", "client": "app", "secret_file": "s", "token_url": "https://login/t"}


@pytest.fixture
def plant(tmp_path, monkeypatch):
    """A token endpoint, a mailbox that accepts only its first token, and the keys for both."""

    async def xoauth2(_box, server, arguments):
        from aiosmtpd.smtp import AuthResult

        assert arguments == ["XOAUTH2"]
        login = await server.challenge_auth("")
        return AuthResult(success=login == b"user=gw1@plant.example\1auth=Bearer t1\1\1", handled=False)

    monkeypatch.setattr(Mailbox, "auth_XOAUTH2", xoauth2, raising=False)
    authority, context = Authority(tmp_path, "authority"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("mail"))
    (tmp_path / "secret").write_text("s3cret\n")
    with receiving(context) as tokens, serving(tls_context=context, auth_required=True) as (box, port):
        files = {"secret_file": str(tmp_path / "secret"), "ca": str(authority.file)}
        keys = OAUTH | files | {"token_url": tokens.url("/token", "https"), "scopes": [SCOPE]}
        yield tokens, box, lambda **more: mail_server(port, **keys, **more)


@pytest.mark.interop
def test_the_login_uses_a_token_and_each_failure_is_named(plant):
    tokens, box, server = plant
    assert not list(server().problems())
    assert send_mail(server(), [ANNA], "a", "b") == {}
    [request] = tokens.token_requests
    assert parse_qs(request.body.decode()) == {"grant_type": ["client_credentials"], "scope": [SCOPE]}
    assert request.headers["Authorization"] == f"Basic {base64.b64encode(b'app:s3cret').decode()}"
    with pytest.raises(DeliveryError, match="535"):
        send_mail(server(), [ANNA], "a", "b")
    tokens.token_response = Response(401, b'{"error": "invalid_client", "error_description": "s3cret"}')
    with pytest.raises(DeliveryError, match=r"cannot get an OAuth token from .*: status 401 invalid_client$"):
        send_mail(server(), [ANNA], "a", "b")
    assert box.delivered == [[ANNA]]


@pytest.mark.interop
def test_the_token_is_requested_through_the_proxy(plant, tmp_path):
    _, box, server = plant
    with tinyproxy(tmp_path) as proxy:
        settings = server(proxy={"address": f"127.0.0.1:{proxy.port}"})
        assert send_mail(settings, [ANNA], "a", "b") == {}
    with pytest.raises(DeliveryError, match="cannot get an OAuth token"):
        send_mail(settings, [ANNA], "a", "b")
    assert box.delivered == [[ANNA]]


@pytest.mark.interop
def test_text_that_is_not_ascii_is_sent_in_seven_bits():
    with serving() as (box, port):
        send_mail(mail_server(port, tls="off"), [ANNA], "Kühler 91 °C", "91 °C\n温度\n")
    [content] = box.contents
    message = email.message_from_bytes(content, policy=email.policy.default)
    assert content.isascii()
    assert (message["Subject"], message.get_content().split()) == ("Kühler 91 °C", ["91", "°C", "温度"])


@pytest.mark.parametrize(
    ("keys", "found"),
    [
        ({"token_url": None}, "client without token_url"),
        ({"username": None}, "client without username"),
        ({"password_file": "p"}, "a login with password_file and with client"),
        ({"tls": "off"}, "an OAuth token without TLS"),
        ({"token_url": "http://192.0.2.1/t"}, "a secret that is sent unencrypted to 192.0.2.1:80"),
        ({"client": None, "username": None, "token_url": None}, "secret_file without client"),
    ],
)
def test_incomplete_or_unsafe_settings_are_rejected(keys, found):
    written = {key: value for key, value in (OAUTH | keys).items() if value is not None}
    assert [problem.found for problem in mail_server(587, **written).problems()] == [found]
