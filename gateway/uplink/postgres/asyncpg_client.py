"""`Database` on asyncpg."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Iterator, Sequence
from typing import Any, Final

import asyncpg

from gateway.aio.tls import unverified_context
from gateway.aio.transport.dns_lookup import Lookup
from gateway.aio.transport.error_text import explain
from gateway.config.values import HostPort
from gateway.core.errors import LinkError
from gateway.uplink.batching.sink import NotReadyError
from gateway.uplink.postgres.errors import PostgresError
from gateway.uplink.postgres.schema import check_writable
from gateway.uplink.postgres.url import PostgresUrl
from gateway.uplink.sql.database import Blame, Database, ServerError

APPLICATION: Final = "edge-gateway"  # shown in pg_stat_activity
_NOT_AUTHORIZED: Final = "28000"  # also if pg_hba.conf allows only `hostnossl`; not for a wrong password
_RAISE_FUNCTION: Final = "exec_stmt_raise"  # the server's routine for RAISE in PL/pgSQL


class AsyncpgDatabase:
    """Implements `Database`."""

    def __init__(self, connection: asyncpg.Connection) -> None:
        self._connection: Final = connection

    async def run(self, script: str) -> None:
        """Execute one or more statements without parameters."""
        with _translated_errors():
            await self._connection.execute(script)

    async def fetch(self, statement: str, *parameters: object) -> Sequence[Sequence[Any]]:
        """Execute one statement, and return its rows."""
        with _translated_errors():
            rows: Sequence[Sequence[Any]] = await self._connection.fetch(statement, *parameters)
        return rows

    def close(self) -> None:
        """Close the connection at once."""
        self._connection.terminate()


class Connector:
    """Connects to the first host of a URL that accepts writes."""

    def __init__(self, url: PostgresUrl, *, timeout_s: float) -> None:
        """`timeout_s` is the caller's limit for `connect`. Several hosts share it."""
        self.address = url.addresses[0]  # of the last connection; it is tried first
        self._url: Final = url
        self._lookups: Final = {address: Lookup(address.host, address.port) for address in url.addresses}
        self._timeout_s: Final = 0.9 * timeout_s / len(url.addresses)

    async def connect(self, *, password: str, tls: ssl.SSLContext | None) -> Database:
        """Connect and log in. Raises `LinkError` or `ServerError`."""
        if len(self._lookups) == 1:
            return await self._log_in(self.address, password, tls)
        reasons, is_setup = [], False
        for address in dict.fromkeys([self.address, *self._lookups]):
            try:
                async with asyncio.timeout(self._timeout_s):
                    database = await self._log_in(address, password, tls)
                    await _close_unless_writable(database)
            except TimeoutError:
                reasons.append(f"{address}: no response within {self._timeout_s:.2g} s")
            except (LinkError, ServerError) as error:
                reasons.append(f"{address}: {error}")
                is_setup |= (
                    error.blame is Blame.SETUP
                    if isinstance(error, ServerError)
                    else isinstance(error, NotReadyError)
                )
            else:
                self.address = address
                return database
        raise (NotReadyError if is_setup else LinkError)("; ".join(reasons))

    async def _log_in(self, address: HostPort, password: str, tls: ssl.SSLContext | None) -> Database:
        url, lookup = self._url, self._lookups[address]
        if tls is None and url.is_tls is None:
            try:
                return await _connect(url, address, lookup, password=password, tls=unverified_context())
            except LinkError as error:
                lacks_tls = type(error.__cause__) is ConnectionError  # as asyncpg reports it
                if not (lacks_tls or isinstance(error.__cause__, ssl.SSLError)):
                    raise
            except PostgresError as error:
                if error.sqlstate != _NOT_AUTHORIZED:
                    raise
        return await _connect(url, address, lookup, password=password, tls=tls)


async def _close_unless_writable(database: Database) -> None:
    try:
        await database.run("BEGIN")
        await check_writable(database)
        await database.run("ROLLBACK")
    except BaseException:
        database.close()
        raise


async def _connect(
    url: PostgresUrl, address: HostPort, lookup: Lookup, *, password: str, tls: ssl.SSLContext | None
) -> Database:
    """Connect and log in. Neither `PG…` variables nor `~/.pgpass` replace these settings."""
    try:
        with _translated_errors():
            # With TLS, asyncpg needs the name and resolves it again, in a thread that would delay stopping.
            # Resolving it here first keeps an unresponsive DNS server out of that thread.
            addresses = await lookup.addresses()
            hosts = addresses if tls is None else [address.host]
            connection = await asyncpg.connect(
                host=hosts,
                port=[address.port] * len(hosts),
                user=url.user,
                password=password,
                database=url.database,
                ssl=tls or False,
                direct_tls=False,
                target_session_attrs="any",
                timeout=None,  # the caller has one
                statement_cache_size=0,  # a pooler may give each transaction another server connection
                server_settings={"application_name": APPLICATION},
            )
    except LinkError as error:
        if isinstance(error.__cause__, ssl.SSLCertVerificationError):
            raise NotReadyError(f"{error}: check the host in url, and ca") from error
        raise
    return AsyncpgDatabase(connection)


@contextlib.contextmanager
def _translated_errors() -> Iterator[None]:
    try:
        yield
    except (asyncpg.ConnectionDoesNotExistError, asyncpg.InterfaceError) as error:
        if isinstance(error, ValueError):  # a parameter or setting that asyncpg cannot use
            raise
        raise LinkError("the server closed the connection") from error
    except asyncpg.PostgresError as error:
        message = error.args[0] if error.args else ""
        is_raised = getattr(error, "server_source_function", None) == _RAISE_FUNCTION
        raise PostgresError(error.sqlstate or "", message, is_raised=is_raised) from error
    except OSError as error:
        raise LinkError(explain(error)) from error
    except (asyncpg.InternalClientError, asyncpg.exceptions.ProtocolError) as error:
        raise LinkError("the response is not valid in PostgreSQL's protocol") from error
