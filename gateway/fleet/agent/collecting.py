"""Collects the gateway's log and support file inside the agent's sandbox. Functions raise `FleetError`."""

from __future__ import annotations

import io
import re
import tempfile
import zipfile
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.aio.control_socket import SOCKET
from gateway.aio.host.child_jobs import ChildJobError, run_job
from gateway.aio.host.children import python_command
from gateway.aio.tasks.blocking_call import BlockingCall
from gateway.config.secrets.hidden_secrets import hide_secrets
from gateway.fleet.agent.gateway_client import GET_ERRORS, get
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.update_api import LOG_PATH

COLLECT_S_MAX: Final = 240.0
LOG_BYTES_MAX: Final = 2_000_000  # the newest lines are kept
_JOURNAL: Final = (
    *("journalctl", "--no-pager", "--quiet", "--output=short-iso", "--lines=5000"),
    *(f"--unit=edge-gateway{part}.service" for part in ("", "-agent", "-installer")),
)
_POINT_FIELDS: Final = frozenset({"name", "unit", "quality", "time", "time_origin", "age_s"})
_LOG: Final = "log.txt"
_NOTE: Final = b"""
The fleet's agent made this file. points.json has no values. The agent cannot read credentials/, so check.txt
may report credentials as missing that the gateway does have. Without a journal, log.txt has the gateway's
recent log, or the reason why there is none.
"""


async def collect_log(locations: Locations, main_file: str) -> bytes:
    """Return the journal of an installed gateway, or else the lines that a running one keeps in memory."""
    text, problem = "", "it is not an installed service, so it has no journal"
    if locations.is_installed:
        try:
            text = (await _run("journalctl", *_JOURNAL)).decode(errors="replace")
            problem = "the agent sees no journal entries: is it in the group systemd-journal?"
        except FleetError as error:
            problem = str(error)
    if not text.strip():
        try:
            lines = await BlockingCall("gateway log", partial(get, locations, LOG_PATH, list[str])).result()
        except GET_ERRORS as error:
            raise FleetError(f"the gateway does not provide its log ({error}), and {problem}") from error
        text = "".join(f"{line}\n" for line in lines)
    arguments = (str(locations.state), main_file)
    command = python_command("-m", "gateway.fleet.agent.redaction", *arguments)
    data = await _run("redaction", *command, data=text.encode())
    return data if len(data) <= LOG_BYTES_MAX else data[-LOG_BYTES_MAX:].partition(b"\n")[2]


async def collect_support(locations: Locations, main_file: str) -> bytes:
    """Return the archive that `gateway support` writes, without the values of tags, and with a log."""
    if not main_file:
        raise FleetError(
            "the agent does not know the path of the configuration: start the gateway once with this release"
        )
    try:
        log = await collect_log(locations, main_file)
    except FleetError as error:
        log = f"There is no log: {error}\n".encode()
    try:
        with tempfile.TemporaryDirectory(prefix="support-") as folder:
            file = Path(folder, "support.zip")
            await _run(
                "gateway support",
                *python_command("-m", "gateway.cli.main", "support", str(file), f"--config={main_file}"),
                f"--url=unix:{locations.state / SOCKET}",
            )
            copy = partial(_for_upload, file, log, is_installed=locations.is_installed)
            return await BlockingCall("support file", copy).result()
    except (OSError, zipfile.BadZipFile) as error:
        raise FleetError(f"cannot write the support file: {error}") from error


def _for_upload(file: Path, log: bytes, *, is_installed: bool) -> bytes:
    """Return a copy of a support file without the values of tags, which may be a patient's.

    `log` replaces its `log.txt`, unless that has journal entries of the installed gateway.
    """
    result = io.BytesIO()
    with zipfile.ZipFile(file) as source, zipfile.ZipFile(result, "w", zipfile.ZIP_DEFLATED) as archive:
        journal = source.read(_LOG) if is_installed and _LOG in source.namelist() else b""
        archive.writestr(_LOG, journal if b" edge-gateway[" in journal else log)
        for name in source.namelist():
            if name == _LOG:
                continue
            data = source.read(name)
            if name == "points.json":
                data = _strip_values(data)
            elif name == "README.txt":
                data = re.sub(rb"(?m)^log\.txt: .*\n", b"", data).removesuffix(b"\nnot there:\n") + _NOTE
            archive.writestr(name, data)
    return result.getvalue()


class _Points(msgspec.Struct):
    points: list[dict[str, Any]]


def _strip_values(data: bytes) -> bytes:
    try:
        points = msgspec.json.decode(data, type=_Points).points
    except msgspec.DecodeError:
        return b'{"error": "the gateway did not return a list of points"}'
    without_values = [
        {key: value for key, value in point.items() if key in _POINT_FIELDS} for point in points
    ]
    return msgspec.json.encode(_Points(without_values))


async def _run(name: str, *command: str, data: bytes = b"") -> bytes:
    """Return the standard output of a command, which is killed on timeout or cancellation."""
    try:
        return await run_job(command, data, decode=bytes, timeout_s=COLLECT_S_MAX)
    except ChildJobError as error:
        detail = error.last_line and f": {hide_secrets(error.last_line, lambda _: '***')}"
        raise FleetError(f"{name} {error}{detail}") from None
    except OSError as error:
        raise FleetError(f"cannot start {name}: {error.strerror}") from error
