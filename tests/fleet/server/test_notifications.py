"""Notifications by webhook and by gRPC stream."""

from __future__ import annotations

import asyncio
import base64
import http.server
import json
import ssl
import subprocess
import threading
from collections.abc import Iterator
from contextlib import aclosing, closing, suppress
from pathlib import Path
from typing import Any

import pytest

from gateway.aio.tasks.supervisor import Supervisor
from gateway.api.certificates import GENERATED
from gateway.fleet.report import Update
from gateway.fleet.rollout import Policy
from gateway.fleet.server import service, webhooks
from gateway.fleet.server.announcements import Announcements
from gateway.fleet.server.views import RolloutEvent
from gateway.fleet.settings import Address, ProxySettings, ServerSettings, WebhookSettings
from tests.fleet.server.servers import TICK_S, RunningServer, ShiftedClock
from tests.support.loaded_modules import assert_not_loaded, modules_loaded_by
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.support.tinyproxy import tinyproxy
from tests.system.waiting import LOOPBACK, ROOT, Background, until

KEY = bytes(range(32))
MAPS = {"meter.yaml": "a"}


class Receiver(http.server.ThreadingHTTPServer):
    """A webhook receiver that records posts to /taken and responds with `status`.

    It never responds at /silent.
    """

    def __init__(self) -> None:
        self.posts: list[tuple[int, dict[str, str], bytes]] = []
        self.status = 200
        self.is_over = threading.Event()
        receiver = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body, status = self.rfile.read(int(self.headers["Content-Length"])), receiver.status
                if self.path == "/silent":
                    receiver.is_over.wait()
                    return
                receiver.posts.append((status, dict(self.headers), body))
                self.send_response(status)
                self.end_headers()

            def log_message(self, *_: object) -> None:
                pass

        super().__init__((LOOPBACK, 0), Handler)
        self.url = f"http://{LOOPBACK}:{self.server_port}"

    def accepted(self) -> list[Any]:
        return [json.loads(body) for status, _, body in self.posts if status == 200]


@pytest.fixture
def receiver(monkeypatch: pytest.MonkeyPatch) -> Iterator[Receiver]:
    monkeypatch.setattr(webhooks, "RETRY_FIRST_S", 0.02)
    monkeypatch.setattr(webhooks, "RETRY_LIMIT_S", 0.05)
    with Receiver() as running:
        thread = threading.Thread(target=running.serve_forever, args=(0.01,))
        thread.start()
        yield running
        running.is_over.set()
        running.shutdown()
        thread.join()


@pytest.mark.interop
def test_webhook_gets_publication_and_stop_signed_per_standard_webhooks(
    receiver: Receiver, tmp_path: Path
) -> None:
    require("standardwebhooks")
    from standardwebhooks import Webhook

    hooks = (
        WebhookSettings(url=f"{receiver.url}/silent"),
        WebhookSettings(url=f"{receiver.url}/taken", key=KEY),
    )
    with closing(RunningServer(tmp_path, webhooks=hooks)) as server:
        gateway = server.pair("pump-7")
        number = server.repository.roll_out("maps", "meters", "1", MAPS, policy=Policy(stages=("1",))).number
        until(lambda: server.view().groups, "the publication")
        until(
            lambda: server.view().publication in [message["publication"] for message in receiver.accepted()],
            "news",
        )

        receiver.status = 503
        server.check_in(gateway, updates=(Update(rollout=number, phase="ready"),))
        server.check_in(
            gateway, updates=(Update(rollout=number, phase="failed", attempt=1, reason="no values"),)
        )
        server.await_error("webhook delivery failed: 127.0.0.1 returned 503")
        receiver.status = 200
        (stop,) = until(
            lambda: [message for message in receiver.accepted() if message["event"] == "stopped"], "the stop"
        )
        until(lambda: not server.view().troubles, "no errors")

    assert (stop["server"], stop["rollout"], stop["title"]) == ("keeper", number, "maps meters 1")
    assert "no values" in stop["reason"]
    for _, fields, body in receiver.posts:
        Webhook(base64.b64encode(KEY).decode()).verify(body, fields)
    assert len({fields["webhook-id"] for _, fields, body in receiver.posts if b"stopped" in body}) == 1


def test_a_waiting_message_is_delivered_once_after_a_restart(receiver: Receiver, tmp_path: Path) -> None:
    async def run_server(is_done, *events: RolloutEvent) -> None:
        async with Supervisor() as tasks:
            announcements = Announcements(ShiftedClock(), tasks, tmp_path)
            hooks = (WebhookSettings(url=f"{receiver.url}/taken"),)
            settings = ServerSettings(
                listen=Address(host="127.0.0.1", port=1), repository="/", webhooks=hooks
            )
            await announcements.apply_settings(settings)
            for event in events:
                announcements.rollout(event)
            announcements.publication(1)
            await asyncio.to_thread(until, lambda: is_done(announcements), "the posts")

    receiver.status = 503
    stop = RolloutEvent(event="stopped", rollout=7, title="maps", reason="no values", time_ms=0)
    asyncio.run(run_server(Announcements.errors, stop))
    receiver.status = 200
    asyncio.run(run_server(lambda _: len(receiver.accepted()) >= 2))
    asyncio.run(run_server(lambda _: len(receiver.accepted()) >= 3))
    assert [message["event"] for message in receiver.accepted()] == ["stopped", "news", "news"]
    assert len({fields["webhook-id"] for _, fields, body in receiver.posts if b"stopped" in body}) == 1


def test_only_the_latest_queued_publication_is_sent(receiver: Receiver, tmp_path: Path) -> None:
    async def deliver() -> None:
        webhook = webhooks.Webhook(WebhookSettings(url=receiver.url), ShiftedClock(), tmp_path)
        for publication in range(1, 500):
            webhook.send("keeper", publication)
        await webhook.run()

    with closing(Background()) as background:
        background.launch(deliver())
        assert until(receiver.accepted, "a message")[0]["publication"] == 499
    assert "webhook-signature" not in receiver.posts[0][1]


@pytest.mark.interop
def test_a_webhook_is_reached_through_its_proxy(receiver: Receiver, tmp_path: Path) -> None:
    async def deliver(port: int) -> None:
        login = ProxySettings(address=Address(LOOPBACK, port), username="gw1", password="s3cret")
        webhook = webhooks.Webhook(WebhookSettings(url=receiver.url, proxy=login), ShiftedClock(), tmp_path)
        webhook.send("keeper", 1)
        await webhook.run()

    with tinyproxy(tmp_path, login=("gw1", "s3cret")) as proxy, closing(Background()) as background:
        background.launch(deliver(proxy.port))
        until(receiver.accepted, "a message")
        assert f"CONNECT {LOOPBACK}:{receiver.server_port} " in proxy.log()


def stream_address(server: RunningServer) -> Address:
    return Address(LOOPBACK, int(server.view().stream.rpartition(":")[2]))


def test_stream_notifies_until_the_gateway_is_blocked(tmp_path: Path) -> None:
    import grpc

    from gateway.fleet.agent.announcement_stream import follow_announcements, stream_announcements

    with closing(RunningServer(tmp_path, stream=Address(LOOPBACK, 0))) as server:
        gateway, address = server.pair("pump-7"), stream_address(server)
        server.repository.add("maps", "meters", "1", MAPS)

        async def listen() -> None:
            notified = asyncio.Event()
            following = asyncio.create_task(follow_announcements(gateway, address, notified.set))
            async with (
                asyncio.timeout(scaled_timeout(10)),
                aclosing(stream_announcements(gateway, address)) as marks,
            ):
                first = await anext(marks)
                while not notified.is_set():  # the subscriber may still be connecting
                    await asyncio.to_thread(server.repository.renew)
                    assert await anext(marks) != first
                following.cancel()
                await asyncio.to_thread(server.send_request, "shut-out", gateway="pump-7")
                for stream in (marks, stream_announcements(gateway, address)):
                    with pytest.raises(grpc.aio.AioRpcError, match="PERMISSION_DENIED"):
                        _ = [mark async for mark in stream]

        server.background.call(listen(), within_s=30)  # grpc.aio supports only one event loop per process


@pytest.mark.integration
def test_handshakes_overlap_while_the_servers_certificate_is_renewed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    import grpc

    from gateway.fleet.agent.announcement_stream import stream_announcements

    monkeypatch.setattr(
        "gateway.fleet.agent.announcement_stream.FIRST_RESPONSE_TIMEOUT_S", scaled_timeout(0.5)
    )
    monkeypatch.setattr(service, "CERTIFICATE_CHECK_S", TICK_S)
    with closing(RunningServer(tmp_path, stream=Address(LOOPBACK, 0))) as server:
        gateway, address = server.pair("pump-7"), stream_address(server)
        mark, certificate = server.send_request("await-news", seen=""), server.locations.server / GENERATED

        async def first_mark() -> str | None:
            with suppress(grpc.aio.AioRpcError, TimeoutError):
                async with aclosing(stream_announcements(gateway, address)) as marks:
                    return await anext(marks, None)

        async def connect_in_bursts() -> None:
            for burst in range(40):
                if burst % 10 == 0:
                    certificate.unlink(missing_ok=True)
                while mark not in await asyncio.gather(*(first_mark() for _ in range(8))):
                    continue  # the listener is restarting

        server.background.call(connect_in_bursts(), within_s=40)
        until(certificate.exists, "a new certificate")

        def serves_new_certificate() -> bool:
            with suppress(OSError):
                return ssl.get_server_certificate((address.host, address.port)) in certificate.read_text()

        until(serves_new_certificate, "the stream has the new certificate")


@pytest.mark.long
@pytest.mark.interop
def test_grpcurl_reads_the_stream_with_a_certificate_and_not_without(tmp_path: Path) -> None:
    with closing(RunningServer(tmp_path, stream=Address(LOOPBACK, 0))) as server:
        gateway = server.pair("pump-7")
        command = [require("grpcurl"), "-max-time", scaled_timeout(1), "-cacert", gateway.authority]
        command += ["-import-path", ROOT / "proto", "-proto", "edgegateway/fleet/v1/news_service.proto"]

        def watch(*tls_options: object) -> str:
            args = [*command, *tls_options, stream_address(server), "edgegateway.fleet.v1.NewsService/Watch"]
            return subprocess.run(list(map(str, args)), capture_output=True, text=True, check=False).stdout

        mark = server.send_request("await-news", seen="")
        assert json.loads(watch("-cert", gateway.certificate, "-key", gateway.signing_key)) == {"mark": mark}
        assert watch() == ""


@pytest.mark.integration
def test_the_server_loads_only_what_its_settings_need() -> None:
    loaded = modules_loaded_by("import gateway.fleet.server.main, gateway.fleet.server.process")
    assert_not_loaded(["grpc", "tuf", "pydantic", "gateway.cluster.client", "smtplib"], loaded)
