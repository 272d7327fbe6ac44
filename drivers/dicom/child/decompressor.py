"""Runs the image decoders for one destination or source, in a child of the DICOM process.

The decoders are C++ libraries that may abort or hang on corrupt data, and they need numpy. Here, this affects
no other endpoint, and the memory is returned when its owner is idle.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
from pathlib import Path
from typing import Final

from gateway.aio.host.children import python_command

# Limit (DICOM): Time to decompress one frame.
# Beyond: The object is dead-lettered, or its retrieval fails.
FRAME_TIMEOUT_S: Final = 300.0
MESSAGE_BYTES_MAX: Final = 1 << 16


class DecompressionError(Exception):
    """The object cannot be decompressed. The message contains no patient data."""


class DecoderEndedError(Exception):
    """The decoders' process crashed or was killed. The object may be the cause."""


class Decompressor:
    """Decompresses one object at a time. Its process starts on first use."""

    def __init__(self) -> None:
        self._running: tuple[subprocess.Popen[bytes], socket.socket] | None = None

    def decompress(self, source: Path, target: Path) -> None:
        """Write an object in Explicit VR Little Endian. Blocks.

        Raises `DecompressionError`, `DecoderEndedError` and `OSError`.
        """
        channel = self._connect()
        channel.settimeout(FRAME_TIMEOUT_S)
        try:
            channel.send(json.dumps([str(source), str(target)]).encode())
            while (message := channel.recv(MESSAGE_BYTES_MAX)) == b"frame":
                """Each frame restarts the timeout."""
        except TimeoutError:
            self.close()
            raise DecompressionError(f"a frame took more than {FRAME_TIMEOUT_S:g} s") from None
        except ConnectionError:
            message = b""
        if not message:
            self.close()
            raise DecoderEndedError
        result = json.loads(message)
        if "errno" in result:
            raise OSError(result["errno"], os.strerror(result["errno"]))
        if "refused" in result:
            raise DecompressionError(result["refused"])

    def close(self) -> None:
        """End the process, if it runs."""
        running, self._running = self._running, None
        if running is not None:
            process, channel = running
            channel.close()
            process.kill()
            process.wait()

    def _connect(self) -> socket.socket:
        if self._running is not None and self._running[0].poll() is not None:
            self.close()
        if self._running is None:
            ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
            with theirs:
                process = subprocess.Popen(  # noqa: S603 - our own module
                    python_command("-m", "drivers.dicom.child.decompression"),
                    stdin=theirs.fileno(),
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,  # the libraries may quote the object
                    env={**os.environ, "OPENBLAS_NUM_THREADS": "1"},
                )
            self._running = process, ours
        return self._running[1]
