"""A destination with a `url`, its configuration and its probe."""

from __future__ import annotations

import asyncio
import contextlib
import gzip
from pathlib import Path

import pytest
from click.testing import CliRunner

from drivers.hl7.config import Hl7Destination as Model
from drivers.hl7.config import Hl7Source
from drivers.hl7.destination import Hl7Destination
from drivers.hl7.tools.commands import probe
from gateway.core.contracts.document_transport import ConfirmationFollows, HoldQueue
from gateway.core.errors import LinkError
from tests.drivers.hl7.http_rig import ack, running_server, running_source
from tests.drivers.hl7.receivers import message, outgoing
from tests.support.certificates import Authority
from tests.support.dead_port import dead_port


def destination(url: str, **keys: object) -> contextlib.closing[Hl7Destination]:
    return contextlib.closing(Hl7Destination(Model.model_validate({"driver": "hl7", "url": url, **keys})))


def send(respond, data: bytes, *, times: int = 1, **keys: object) -> tuple[list, list]:
    """Return the results or errors of sending a message, and the requests."""

    async def work() -> tuple[list, list]:
        results = []
        async with running_server(respond) as server:
            with destination(server.url, **keys) as sender:
                for _ in range(times):
                    try:
                        results.append(await sender.send(outgoing(data)))
                    except LinkError as error:
                        results.append(error)
        assert "DOE" not in str(results)
        return results, server.requests

    return asyncio.run(work())


def test_requests_follow_the_specification_and_share_a_connection() -> None:
    async def work() -> None:
        async with running_server(lambda body: (200, ack(body))) as server:
            with destination(server.url) as sender:
                assert [await sender.send(outgoing(message(n))) for n in (1, 2)] == [None, None]
        assert [request.body for request in server.requests] == [message(1), message(2)]
        assert len(server.served) == 1
        head = server.requests[0].head
        assert head.startswith("POST /lab?site=1 HTTP/1.1\r\n")
        assert "Content-Type: application/hl7-v2; charset=utf-8\r\n" in head
        assert "\r\nDate: " in head

    asyncio.run(work())


SILENT = message(1, accept="NE", application="NE")
ERRORS_ONLY = message(1, accept="ER", application="ER")
CA, AE, AR = (ack(message(1), code) for code in ("CA", "AE", "AR"))


@pytest.mark.parametrize(
    ("data", "status", "body", "mode", "expected"),
    [
        (message(1), 200, ack(message(1), "CA"), "auto", None),
        (message(1), 200, ack(message(1), to=""), "auto", None),
        (message(1), 200, ack(message(1), "AE"), "auto", "the receiver responded with AE"),
        (message(1), 500, ack(message(1), "AE"), "auto", "the receiver responded with AE"),
        (message(1), 200, ack(message(1), "AR"), "none", "the receiver responded with AR"),
        (message(1), 400, b"DOE", "auto", "the receiver responded with 400 Bad Request"),
        (message(1), 202, b"", "none", None),
        (SILENT, 204, b"", "auto", None),
        (message(1), 200, b"<html>DOE", "auto", LinkError("without an acknowledgement")),
        (message(1), 200, ack(message(2)), "auto", LinkError("another control ID")),
        (SILENT, 200, ack(message(2), "AE"), "auto", LinkError("another control ID")),
        (message(1), 500, ack(message(1)), "auto", LinkError("500 Internal Server Error")),
        (message(1), 401, b"DOE", "none", LinkError("check the login")),
        (message(1), 302, b"", "none", LinkError("redirects are not followed")),
        (message(1), 200, b"x" * 1_000_001, "auto", LinkError("exceeds the limit")),
        (message(1), 200, CA + AE, "auto", "the receiver responded with AE"),
        (message(1, accept="AL", application="NE"), 200, CA + AE, "auto", "the receiver responded with AE"),
        (ERRORS_ONLY, 200, b"<html>DOE", "auto", LinkError("not an acknowledgement")),
        (ERRORS_ONLY, 200, gzip.compress(AE), "auto", "the receiver responded with AE"),
        (ERRORS_ONLY, 200, b"\r\n", "auto", None),
        (message(1), 200, b"OK", "none", None),
        (message(1), 401, AR, "auto", LinkError("check the login")),
        (message(1), 503, AR, "auto", LinkError("503")),
        (message(1), 200, b"\xef\xbb\xbf \t" + CA, "auto", None),
        (message(1), 200, b" " + CA + b"\n  " + AE, "auto", "the receiver responded with AE"),
        (SILENT, 200, b"OK\n", "auto", None),
        (SILENT, 200, gzip.compress(b'{"status": "accepted"}'), "auto", None),
        (SILENT, 200, b'{"success": false}', "auto", LinkError("not an acknowledgement")),
        (message(1), 200, b"OK", "auto", LinkError("without an acknowledgement")),
    ],
    ids=range(29),
)
def test_outcomes(data: bytes, status: int, body: bytes, mode: str, expected: object) -> None:
    (result,), _ = send(lambda _body: (status, body), data, ack_mode=mode)
    if isinstance(expected, LinkError):
        assert isinstance(result, LinkError)
        assert str(expected) in str(result)
    else:
        assert result == expected


@pytest.mark.parametrize(("response", "is_held"), [(None, True), ((500, b""), True), ((503, b""), False)])
def test_only_copies_that_may_have_been_processed_hold_the_queue(response, is_held: bool) -> None:
    results, _ = send(lambda _body: response, message(1), times=3, copies=2)
    assert [isinstance(result, HoldQueue) for result in results] == [False, False, is_held]


def test_an_outage_never_holds_the_queue() -> None:
    async def work() -> None:
        with destination(f"http://127.0.0.1:{dead_port()}", copies=1) as sender:
            for _ in range(3):
                with pytest.raises(LinkError, match="refused"):
                    await sender.send(outgoing(message(1)))

    asyncio.run(work())


def test_messages_are_sent_as_utf_8() -> None:
    def text(character_set: str) -> str:
        return f"MSH|^~\\&|A||B||20260101||ADT^A01|C1|P|2.5||||||{character_set}\rPID|||1||Müller\r"

    results, requests = send(lambda body: (200, ack(body)), text("8859/1").encode("latin-1"))
    assert (results, requests[0].body) == ([None], text("UNICODE UTF-8").encode())
    (reason,), requests = send(lambda body: (200, ack(body)), text("").encode("latin-1"))
    assert reason.startswith("MSH-18: found bytes that are neither ASCII nor UTF-8")
    assert not requests


@pytest.mark.parametrize(("code", "expected"), [("AA", None), ("AE", "the receiver responded with AE")])
def test_the_application_acknowledgement_arrives_at_a_source(code: str, expected: str | None) -> None:
    data = message(1, accept="AL", application="AL")

    async def work() -> None:
        async with running_server(lambda body: (200, ack(body, "CA"))) as server:
            with destination(server.url, timeout="1h") as sender:
                with pytest.raises(ConfirmationFollows) as pending:
                    await sender.send(outgoing(data))
                assert sender.match_acknowledgement(ack(message(2), code), sender="127.0.0.1") is None
                sender.match_acknowledgement(ack(data, code), sender="127.0.0.1").apply()
                assert await pending.value.answer == expected

    asyncio.run(work())


def test_mutual_tls_and_a_renewed_password(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "clinic")

    def keys(name: str, password: str) -> dict[str, str]:
        certificate, key = authority.issue(name, dns="localhost")
        (tmp_path / f"{name}.txt").write_text(password)
        login = {"username": "his", "password_file": f"{tmp_path}/{name}.txt"}
        return {"ca": str(authority.file), "cert": str(certificate), "key_file": str(key), **login}

    async def work() -> None:
        async with running_source(transport="tls", **keys("lab", "new")) as source:
            url, client_keys = f"https://localhost:{source.port}", keys("gateway", "old")
            with destination(url, **client_keys) as sender:
                with pytest.raises(LinkError, match="401"):
                    await sender.send(outgoing(message(1)))
                (tmp_path / "gateway.txt").write_text("new")
                assert await sender.send(outgoing(message(1))) is None
            anonymous = {**client_keys, "cert": None, "key_file": None}
            with destination(url, **anonymous) as sender, pytest.raises(LinkError):
                await sender.send(outgoing(message(2)))
            assert source.taken == [message(1)]

    asyncio.run(work())


@pytest.mark.parametrize(
    ("model", "keys", "found"),
    [
        (Model, {}, "no 'host'"),
        (Model, {"host": "localhost", "url": "http://localhost"}, "host together with url"),
        (Model, {"host": "localhost", "token_file": "t"}, "token_file with MLLP"),
        (Model, {"url": "http://localhost", "ca": "ca.pem"}, "ca without TLS"),
        (Model, {"url": "https://localhost", "transport": "tls"}, "transport together with url"),
        (Hl7Source, {"listen": "localhost", "token_file": "t"}, "token_file with MLLP"),
        (Hl7Source, {"listen": "localhost", "transport": "tls", "cert": "c", "key_file": "k"}, "no 'ca'"),
        (
            Hl7Source,
            {"listen": "localhost", "protocol": "http", "username": "his"},
            "only one of username and password_file",
        ),
    ],
)
def test_contradicting_keys(model, keys: dict[str, str], found: str) -> None:
    problems = model.model_validate({"driver": "hl7", **keys}).problems()
    assert [problem.found for problem in problems] == [found]


@pytest.mark.parametrize(("code", "exit_code"), [("AA", 0), ("AE", 1)])
def test_probe(tmp_path: Path, code: str, exit_code: int) -> None:
    (tmp_path / "orders.hl7").write_bytes(message(1).replace(b"\r", b"\n"))
    (tmp_path / "token").write_text("secret")
    options = [f"{tmp_path}/orders.hl7", "--token-file", f"{tmp_path}/token", "--state", str(tmp_path)]

    async def work() -> None:
        async with running_server(lambda body: (200, ack(body, code))) as server:
            result = await asyncio.to_thread(CliRunner().invoke, probe, [server.url, *options])
        assert (result.exit_code, result.output.splitlines()[-1][:4]) == (exit_code, f"  {code}")
        assert server.requests[0].body == message(1)
        assert "Authorization: Bearer secret" in server.requests[0].head

    asyncio.run(work())


def test_a_retry_posts_the_current_version_of_a_document() -> None:
    old, new = message(1, rest="ZPI|1\r"), message(1)

    async def work() -> None:
        async with running_server(lambda body: (503, b"") if body == old else (200, ack(body))) as server:
            with destination(server.url) as sender:
                with pytest.raises(LinkError):
                    await sender.send(outgoing(old))
                assert await sender.send(outgoing(new)) is None
        assert [request.body for request in server.requests] == [old, new]

    asyncio.run(work())
