"""Mails and webhooks, as received by a third-party mail server and signature verifier."""

from __future__ import annotations

import datetime
import email
import email.policy
import http.server
import json
import ssl
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from gateway.features.alarms.notifications.config import MailServer
from gateway.features.alarms.notifications.mail import DeliveryError, send_mail
from gateway.features.alarms.notifications.text import Sender, body, subject
from gateway.features.alarms.notifications.webhook import post
from gateway.features.demo.ports import free_port
from tests.features.alarms.notifications.mail_rig import sample_notification
from tests.support.certificates import Authority
from tests.support.peers import LOOPBACK, require

SENDER = Sender(
    gateway="gw1",
    site="hall",
    zone=datetime.timezone(datetime.timedelta(hours=2)),
    console="https://gw1:8443",
)


def test_mail_shows_the_alarm_its_source_and_its_times() -> None:
    notifications = [sample_notification("over", value=0, onset_value=91),
              sample_notification(name="pump:silent", text="", tag="", device="pump", value=None, limit=None,
                                   priority="urgent")]  # fmt: skip
    assert subject(SENDER, notifications) == "[gw1] pump:silent and 1 more"
    assert body(SENDER, notifications, more=3).splitlines() == [
        "URGENT  pump:silent",
        "  pump",
        "  since 2026-05-01 09:10:51+02:00",
        "",
        "HIGH  Cleared: Feed tank above 90 %",
        "  tank/level = 91 %, limit 90",
        "  since 2026-05-01 09:10:51+02:00",
        "  until 2026-05-01 09:12:00+02:00",
        "",
        "… and 3 more alarms in the following messages.",
        "--",
        "Edge gateway gw1 at hall",
        "https://gw1:8443/alarms",
    ]


class Mailbox:
    """An SMTP handler that accepts mails, or replies with `rejection` if that is set."""

    def __init__(self) -> None:
        self.mails: list[Any] = []
        self.rejection = ""

    async def handle_DATA(self, _server: Any, _session: Any, envelope: Any) -> str:
        if self.rejection:
            return self.rejection
        self.mails.append(envelope)
        return "250 OK"


@pytest.fixture
def mailbox(tmp_path: Path) -> Iterator[tuple[Mailbox, int, Path]]:
    require("aiosmtpd")
    from aiosmtpd.controller import Controller
    from aiosmtpd.smtp import AuthResult, LoginPassword

    authority = Authority(tmp_path, "authority")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("mail", dns="localhost"))

    def check(_server: Any, _session: Any, _envelope: Any, _mechanism: str, data: Any) -> AuthResult:
        is_right = data == LoginPassword(b"gw1", b"secret")
        return AuthResult(success=is_right, handled=is_right)

    box = Mailbox()
    controller = Controller(
        box,
        hostname=LOOPBACK,
        port=free_port(),
        tls_context=context,
        require_starttls=True,
        authenticator=check,
        auth_required=True,
    )
    controller.start()
    yield box, controller.port, authority.file
    controller.stop()


@pytest.mark.interop
def test_mail_arrives_over_tls_and_alarm_text_cannot_inject_a_header(
    mailbox: tuple[Mailbox, int, Path], tmp_path: Path
) -> None:
    box, port, ca = mailbox
    (tmp_path / "password").write_text("secret\n")
    server = MailServer.model_validate(
        {"server": f"localhost:{port}", "from": "gw1@plant.example", "username": "gw1",
         "password_file": str(tmp_path / "password"), "ca": str(ca)}
    )  # fmt: skip
    notifications = [sample_notification(text="Türe offen\r\nBcc: all@plant.example")]
    send_mail(
        server, ["anna@plant.example"], subject(SENDER, notifications), body(SENDER, notifications, more=0)
    )
    (envelope,) = box.mails
    message = email.message_from_bytes(envelope.content, policy=email.policy.default)
    assert envelope.rcpt_tos == ["anna@plant.example"]
    assert message["Bcc"] is None
    assert message["Subject"] == "[gw1] Türe offen  Bcc: all@plant.example"
    assert "Türe offen" in message.get_content()

    box.rejection = "552 mailbox full"
    with pytest.raises(DeliveryError, match="552 mailbox full"):
        send_mail(server, ["anna@plant.example"], "x", "x")
    (tmp_path / "password").write_text("wrong")
    with pytest.raises(DeliveryError, match="535"):
        send_mail(server, ["anna@plant.example"], "x", "x")


@pytest.mark.interop
def test_webhook_signature_is_accepted_by_the_standardwebhooks_library(tmp_path: Path) -> None:
    require("standardwebhooks")
    from standardwebhooks.webhooks import Webhook

    received: list[tuple[dict[str, str], bytes]] = []

    class Receiver(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            received.append((dict(self.headers), self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(204 if self.path == "/gw1?a=b" else 410)
            self.end_headers()

        def log_message(self, *_: Any) -> None:
            pass

    server = http.server.HTTPServer((LOOPBACK, 0), Receiver)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
        (tmp_path / "secret").write_text(f"{secret}\n")
        url = f"http://{LOOPBACK}:{server.server_port}"
        now_s = int(datetime.datetime.now(datetime.UTC).timestamp())
        post(f"{url}/gw1?a=b", tmp_path / "secret", "msg_1", json.dumps({"a": 1}).encode(), now_s=now_s)
        fields, data = received[0]
        assert Webhook(secret).verify(data, {name.lower(): text for name, text in fields.items()}) == {"a": 1}
        with pytest.raises(DeliveryError, match="returned 410"):
            post(url, None, "msg_2", b"{}", now_s=now_s)
        (tmp_path / "secret").write_text("no base64!")
        with pytest.raises(DeliveryError, match="openssl rand -base64 32"):
            post(url, tmp_path / "secret", "msg_3", b"{}", now_s=now_s)
    finally:
        server.shutdown()
        thread.join()
        server.server_close()
