"""Real PostgreSQL and PgBouncer servers on the loopback address. Under root they run as `nobody`."""

from __future__ import annotations

import asyncio
import itertools
import os
import pwd
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import asyncpg

from gateway.features.demo.ports import free_port
from tests.support.peers import LOOPBACK, STOP_S, require
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until

PASSWORD = "pa ss:w@rd'ü"
SUPERUSER = "postgres"
ACCESS = f"""\
host all {SUPERUSER} {LOOPBACK}/32 trust
hostssl all +certified {LOOPBACK}/32 cert
host all +certified {LOOPBACK}/32 reject
host all all {LOOPBACK}/32 scram-sha-256
"""
SETTINGS = f"""\
listen_addresses = '{LOOPBACK}'
unix_socket_directories = ''
dynamic_shared_memory_type = mmap
"""
# A crash of the server leaves the operating system's cache intact, so tests need no fsync.
TEST_SETTINGS = "fsync = off\nshared_buffers = 16MB\nautovacuum = off\n"


def _account() -> dict[str, Any]:
    """Return the arguments of `Popen` that drop root's privileges."""
    if os.geteuid():
        return {}
    nobody = pwd.getpwnam("nobody")
    return {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}


def _hand_over(path: Path) -> None:
    if account := _account():
        os.chown(path, account["user"], account["group"])


def _launch(command: list[Any], log_path: Path) -> subprocess.Popen[bytes]:
    with log_path.open("ab") as log:
        return subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=log_path.parent, **_account()
        )


class Database:
    """A database of a `Postgres`, owned by a user of the same name with the password `PASSWORD`."""

    def __init__(self, server: Postgres, name: str) -> None:
        self.server = server
        self.name = self.user = name

    def url(self, port: int | None = None) -> str:
        """Return the URL for the owner. `port` is that of a proxy or pooler."""
        return f"postgresql://{self.user}@{LOOPBACK}:{port or self.server.port}/{self.name}"

    def uplink(self, folder: Path, port: int | None = None) -> dict[str, Any]:
        """Write the password into `folder`, and return the settings of an uplink."""
        (path := folder / "db-password").write_text(f"{PASSWORD}\n")
        path.chmod(0o600)
        return {"kind": "postgres", "url": self.url(port), "password_file": str(path)}

    def query(self, statement: str, *parameters: Any) -> list[tuple[Any, ...]]:
        """Return the rows of a statement, as the superuser."""
        return [tuple(row) for row in self._call("fetch", statement, *parameters)]

    def execute(self, script: str, *, as_owner: bool = False) -> None:
        """Execute statements, by default as the superuser."""
        self._call("execute", f"SET ROLE {self.user}; {script}" if as_owner else script)

    def _call(self, method: str, *arguments: Any) -> Any:
        async def call() -> Any:
            connection = await asyncpg.connect(
                host=LOOPBACK, port=self.server.port, user=SUPERUSER, database=self.name, ssl=False
            )
            try:
                return await getattr(connection, method)(*arguments)
            finally:
                await connection.close()

        with ThreadPoolExecutor(1) as thread:  # the caller may have an event loop of its own
            return thread.submit(lambda: asyncio.run(call())).result()


class Postgres:
    """A server that can crash and start again on the same port. Members of `certified` need a certificate."""

    def __init__(self, folder: Path, settings: str, port: int | None = None) -> None:
        require("postgresql")
        self.folder = folder
        self.port = port or free_port()
        self.admin = Database(self, SUPERUSER)
        self.data = folder / "data"
        self._programs = max(
            Path("/usr/lib/postgresql").glob("*/bin"), key=lambda path: float(path.parent.name)
        )
        self._process: subprocess.Popen[bytes] | None = None
        self._numbers = itertools.count(1)
        command = [self._programs / "initdb", "-D", self.data, "-U", SUPERUSER, "-A", "trust", "-E", "UTF8"]
        code = _launch([*command, "--no-locale", "--no-sync"], folder / "postgres.log").wait()
        assert code == 0, self.log
        (self.data / "pg_hba.conf").write_text(ACCESS)
        (self.data / "postgresql.conf").write_text(f"{SETTINGS}port = {self.port}\n{settings}\n")

    @property
    def pid(self) -> int:
        """The process ID of the postmaster."""
        assert self._process is not None, "PostgreSQL is down"
        return self._process.pid

    @property
    def log(self) -> str:
        """The server's log, across all restarts."""
        return (self.folder / "postgres.log").read_text(errors="replace")

    def start(self) -> None:
        """Start the server, and wait until it accepts queries."""
        self._process = process = _launch(
            [self._programs / "postgres", "-D", self.data], self.folder / "postgres.log"
        )

        def responds() -> bool:
            assert process.poll() is None, self.log
            with suppress(OSError, asyncpg.CannotConnectNowError):
                return bool(self.admin.query("SELECT 1"))
            return False

        until(responds, lambda: f"PostgreSQL on port {self.port}\n{self.log}")

    def crash(self) -> None:
        """End all server processes at once, without a checkpoint. What is only in their memory is lost."""
        if self._process is not None:
            self._process.send_signal(signal.SIGQUIT)
            self._process.wait(scaled_timeout(STOP_S))
            self._process = None

    def create_database(self, options: str = "") -> Database:
        """Create an empty database and its owner. `options` are those of CREATE DATABASE."""
        name = f"plant{next(self._numbers)}"
        password = PASSWORD.replace("'", "''")
        self.admin.execute(f"CREATE ROLE {name} LOGIN PASSWORD '{password}'")
        self.admin.execute(f"CREATE DATABASE {name} OWNER {name} {options}")
        return Database(self, name)

    def restart_with_tls(self, *, ca: Path, cert: Path, key_file: Path) -> None:
        """Offer TLS with these files from now on."""
        for source, name in ((ca, "root.crt"), (cert, "server.crt"), (key_file, "server.key")):
            shutil.copyfile(source, self.data / name)
            (self.data / name).chmod(0o600)
            _hand_over(self.data / name)
        with (self.data / "postgresql.conf").open("a") as file:
            file.write("ssl = on\nssl_ca_file = 'root.crt'\n")
        self.crash()
        self.start()


@contextmanager
def postgres(settings: str = TEST_SETTINGS, *, port: int | None = None) -> Iterator[Postgres]:
    """Run a new server. Skip or fail the test if PostgreSQL is not installed."""
    with tempfile.TemporaryDirectory(
        prefix="postgres-"
    ) as folder:  # other users cannot enter pytest's folders
        _hand_over(Path(folder))
        server = Postgres(Path(folder), settings, port)
        try:
            server.start()
            server.admin.execute("CREATE ROLE certified")
            yield server
        finally:
            server.crash()


@contextmanager
def pgbouncer(server: Postgres) -> Iterator[int]:
    """Run PgBouncer in transaction mode for the existing users of a server, and yield its port.

    It resets the session after each transaction, as if each got another server connection.
    """
    program, port = require("pgbouncer"), free_port()
    users, config, log = (server.folder / f"pgbouncer-{port}.{suffix}" for suffix in ("txt", "ini", "log"))
    names = server.admin.query("SELECT rolname::text FROM pg_roles WHERE rolcanlogin")
    users.write_text("".join(f'"{name}" "{PASSWORD}"\n' for (name,) in names))
    config.write_text(
        f"[databases]\n* = host={LOOPBACK} port={server.port}\n"
        f"[pgbouncer]\nlisten_addr = {LOOPBACK}\nlisten_port = {port}\nunix_socket_dir =\n"
        f"auth_type = scram-sha-256\nauth_file = {users}\npool_mode = transaction\n"
        "server_reset_query_always = 1\nserver_login_retry = 1\n"
    )
    _hand_over(users)
    _hand_over(config)
    process = _launch([program, config], log)

    def listens() -> bool:
        assert process.poll() is None, log.read_text()
        with suppress(OSError), socket.create_connection((LOOPBACK, port), timeout=scaled_timeout(1.0)):
            return True
        return False

    try:
        until(listens, "PgBouncer")
        yield port
    finally:
        process.kill()
        process.wait()
