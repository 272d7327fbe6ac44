"""A process that imports modules once, and then forks a copy of itself for each command it is asked to run.

Usage: `python fork_server.py DESCRIPTOR MODULE...`. `forked_commands.py` is the client. The server ends when
the client closes the socket.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import importlib.util
import io
import json
import os
import socket
import sys
from pathlib import Path
from typing import Any, Final

REQUEST_BYTES_MAX: Final = 1 << 17
FORMS_VARIABLE: Final = "TEST_FORM_DESCRIPTIONS"  # names a file that the gateways of one run share
_RUN_ONCE: Final = '[ -s "$0" ] || { "$@" >"$0.$$" && mv "$0.$$" "$0"; } && exec cat "$0"'


def build_validators(base: Any) -> None:
    """Build the validators of a model's subclasses, which each command would otherwise build on demand."""
    for model in base.__subclasses__():
        model.model_rebuild(raise_errors=False)
        build_validators(model)


def share_form_descriptions(forms: Any) -> None:
    """Let only the first gateway run the child that imports all plug-ins. Forks have the same plug-ins."""
    python_command = forms.python_command

    def shared_command(*arguments: str, **options: Any) -> list[str]:
        file = os.environ.get(FORMS_VARIABLE)
        return [*(("sh", "-c", _RUN_ONCE, file) if file else ()), *python_command(*arguments, **options)]

    forms.python_command = shared_command


def preload(modules: list[str]) -> None:
    """Import the modules, and keep the garbage collector from copying their memory in each fork."""
    gc.disable()
    for name in modules:
        importlib.import_module(name)
    if models := sys.modules.get("gateway.config.model"):
        build_validators(models.Model)
    if forms := sys.modules.get("gateway.api.management.editor.configuration_forms"):
        share_form_descriptions(forms)
    gc.freeze()
    gc.enable()
    if len(list(Path("/proc/self/task").iterdir())) > 1:
        sys.exit("a preloaded module started a thread, which a fork would lack")


def serve(link: socket.socket) -> dict[str, Any]:
    """Answer each request with the ID of a new process. Only that process returns, with its request."""
    link.send(b"ready")
    while True:
        data, streams, _, _ = socket.recv_fds(link, REQUEST_BYTES_MAX, 3)
        if not data:
            os._exit(0)
        reader, writer = os.pipe()
        if not (intermediate := os.fork()):
            if os.fork():
                os._exit(0)  # the client adopts the orphan
            request = json.loads(data)
            enter_context(request, streams)
            os.write(writer, b"%d" % os.getpid())
            for descriptor in (reader, writer, *streams):
                os.close(descriptor)
            return request
        for descriptor in (writer, *streams):
            os.close(descriptor)
        os.waitpid(intermediate, 0)
        with os.fdopen(reader, "rb") as pid:
            link.send(pid.read() or b"failed")


def enter_context(request: dict[str, Any], streams: list[int]) -> None:
    """Take on the session, directory, environment and streams that a new interpreter would have."""
    if request["is_new_session"]:
        os.setsid()
    os.chdir(request["cwd"])
    os.nice(request["niceness"])
    os.environ.clear()
    os.environ.update(request["env"])
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        os.dup2(streams[number], number)
        old = getattr(sys, name)
        buffering = 0 if number and old.write_through else -1
        new = io.TextIOWrapper(
            os.fdopen(number, "wb" if number else "rb", buffering, closefd=False),
            old.encoding,
            old.errors,
            newline="\n",
            line_buffering=not old.write_through and (name == "stderr" or os.isatty(number)),
            write_through=old.write_through,
        )
        setattr(sys, name, new)
        setattr(sys, f"__{name}__", new)


def run_command(command: list[str]) -> None:
    """Run `python [OPTION...] -m MODULE [ARGUMENT...]`."""
    at = command.index("-m")
    if {"-P", "-I"}.isdisjoint(command[:at]):
        sys.path.insert(0, str(Path.cwd()))
    spec = importlib.util.find_spec(command[at + 1])
    if spec.submodule_search_locations is not None:
        spec = importlib.util.find_spec(f"{spec.name}.__main__")
    sys.orig_argv, sys.argv = command, [spec.origin, *command[at + 2 :]]
    module = sys.modules["__main__"] = importlib.util.module_from_spec(spec)
    module.__name__ = "__main__"
    exec(spec.loader.get_code(spec.name), vars(module))  # runpy warns about a preloaded module


class QuickExit:
    """The last exit handler. It skips freeing the modules, which would copy all of the server's memory."""

    code: object = None  # anything but an integer leaves the exit to the interpreter

    def __call__(self) -> None:
        if isinstance(self.code, int):
            gc.collect()
            with contextlib.suppress(OSError, ValueError):  # the interpreter deals with a closed stream
                sys.stdout.flush()
                sys.stderr.flush()
                os._exit(self.code)


def main() -> None:
    """Preload the modules and serve requests."""
    quick_exit = atexit.register(QuickExit())
    preload(sys.argv[2:])
    with socket.socket(fileno=int(sys.argv[1])) as link:
        request = serve(link)
    try:
        run_command(request["command"])
    except SystemExit as stop:
        quick_exit.code = 0 if stop.code is None else stop.code
        raise
    quick_exit.code = 0


if __name__ == "__main__":
    main()
