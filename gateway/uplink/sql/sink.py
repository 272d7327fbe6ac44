"""The `Sink` for SQL databases: one transaction for each batch."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from typing import Final

from gateway.core.errors import LinkError
from gateway.core.tasks import RunInThread
from gateway.pipeline.flow.uplink import UplinkFeed
from gateway.uplink.batching.credentials import Credentials
from gateway.uplink.batching.sink import BatchRejectedError, NotReadyError, Record, Row, RowRejection, Sink
from gateway.uplink.sql.database import Blame, ServerError
from gateway.uplink.sql.dialect import Dialect, Purpose, Run
from gateway.uplink.sql.rows import RowCodec, RowData
from gateway.uplink.sql.samples import Samples
from gateway.uplink.sql.wide_rows import WideRow
from gateway.uplink.sql.writer import UnexpectedDuplicateError, Writer


class SqlSink(Sink[RowData]):
    """Every statement runs in a transaction, so that it works through a pooler in transaction mode."""

    def __init__(
        self,
        dialect: Dialect,
        credentials: Credentials,
        *,
        name: str,
        running_epoch: Callable[[], int],
        run_id: int,
        run_in_thread: RunInThread,
        on_empty: Callable[[], None] = lambda: None,
    ) -> None:
        """`on_empty()` is called when a new connection finds no tag of this gateway in the database."""
        self._on_empty: Final = on_empty
        self.address = dialect.address
        self._name: Final = name
        self._dialect: Final = dialect
        self._credentials: Final = credentials
        self._running_epoch: Final = running_epoch
        self._run_id: Final = run_id
        self._run_in_thread: Final = run_in_thread
        self._codec: Final = RowCodec(site=dialect.site, gateway=dialect.gateway)
        self.remark = dialect.remark
        self._database: Final = dialect.database
        self._writer: Writer | None = None
        self._writes_samples = False  # otherwise `tags` says nothing, and the database may always be empty
        self._purpose = self._prepared = Purpose.ANYTHING  # as configured, and on this connection

    def configure(self, feed: UplinkFeed) -> None:
        rules = [rule for rule in feed.site.publish if rule.uplink == self._name]
        self._codec.configure(rules, feed.layouts)
        self._writes_samples = any(not rule.model.table for rule in rules)
        has_alarms = any(rule is None for _, rule in feed.streams)
        self._purpose = Purpose.of([rule.model.table for rule in rules], has_alarms=has_alarms)

    async def open(self) -> None:
        credentials, dialect = self._credentials, self._dialect
        await self._run_in_thread(credentials.reread)
        with _engine_errors():
            await dialect.connect(password=credentials.secrets.get("password_file", ""), tls=credentials.tls)
        self.address, self.remark = dialect.address, dialect.remark
        async with self._transaction():
            self._prepared = self._purpose
            await dialect.prepare(self._prepared)
            if self._prepared is Purpose.OWN_TABLES or not (
                self._writes_samples and await dialect.has_tags()
            ):
                self._on_empty()
        self._writer = Writer(
            dialect,
            run=Run(self._running_epoch(), self._run_id),
            is_outdated=self._codec.is_outdated,
            unit_conflict=self._codec.unit_conflict,
        )

    def encode(self, record: Record) -> Sequence[Row[RowData]]:
        return self._codec.encode(record)

    async def send(self, rows: Sequence[Row[RowData]]) -> Sequence[RowRejection[RowData]]:
        try:
            return await self._write(rows)
        except BatchRejectedError as error:  # the engine divides the batch until one row remains
            is_conflict = isinstance(error.__cause__, ServerError) and error.__cause__.is_conflict
            if is_conflict and len(rows) == 1 and await self._is_stored(rows[0]):
                return []
            raise

    async def _is_stored(self, row: Row[RowData]) -> bool:
        """Return whether a row that violates a unique key is known to equal the stored one."""
        assert self._writer is not None
        if not isinstance(row.data, WideRow):
            return False
        async with self._transaction():
            try:
                return await self._writer.has_equal_row(row.target, row.data)
            except ServerError as error:
                if error.blame is Blame.OUTAGE:
                    raise
                await self._dialect.roll_back()  # for example, the user may not read the table
                await self._dialect.begin()
                return False

    async def _write(self, rows: Sequence[Row[RowData]]) -> Sequence[RowRejection[RowData]]:
        assert self._writer is not None
        if self._prepared is Purpose.OWN_TABLES and not all(isinstance(row.data, WideRow) for row in rows):
            async with self._transaction():  # after a reload, or for the backlog of an earlier rule
                await self._dialect.prepare(Purpose.ANYTHING)
            self._prepared = Purpose.ANYTHING
        size_bytes = sum([row.size_bytes for row in rows]) if self._dialect.binds_values else 0
        self._database.sent_bytes += size_bytes
        async with self._transaction():
            try:
                refusals = await self._writer.write(rows)
            except UnexpectedDuplicateError:
                await self._dialect.roll_back()
                await self._dialect.begin()
                self._database.sent_bytes += size_bytes
                refusals = await self._writer.write(rows)
        self._writer.committed()
        self.remark = "; ".join(filter(None, [self._dialect.remark, *self._writer.warnings.values()]))
        return refusals

    def split(self, row: Row[RowData]) -> Sequence[Row[RowData]]:
        return self._codec.split(row)

    def field_of(self, row: Row[RowData]) -> bytes:
        return next(row.data.each()).tag.tag.encode() if isinstance(row.data, Samples) else b""

    def dump(self, row: Row[RowData]) -> bytes:
        return self._codec.dump(row)

    def load(self, target: bytes, payload: bytes) -> Row[RowData]:
        return self._codec.load(target, payload)

    async def check(self) -> None:
        with _engine_errors():
            await self._database.run("SELECT 1")

    async def close(self) -> None:
        self._writer = None
        self._database.close()

    def transferred_bytes(self) -> tuple[int, int]:
        return self._database.sent_bytes, self._database.received_bytes

    @contextlib.asynccontextmanager
    async def _transaction(self) -> AsyncIterator[None]:
        """Commit at the end of the block. After other errors than a refused row, the engine calls `close`."""
        with _engine_errors():
            await self._dialect.begin()
            try:
                yield
                await self._dialect.commit()
            except ServerError as error:
                if error.blame is Blame.DATA:
                    await self._dialect.roll_back()
                raise


@contextlib.contextmanager
def _engine_errors() -> Iterator[None]:
    """Convert the server's errors to the outcomes that the engine knows."""
    try:
        yield
    except ServerError as error:
        match error.blame:
            case Blame.DATA:
                raise BatchRejectedError(str(error), is_certain=True) from error
            case Blame.SETUP:
                raise NotReadyError(str(error)) from error
            case Blame.SLOWNESS:
                raise TimeoutError(str(error)) from error
            case Blame.OUTAGE:
                raise LinkError(str(error)) from error
