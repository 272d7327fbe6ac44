"""The destination counts an object as delivered only if the archive lists it, and explains all else."""

from __future__ import annotations

import asyncio
import contextlib
import re
from functools import partial

import pytest
from click.testing import CliRunner
from msgspec.structs import replace

from drivers.dicom.documents import KIND
from drivers.dicomweb.config import DicomWebDestination
from drivers.dicomweb.destination import StowDestination
from drivers.dicomweb.wire.store_response import Outcome, encode_json, encode_xml
from gateway.cli.main import cli
from gateway.core.contracts.document_transport import ConfirmationFollows, OutgoingDocument
from gateway.core.documents.document import Document
from gateway.core.errors import LinkError, StorageError
from tests.api.connections.connection_rig import assert_result, running
from tests.support.declared_limits import reaches
from tests.support.misbehaving_server import endless, serving
from tests.support.planted_patients import NUMBER

STORED = encode_json([Outcome("1.2", "1.3.1"), Outcome("1.2", "1.3.2")])


def failed(reason: int, encode=encode_json) -> bytes:
    return encode([Outcome("1.2", "1.3", reason)])


def outgoing(name: str = "1", *, padding: int = 0, chunks=None) -> OutgoingDocument:
    data = KIND.example({"SOPClassUID": "1.2", "SOPInstanceUID": f"1.3.{name}"}) + b"\xff" * padding
    return OutgoingDocument(
        id=name, document=Document.of("dicom", data), label="", file_name="", may_be_repeated=False,
        chunks=partial(chunks or iter, [data]),
    )  # fmt: skip


def responding(respond):
    """Return a script that reads each request, and sends the status and body from `respond`."""

    def script(peer) -> None:
        with peer.makefile("rb") as file:
            while head := b"".join(iter(lambda: file.readline().rstrip(), b"")):
                length = int((re.search(rb"Content-Length: (\d+)", head) or (0, 0))[1])
                if len(body := file.read(length)) < length:
                    return
                status, body = respond(head + body)
                peer.sendall(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n" % (status, len(body)) + body)

    return script


def send(script, *documents: OutgoingDocument, **keys) -> list[str]:
    """Send the documents, and describe each outcome."""

    async def attempt(destination, document) -> str:
        try:
            rejection = await destination.send(document)
        except ConfirmationFollows:
            return "postponed"
        except (LinkError, StorageError) as error:
            return f"retry: {error}"
        return "delivered" if rejection is None else f"rejected: {rejection}"

    async def main(port: int) -> list[str]:
        model = DicomWebDestination(driver="dicomweb", url=f"http://127.0.0.1:{port}/rs/", **keys)
        with contextlib.closing(StowDestination(model)) as destination:
            return [await attempt(destination, document) for document in documents]

    with serving(script) as port:
        return asyncio.run(main(port))


@pytest.mark.parametrize(
    ("status", "body", "expected"),
    [
        (200, STORED, "delivered"),
        (202, encode_xml([Outcome("1.2", "1.3.1")]), "delivered"),
        (200, encode_json([Outcome("1.2", "1.3.11")]), "retry: .*another SOP Instance UID"),
        (200, encode_xml([Outcome("1.3.1", "1.3.11")]), "retry: .*another SOP Instance UID"),
        (200, b"", "retry: .*did not list the object"),
        (200, b"<html>Please log in</html>", "retry: .*did not list the object"),
        (202, b"{}", "retry: .*did not list the object"),
        (200, failed(0x0110), "rejected: .*0110: processing failure"),
        (202, failed(0xC122, encode_xml), "rejected: .*C122: transfer syntax not supported"),
        (409, failed(0xA701), "retry: .*A701: out of resources"),
        (409, NUMBER.encode(), "rejected: the archive responded with 409 Conflict$"),
        (413, b"", "rejected: .*413"),
        (401, failed(0x0124), "retry: .*check the token"),
        (404, b"", "retry: .*check that `url`"),
        (302, b"", "retry: .*redirects are not followed"),
        (503, STORED, "retry: .*503"),
    ],
)
def test_response(status, body, expected) -> None:
    (outcome,) = send(responding(lambda _request: (status, body)), outgoing())
    assert re.match(expected, outcome)


def test_object_that_keeps_failing_is_overtaken_and_then_rejected() -> None:
    script = responding(lambda request: (500, b"") if b"1.3.bad" in request else (200, STORED))
    outcomes = send(script, *map(outgoing, ("bad", "bad", "bad", "1", "bad", "2", "bad")))
    assert [outcome.partition(":")[0] for outcome in outcomes] == [
        "retry", "retry", "postponed", "delivered", "postponed", "delivered", "rejected",
    ]  # fmt: skip


def test_damaged_stored_file_never_completes_a_request() -> None:
    def damaged(chunks):
        yield from chunks
        raise StorageError("file is damaged")

    requests = []
    script = responding(lambda request: requests.append(request[:20]) or (200, STORED))
    outcomes = send(script, outgoing(padding=2_000_000, chunks=damaged), outgoing("2", padding=2_000_000))
    assert (outcomes, requests) == (["retry: file is damaged", "delivered"], [b"POST /rs/studies HTT"])


def test_early_response_ends_the_upload() -> None:
    script = endless(b"HTTP/1.1 413 X\r\nContent-Length: 0\r\n\r\n", b"\0", pause_s=0.05)
    assert "rejected: the archive responded with 413" in send(script, outgoing(padding=30_000_000))[0]


@pytest.mark.integration
def test_archive_that_stops_reading_times_out() -> None:
    script = endless(b"HTTP/1.1 200 OK\r\nA: ", b"a", pause_s=0.02)
    assert send(script, outgoing(padding=30_000_000), timeout="300ms")[0].startswith("retry: ")


@reaches("drivers.dicomweb.client.RESPONSE_BYTES_MAX")
def test_endless_response_is_aborted() -> None:
    assert "exceeds the limit" in send(endless(b"HTTP/1.1 200 OK\r\n\r\n", b" " * 65_536), outgoing())[0]


@pytest.mark.parametrize(
    ("response", "code", "text"),
    [
        ((204, b""), 0, "responds to a search"),
        ((403, b""), 0, "may still store"),
        ((200, b"<p>"), 1, "base URL"),
    ],
)
def test_probe(response, code, text) -> None:
    with serving(responding(lambda _request: response)) as port:
        result = CliRunner().invoke(cli, ["probe", "dicomweb", f"http://127.0.0.1:{port}/rs"])
    assert (min(result.exit_code, 1), text in result.output + str(result.exception)) == (code, True)


@pytest.mark.integration
def test_connection_tests(tmp_path) -> None:
    async def main(port: int) -> None:
        archive = {"driver": "dicomweb", "url": f"http://127.0.0.1:{port}", "token_file": "credential:t"}
        source = {
            "driver": "dicomweb",
            "listen": "127.0.0.1:0",
            "clients": {"a": {"token_file": "credential:t"}},
        }
        async with running(tmp_path) as rig:
            for token, outcomes in (("right" * 4, ("passed", "passed")), ("wrong", ("failed", "failed"))):
                secrets = {"t": token}
                assert_result(
                    await rig.new("documents.destinations.d", archive, secrets=secrets), outcomes[0]
                )
                assert_result(await rig.new("documents.sources.s", source, secrets=secrets), outcomes[1])

    with serving(responding(lambda request: (204 if b"Bearer right" in request else 401, b""))) as port:
        asyncio.run(main(port))


def test_the_whole_response_is_reported_but_is_not_in_the_reason() -> None:
    responses: list[str] = []
    document = replace(outgoing(), on_response=responses.append)
    (outcome,) = send(responding(lambda _: (400, f"{NUMBER} is unknown".encode())), document)
    assert responses == [f"400 Bad Request\n{NUMBER} is unknown"]
    assert NUMBER not in outcome
