"""Files that clients of a server send: taken one at a time from each, confirmed once they are on disk."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Final, Protocol, TypeAlias

import msgspec

from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.file_transfer import file_ready
from drivers.iec104.wire.files import Fetch, LastQualifier
from drivers.iec104.wire.terms import TypeId
from gateway.core.errors import RemoteProtocolError
from gateway.core.tasks import Launch

Keep: TypeAlias = Callable[[str, bytes], Coroutine[Any, Any, bool]]
"""Write a file under this name, durably; False where that failed."""
SENT: Final = frozenset({TypeId.F_FR_NA_1, TypeId.F_SR_NA_1, TypeId.F_SG_NA_1, TypeId.F_LS_NA_1})
"""What a client sends of a file."""


class Host(Protocol):
    """The connection."""

    def send(self, asdu: Asdu) -> None:
        """Send at once."""
        ...


class Inbox:
    """What one connection sends. The exchange is that of a file that is fetched, begun by the client."""

    def __init__(
        self,
        host: Host,
        *,
        keep: Keep,
        launch: Launch,
        bytes_max: int,
    ) -> None:
        """`bytes_max`: of one file."""
        self._host: Final = host
        self._keep: Final = keep
        self._launch: Final = launch
        self._bytes_max: Final = bytes_max
        self._key = (0, 0)  # common address and number of the file that is coming
        self._file: Fetch | None = None

    def take(self, asdu: Asdu) -> bool:
        """One of `SENT`; False for what makes no sense now."""
        key = (asdu.common_address, asdu.column("nof")[0])
        if asdu.type_id == TypeId.F_FR_NA_1:
            size = int.from_bytes(asdu.column("lof")[0], "little")
            if size > self._bytes_max:
                self._host.send(file_ready(asdu, None))
                return True
            self._key = key
            self._file = Fetch(common_address=key[0], address=asdu.addresses[0], name=key[1], size_max=size)
        file = self._file
        if file is None or key != self._key:
            return False
        if asdu.type_id == TypeId.F_LS_NA_1 and asdu.column("lsq")[0] == LastQualifier.FILE_DEACTIVATED:
            self._file = None  # given up by the client
            return True
        try:
            answers = [msgspec.structs.replace(one, originator=asdu.originator) for one in file.take(asdu)]
        except RemoteProtocolError:
            self._file = None
            self._host.send(file.refusal())
            return True
        if file.is_done:
            self._file = None
            self._launch("iec104 inbox", self._finish(file, f"{key[0]}-{key[1]}", answers))
            return True
        for answer in answers:
            self._host.send(answer)
        return True

    def close(self) -> None:
        """The client is gone."""
        self._file = None

    async def _finish(self, file: Fetch, name: str, answers: list[Asdu]) -> None:
        is_kept = await self._keep(name, bytes(file.data))
        for answer in answers if is_kept else [file.refusal()]:
            self._host.send(answer)
