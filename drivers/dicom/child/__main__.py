"""The DICOM process: `python -m drivers.dicom.child SOCKET`, started by the gateway."""

from __future__ import annotations

import contextlib
import gc
import logging
import os
import socket
import sys
import threading
import warnings
from typing import Final

from drivers.dicom.child.channel import Channel
from drivers.dicom.child.libraries import configure_libraries
from gateway.aio.host.open_files import raise_open_files_limit

SWITCH_INTERVAL_S: Final = 0.0005  # how long a computing thread delays each I/O call of another endpoint


def main() -> None:
    """Run the endpoints that the gateway attaches, until it closes the control channel."""
    control = Channel(socket.socket(fileno=sys.stdin.fileno()))
    logging.disable()  # the libraries would log the content of objects
    warnings.simplefilter("ignore")
    threading.excepthook = report_thread_error
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    raise_open_files_limit()  # all endpoints share this limit
    configure_libraries()
    from drivers.dicom.child.endpoint import run_endpoint

    gc.collect()
    gc.freeze()  # collections stop all endpoints, so keep the libraries' tables out of them
    while (received := control.read()) is not None:
        message, sockets = received
        if message.get("ask") == "ping":
            with contextlib.suppress(ConnectionError):  # the next read sees that the channel is closed
                control.notify({"tell": "alive"})
        else:
            channel = Channel(socket.socket(fileno=sockets[0]))
            threading.Thread(target=run_endpoint, args=(channel,), daemon=True).start()
    os._exit(0)  # association threads may be blocked on unresponsive peers


def report_thread_error(failed: threading.ExceptHookArgs) -> None:
    """Report the type and location of a thread's exception, but not its message, which may
    quote an object.
    """
    frame = failed.exc_traceback
    while frame is not None and frame.tb_next is not None:
        frame = frame.tb_next
    location = "" if frame is None else f" at {frame.tb_frame.f_code.co_filename}:{frame.tb_lineno}"
    sys.stderr.write(f"DICOM process: {failed.exc_type.__name__}{location}\n")


if __name__ == "__main__":
    main()
