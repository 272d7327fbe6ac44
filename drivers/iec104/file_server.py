"""Files that the clients of a server may fetch: read when they are asked for, sent section by section."""

from __future__ import annotations

import logging
import stat
from collections.abc import Callable, Coroutine, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, Protocol, TypeAlias

from drivers.iec104.wire.asdu import Asdu, confirmation
from drivers.iec104.wire.file_transfer import FileSender, directory, file_ready
from drivers.iec104.wire.files import FILE_SIZE_MAX, Call
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.core.tasks import Launch
from gateway.disk.exchange import read_or_log

_log = logging.getLogger("gateway.iec104")

OPEN_MAX: Final = 4  # files that one client has selected; with one more the oldest is given up
Files: TypeAlias = Mapping[tuple[int, int], Path]
"""(common address, number) → where it is"""
Span: TypeAlias = tuple[bytes, bytes]
"""From one CP56Time2a to another"""
Read: TypeAlias = Callable[[Path, Span | None], Coroutine[Any, Any, bytes | None]]
"""A file; with a time what an archive has of it"""
Listed: TypeAlias = list[tuple[int, int, bytes]]
"""Number, size and CP56Time2a of files"""


class Host(Protocol):
    """The connection."""

    def send(self, asdu: Asdu) -> None:
        """Send at once."""
        ...

    def begin(self, asdus: Iterator[Asdu], name: tuple[int, ...]) -> bool:
        """Queue behind the events that are there already; False where too many answers wait."""
        ...

    def wake(self) -> None:
        """There is something to send."""
        ...


def listed(files: Files, common_address: int) -> list[tuple[int, int, int]]:
    """Those of a station that are there now and can be fetched: number, size and time of change. Blocking."""
    found: list[tuple[int, int, int]] = []
    for (station, name), path in sorted(files.items()):
        if station != common_address:
            continue
        try:
            status = path.stat()
        except OSError:
            continue  # it is not ready either when it is asked for, which says why in the log
        if stat.S_ISREG(status.st_mode) and status.st_size <= FILE_SIZE_MAX:
            found.append((name, status.st_size, status.st_mtime_ns))
    return found


def archived(path: Path, begin_ns: int, end_ns: int) -> bytes | None:
    """What was changed in this time of a folder or a single file, the oldest first. Blocking.

    None where nothing was, or where it is too much for one transfer.
    """
    try:
        files = [one for one in path.iterdir() if one.is_file()] if path.is_dir() else [path]
        changed = sorted((one.stat().st_mtime_ns, one) for one in files)
    except OSError as error:
        _log.warning("an archive cannot be read", extra={"path": str(path), "reason": error.strerror})
        return None
    data = b""
    for at_ns, one in changed:
        if begin_ns <= at_ns <= end_ns:
            part = read_or_log(one, FILE_SIZE_MAX - len(data))
            if part is None:
                return None
            data += part
    return data or None


class FileServer:
    """The files of one connection."""

    def __init__(
        self,
        files: Files,
        host: Host,
        *,
        read: Read,
        look: Callable[[int], Coroutine[Any, Any, Listed]],
        launch: Launch,
        segment_size: int,
        entries: int,
    ) -> None:
        """`look`: for the files of a station; of one ASDU `segment_size`: octets of a file, `entries`: of a
        directory.
        """
        self._files: Final = files
        self._host: Final = host
        self._read: Final = read
        self._look: Final = look
        self._entries: Final = entries
        self._launch: Final = launch
        self._segment_size: Final = segment_size
        self._open: dict[tuple[int, int], FileSender] = {}  # at most OPEN_MAX

    def take(self, asdu: Asdu) -> bool:
        """F_SC_NA_1, F_AF_NA_1 or F_SC_NB_1; False for what makes no sense now."""
        key = (asdu.common_address, asdu.column("nof")[0])
        if asdu.type_id == TypeId.F_SC_NB_1:
            span = asdu.column("start")[0], asdu.column("stop")[0]
            self._launch("iec104 archive", self._select(asdu, key, span))
            return True
        if asdu.cause == Cause.REQUEST:
            if asdu.column("scq")[0] != Call.DIRECTORY:
                return False
            self._launch("iec104 directory", self._list(asdu))
            return True
        if asdu.type_id == TypeId.F_SC_NA_1 and asdu.column("scq")[0] == Call.SELECT_FILE:
            self._launch("iec104 file", self._select(asdu, key))
            return True
        offer = self._open.get(key)
        answer = None if offer is None else offer.take(asdu)
        if offer is None or answer is None:
            return False
        if offer.is_done:
            del self._open[key]
        return self._host.begin(answer, (*key, int(TypeId.F_SG_NA_1)))

    def close(self) -> None:
        """The client is gone."""
        self._open.clear()

    async def _list(self, asdu: Asdu) -> None:
        found = await self._look(asdu.common_address)
        answer = directory(asdu, found, room=self._entries)
        if found and self._host.begin(answer, (asdu.common_address, int(TypeId.F_DR_TA_1))):
            self._host.wake()
        else:
            self._host.send(confirmation(asdu, cause=Cause.REQUEST, negative=True))

    async def _select(self, asdu: Asdu, key: tuple[int, int], span: Span | None = None) -> None:
        path = self._files.get(key)
        data = None if path is None else await self._read(path, span)
        if data is not None:
            self._open.pop(key, None)
            if len(self._open) >= OPEN_MAX:  # most likely the client never finished it
                del self._open[next(iter(self._open))]
            self._open[key] = FileSender(data, segment_size=self._segment_size)
        self._host.send(file_ready(asdu, None if data is None else len(data)))
