"""Partial SMTP failures, non-ASCII logins and timeouts, against aiosmtpd and an unresponsive server."""

from __future__ import annotations

import socket
import ssl
from pathlib import Path

import pytest

from gateway.features.alarms.notifications import mail, webhook
from gateway.features.alarms.notifications.mail import DeliveryError, send_mail
from tests.features.alarms.notifications.mail_rig import ANNA, mail_server, serving
from tests.support.certificates import Authority
from tests.support.declared_limits import reaches
from tests.support.peers import LOOPBACK, require


@pytest.mark.interop
def test_only_the_rejected_addresses_are_reported() -> None:
    with serving(enable_SMTPUTF8=False) as (box, port):
        server = mail_server(port, tls="off")
        rejected = send_mail(
            server, [ANNA, "550@plant.example", "450@plant.example", "jörg@plant.example"], "a", "b"
        )
        assert {address[:4]: rejection.is_permanent for address, rejection in rejected.items()} == {
            "550@": True,
            "450@": False,
            "jörg": True,
        }
        assert rejected["550@plant.example"].reason.endswith("rejected 550@plant.example: 550 no")
        assert list(send_mail(server, ["550@plant.example"], "a", "b")) == ["550@plant.example"]
        with pytest.raises(DeliveryError, match="421"):  # anna was accepted, but gets nothing
            send_mail(server, [ANNA, "421@plant.example"], "a", "b")
        assert box.delivered == [[ANNA]]


@pytest.mark.interop
@pytest.mark.parametrize("excluded", ["LOGIN", "PLAIN"])
def test_a_non_ascii_login_is_sent_as_utf_8(excluded: str, tmp_path: Path) -> None:
    require("aiosmtpd")
    from aiosmtpd.smtp import AuthResult

    authority = Authority(tmp_path, "authority")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("mail"))
    right = ("jörg".encode(), "Gebläse".encode())
    with serving(
        tls_context=context,
        auth_required=True,
        auth_exclude_mechanism=[excluded],
        authenticator=lambda *given: AuthResult(success=tuple(given[-1]) == right, handled=False),
    ) as (box, port):
        file = tmp_path / "password"
        server = mail_server(port, username="jörg", password_file=str(file), ca=str(authority.file))
        file.write_bytes("Gebläse\r\n".encode("utf-8-sig"))
        assert send_mail(server, [ANNA], "a", "b") == {}
        file.write_bytes("Gebläse".encode("latin-1"))
        with pytest.raises(DeliveryError, match="535"):
            send_mail(server, [ANNA], "a", "b")
        assert box.delivered == [[ANNA]]


@reaches(
    "gateway.features.alarms.notifications.mail.TIMEOUT_S",
    "gateway.features.alarms.notifications.webhook.TIMEOUT_S",
)
def test_unresponsive_server_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mail, "TIMEOUT_S", 0.05)
    monkeypatch.setattr(webhook, "TIMEOUT_S", 0.05)
    with socket.create_server((LOOPBACK, 0)) as listener:
        port = listener.getsockname()[1]
        with pytest.raises(DeliveryError, match="timed out"):
            send_mail(mail_server(port), [ANNA], "a", "b")
        with pytest.raises(DeliveryError, match="timed out"):
            webhook.post(f"http://{LOOPBACK}:{port}/", None, "msg_1", b"{}", now_s=0)
