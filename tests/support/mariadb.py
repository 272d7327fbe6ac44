"""A real MariaDB server on the loopback address. The variable MYSQLD selects MySQL's `mysqld` instead."""

from __future__ import annotations

import asyncio
import itertools
import os
import pwd
import subprocess
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import asyncmy
from asyncmy.errors import OperationalError

from gateway.features.demo.ports import free_port
from tests.support.peers import LOOPBACK, require
from tests.system.waiting import until

PASSWORD = "pa ss:w@rd'ü温"
MYSQLD = os.environ.get("MYSQLD", "")
# The uplink must depend on none of these defaults.
TEST_SETTINGS = (
    "--default-time-zone=+05:30", "--sql-mode=NO_BACKSLASH_ESCAPES", "--character-set-server=latin1",
    "--default-storage-engine=MyISAM", "--max-allowed-packet=1M", "--innodb-buffer-pool-size=64M",
)  # fmt: skip


class Database:
    """A database of a `MariaDb`, with a user of the same name who has the password `PASSWORD`."""

    def __init__(self, server: MariaDb, name: str) -> None:
        self.server = server
        self.name = self.user = name

    def url(self, port: int | None = None) -> str:
        """Return the URL for the user. `port` is that of a proxy."""
        return f"mysql://{self.user}@{LOOPBACK}:{port or self.server.port}/{self.name}"

    def uplink(self, folder: Path, port: int | None = None) -> dict[str, Any]:
        """Write the password into `folder`, and return the settings of an uplink."""
        (path := folder / "db-password").write_text(f"{PASSWORD}\n")
        path.chmod(0o600)
        return {"kind": "mysql", "url": self.url(port), "password_file": str(path)}

    def query(self, script: str, *parameters: Any) -> list[tuple[Any, ...]]:
        """Execute statements as root, in UTC and with InnoDB, and return the rows of the last."""

        async def call() -> list[tuple[Any, ...]]:
            connection = await asyncmy.connect(
                unix_socket=str(self.server.socket),
                user="root",
                database=self.name,
                autocommit=True,
                init_command="SET time_zone = '+00:00', default_storage_engine = InnoDB, "
                "sql_mode = 'TRADITIONAL'",
            )
            try:
                cursor = connection.cursor()
                await cursor.execute(script, parameters or None)
                rows = await cursor.fetchall()
                while await cursor.nextset():
                    rows = await cursor.fetchall()
                return list(rows)
            finally:
                await connection.ensure_closed()

        with ThreadPoolExecutor(1) as thread:  # the caller may have an event loop of its own
            return thread.submit(lambda: asyncio.run(call())).result()


class MariaDb:
    """A server that can crash and start again on the same port."""

    def __init__(self, folder: Path, settings: tuple[str, ...]) -> None:
        self.folder, self.socket, self.port = folder, folder / "socket", free_port()
        self.admin = Database(self, "mysql")
        self._process: subprocess.Popen[bytes] | None = None
        self._numbers = itertools.count(1)
        common = ["--no-defaults", f"--datadir={folder}/data", f"--user={pwd.getpwuid(os.geteuid()).pw_name}"]
        common.append(f"--tmpdir={folder}")  # a starting server deletes all temporary tables in this folder
        self._command = [MYSQLD or require("mariadb"), *common, f"--socket={self.socket}", *settings]
        self._command += [f"--bind-address={LOOPBACK}", f"--port={self.port}", "--skip-name-resolve"]
        if MYSQLD:
            self._command.append("--mysqlx=OFF")
            setup = [MYSQLD, *common, "--initialize-insecure"]
        else:
            setup = ["mariadb-install-db", *common, "--auth-root-authentication-method=normal"]
            setup += ["--skip-test-db", "--skip-name-resolve"]
        assert self._launch(setup).wait() == 0, self.log

    def _launch(self, command: list[str]) -> subprocess.Popen[bytes]:
        with (self.folder / "server.log").open("ab") as log:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    @property
    def pid(self) -> int:
        """The process ID of the server."""
        assert self._process is not None, "the server is down"
        return self._process.pid

    @property
    def log(self) -> str:
        """The server's log, across all restarts."""
        return (self.folder / "server.log").read_text(errors="replace")

    def start(self, *settings: str) -> None:
        """Start the server, and wait until it accepts queries."""
        self._process = process = self._launch([*self._command, *settings])

        def responds() -> bool:
            assert process.poll() is None, self.log
            with suppress(OperationalError):
                return bool(self.admin.query("SELECT 1"))
            return False

        until(responds, lambda: f"the server on port {self.port}\n{self.log}")

    def crash(self) -> None:
        """Kill the server. What is only in its memory is lost."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def create_database(self) -> Database:
        """Create an empty database, and a user with all privileges on it."""
        name = f"plant{next(self._numbers)}"
        self.admin.query(
            f"CREATE DATABASE {name}; CREATE USER {name} IDENTIFIED BY %s; GRANT ALL ON {name}.* TO {name}",
            PASSWORD,
        )
        return Database(self, name)


@contextmanager
def mariadb(settings: tuple[str, ...] = TEST_SETTINGS) -> Iterator[MariaDb]:
    """Run a new server. Skip or fail the test if MariaDB is not installed."""
    with tempfile.TemporaryDirectory(prefix="mariadb-") as folder:  # pytest's paths are too long for a socket
        server = MariaDb(Path(folder), settings)
        try:
            server.start()
            yield server
        finally:
            server.crash()
