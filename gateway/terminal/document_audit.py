"""Documents that people send and look at with tools, past the gateway: in its audit, before it is done."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Final

from gateway.core.errors import GatewayError

STEM: Final = "documents-terminal"  # of the files, beside those of the gateway


class TerminalDocuments:
    """Of one command. Lines have no patient's data."""

    def __init__(self, state: Path | None) -> None:
        """`state`: of the gateway; None: that of this directory, else of the installed one.

        On a machine without a gateway there is no audit, and people are told. Raises `GatewayError`.
        """
        from gateway.terminal.http_client import usual_state
        from gateway.terminal.text import echo

        directory = state or usual_state()
        self._state: Final = directory if directory.is_dir() else None
        if self._state is None and state is not None:
            raise GatewayError(f"{state}: is not there, expected the state directory of a gateway")
        if self._state is None:
            echo("in no audit: no gateway is here, or its state is elsewhere (--state)", err=True)

    def write(
        self,
        did: str,
        *,
        destination: str = "",
        ids: Sequence[str] = (),
        resources: Sequence[str] = (),
        places: Sequence[str] = (),
        label: str = "",
        reason: str = "",
    ) -> None:
        """On disk when it returns. Raises `GatewayError`: then it must not be done.

        `did`: send, refused, read, search or look. The rest is as in the lines of the gateway.
        """
        if self._state is None:
            return
        from gateway.core.figures import rfc3339
        from gateway.disk.audit.series import Series
        from gateway.disk.filesystem import RealFileSystem
        from gateway.terminal.access_audit import audit_directory, who

        said = {
            "time": rfc3339(time.time_ns()),
            "by": who(),
            "did": did,
            "destination": destination,
            "ids": ids,
            "label": label,
            "resources": resources,
            "places": places,
            "reason": reason,
        }
        line = {name: value for name, value in said.items() if value}
        with (
            audit_directory(self._state, STEM) as directory,
            closing(Series(RealFileSystem(), directory, STEM)) as series,
        ):
            series.write(line, sync=True)
