"""Files of any kind to the store of a cluster, and back: piece by piece."""

from __future__ import annotations

import hashlib
import mimetypes
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus
from itertools import chain
from pathlib import Path
from typing import BinaryIO, Final
from urllib.parse import quote

import msgspec

from gateway.aio.control_socket import SOCKET
from gateway.aio.exchange import ResponseTooLarge
from gateway.aio.http.blocking import HttpError, StreamedResponse
from gateway.api.request import ErrorBody
from gateway.cluster.api import FILES, Applied
from gateway.cluster.cli.store import put_key, said
from gateway.cluster.wire.commands import VALUE_BYTES_MAX
from gateway.cluster.wire.files import ANY_TYPE, FILE_BYTES_MAX, FileReference
from gateway.core.errors import GatewayError
from gateway.disk.durable import replacing
from gateway.disk.whole import UNFINISHED
from gateway.terminal.control_client import NoGateway, Refused
from gateway.terminal.http_client import SocketConnection, usual_state
from gateway.terminal.text import echo, write_out

PIECE_BYTES: Final = 1 << 18
ANSWER_TIMEOUT_S: Final = 3600.0  # the gateway itself ends what makes no progress


def is_file(value: str) -> bool:
    """Whether a value stands for a file."""
    return FileReference.of(value.encode()) is not None


def put_file(key: str, file: BinaryIO, content_type: str | None, state: Path | None) -> str:
    """Set a key to what a file holds: short text as a value, all else as a file. Raises `GatewayError`."""
    begin = file.read(VALUE_BYTES_MAX + 1)
    if content_type is None and len(begin) <= VALUE_BYTES_MAX:
        try:
            return put_key(key, begin.decode(), state)
        except UnicodeDecodeError:
            pass  # not a text
    by_name = mimetypes.guess_type(file.name)[0] or mimetypes.guess_type(key)[0]
    guessed = content_type or by_name or ANY_TYPE
    with _asked(state) as connection:
        pieces = _limited(chain([begin], iter(lambda: file.read(PIECE_BYTES), b"")), file.name)
        if file.seekable():
            size = file.seek(0, 2)
            file.seek(len(begin))
            _check_size(size, file.name)
            fields = {"Content-Type": guessed, "Content-Length": str(size)}
            connection.request("PUT", FILES + quote(key, safe=""), pieces, fields)
        else:
            fields = {"Content-Type": guessed, "Transfer-Encoding": "chunked"}
            connection.request("PUT", FILES + quote(key, safe=""), pieces, fields, encode_chunked=True)
        return said(msgspec.json.decode(_answer(connection).read(), type=Applied))


def _limited(pieces: Iterator[bytes], name: str) -> Iterator[bytes]:
    size = 0
    for piece in pieces:
        size += len(piece)
        _check_size(size, name)
        yield piece


def _check_size(size: int, name: str) -> None:
    if size > FILE_BYTES_MAX:
        raise GatewayError(
            f"{name}: is larger than {FILE_BYTES_MAX // 1_000_000} MB, the most that a key holds"
        )


def get_file(key: str, output: Path, state: Path | None) -> str:
    """Write what a key holds to a file, which is the old or the new one whole. Raises `GatewayError`."""
    new = output.with_name(output.name + UNFINISHED)
    try:
        with replacing(output, new.open("wb"), sync_directory=False) as file:
            size = _copy(key, file, state)
    except OSError as error:
        raise GatewayError(f"{output}: cannot be written: {error.strerror or error}") from error
    return f"{output}: {size} bytes"


def show_file(key: str, line: str, state: Path | None) -> None:
    """To standard output; on a terminal only that it is there. Raises `GatewayError`."""
    if sys.stdout.isatty():
        write_out(f"{line}: write it to a file with --output FILE")
    else:
        sys.stdout.flush()
        _copy(key, sys.stdout.buffer, state)


def _copy(key: str, to: BinaryIO, state: Path | None) -> int:
    digest, size = hashlib.sha256(), 0
    with _asked(state) as connection:
        connection.request("GET", FILES + quote(key, safe=""))
        response = _answer(connection)
        while data := response.read(PIECE_BYTES):
            to.write(data)
            digest.update(data)
            size += len(data)
            _check_size(size, key)
            connection.exchange.restart()  # the time that `to` blocks is not the gateway's
        expected, age_s = response.getheader("ETag", "").strip('"'), int(response.getheader("Age", "0"))
    if response.length or (expected and digest.hexdigest() != expected):
        raise GatewayError(f"{key}: did not come whole: try again")
    if age_s:
        echo(f"the store is not reached: this is {age_s} s old", err=True)
    return size


@contextmanager
def _asked(state: Path | None) -> Iterator[SocketConnection]:
    path = (state or usual_state()) / SOCKET
    connection = SocketConnection(path, timeout_s=ANSWER_TIMEOUT_S)
    try:
        yield connection
    except PermissionError as error:
        raise GatewayError(f"{path}: belongs to another user: try with sudo") from error
    except (ConnectionError, FileNotFoundError, TimeoutError, ResponseTooLarge, HttpError) as error:
        raise NoGateway(
            f"{path}: no gateway answers ({error}): say where its state is with --state"
        ) from error
    finally:
        connection.close()


def _answer(connection: SocketConnection) -> StreamedResponse:
    response = connection.getresponse()
    if response.status != HTTPStatus.OK:
        raise Refused(response.status, msgspec.json.decode(response.read(), type=ErrorBody).error)
    return response
