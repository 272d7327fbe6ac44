"""One incoming HTTP connection: stores the messages of each request, and responds once they are on disk."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import re
from email.utils import formatdate
from functools import partial
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from drivers.hl7.frames import INLINE_BYTES_MAX, PendingAcks, with_default_character_set
from drivers.hl7.over_http.credentials import Login
from drivers.hl7.over_http.payload import ContentType, body_as_utf8, from_utf8, to_utf8
from drivers.hl7.over_http.request_body import RequestBody
from drivers.hl7.storing import FrameStore
from drivers.hl7.wire.acks import ErrorDetail
from drivers.hl7.wire.batches import each_message
from drivers.hl7.wire.header import HEADER_BYTES_MAX, read_header
from drivers.hl7.wire.mllp import STALL_NS
from gateway.aio.http.server_session import BadRequestError, RequestError, RequestHead
from gateway.aio.http.server_stream import ClientGoneError, ServerStream
from gateway.aio.server.listener import Connection
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.contracts.document_transport import DocumentIntake
from gateway.core.poison import isolated

if TYPE_CHECKING:
    from drivers.hl7.receiver import Hl7Receiver

_log = logging.getLogger("gateway.documents")

_EXTRA_FIELDS: Final = {405: [("Allow", "POST")], 503: [("Retry-After", "5")]}
# A header that runs into one of the usual second segments, at or after the version (MSH-12).
_JOINED_SEGMENTS: Final = re.compile(
    rb"MSH(?:\|[^|\r\n]*+){10}\|[^\r\n]*?(?:EVN|MFI|MSA|NTE|OBR|OBX|ORC|PID|PV1|QPD|QRD|SCH|SFT|UAC)\|"
)


class ResponseAcks(PendingAcks):
    """The acknowledgements in one response body: at most one for each message, in UTF-8."""

    def __init__(self, character_set: str | None) -> None:
        """`character_set` applies to messages that specify none."""
        super().__init__(frame=bytes)
        self._character_set: Final = character_set
        self.size_bytes = 0
        self.unreported: ErrorDetail | None = None  # a rejection for which no acknowledgement is due

    def select(self, acks: list[bytes]) -> list[bytes]:
        """Return the last of a message's acknowledgements: AA implies CA."""
        return acks[-1:]

    def add(self, acks: list[bytes], fault: ErrorDetail | None = None) -> None:
        """Append the last of a message's acknowledgements."""
        if not acks:
            self.unreported = self.unreported or fault
            return
        ack = acks[-1]
        try:
            if not ack.isascii():
                ack = with_default_character_set(ack, read_header(ack), self._character_set)
            ack = to_utf8(ack)
        except ValueError:  # the sender's header was invalid in its own character set
            ack = ack.decode(errors="replace").encode()
        self.size_bytes += len(ack)
        super().add([ack])


class InboundRequests:
    """Serves the requests of one connection, one at a time."""

    def __init__(
        self,
        receiver: Hl7Receiver,
        connection: Connection,
        intake: DocumentIntake,
        login: Login,
        clock: Clock,
    ) -> None:
        self.stream: Final = ServerStream(connection, timeout_s=STALL_NS / NS_PER_S, may_stay_idle=True)
        self._receiver: Final = receiver
        self._host: Final = connection.peer.host
        self._frames: Final = FrameStore(receiver, intake, self._host, may_retry=None)
        self._login: Final = login
        self._clock: Final = clock

    async def serve(self) -> None:
        """Serve requests until the connection ends."""
        stream = self.stream
        try:
            with isolated(ClientGoneError):
                await self._serve_requests()
        except ClientGoneError as error:
            stream.connection.drop(str(error))
        except ValueError as error:  # an internal error ends only this connection
            _log.error("an HL7 request failed", extra={"peer": self._host, "reason": str(error)})
            stream.connection.drop("internal error")
        else:
            await stream.close()

    async def _serve_requests(self) -> None:
        try:
            while head := await self.stream.next_request():
                body = RequestBody(self._receiver.read_ahead, bytes_max=self._receiver.model.message_max)
                try:
                    with contextlib.closing(body):
                        await self._handle(head, body)
                except RequestError as error:
                    await self._reject(error.status, str(error), is_message=head.method == "POST")
        except BadRequestError as error:  # its text may quote the request
            if self.stream.can_respond:
                await self._reject(error.status, "found an unreadable request, expected HTTP/1.1")

    async def _handle(self, head: RequestHead, body: RequestBody) -> None:
        content_type = self._check(head)
        self.stream.connection.mark_valid()
        data = await body.read(self.stream, head)
        prepare = partial(_prepare, data, content_type)
        data, is_utf8 = (
            await self._receiver.thread.run(prepare) if len(data) > INLINE_BYTES_MAX else prepare()
        )
        del prepare
        default = self._receiver.model.character_set
        acks, convert = ResponseAcks(default), partial(from_utf8, default=default)
        if not await self._frames.store(data, acks, convert=convert if is_utf8 else None):
            raise RequestError(503, "the gateway's storage is full or not writable: retry later")
        del data
        body.close()  # a client that reads slowly must not delay the others
        if fault := acks.unreported:
            await self._respond_with_text(422, f"{fault.place and f'{fault.place}: '}{fault.text}")
        elif not acks.size_bytes:
            await self.stream.respond(204, [self._date()])
        else:
            await self._respond_with_acks(acks, content_type)

    def _check(self, head: RequestHead) -> ContentType:
        """Check a request before its body is read, and return its content type."""
        headers, path = head.headers, self._receiver.model.path
        if not self._login.accepts(headers.get("authorization", "")):
            raise RequestError(401, "found no valid credentials, expected an Authorization header")
        if "origin" in headers:  # otherwise any web page could send messages through a visitor's browser
            raise RequestError(403, "found an Origin header, expected a client that is not a browser")
        if path is not None and unquote(head.target.partition("?")[0]).rstrip("/") != unquote(path).rstrip(
            "/"
        ):
            raise RequestError(404, f"found another path, expected {path}")
        if head.method != "POST":
            raise RequestError(405, "found another method, expected POST")
        content_type = ContentType.parse(headers.get("content-type", ""))
        if content_type.is_other_format:
            raise RequestError(
                415, "found XML, JSON or a multipart body, expected a pipe-delimited HL7 v2 message"
            )
        if content_type.codec is None:
            raise RequestError(415, "found an unknown charset in Content-Type, expected utf-8")
        return content_type

    async def _respond_with_acks(self, acks: ResponseAcks, content_type: ContentType) -> None:
        stream, fields = self.stream, [self._date(), ("Content-Type", content_type.for_response)]
        last = b"".join(acks.last)
        if len(last) == acks.size_bytes:
            await stream.respond(200, fields, last)
            return
        await stream.start_response(200, [*fields, ("Content-Length", str(acks.size_bytes))])
        for block in acks.blocks():
            await stream.write(block)
            await asyncio.sleep(0)
        await stream.write(last)
        await stream.end_response()

    async def _reject(self, status: int, reason: str, *, is_message: bool = False) -> None:
        if is_message and status != 503:
            self._receiver.refused += 1
            self._frames.record_rejection(reason, acks=[f"HTTP {status}".encode()])
        if self._receiver.is_log_due(self._host, reason):
            facts = {"peer": self._host, "status": status, "reason": reason}
            _log.warning("an HL7 request was rejected", extra=facts)
        await self._respond_with_text(status, reason)

    async def _respond_with_text(self, status: int, text: str) -> None:
        fields = [self._date(), ("Content-Type", "text/plain; charset=utf-8"), *_EXTRA_FIELDS.get(status, ())]
        if status == 401:
            fields.append(("WWW-Authenticate", self._login.challenge))
        await self.stream.respond(status, fields, f"{text}\n".encode())

    def _date(self) -> tuple[str, str]:
        return "Date", formatdate(self._clock.wall_ns() // NS_PER_S, usegmt=True)


def _prepare(body: bytes, content_type: ContentType) -> tuple[bytes, bool]:
    """Return the body, converted to UTF-8 if it is valid in its charset, and whether that is the case.

    Otherwise the charset is wrong, and MSH-18 applies as it does with MLLP.
    """
    converted = body_as_utf8(body, content_type.codec or "utf-8")
    data = converted or body
    if (first := next(each_message(data), None)) is None:
        raise RequestError(400, "found no MSH segment at the start, expected an HL7 v2 message")
    is_one_line = all(first.find(end, 0, len(first) - 2) < 0 for end in (b"\r", b"\n"))
    if is_one_line and _JOINED_SEGMENTS.match(first, 0, HEADER_BYTES_MAX):
        raise RequestError(
            400, "found segments without line ends, expected CR after each: with curl, use --data-binary"
        )
    return data, converted is not None
