"""Loads and validates passwords, certificates and keys before a reload stops anything.

The files are reread for each connection, so that expiring credentials can be renewed without notifying the
gateway.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.endpoint import Opener
from gateway.aio.pump import Pump
from gateway.aio.tls import TlsFault, TlsFiles, client_context, digest
from gateway.config.site import Site, UplinkSpec
from gateway.core.errors import Problem
from gateway.core.tasks import RunInThread
from gateway.uplink.mqtt import sas
from gateway.uplink.mqtt.config import BrokerUplink

_log = logging.getLogger("gateway.uplink")


class Access(msgspec.Struct, frozen=True):
    """The credentials of one uplink. `digest` changes when the content of the files changes."""

    password: bytes | None
    tls: ssl.SSLContext | None
    digest: str
    sas_key: bytes | None = None
    read_again: Callable[[], Access | None] | None = None  # returns None if a file is currently unusable


def open_access(site: Site, spec: UplinkSpec) -> tuple[Access | None, list[Problem]]:
    """Read an uplink's credential files. If any is unusable, return None and all problems found."""
    return open_files(site.directory, spec)


def open_files(directory: Path, spec: UplinkSpec) -> tuple[Access | None, list[Problem]]:
    """Read an uplink's credential files like `open_access`, relative to the site's `directory`."""
    model = spec.model
    assert isinstance(model, BrokerUplink)
    problems: list[Problem] = []
    contents: list[tuple[str, bytes]] = []
    secrets: dict[str, bytes] = {}
    for key in ("password_file", "sas_key_file"):
        name = getattr(model, key)
        if name is None:
            continue
        path = directory / name
        try:
            secrets[key] = path.read_bytes()
            contents.append((key, secrets[key]))
            if key == "sas_key_file":
                secrets[key] = sas.key_of(secrets[key])
        except OSError as error:
            found = f"{path}, which cannot be read: {error.strerror}"
            problems.append(Problem((*spec.path, key), found, "a readable file"))
        except ValueError as error:
            found = f"{path} with {error}"
            problems.append(Problem((*spec.path, key), found, "the device's key, or its connection string"))
    tls = None
    named = {key: getattr(model, key) for key in ("ca", "cert", "key_file")}
    files = TlsFiles(**{key: None if name is None else directory / name for key, name in named.items()})
    try:
        contents += files.contents()
        if model.url.is_tls:
            tls = client_context(files)
    except TlsFault as tls_error:
        problems.append(Problem((*spec.path, tls_error.key), tls_error.found, tls_error.expected))
    if problems:
        return None, problems
    password = secrets.get("password_file")
    access = Access(
        password=None if password is None else password.rstrip(b"\r\n"),
        tls=tls,
        digest=digest(contents),
        sas_key=secrets.get("sas_key_file"),
        read_again=partial(_read_again, directory, spec),  # do not capture the site: a reload replaces it
    )
    return access, []


def _read_again(directory: Path, spec: UplinkSpec) -> Access | None:
    access, problems = open_files(directory, spec)
    for problem in problems:
        _log.warning(
            "cannot reread credentials, using the previous ones",
            extra={"uplink": spec.name, "found": problem.found, "expected": problem.expected},
        )
    return access


class FreshAccess:
    """An `Opener` that rereads the uplink's credentials before each reconnection."""

    def __init__(self, access: Access, make: Callable[[Access], Opener], run_in_thread: RunInThread) -> None:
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
    def awaited(self) -> str:
        """The `Opener.awaited` text of the wrapped opener."""
        return self._opener.awaited

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """Open a connection, rereading the credentials unless this is the first attempt."""
        if not self._is_first:
            await self._run_in_thread(self._read_again)
        self._is_first = False
        return await self._opener.open(new_pump)

    def release(self) -> None:
        """Release the resources of the wrapped opener."""
        self._opener.release()

    def _read_again(self) -> None:
        access = None if self.access.read_again is None else self.access.read_again()
        if access is not None and access.digest != self.access.digest:
            self.access = access
            self._opener = self._make(access)
