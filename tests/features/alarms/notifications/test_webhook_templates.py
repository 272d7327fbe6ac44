"""Requests to webhooks as a server receives them, including the manual's examples."""

from __future__ import annotations

import asyncio
import base64
import datetime
import email.header
import http.server
import json
import re
import ssl
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from gateway.config.load import check, load
from gateway.features.alarms.notifications.config import NotifySpec, Recipient
from gateway.features.alarms.notifications.delivery import TEXT_BYTES_MAX, Courier, Message
from gateway.features.alarms.notifications.outbox import NotificationEntry, Outbox
from gateway.features.alarms.notifications.text import Sender
from gateway.pipeline.plan.kinds import kinds
from tests.features.alarms.alarm_rig import BASE_CONFIG, DEVICES, blocks
from tests.features.alarms.notifications.mail_rig import sample_notification
from tests.support.certificates import Authority
from tests.support.declared_limits import reaches
from tests.support.peers import LOOPBACK

AWKWARD = 'Tür "3" \\ {token} {text} <!channel> [a](b)\r\nX-Added: 1 ' + "€" * 30
SANITISED = AWKWARD.replace("\r\n", "  ")
COURIER = Courier(Sender(gateway="gw1", site="hall", zone=datetime.UTC, console=""), None, None)  # type: ignore[arg-type]  # no uplink


class Receiver(http.server.HTTPServer):
    """Records the requests."""

    def __init__(self) -> None:
        requests: list[tuple[str, Any, bytes]] = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                requests.append(
                    (self.path, self.headers, self.rfile.read(int(self.headers["Content-Length"])))
                )
                self.send_response(202)
                self.end_headers()

            def log_message(self, *_: Any) -> None:
                pass

        super().__init__((LOOPBACK, 0), Handler)
        self.requests = requests
        self.url = f"http://{LOOPBACK}:{self.server_port}"


@pytest.fixture
def receiver() -> Iterator[Receiver]:
    with Receiver() as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


def send(recipient: Recipient, *notifications: NotificationEntry) -> str:
    message = Message(
        id="msg_1", wall_ns=0, pieces=notifications or (sample_notification(text=AWKWARD, priority="urgent"),)
    )
    return "".join(
        rejection.reason for rejection in asyncio.run(COURIER.send(recipient, [""], message)).values()
    )


def example(name: str, receiver: Receiver, folder: Path) -> Recipient:
    """Load a recipient of the manual, with only its host replaced."""
    [text] = [block for block in blocks("yaml") if f"    {name}:\n" in block]
    text = re.sub(r"https://[\w.]+", receiver.url, text).replace("credential:ntfy", "token")
    (folder / "gateway.yaml").write_text(BASE_CONFIG + DEVICES + text)
    (folder / "token").write_text("tk_secret\n")
    notify = load(folder, kinds()).section(NotifySpec)
    assert notify is not None
    return notify.to[name]


def test_the_example_for_teams(receiver: Receiver, tmp_path: Path) -> None:
    assert send(example("teams", receiver, tmp_path)) == ""
    [(_, headers, data)] = receiver.requests
    message = json.loads(data)
    [attachment] = message["attachments"]
    assert (headers["Content-Type"], message["type"]) == ("application/json", "message")
    assert attachment["contentType"] == "application/vnd.microsoft.card.adaptive"
    card = attachment["content"]
    assert (card["type"], card["version"]) == ("AdaptiveCard", "1.4")
    runs = [run for block in card["body"] for run in block["inlines"]]
    assert {run["type"] for run in runs} == {"TextRun"}  # which, unlike TextBlock, is not Markdown
    assert runs[0]["text"] == f"[gw1] {SANITISED}"
    assert f"URGENT  {SANITISED}\n" in runs[1]["text"]


def test_the_example_for_slack(receiver: Receiver, tmp_path: Path) -> None:
    assert send(example("slack", receiver, tmp_path)) == ""
    message = json.loads(receiver.requests[0][2])
    assert message["text"] == "gw1: alarms (urgent)"  # Slack parses this field, so it has no alarm text
    header, section = message["blocks"]
    assert (header["type"], header["text"]) == (
        "header",
        {"type": "plain_text", "text": f"[gw1] {SANITISED}"},
    )
    assert (section["type"], section["text"]["type"]) == ("section", "plain_text")
    assert SANITISED in section["text"]["text"]


def test_the_example_for_ntfy(receiver: Receiver, tmp_path: Path) -> None:
    assert send(example("ntfy", receiver, tmp_path)) == ""
    [(path, headers, data)] = receiver.requests
    assert (path, headers["Priority"], headers["Authorization"]) == ("/plant-alarms", "5", "Bearer tk_secret")
    assert headers["Content-Type"] == "text/plain; charset=utf-8"
    assert str(email.header.make_header(email.header.decode_header(headers["Title"]))) == f"[gw1] {SANITISED}"
    assert max(map(len, headers["Title"].split())) <= 75
    assert headers["X-Added"] is None
    assert data.decode().startswith(f"URGENT  {SANITISED}\n")


@reaches("gateway.features.alarms.notifications.delivery.TEXT_BYTES_MAX")
def test_a_flood_is_split_to_fit_a_chat_message(receiver: Receiver) -> None:
    recipient = Recipient.model_validate({"webhook": receiver.url, "body": "{text}"})
    outbox = Outbox(
        [sample_notification(name=f"d{number}:high", text=f"Tür {number} offen") for number in range(50)]
    )
    while outbox:
        assert send(recipient, *outbox.pop_batch(lambda pieces: COURIER.fits(recipient, pieces))) == ""
        outbox.record_delivery(0)
    bodies = [data for _, _, data in receiver.requests]
    assert len(bodies) == 2
    assert max(map(len, bodies)) <= TEXT_BYTES_MAX
    assert b"".join(bodies).count(b" offen") == 50


def test_lone_placeholder_keeps_its_type_and_token_goes_in_the_named_header(
    receiver: Receiver, tmp_path: Path
) -> None:
    (tmp_path / "token").write_text("abc")
    keys = {
        "webhook": receiver.url,
        "token_file": str(tmp_path / "token"),
        "headers": {"X-Key": "{token}", "user-agent": "plant"},
        "body": {"n": "{count}", "s": "{count}!", "all": "{alarms}", "on": True},
    }
    assert send(Recipient.model_validate(keys)) == ""
    [(_, headers, data)] = receiver.requests
    assert (headers["X-Key"], headers["Authorization"], headers.get_all("User-Agent")) == (
        "abc",
        None,
        ["plant"],
    )
    message = json.loads(data)
    assert (message["n"], message["s"], message["on"]) == (1, "1!", True)
    assert message["all"][0]["alarm"]["text"] == AWKWARD


def test_credentials_in_the_url_are_sent_as_basic_authentication(receiver: Receiver) -> None:
    url = receiver.url.replace("//", "//gw1:p%40ß@") + "/hälle 1?a=%20"
    assert send(Recipient.model_validate({"webhook": url})) == ""
    [(path, headers, _)] = receiver.requests
    assert path == "/h%C3%A4lle%201?a=%20"
    assert headers["Authorization"] == "Basic " + base64.b64encode("gw1:p@ß".encode()).decode()


def test_an_invalid_port_is_an_ordinary_failure() -> None:
    recipient = Recipient.model_validate({"webhook": f"http://{LOOPBACK}:80a/"})
    assert send(recipient) == f"{LOOPBACK}: the port is not a number from 1 to 65535"


def test_a_private_ca_verifies_the_webhook(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "authority")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("pager"))
    with Receiver() as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            keys = {"webhook": server.url.replace("http", "https")}
            assert "CERTIFICATE_VERIFY_FAILED" in send(Recipient.model_validate(keys))
            assert send(Recipient.model_validate({**keys, "ca": str(authority.file)})) == ""
        finally:
            server.shutdown()
            thread.join()


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("body: {text: '{subjet}'}", "did you mean 'subject'?"),
        ("body: {text: '{token}'}", "unknown placeholder {token}"),
        ("body: {text: {text}}", "{text} without quotes"),
        ("""body: '{"text": "{text}"}'""", "a mapping or list for JSON"),
        ("body: 'a={text}', headers: {content-type: application/xml}", "a string that is not plain text"),
        ("body: 3", "a mapping, a list or a string"),
        ("headers: {'A B': c}", "the header name"),
        ('headers: {A: "b\\nc"}', "a line break"),
        ("headers: {Content-Length: '1'}", "the gateway sets it"),
        ("headers: {A: '{token}'}", "{token} without token_file"),
    ],
)
def test_invalid_template_is_a_configuration_error(keys: str, expected: str, tmp_path: Path) -> None:
    notify = f"notify: {{to: {{chat: {{webhook: 'http://b', {keys}}}}}}}\n"
    (tmp_path / "gateway.yaml").write_text(BASE_CONFIG + DEVICES + notify)
    [error] = check(tmp_path, kinds()).errors
    assert expected in error
