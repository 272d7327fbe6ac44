"""A source with `protocol: http`, over real sockets."""

from __future__ import annotations

import asyncio
import base64
import gzip
import re
from pathlib import Path

import pytest

from drivers.hl7 import receiver
from drivers.hl7.over_http import source as http_source
from tests.aio.memory import until
from tests.drivers.hl7.http_rig import Message, Source, read_message, request, running_source
from tests.drivers.hl7.receivers import message
from tests.support.certificates import Authority
from tests.support.peers import require


def post(body: bytes, *fields: str, keys: dict | None = None, **options: str) -> tuple[Message, Source]:
    async def work() -> tuple[Message, Source]:
        async with running_source(**keys or {}) as source:
            return await source.post(body, *fields, **options), source

    return asyncio.run(work())


def codes(response: Message) -> list[str]:
    return re.findall(r"MSA\|(\w\w\|\w*)", response.body.decode())


def test_the_response_waits_for_the_disk_and_the_connection_is_kept() -> None:
    async def work() -> None:
        async with running_source() as source:
            reader, writer = await source.connect()
            source.on_disk.clear()
            writer.write(request(message(1)) + request(message(2)))
            first = asyncio.create_task(read_message(reader))
            await until(lambda: source.taken)
            assert (await source.post(b"", start="GET /")).status == 405
            assert not first.done()
            source.on_disk.set()
            assert codes(await first) + codes(await read_message(reader)) == ["AA|C1", "AA|C2"]
            assert source.taken == [message(1), message(2)]

    asyncio.run(work())


@pytest.mark.parametrize(
    ("sent", "returned"),
    [
        ("x-application/hl7-v2+er7; charset=utf-8", "x-application/hl7-v2+er7"),
        ('Application/HL7-v2;CHARSET="UTF-8"', "application/hl7-v2"),
        ("text/plain", "application/hl7-v2"),
    ],
)
def test_the_response_has_the_content_type_of_the_request_and_a_date(sent: str, returned: str) -> None:
    response, _ = post(message(1), content_type=sent)
    assert f"Content-Type: {returned}; charset=utf-8\r\n" in response.head
    assert re.search(r"Date: \w{3}, .* GMT", response.head)


QUERY = b"MSH|^~\\&|A||B||20260101||QRY^A19|C1|P|2.5\r"


@pytest.mark.parametrize(
    ("body", "mode", "status", "expected", "stored"),
    [
        (message(1, accept="AL", application="AL"), "auto", 200, ["AA|C1"], 1),
        (message(1, accept="AL", application="NE"), "auto", 200, ["CA|C1"], 1),
        (message(1, accept="NE", application="NE"), "auto", 204, [], 1),
        (message(1, accept="NE", application="NE"), "original", 200, ["AA|C1"], 1),
        (QUERY, "auto", 200, ["AR|C1"], 0),
        (QUERY, "none", 422, [], 0),
        (b"BHS|^~\\&\r" + QUERY + message(2) + b"BTS|2\r", "auto", 200, ["AR|C1", "AA|C2"], 1),
        (b"".join(map(message, range(600))), "auto", 200, [f"AA|C{n}" for n in range(600)], 600),
    ],
    ids=range(8),
)
def test_acknowledgements(body: bytes, mode: str, status: int, expected: list[str], stored: int) -> None:
    response, source = post(body, keys={"ack_mode": mode})
    assert (response.status, codes(response), len(source.taken)) == (status, expected, stored)


def named(name: str, character_set: str) -> str:
    return f"MSH|^~\\&|{name}||B||20260101||ADT^A01|C1|P|2.5{character_set and f'||||||{character_set}'}\r"


@pytest.mark.parametrize(
    ("body", "charset", "default", "stored"),
    [
        (named("Müller", "").encode(), "utf-8", None, named("Müller", "UNICODE UTF-8").encode()),
        (named("Müller", "").encode(), "", None, named("Müller", "UNICODE UTF-8").encode()),
        (named("Müller", "").encode(), "utf-8", "8859/1", named("Müller", "8859/1").encode("latin-1")),
        (named("Müller", "8859/1").encode(), "utf-8", None, named("Müller", "8859/1").encode("latin-1")),
        (named("Łoś", "8859/1").encode(), "utf-8", None, named("Łoś", "UNICODE UTF-8").encode()),
        (named("Müller", "8859/1").encode("latin-1"), "iso-8859-1", None, None),
        (named("Müller", "8859/1").encode("latin-1"), "utf-8", None, None),  # the header is wrong
        (named("Müller", "UNICODE UTF-8").encode(), "utf-8", None, None),
        (named("€", "").encode("cp1252"), "windows-1252", None, named("€", "UNICODE UTF-8").encode()),
        (named("Müller", "").encode("utf-16"), "utf-16", None, named("Müller", "UNICODE UTF-8").encode()),
    ],
    ids=range(10),
)
def test_the_stored_message_is_valid_in_its_msh_18(body, charset, default, stored) -> None:
    content_type = "application/hl7-v2" + (charset and f"; charset={charset}")
    response, source = post(body, content_type=content_type, keys={"character_set": default})
    assert source.taken == [stored or body]
    assert re.search(r"\|(Müller|Łoś|€)\|.*UNICODE UTF-8\rMSA\|AA", response.body.decode())


def test_chunked_and_compressed_bodies() -> None:
    data = message(1, rest="NTE|" + "x" * 900_000)
    packed = gzip.compress(data)
    chunks = b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in (packed[:7], packed[7:], b""))
    response, source = post(chunks, "Transfer-Encoding: chunked", "Content-Encoding: gzip")
    assert (codes(response), source.taken) == (["AA|C1"], [data])
    assert source.receiver.read_ahead.held_bytes == 0


LONG = message(1, rest="NTE|" + "x" * 2000)


@pytest.mark.parametrize(
    ("body", "fields", "options", "status", "text"),
    [
        (message(1), [], {"start": "POST /other"}, 404, "expected /hl7"),
        (message(1), [], {"start": "PUT /hl7"}, 405, "expected POST"),
        (message(1), ["Origin: http://localhost"], {}, 403, "browser"),
        (message(1), ["Bad Name: DOE"], {}, 400, "unreadable"),
        (b"<ADT_A01/>", [], {"content_type": "application/hl7-v2+xml"}, 415, "pipe-delimited"),
        (message(1), [], {"content_type": "text/plain; charset=rot13"}, 415, "charset"),
        (message(1), ["Content-Encoding: br"], {}, 415, "gzip"),
        (gzip.compress(message(1))[:-3], ["Content-Encoding: gzip"], {}, 400, "damaged"),
        (message(1).replace(b"\r", b""), [], {}, 400, "--data-binary"),
        (b"DOE^JANE", [], {}, 400, "no MSH"),
        (b"", [], {}, 400, "no MSH"),
        (LONG, [], {}, 413, "message_max"),
        (gzip.compress(LONG), ["Content-Encoding: gzip"], {}, 413, "message_max"),
        (b"%x\r\n%s" % (len(LONG), LONG), ["Transfer-Encoding: chunked"], {}, 413, "message_max"),
    ],
    ids=range(14),
)
def test_transport_errors_are_plain_text(body, fields, options, status, text) -> None:
    keys = {"path": "/hl7", "message_max": "1kB"}
    response, source = post(body, *fields, keys=keys, **{"start": "POST /hl7/?a=1", **options})
    assert (response.status, source.taken) == (status, [])
    assert "text/plain" in response.head
    assert text in response.body.decode()
    assert b"DOE" not in response.body


def test_full_storage_is_a_temporary_error() -> None:
    async def work() -> None:
        async with running_source() as source:
            source.is_full = True
            response = await source.post(message(1))
            assert (response.status, source.receiver.refused) == (503, 0)
            assert "Retry-After" in response.head
            source.is_full = False
            assert codes(await source.post(message(1))) == ["AA|C1"]

    asyncio.run(work())


def test_logins(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("pä:ss\n", encoding="utf-8")
    (tmp_path / "token").write_text("0123456789abcdef\n")
    keys = {"username": "his", "password_file": f"{tmp_path}/password", "token_file": f"{tmp_path}/token"}

    def basic(text: str) -> str:
        return f"Basic {base64.b64encode(text.encode()).decode()}"

    async def work() -> None:
        async with running_source(**keys) as source:
            assert 'WWW-Authenticate: Basic realm="hl7", Bearer' in (await source.post(message(1))).head
            for login in (basic("his:"), basic("lab:pä:ss"), "Basic a", "Bearer", "Bearer 0123", "Digest x"):
                assert (await source.post(message(1), f"Authorization: {login}")).status == 401
            assert not source.taken
            for login in (basic("his:pä:ss"), "bearer 0123456789abcdef"):
                assert (await source.post(message(1), f"Authorization: {login}")).status == 200

    asyncio.run(work())


@pytest.mark.parametrize("content", [None, "\n"])
def test_a_source_does_not_listen_without_its_token(tmp_path: Path, content: str | None) -> None:
    if content is not None:
        (tmp_path / "token").write_text(content)

    async def work() -> None:
        source = Source({"token_file": f"{tmp_path}/token"})
        task = asyncio.create_task(source.receiver.run(source))
        await until(lambda: source.receiver.last_error)
        assert source.receiver.last_error.startswith("token_file: found")
        assert source.receiver.listener is None
        task.cancel()
        source.receiver.close()

    asyncio.run(work())


def test_a_stalled_request_times_out_but_an_idle_connection_stays(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http_source, "STALL_NS", 50_000_000)

    async def work() -> None:
        async with running_source() as source:
            idle_reader, idle_writer = await source.connect()
            for part in (request(message(1))[:-5], b"POST / HT"):
                reader, writer = await source.connect()
                writer.write(part)
                assert await reader.read() == b""
            idle_writer.write(request(message(2)))
            assert codes(await read_message(idle_reader)) == ["AA|C2"]
            assert source.taken == [message(2)]

    asyncio.run(work())


def test_large_bodies_share_the_memory_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(receiver, "READ_AHEAD_BYTES_MAX", 500_000)
    bodies = [message(number, rest="NTE|" + "x" * 2_000_000) for number in range(4)]

    async def work() -> None:
        async with running_source() as source:
            source.on_disk.clear()
            posts = [asyncio.create_task(source.post(body)) for body in bodies]
            await until(lambda: source.taken)
            short = asyncio.create_task(source.post(message(9)))
            await until(lambda: message(9) in source.taken)
            assert len(source.taken) == 2
            assert source.receiver.read_ahead.held_bytes < 4_000_000
            source.on_disk.set()
            assert [response.status for response in await asyncio.gather(short, *posts)] == [200] * 5
            assert source.receiver.read_ahead.held_bytes == 0

    asyncio.run(work())


@pytest.mark.interop
def test_curl_over_tls_with_a_token_and_100_continue(tmp_path: Path) -> None:
    require("curl")
    authority = Authority(tmp_path, "clinic")
    certificate, key = authority.issue("gateway", dns="localhost")
    (tmp_path / "token").write_text("0123456789abcdef")
    (tmp_path / "message").write_bytes(message(1))
    keys = {"cert": str(certificate), "key_file": str(key), "token_file": f"{tmp_path}/token"}

    async def work() -> None:
        async with running_source(transport="tls", **keys) as source:
            curl = await asyncio.create_subprocess_exec(
                "curl", "-sS", "-i", "-4", "--noproxy", "*", "--cacert", authority.file,
                "--oauth2-bearer", "0123456789abcdef", "-H", "Expect: 100-continue",
                "--data-binary", f"@{tmp_path}/message", f"https://localhost:{source.port}/",
                stdout=asyncio.subprocess.PIPE,
            )  # fmt: skip
            output, _ = await curl.communicate()
            assert re.search(rb"100 Continue.*200 OK.*MSA\|AA\|C1", output, re.DOTALL)
            assert source.taken == [message(1)]

    asyncio.run(work())


def test_escape_sequences_are_converted_with_the_message() -> None:
    _, source = post((named("Ł", "8859/1") + "NTE|M\\XFC\\ller\\X0D\\\\E\\XFC\\E\\\r").encode())
    assert source.taken == [(named("Ł", "UNICODE UTF-8") + "NTE|Müller\\X0D\\\\E\\XFC\\E\\\r").encode()]


@pytest.mark.parametrize(("missing", "expected"), [(0, ["AA|C1", "AA|C2"]), (5, ["AA|C1"])])
def test_a_client_that_closes_its_side_gets_its_responses(missing: int, expected: list[str]) -> None:
    async def work() -> None:
        async with running_source() as source:
            reader, writer = await source.connect()
            source.on_disk.clear()
            data = request(message(1)) + request(message(2))
            writer.write(data[: len(data) - missing])
            writer.write_eof()
            await until(lambda: source.taken)
            await source.post(b"", start="GET /")  # meanwhile the source sees the end
            source.on_disk.set()
            assert codes(Message("", await reader.read())) == expected
            assert len(source.taken) == len(expected)

    asyncio.run(work())
