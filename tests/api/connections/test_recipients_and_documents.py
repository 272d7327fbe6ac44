"""Connection tests of mail recipients and of document sources and destinations."""

from __future__ import annotations

import asyncio
import json
import ssl

import pytest

from gateway.features.demo.ports import free_port
from tests.api.connections.connection_rig import assert_result, recording, running
from tests.drivers.hl7.http_rig import running_source
from tests.features.alarms.notifications import mail_rig
from tests.features.alarms.notifications.mail_rig import ANNA
from tests.support.certificates import Authority
from tests.support.dead_port import dead_port
from tests.support.peers import require

pytestmark = pytest.mark.slow

DESTINATION = "documents.destinations.d"


@pytest.mark.interop
@pytest.mark.filterwarnings("ignore:Session.login_data:DeprecationWarning")
def test_mail_is_sent_only_on_request(tmp_path):
    require("aiosmtpd")
    from aiosmtpd.smtp import AuthResult

    authority, context = Authority(tmp_path, "ca"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("mail"))

    def authenticate(*arguments):
        return AuthResult(success=arguments[-1].password == b"right-password", handled=False)

    async def main(box, port):
        server = {
            "server": f"127.0.0.1:{port}",
            "from": "g@plant.example",
            "username": "g",
            "password_file": "credential:pw",
        }
        trusted, right = {**server, "ca": str(authority.file)}, {"pw": "right-password"}
        async with running(tmp_path) as rig:
            assert_result(await rig.new("notify.server", trusted, secrets=right), "passed", "login of g")
            assert_result(
                await rig.new("notify.server", trusted, secrets={"pw": "wrong"}), "failed", "login: 535"
            )
            assert_result(
                await rig.new("notify.server", server, secrets=right), "failed", "TLS certificate rejected"
            )
            changes = {"notify.server": trusted, "notify.to.r": {"mail": ["550@plant.example", ANNA]}}
            result = await rig.test("notify.to.r", changes, secrets=right)
            assert_result(result, "failed", "550@plant.example was rejected: 550")
            changes["notify.to.r"] = {"mail": [ANNA]}
            assert_result(await rig.test("notify.to.r", changes, secrets=right), "passed", "none was sent")
            assert box.delivered == []
            assert_result(await rig.test("notify.to.r", changes, secrets=right, send=True), "passed")
            assert box.delivered == [[ANNA]]

    with mail_rig.serving(tls_context=context, authenticator=authenticate) as (box, port):
        asyncio.run(main(box, port))


def test_hl7_over_http_checks_the_login_and_gets_no_message(tmp_path):
    for name in ("right", "wrong"):
        (tmp_path / name).write_text(name)

    async def main():
        async with running_source(token_file=f"{tmp_path}/right") as source:
            site = "documents:\n  destinations:\n" + "".join(
                f"    {name}: {{driver: hl7, url: 'http://127.0.0.1:{source.port}',\n"
                f"      token_file: {tmp_path}/{name}}}\n"
                for name in ("right", "wrong")
            )
            async with running(tmp_path, site) as rig:
                assert_result(await rig.test("documents.destinations.right"), "passed", "405")
                assert_result(await rig.test("documents.destinations.wrong"), "failed", "check the login")
            assert (source.taken, source.receiver.refused) == ([], 0)

    asyncio.run(main())


def test_mllp_and_folders_get_no_document(tmp_path):
    folder = tmp_path / "exchange"

    async def main(peer):
        async with running(tmp_path) as rig:
            assert_result(await rig.new(DESTINATION, {"driver": "hl7", "host": peer.address}), "passed")
            assert await peer.wait_for_connections() == [b""]
            refused = {"driver": "hl7", "host": f"127.0.0.1:{dead_port()}"}
            assert_result(await rig.new(DESTINATION, refused), "failed", "refused")
            entry = {"driver": "folder", "path": str(folder)}
            assert_result(await rig.new(DESTINATION, entry), "failed", "does not exist")
            folder.mkdir()
            assert_result(await rig.new(DESTINATION, entry), "passed")
            routed = {DESTINATION: entry, "documents.routes": [{"to": "d"}]}
            for address, outcome in ((peer.address, "failed"), (f"127.0.0.1:{free_port()}", "passed")):
                source = {"documents.sources.s": {"driver": "hl7", "listen": address}}
                assert_result(await rig.test("documents.sources.s", {**routed, **source}), outcome, address)
            assert not list(folder.iterdir())

    with recording() as peer:
        asyncio.run(main(peer))


def test_an_mllp_receiver_in_use_gets_no_second_connection(tmp_path):
    async def main(peer):
        inbox = tmp_path / "in"
        inbox.mkdir()
        (inbox / "a.hl7").write_text("MSH|^~\\&|A|B|C|D|20260101||ADT^A01|1|P|2.5\r")
        text = (
            f"documents:\n  sources:\n    s: {{driver: folder, path: {inbox}, type: hl7v2, settled: 100ms}}\n"
            f"  destinations:\n    d: {{driver: hl7, host: '{peer.address}'}}\n  routes: [{{to: d}}]\n"
        )
        async with running(tmp_path, text) as rig:
            while not any(peer.connections):  # noqa: ASYNC110 - there is no event to wait for
                await asyncio.sleep(0.01)
            result = await rig.test(DESTINATION)
            assert result["live"]
            assert not result["ok"]  # the receiver has acknowledged nothing
            assert len(peer.connections) == 1

    with recording() as peer:
        asyncio.run(main(peer))


def http(status, body):
    data = json.dumps(body).encode()
    return f"HTTP/1.1 {status} Classified\r\nContent-Length: {len(data)}\r\n\r\n".encode() + data


@pytest.mark.integration
def test_fhir_reads_the_metadata_and_shows_no_body(tmp_path):
    def respond(request):
        if request.startswith(b"GET /r4/metadata"):
            return http(200, {"resourceType": "CapabilityStatement", "fhirVersion": "4.0.1"})
        return http(401, {"error": "invalid_client", "error_description": "Classified"})

    async def main(peer):
        entry = {"driver": "fhir", "url": f"http://{peer.address}/r4"}
        login = {"client": "g", "secret_file": "credential:s", "token_url": f"http://{peer.address}/token"}
        async with running(tmp_path) as rig:
            assert_result(await rig.new(DESTINATION, entry), "passed", "FHIR 4.0.1")
            for keys, secrets, reason in (
                ({"url": f"http://{peer.address}/other"}, {}, "401 Unauthorized"),
                (login, {"s": "secret"}, "401 Unauthorized, invalid_client"),
            ):
                result = await rig.new(DESTINATION, {**entry, **keys}, secrets=secrets)
                assert_result(result, "failed", reason)
                assert "Classified" not in str(result)

    with recording(respond=respond) as peer:
        asyncio.run(main(peer))


@pytest.mark.integration
def test_dicom_sends_an_echo(tmp_path):
    from pynetdicom import AE
    from pynetdicom.sop_class import Verification

    async def main(port):
        entry = {"driver": "dicom", "host": f"127.0.0.1:{port}", "title": "ARCHIVE"}
        async with running(tmp_path) as rig:
            assert_result(await rig.new(DESTINATION, entry), "passed", "C-ECHO")
            assert_result(
                await rig.new(DESTINATION, {**entry, "title": "OTHER"}), "failed", "called AE title OTHER"
            )

    archive = AE(ae_title="ARCHIVE")
    archive.require_called_aet = True
    archive.add_supported_context(Verification)
    server = archive.start_server(("127.0.0.1", 0), block=False)
    try:
        asyncio.run(main(server.server_address[1]))
    finally:
        archive.shutdown()


def test_mqtt_recipient_refers_to_its_uplink(tmp_path):
    async def main():
        changes = {
            "uplinks.pager": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{dead_port()}"},
            "notify.to.r": {"mqtt": {"uplink": "pager", "topic": "alarms"}},
        }
        async with running(tmp_path) as rig:
            assert_result(await rig.test("notify.to.r", changes), "incomplete", "through the uplink pager")

    asyncio.run(main())
