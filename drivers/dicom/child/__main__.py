"""The DICOM process: `python -m drivers.dicom.child SOCKET`, started by the gateway."""

from __future__ import annotations

import logging
import os
import socket
import sys
import tempfile
import threading
import warnings
from collections.abc import Callable

from drivers.dicom.child.channel import Channel, Message
from gateway.core.poison import failure_reason


def main() -> None:
    """Serve the gateway's requests until it closes the channel."""
    channel = Channel(socket.socket(fileno=int(sys.argv[1])))
    first = channel.read()
    if first is None:
        return
    settings, _ = first
    logging.disable()  # the libraries would log the content of objects
    warnings.simplefilter("ignore")
    threading.excepthook = report_thread_error
    tempfile.tempdir = settings["folder"]  # pynetdicom writes incoming objects here
    from pynetdicom import _config

    _config.LOG_HANDLER_LEVEL = "none"  # otherwise it still formats its log messages
    from drivers.dicom.child.chinese import handle_gb2312_escapes
    from drivers.dicom.child.fetch_requests import FetchRequests
    from drivers.dicom.child.receiving import Receiving
    from drivers.dicom.child.sending import Sending

    handle_gb2312_escapes()
    receiving = Receiving(channel, settings) if settings["role"] == "receive" else None
    work: Callable[[Message], Message] | None = None
    if settings["role"] == "send":
        work = Sending(settings, channel.notify).send
    elif settings["role"] == "fetch":
        work = FetchRequests(channel, settings).fetch
    channel.notify({"tell": "ready"})
    while (received := channel.read()) is not None:
        message, sockets = received
        if receiving is not None:
            receiving.serve_connection(socket.socket(fileno=sockets[0]), message)
        elif work is not None:
            threading.Thread(target=handle_request, args=(channel, work, message), daemon=True).start()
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


def handle_request(channel: Channel, work: Callable[[Message], Message], message: Message) -> None:
    """Run `work` on a request and send the result or error back to the gateway."""
    try:
        response = work(message)
    except Exception as error:  # noqa: BLE001 - the gateway always needs a response
        response = {"error": f"the DICOM process failed: {type(error).__name__}"}
        if not isinstance(error, OSError) or error.errno is None:  # pydicom raises OSError without an errno
            response["poison"] = failure_reason(error)
    channel.notify({"answers": message["number"], **response})


if __name__ == "__main__":
    main()
