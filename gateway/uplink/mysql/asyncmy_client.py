"""`Database` on asyncmy."""

from __future__ import annotations

import contextlib
import ssl
import struct
from collections.abc import Iterator, Sequence
from typing import Any, Final

from asyncmy.connection import Connection
from asyncmy.constants import CLIENT
from asyncmy.cursors import Cursor
from asyncmy.errors import MySQLError

from gateway.aio.tls import unverified_context
from gateway.aio.transport.dns_lookup import Lookup
from gateway.aio.transport.error_text import explain
from gateway.core.errors import LinkError
from gateway.uplink.batching.sink import NotReadyError
from gateway.uplink.mysql.config import MysqlUrl
from gateway.uplink.mysql.errors import PLUGIN_UNSUPPORTED, MysqlError
from gateway.uplink.sql.database import Database

APPLICATION: Final = "edge-gateway"  # shown in performance_schema.session_connect_attrs
_CONNECTION_ERRORS: Final = frozenset({2003, 2006, 2013, 2055})  # the library's own numbers
_INVALID_RESPONSE: Final = "the response is not valid in the protocol of MariaDB and MySQL"


class _QuietCursor(Cursor):
    async def _show_warnings(self, conn: Connection) -> None:
        """Do nothing. asyncmy would request and log each warning, which can quote a value."""


class _TlsIfOffered(Connection):
    """Uses TLS only if the server's greeting offers it.

    asyncmy would request it anyway, and a server blocks a host after 100 failed handshakes in a row.
    """

    server_capabilities: int
    _client_flag: int

    async def _request_authentication(self) -> None:
        if not self.server_capabilities & CLIENT.SSL:
            self._ssl_context = None
            self._client_flag &= ~CLIENT.SSL
        await super()._request_authentication()  # type: ignore[misc]  # its stub omits private methods


class AsyncmyDatabase:
    """Implements `Database`, without parameters."""

    def __init__(self, connection: Connection) -> None:
        self._connection: Final = connection

    async def run(self, script: str) -> None:
        """Execute one or more statements."""
        await self.fetch(script)

    async def fetch(self, statement: str, *parameters: object) -> Sequence[Sequence[Any]]:
        """Execute one or more statements, and return the rows of the last."""
        assert not parameters
        with _translated_errors():
            cursor = self._connection.cursor(_QuietCursor)
            await cursor.execute(statement)
            rows: Sequence[Sequence[Any]] = await cursor.fetchall()
            while await cursor.nextset():
                rows = await cursor.fetchall()
        return rows

    def close(self) -> None:
        """Close the connection at once."""
        _abort(self._connection)


async def connect(
    url: MysqlUrl, lookup: Lookup, *, password: str, tls: ssl.SSLContext | None, timeout_s: float
) -> Database:
    """Connect and log in. No option file replaces these settings. Raises `LinkError` or `ServerError`."""
    [address] = url.addresses

    async def log_in(host: str, context: ssl.SSLContext | None = None) -> Database:
        connection = (_TlsIfOffered if tls is None else Connection)(  # type: ignore[no-untyped-call]  # its stub has no annotations
            host=host,
            port=address.port,
            user=url.user,
            password=password.encode(),  # asyncmy would encode a text as Latin-1
            database=url.database,
            charset="utf8mb4",
            ssl=context,
            autocommit=True,
            connect_timeout=2 * timeout_s,  # the caller's limit applies
            program_name=APPLICATION,
            # MySQL's default login needs it without TLS. The configuration warns of that beyond loopback.
            allow_public_key_retrieval=True,
        )
        try:
            await connection.connect()
        except MySQLError as error:
            if tls is not None and not getattr(connection, "server_capabilities", CLIENT.SSL) & CLIENT.SSL:
                raise NotReadyError("the server does not offer TLS: set its ssl_cert and ssl_key") from error
            if isinstance(error.__cause__, OSError):
                raise error.__cause__ from None
            raise
        except RuntimeError as error:
            if "auth method" not in str(error):  # such as ed25519, for which it needs another library
                raise
            reason = "the account's authentication plugin is not supported: use mysql_native_password"
            raise MysqlError(PLUGIN_UNSUPPORTED, "HY000", reason) from error
        return AsyncmyDatabase(connection)

    async def try_tls_first(host: str) -> Database:
        try:
            return await log_in(host, unverified_context())
        except ssl.SSLError:  # such as from an old server that lacks TLS 1.2
            return await log_in(host)

    with _translated_errors():
        if tls is None:
            return await lookup.try_addresses(try_tls_first if url.is_tls is None else log_in)
        # With TLS, asyncmy needs the name and resolves it again, in a thread that would delay stopping.
        # Resolving it here first keeps an unresponsive DNS server out of that thread.
        await lookup.addresses()
        return await log_in(address.host, tls)


def _abort(connection: Connection) -> None:
    """Close the socket. `close` alone would wait for an unresponsive server to read the unsent data."""
    if (transport := getattr(connection, "_transport", None)) is not None:
        transport.abort()
    connection.close()


@contextlib.contextmanager
def _translated_errors() -> Iterator[None]:
    try:
        yield
    except MySQLError as error:
        match error.args:
            case (int(number), _) if number in _CONNECTION_ERRORS:
                raise LinkError("the server closed the connection") from error
            case (int(number), str(message)) if number:
                raise MysqlError(number, getattr(error, "sqlstate", None) or "", message) from error
        raise LinkError(_INVALID_RESPONSE) from error
    except ssl.SSLCertVerificationError as error:
        raise NotReadyError(f"{explain(error)}: check the host in url, and ca") from error
    except OSError as error:
        raise LinkError(explain(error)) from error
    except (AssertionError, LookupError, RuntimeError, ValueError, struct.error) as error:  # from its parser
        raise LinkError(_INVALID_RESPONSE) from error
