"""Holds the sockets of an idle console, and starts the console again when one of them becomes readable.

    holder.py PARENT_PID CONSOLE_PID DESCRIPTOR COMMAND…

`handover` starts this file as a script, which imports as little as possible. An idle console sends its
sockets and an opaque note through DESCRIPTOR, and exits. The next one gets them back in the same way.
If the console ends for any other reason, so does the holder, and its supervisor restarts it.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import sys

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
NOTE_BYTES_MAX = 1 << 17
SOCKETS_MAX = 2
PARENT_CHECK_S = 1.0
WAKE_INTERVAL_S = 24 * 3600.0  # a console renews its certificate when it starts


class Holder:
    """Alternates between waiting for the console's process and waiting on its sockets."""

    def __init__(self, parent_pid: int, console_pid: int, link: socket.socket, command: list[str]) -> None:
        """Unless `parent_pid` is 0, the holder ends with that process."""
        self._parent_pid = parent_pid
        self._pid = console_pid  # 0 while the console is idle
        self._link = link
        self._command = command

    def run(self) -> int:
        """Run until a stop signal arrives or the console fails, and return the exit code."""
        try:
            for number in STOP_SIGNALS:
                signal.signal(number, signal.default_int_handler)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
            while self._await_console():
                note, sockets = self._receive()
                code = self._reap()
                if code or not sockets:
                    return code
                select.select(sockets, [], [], WAKE_INTERVAL_S)
                self._start(note, sockets)
        except KeyboardInterrupt:
            pass
        except OSError as error:
            sys.stderr.write(f"gateway: cannot start the console: {error}\n")
            return 1
        return self._stop()

    def _await_console(self) -> bool:
        """Wait until the console is idle or has ended. Return false if the parent ends first."""
        while not select.select([self._link], [], [], PARENT_CHECK_S if self._parent_pid else None)[0]:
            if os.getppid() != self._parent_pid:
                return False
        return True

    def _receive(self) -> tuple[bytes, list[int]]:
        try:
            return socket.recv_fds(self._link, NOTE_BYTES_MAX, SOCKETS_MAX)[:2]
        except ConnectionResetError:  # the console has ended before it took the sockets
            return b"", []

    def _start(self, note: bytes, sockets: list[int]) -> None:
        self._link.close()
        self._link, remote = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with remote:
            socket.send_fds(self._link, [note], sockets)
            for descriptor in sockets:  # the console must be able to close them
                os.close(descriptor)
            remote.set_inheritable(True)
            environment = {**os.environ, "GATEWAY_HOLDER_FD": str(remote.fileno())}
            self._pid = os.posix_spawn(self._command[0], self._command, environment)

    def _reap(self) -> int:
        code = os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])
        self._pid = 0
        if code >= 0 or -code in STOP_SIGNALS:  # a console that is still starting has no handler for these
            return max(code, 0)
        sys.stderr.write(f"gateway: the console was ended by signal {-code} ({signal.strsignal(-code)})\n")
        return 128 - code

    def _stop(self) -> int:
        for number in STOP_SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        if not self._pid:
            return 0
        try:
            os.kill(self._pid, signal.SIGTERM)
        except ProcessLookupError:  # the signal interrupted `_reap`
            return 0
        return self._reap()


if __name__ == "__main__":
    _parent, _console, _descriptor = map(int, sys.argv[1:4])
    sys.exit(Holder(_parent, _console, socket.socket(fileno=_descriptor), sys.argv[4:]).run())
