"""Uploads files of any type to a cluster's store and downloads them, in chunks."""

from __future__ import annotations

import hashlib
import mimetypes
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from http import HTTPStatus
from itertools import chain
from pathlib import Path
from typing import BinaryIO, Final
from urllib.parse import quote

import msgspec

from gateway.aio.control_socket import SOCKET
from gateway.aio.http.blocking import HttpError, StreamedResponse
from gateway.aio.transport.exchange import ResponseTooLargeError
from gateway.api.request import ErrorBody
from gateway.cluster.api import FILES, PAUSED_COPY, Applied, decode_text
from gateway.cluster.cli.objects import copy_content, read_piece
from gateway.cluster.cli.store import ProgramsKeyError, format_result, get_key, put_key
from gateway.cluster.storage.api.object_requests import ContentPiece, ContentRequest
from gateway.cluster.storage.entries import Manifest, is_object_line, object_line
from gateway.cluster.wire.commands import VALUE_BYTES_MAX
from gateway.cluster.wire.files import ANY_TYPE, FILE_BYTES_MAX, FileReference
from gateway.core.errors import GatewayError
from gateway.disk.atomic_file import UNFINISHED
from gateway.disk.durable import replacing
from gateway.terminal.control_client import ControlRequestError, NoGatewayError
from gateway.terminal.http_client import SocketConnection, default_state_dir
from gateway.terminal.text import echo, write_out

CHUNK_BYTES: Final = 1 << 18
RESPONSE_TIMEOUT_S: Final = 3600.0  # long, because the gateway itself aborts stalled transfers


def is_file(value: str) -> bool:
    """Return whether a value is a file reference."""
    return FileReference.of(value.encode()) is not None


def put_file(key: str, file: BinaryIO, content_type: str | None, state: Path | None) -> str:
    """Set a key to a file's content.

    Short text is stored as a value, anything else as a file. Raises `GatewayError`.
    """
    head = file.read(VALUE_BYTES_MAX + 1)
    if content_type is None and len(head) <= VALUE_BYTES_MAX:
        try:
            return put_key(key, head.decode(), state)
        except UnicodeDecodeError:
            pass  # not text, so store it as a file
    by_name = mimetypes.guess_type(file.name)[0] or mimetypes.guess_type(key)[0]
    guessed = content_type or by_name or ANY_TYPE
    with _connect(state) as connection:
        chunks = _limit_size(chain([head], iter(lambda: file.read(CHUNK_BYTES), b"")), file.name)
        if file.seekable():
            size = file.seek(0, 2)
            file.seek(len(head))
            _check_size(size, file.name)
            fields = {"Content-Type": guessed, "Content-Length": str(size)}
        else:
            fields = {"Content-Type": guessed, "Transfer-Encoding": "chunked"}
        # The gateway stops reading when it rejects an upload. Its response has the reason.
        with suppress(BrokenPipeError, ConnectionResetError):
            connection.request(
                "PUT", FILES + quote(key, safe=""), chunks, fields, encode_chunked=not file.seekable()
            )
        return format_result(msgspec.json.decode(_checked_response(connection).read(), type=Applied))


def _limit_size(chunks: Iterator[bytes], name: str) -> Iterator[bytes]:
    size = 0
    for chunk in chunks:
        size += len(chunk)
        _check_size(size, name)
        yield chunk


def _check_size(size: int, name: str) -> None:
    if size > FILE_BYTES_MAX:
        raise GatewayError(f"{name}: larger than the limit of {FILE_BYTES_MAX // 1_000_000} MB per key")


def get_file(key: str, output: Path, state: Path | None) -> str:
    """Write a key's value, file or object to a file, replacing it atomically. Raises `GatewayError`."""
    copy = _source_of(key, state)
    new = output.with_name(output.name + UNFINISHED)
    try:
        with replacing(output, new.open("wb"), sync_directory=False) as file:
            size = copy(file, state)
    except OSError as error:
        raise GatewayError(f"cannot write {output}: {error.strerror or error}") from error
    return f"{output}: {size} bytes"


def _source_of(key: str, state: Path | None) -> Callable[[BinaryIO, Path | None], int]:
    """Return the function that writes a key's content. Only the storage platform can read objects."""
    try:
        value = get_key(key, state)  # fetches a missing key, and warns of an old copy
    except ProgramsKeyError as error:
        return partial(copy_content, key, _from_programs_store(key, str(error), state))
    if is_object_line(value.encode()):
        return partial(copy_content, key, _from_platform(key, f"{key} is an object", state))
    return partial(_copy, key)


def show_value(key: str, state: Path | None) -> None:
    """Write a key's value or file to standard output. A key that has moved is read from its new store."""
    try:
        value = get_key(key, state)
    except ProgramsKeyError as error:
        if not error.has_moved:
            raise
        piece = _from_programs_store(key, str(error), state)
        if piece.sha256:
            write_out(object_line(Manifest(piece.size_bytes, piece.sha256, b""), piece.content_type).decode())
        else:
            write_out(decode_text(piece.data))
        return
    if is_file(value):
        show_file(key, value, state)
    else:
        write_out(value)


def _from_programs_store(key: str, reason: str, state: Path | None) -> ContentPiece:
    piece = _from_platform(key, reason, state)
    if piece.may_be_stale:
        echo(PAUSED_COPY, err=True)
    return piece


def _from_platform(key: str, reason: str, state: Path | None) -> ContentPiece:
    try:
        return read_piece(ContentRequest(key=key), state)
    except GatewayError as error:
        raise GatewayError(f"cannot read {key} through the storage platform: {error}\n{reason}") from error


def show_file(key: str, line: str, state: Path | None) -> None:
    """Write a key's file to standard output, or only its reference if that is a terminal.

    Raises `GatewayError`.
    """
    if sys.stdout.isatty():
        write_out(f"{line}: write it to a file with --output FILE")
    else:
        sys.stdout.flush()
        _copy(key, sys.stdout.buffer, state)


def _copy(key: str, to: BinaryIO, state: Path | None) -> int:
    digest, size = hashlib.sha256(), 0
    with _connect(state) as connection:
        connection.request("GET", FILES + quote(key, safe=""))
        response = _checked_response(connection)
        while data := response.read(CHUNK_BYTES):
            to.write(data)
            digest.update(data)
            size += len(data)
            _check_size(size, key)
            connection.exchange.restart()  # time spent writing to `to` does not count towards the timeout
        expected = response.getheader("ETag", "").strip('"')
    if response.length or (expected and digest.hexdigest() != expected):
        raise GatewayError(f"{key}: the download is incomplete or corrupted: try again")
    return size


@contextmanager
def _connect(state: Path | None) -> Iterator[SocketConnection]:
    path = (state or default_state_dir()) / SOCKET
    connection = SocketConnection(path, timeout_s=RESPONSE_TIMEOUT_S)
    try:
        yield connection
    except PermissionError as error:
        raise GatewayError(f"{path}: permission denied, it belongs to another user: try with sudo") from error
    except (ConnectionError, FileNotFoundError, TimeoutError, ResponseTooLargeError, HttpError) as error:
        raise NoGatewayError(
            f"{path}: no gateway responds ({error}): specify its state directory with --state"
        ) from error
    finally:
        connection.close()


def _checked_response(connection: SocketConnection) -> StreamedResponse:
    response = connection.getresponse()
    if response.status != HTTPStatus.OK:
        raise ControlRequestError(response.status, msgspec.json.decode(response.read(), type=ErrorBody).error)
    return response
