"""A stored secret goes only to the peer for which the running configuration has it."""

from __future__ import annotations

import asyncio

import pytest

from tests.api.connections.connection_rig import assert_result, recording, running
from tests.support.certificates import Authority

STORED, TYPED = "stored-secret-1", "typed-secret-2"
REJECT = bytes.fromhex("20 03 00 86 00")  # CONNACK: bad user name or password
NO_CONTENT = b"HTTP/1.1 204 No Content\r\n\r\n"


def test_a_stored_password_is_withheld_from_another_broker(tmp_path):
    async def main(own, other):
        (tmp_path / "private").write_text("any file")
        text = (
            f"uplinks:\n  u: {{kind: mqtt, url: 'mqtt://{own.address}', username: a,\n"
            "      password_file: 'credential:pw', backoff: {min: 1h, max: 1h}}\n"
        )
        async with running(tmp_path, text, secrets={"pw": STORED, "unused": "x"}) as rig:
            await rig.until_state("uplink/u", "down")
            moved = {"uplinks.u.url": f"mqtt://{other.address}", "uplinks.u.username": "b"}
            for changes in (
                moved,
                {**moved, "uplinks.u.password_file": "../state/credentials/pw"},
                {"uplinks.u.password_file": "credential:unused"},
                {"uplinks.u.password_file": str(tmp_path / "private")},
                {"uplinks.u.url": f"mqtts://{own.address}"},
            ):
                result = await rig.test("uplinks.u", changes)
                assert_result(result, "incomplete", "type the secret of password_file again")
                assert result["retype"] == ["password_file"]
            assert not other.connections

            assert_result(
                await rig.test("uplinks.u", moved, secrets={"pw": TYPED}), "failed", "rejected the login"
            )
            [received] = other.connections
            assert TYPED.encode() in received
            assert (rig.state / "credentials" / "pw").read_text() == STORED
            assert not [
                file
                for file in rig.state.rglob("*")
                if file.is_file() and TYPED.encode() in file.read_bytes()
            ]

            await rig.test("uplinks.u", {"uplinks.u.keep_alive": "30s"})
            assert any(b"gwtest" in data and STORED.encode() in data for data in own.connections)

    with recording(respond=lambda _: REJECT) as own, recording(respond=lambda _: REJECT) as other:
        asyncio.run(main(own, other))


def test_a_stored_key_is_withheld_if_the_tls_settings_change(tmp_path):
    authority, stranger = Authority(tmp_path, "ca"), Authority(tmp_path, "other")
    cert, key = authority.issue("client")

    async def main(peer):
        text = (
            "documents:\n  destinations:\n"
            f"    d: {{driver: hl7, host: '{peer.address}', transport: tls, ca: {authority.file},\n"
            f"        cert: {cert}, key_file: {key}}}\n"
        )
        async with running(tmp_path, text) as rig:
            path = "documents.destinations.d"
            assert (await rig.test(path, {f"{path}.ca": str(stranger.file)}))["retype"] == ["key_file"]
            assert not peer.connections
            assert_result(await rig.test(path, {f"{path}.timeout": "9s"}), "failed", "TLS")

    with recording(greeting=b"no TLS here") as peer:
        asyncio.run(main(peer))


@pytest.mark.slow
def test_a_webhook_gets_stored_headers_only_at_its_url_and_no_redirect_is_followed(tmp_path):
    async def main(own, other, redirecting):
        text = f"notify:\n  to:\n    r:\n      webhook: http://{own.address}/hook\n"
        text += f"      headers: {{X-Key: {STORED}}}\n"
        async with running(tmp_path, text) as rig:
            result = await rig.test("notify.to.r")
            assert_result(result, "incomplete", "send a test message")
            assert result["can_send"]
            assert await own.wait_for_connections() == [b""]
            assert_result(await rig.test("notify.to.r", send=True), "passed")
            assert STORED.encode() in own.connections[-1]

            moved = {"notify.to.r.webhook": f"http://{other.address}/hook"}
            assert (await rig.test("notify.to.r", moved, send=True))["retype"] == ["headers.X-Key"]
            retyped = {
                "notify.to.r.webhook": f"http://{redirecting.address}/",
                "notify.to.r.headers.X-Key": TYPED,
            }
            result = await rig.test("notify.to.r", retyped, send=True)
            assert_result(result, "failed", "307 Temporary Redirect", "not followed")
            assert "Classified" not in str(result)
            assert not other.connections

    with recording(respond=lambda _: NO_CONTENT) as own, recording() as other:
        redirect = f"HTTP/1.1 307 Classified\r\nLocation: http://{other.address}/\r\n"
        redirect += "Content-Length: 10\r\n\r\nClassified"
        with recording(respond=lambda _: redirect.encode()) as redirecting:
            asyncio.run(main(own, other, redirecting))


@pytest.mark.slow
def test_a_typed_database_url_need_not_be_in_its_normal_form(tmp_path):
    async def main(peer):
        async with running(tmp_path) as rig:
            for url in (
                f"postgres://anna@{peer.address}/plant",
                f"postgresql://anna@{peer.address}/plant?sslmode=require",
            ):
                result = await rig.new("uplinks.u", {"kind": "postgres", "url": url})
                assert_result(result, "failed")
                assert result["retype"] == []

    with recording(respond=lambda _: NO_CONTENT) as peer:
        asyncio.run(main(peer))
    assert len(peer.connections) == 3  # the first URL tries with TLS, and then without
