"""`--fork-commands` starts `python -m gateway…` by forking an interpreter that has done most of its imports.

Imports take most of the CPU time of the processes that integration tests start. A forked command is still a
child of the test, with its own arguments, environment, directory and streams. Any command that needs more
than that starts in a new interpreter, and so do those of a test that is marked `cold_start`.
"""

from __future__ import annotations

import ctypes
import functools
import inspect
import json
import os
import re
import socket
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from tests.harness import fork_server
from tests.harness.preloaded import preloaded_modules
from tests.support.source_files import ROOT

_COMMAND: Final = re.compile(r"((?:-[BIP] )*)-m (gateway(?:\.\w+)*)(?: (\S+).*)?", re.DOTALL)
# The interpreter or a library reads these when it is loaded.
_EARLY_VARIABLES: Final = re.compile(
    r"PYTHON|PYDANTIC_|COVERAGE_|LD_|GLIBC_|MALLOC_|OPENSSL_|GRPC_|LANG|LC_|TZ"
)
_INHERITED_STATUS: Final = re.compile(r"(?m)^(?:Umask|Uid|Gid|Groups|CapEff|Cpus_allowed|SigBlk|SigIgn):.*")
_UNSUPPORTED_OPTIONS: Final = ("executable", "preexec_fn", "uid", "gid", "gids")
_PR_SET_CHILD_SUBREAPER: Final = 36  # prctl(2)
_HASH_SEEDS: Final = 2  # servers take turns, so that a restarted gateway hashes its strings differently
_KEEPING_STATE: Final = ("run", "storage")  # one server is enough for each of the other commands
_INTERPRETER: Final = sys.executable  # a test may replace that attribute


@contextmanager
def _adopting_orphans() -> Iterator[None]:
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    if prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1)):
        raise OSError(ctypes.get_errno(), "cannot adopt orphans")
    try:
        yield
    finally:
        prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(0))


class ForkServer:
    """The connection to a `fork_server.py` process."""

    def __init__(self, options: Sequence[str], modules: Sequence[str], env: Mapping[str, str]) -> None:
        self._link, remote = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with remote:
            self._process = subprocess.Popen(
                [sys.executable, "-P", *options, fork_server.__file__, str(remote.fileno()), *modules],
                stdin=subprocess.DEVNULL,
                pass_fds=[remote.fileno()],
                cwd=ROOT,
                env=env,
            )
        self._is_ready = False

    def fork(self, request: dict[str, Any], streams: Sequence[int]) -> int:
        """Start a command as a child of this process, and return its process ID."""
        self._is_ready = self._is_ready or bool(self._link.recv(16))
        assert self._is_ready, "the fork server could not start: see its standard error"
        with _adopting_orphans():
            socket.send_fds(self._link, [json.dumps(request).encode()], streams)
            return int(self._link.recv(16))

    def close(self) -> None:
        """Stop the server. Its commands keep running."""
        self._link.close()
        self._process.kill()
        self._process.wait()


def _early_variables(env: Mapping[str, str]) -> dict[str, str]:
    early = {name: value for name, value in env.items() if _EARLY_VARIABLES.match(name)}
    return {"PYTHONPATH": str(ROOT), **early}


def _identity() -> tuple[object, ...]:
    """Return the process ID, and the namespaces that a child of this thread would be in."""
    names = ("net", "mnt", "uts", "pid_for_children")
    return os.getpid(), *(Path("/proc/thread-self/ns", name).readlink() for name in names)


def _inherited_settings() -> tuple[str, ...]:
    status = _INHERITED_STATUS.findall(Path("/proc/thread-self/status").read_text())
    return *status, Path("/proc/self/limits").read_text()


def _has_other_modules(directory: Path) -> bool:
    return directory != ROOT and (any(directory.glob("*.py")) or any(directory.glob("*/__init__.py")))


def _has_plain_options(call: Mapping[str, Any]) -> bool:
    return (
        all(call[name] is None for name in _UNSUPPORTED_OPTIONS)
        and call["close_fds"]
        and not (call["shell"] or call["pass_fds"])
        and call["umask"] == call["process_group"] == -1
    )


class ForkedCommands:
    """Makes `subprocess.Popen` use a fork server where that is equivalent to a new interpreter."""

    def __init__(self) -> None:
        self._is_enabled = True
        self._identity: Final = _identity()
        self._variables: Final = _early_variables(os.environ)
        self._servers: Final[dict[object, ForkServer]] = {}
        self._starts: Final[Counter[object]] = Counter()
        self._lock: Final = threading.Lock()
        self._patch: Final = pytest.MonkeyPatch()

    def pytest_sessionstart(self) -> None:
        """Replace the step of `Popen` that creates the process."""
        execute = subprocess.Popen._execute_child
        names = list(inspect.signature(execute).parameters)[1:]

        @functools.wraps(execute)
        def execute_child(process: Any, *values: Any) -> None:
            call = dict(zip(names, values, strict=True))
            if (pid := self._fork(call)) is None:
                execute(process, *values)
                return
            process.pid, process._child_created = pid, True
            process._close_pipe_fds(*values[names.index("p2cread") : names.index("errwrite") + 1])

        self._patch.setattr(subprocess.Popen, "_execute_child", execute_child)

    def pytest_unconfigure(self) -> None:
        """Restore `Popen` and stop the servers."""
        self._patch.undo()
        for server in self._servers.values():
            server.close()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        """Apply the mark `cold_start` to a test and the fixtures that it sets up."""
        self._is_enabled = item.get_closest_marker("cold_start") is None
        return (yield)

    def _fork(self, call: Mapping[str, Any]) -> int | None:
        """Start the command and return its process ID, or return None if it needs a new interpreter."""
        if not (self._is_enabled and isinstance(call["args"], list | tuple) and _has_plain_options(call)):
            return None
        command = [os.fsdecode(word) for word in call["args"]]
        if is_nice := command[0] == "nice":
            del command[0]
        match = _COMMAND.fullmatch(" ".join(command[1:]))
        if match is None or command[0] != _INTERPRETER or _identity() != self._identity:
            return None
        variables = os.environ if call["env"] is None else call["env"]
        env = {name: os.fsdecode(value) for name, value in variables.items()}
        early, cwd = _early_variables(env).items(), Path(call["cwd"] or ".").absolute()
        if not early <= self._variables.items() or not cwd.is_dir() or _has_other_modules(cwd):
            return None
        options = tuple(option for option in match[1].split() if option != "-P")
        modules = preloaded_modules(match[2], match[3])
        kind = options, modules, frozenset(early), _inherited_settings()
        request = {"command": command, "env": env, "cwd": str(cwd), "niceness": 10 * is_nice}
        request["is_new_session"] = call["start_new_session"]
        ends = (call["p2cread"], call["c2pwrite"], call["errwrite"])
        with self._lock:
            self._starts[kind] += 1
            key = kind, self._starts[kind] % _HASH_SEEDS if match[3] in _KEEPING_STATE else 0
            server = self._servers.pop(key, None) or ForkServer(options, modules, dict(early))
            try:
                pid = server.fork(request, [number if end < 0 else end for number, end in enumerate(ends)])
            except BaseException:  # its reply must not be taken for that of the next request
                server.close()
                raise
            self._servers[key] = server
        return pid


@pytest.fixture(scope="session", autouse=True)
def _shared_form_descriptions(tmp_path_factory: pytest.TempPathFactory, worker_id: str) -> Iterator[None]:
    base = tmp_path_factory.getbasetemp()
    file = (base if worker_id == "master" else base.parent) / "form-descriptions.json"
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(fork_server.FORMS_VARIABLE, str(file))
        yield


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the `--fork-commands` option."""
    parser.addoption("--fork-commands", action="store_true", help="start `gateway` commands by forking")


def pytest_configure(config: pytest.Config) -> None:
    """Register the plug-in if the option asks for it."""
    if config.getoption("--fork-commands"):
        config.pluginmanager.register(ForkedCommands(), "forked commands")
