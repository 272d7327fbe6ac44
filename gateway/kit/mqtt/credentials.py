"""Loads and validates passwords, certificates and keys before a reload stops anything.

The files are reread for each connection, so that expiring credentials can be renewed without notifying the
gateway.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.endpoint import Opener
from gateway.aio.tls import TlsFileError, TlsFiles, client_context, digest
from gateway.aio.transport.pump import Pump
from gateway.core.errors import PathPart, Problem
from gateway.core.tasks import RunInThread
from gateway.kit.mqtt import sas
from gateway.kit.mqtt.keys import BrokerKeys


class Credentials(msgspec.Struct, frozen=True):
    """The credentials of one uplink or link. `digest` changes when the content of the files changes."""

    password: bytes | None
    tls: ssl.SSLContext | None
    digest: str
    sas_key: bytes | None = None
    read_again: Callable[[], Credentials | None] | None = None  # returns None if a file is currently unusable


def read_credentials(
    model: BrokerKeys,
    *,
    path: tuple[PathPart, ...],
    owner: Mapping[str, str],
    directory: Path = Path(),
    alpn: str | None = None,
    sas_key_file: str | None = None,
) -> tuple[Credentials | None, list[Problem]]:
    """Read the credential files, relative to `directory`. If any is unusable, return None and all problems.

    `path` is the section in the configuration, and `owner` names it in the log: `{"link": "sensors"}`.
    """
    problems: list[Problem] = []
    contents: list[tuple[str, bytes]] = []
    secrets: dict[str, bytes] = {}
    for key, name in (("password_file", model.password_file), ("sas_key_file", sas_key_file)):
        if name is None:
            continue
        file = directory / name
        try:
            secrets[key] = file.read_bytes()
            contents.append((key, secrets[key]))
            if key == "sas_key_file":
                secrets[key] = sas.parse_key(secrets[key])
        except OSError as error:
            found = f"{file}, which cannot be read: {error.strerror}"
            problems.append(Problem((*path, key), found, "a readable file"))
        except ValueError as error:
            found = f"{file} with {error}"
            problems.append(Problem((*path, key), found, "the device's key, or its connection string"))
    tls = None
    named = {key: getattr(model, key) for key in ("ca", "cert", "key_file")}
    files = TlsFiles(**{key: None if name is None else directory / name for key, name in named.items()})
    try:
        contents += files.contents()
        if model.url.is_tls:
            tls = client_context(files)
            if alpn is not None:
                tls.set_alpn_protocols([alpn])
    except TlsFileError as tls_error:
        problems.append(Problem((*path, tls_error.key), tls_error.found, tls_error.expected))
    if problems:
        return None, problems
    password = secrets.get("password_file")
    read = partial(
        read_credentials,
        model,
        path=path,
        owner=owner,
        directory=directory,
        alpn=alpn,
        sas_key_file=sas_key_file,
    )
    access = Credentials(
        password=None if password is None else password.rstrip(b"\r\n"),
        tls=tls,
        digest=digest(contents),
        sas_key=secrets.get("sas_key_file"),
        read_again=partial(_reread, read, owner),
    )
    return access, []


def _reread(
    read: Callable[[], tuple[Credentials | None, list[Problem]]], owner: Mapping[str, str]
) -> Credentials | None:
    access, problems = read()
    for problem in problems:
        logging.getLogger("gateway.uplink" if "uplink" in owner else "gateway.link").warning(
            "cannot reread credentials, using the previous ones",
            extra={**owner, "found": problem.found, "expected": problem.expected},
        )
    return access


class RereadingOpener:
    """An `Opener` that rereads the credentials before each reconnection."""

    def __init__(
        self, access: Credentials, make: Callable[[Credentials], Opener], run_in_thread: RunInThread
    ) -> None:
        self.access = access
        self._make: Final = make
        self._opener = make(access)
        self._run_in_thread: Final = run_in_thread
        self._is_first = True

    @property
    def address(self) -> str:
        """The address of the wrapped opener."""
        return self._opener.address

    @property
    def waiting_for(self) -> str:
        """The `Opener.waiting_for` text of the wrapped opener."""
        return self._opener.waiting_for

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """Open a connection, rereading the credentials unless this is the first attempt."""
        if not self._is_first:
            await self._run_in_thread(self._reread)
        self._is_first = False
        return await self._opener.open(new_pump)

    def release(self) -> None:
        """Release the resources of the wrapped opener."""
        self._opener.release()

    def _reread(self) -> None:
        access = None if self.access.read_again is None else self.access.read_again()
        if access is not None and access.digest != self.access.digest:
            self.access = access
            self._opener = self._make(access)
