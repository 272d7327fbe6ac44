"""The steps of a move, of the return, and of the deletion of the old copy.

A move writes the record (`COPYING`), which locks the old copy and stops the platforms. It then marks the
target, copies, verifies, and sets the mark and finally the record to `MOVED`. It may be killed between any
two writes: the next run reads both, and writes only what the target lacks.
"""

from __future__ import annotations

import secrets
from collections.abc import Awaitable, Callable
from typing import Final

from msgspec.structs import replace

from gateway.api.management.wire import StorageSettings
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.move.capacity import check_calls, check_space
from gateway.cluster.storage.move.content import Content
from gateway.cluster.storage.move.old_copy import OldCopy
from gateway.cluster.storage.move.shifted_engine import BASE_STEP
from gateway.cluster.storage.move.target import Target
from gateway.cluster.storage.move_record import MoveRecord, Stage, engine_title
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.core.formatting import format_count

PROGRESS_STEPS: Final = 10  # lines for each phase
_NAMES_MAX: Final = 5


class UnconfirmedError(GatewayError):
    """Nothing was changed, because the user must confirm the step. The message says what it would do."""


class Move:
    """One run of the command. Methods raise `GatewayError`."""

    def __init__(
        self,
        old: OldCopy,
        target: Target,
        settings: StorageSettings,
        *,
        load_store: Callable[[], Awaitable[Store]],
        report: Callable[[str], None],
        clock: Clock,
    ) -> None:
        """`settings` are those of the target. `load_store` returns the embedded store's current state."""
        self._old: Final = old
        self._target: Final = target
        self._settings: Final = settings
        self._load_store: Final = load_store
        self._report: Final = report
        self._clock: Final = clock

    async def run(self, *, is_confirmed: bool = False) -> Stage:
        """Move the store, complete an interrupted move, or use a complete one again if that is confirmed.

        Return the stage that the move has reached.
        """
        old, target = self._old, self._target
        await old.read()
        await target.read()
        if old.record is not None and old.record.is_complete:
            return self._require_moved_store().stage
        if target.mark is not None and await old.is_source_of(target.engine, target.mark):
            if not is_confirmed:
                raise UnconfirmedError(
                    f"{target.name} already has a complete move of this store. Programs will use it as it "
                    "is, and nothing is copied: they lose what they have written to the embedded store "
                    "since that move, including any revocation of an application."
                )
        elif old.record is None or old.record.stage is Stage.RETURNED or not self._has_own_mark(Stage.MOVED):
            await self._copy()
        assert target.mark is not None
        await old.write(target.mark)
        return Stage.MOVED

    async def delete_old_copy(self) -> None:
        """Delete the programs' data from the embedded store, if the target has the moved store."""
        await self._old.read()
        await self._target.read()
        await self._old.write(replace(self._require_moved_store(), stage=Stage.DELETED))
        await self._old.delete()
        await self._target.release_old_chunks()

    def _has_own_mark(self, stage: Stage) -> bool:
        record, mark = self._old.record, self._target.mark
        return record is not None and mark is not None and (mark.id, mark.stage) == (record.id, stage)

    def _require_moved_store(self) -> MoveRecord:
        record = self._old.record
        if record is None or not record.is_complete:
            raise GatewayError("there is no old copy: no move of this store is complete")
        if not self._has_own_mark(Stage.MOVED):
            raise GatewayError(f"{record.summary}, but the configured {self._target.name} does not have it")
        return record

    async def _copy(self) -> None:
        old, target = self._old, self._target
        is_resumed = self._has_own_mark(Stage.COPYING)
        if not is_resumed:
            await self._require_empty_target()
        await check_calls(target.engine)
        content = await self._load_content()
        self._report(await check_space(self._settings, content, is_resumed=is_resumed))
        record = target.mark if is_resumed and target.mark is not None else self._new_record()
        await old.write(record)
        try:
            if old.revision != content.revision + 1:  # something was written before the lock
                del content  # never hold the store twice
                content = await self._load_content()
            await target.write_mark(record)
            if not is_resumed:
                await self._recheck_empty_target()
            await self._transfer(content)
            copied_upto = await target.engine.confirm()
            await target.write_mark(replace(record, stage=Stage.MOVED, copied_upto=copied_upto))
        except GatewayError as error:
            raise GatewayError(
                f"{error}\nThe move is incomplete, and programs are not served. Repeat the command, or run "
                "`gateway cluster move --return`."
            ) from error

    async def _transfer(self, content: Content) -> None:
        counts = (
            format_count(content.keys - content.objects, "key"),
            format_count(content.objects, "object"),
            format_count(len(content.applications), "application"),
        )
        self._report("copying {}, {} and {}".format(*counts))
        if content.shadows:
            self._report(f"left in the embedded store: {format_count(content.shadows, 'key')} of shadows")
        await self._target.copy(content, self._progress("copied", content))
        await self._target.verify(content, self._progress("verified", content))
        await self._target.copy_leases(content)
        if await self._old.has_changed(content.applications):
            raise GatewayError("the embedded store has changed during the copy: stop all storage platforms")

    async def _require_empty_target(self) -> None:
        if self._target.mark is not None:
            raise self._not_empty_error("the copy from another move")
        if data := await self._target.first_data():
            raise self._not_empty_error(data)

    async def _recheck_empty_target(self) -> None:
        """Leave the target alone if a platform has written there before it saw the mark."""
        if data := await self._target.first_data():
            await self._target.remove_mark()
            raise self._not_empty_error(data)

    def _not_empty_error(self, content: str) -> GatewayError:
        name = self._settings.cluster
        place = f"under edge-gateway/{name}/" if self._settings.etcd else f"in the stream edge-gateway-{name}"
        return GatewayError(f"found {content} in {self._target.name}, expected no data {place}")

    async def _load_content(self) -> Content:
        revision = await self._old.engine.confirm()
        content = Content(await self._load_store())
        if content.revision < revision:
            raise GatewayError(
                "this gateway does not have the whole store: run the command on another member"
            )
        if content.files:
            names = ", ".join(key.decode(errors="backslashreplace") for key in content.files[:_NAMES_MAX])
            raise GatewayError(
                f"found {format_count(len(content.files), 'file')} of `gateway cluster put --file`, such as "
                f"{names}, which {self._target.name} cannot hold: upload each as an object, or delete it"
            )
        return content

    def _new_record(self) -> MoveRecord:
        earlier = self._old.record
        return MoveRecord(
            engine=self._settings.engine,
            stage=Stage.COPYING,
            id=secrets.token_hex(12),
            base=BASE_STEP + (0 if earlier is None else earlier.base),
            started_ms=self._clock.wall_ns() // 1_000_000,
        )

    def _progress(self, verb: str, content: Content) -> Callable[[], None]:
        pages = steps = 0

        def on_page() -> None:
            nonlocal pages, steps
            pages += 1
            if (reached := PROGRESS_STEPS * pages // len(content.pages)) > steps:
                steps = reached
                self._report(f"{verb} {100 * steps // PROGRESS_STEPS} %")

        return on_page


async def return_to_embedded(
    old: OldCopy, target: Target | None = None, *, is_confirmed: bool = False
) -> str:
    """Let programs use the embedded store again. Return what they will find there.

    `target` is needed once the old copy is deleted. Raises `UnconfirmedError` and other `GatewayError`s.
    """
    await old.read()
    record = old.record
    if record is None or record.stage is Stage.RETURNED:
        return "the store has not moved, so nothing was changed"
    name = engine_title(record.engine)
    if record.stage is Stage.DELETED:
        await _require_lost_target(record, target)
    if record.is_complete and not is_confirmed:
        raise UnconfirmedError(
            "The old copy is deleted, so programs will get an empty store, without any application."
            if record.stage is Stage.DELETED
            else f"Programs will get the old copy, without anything written to {name} since the move."
        )
    if record.stage is Stage.DELETED:
        await old.delete()  # an interrupted deletion must not leave a part of the data
    await old.write(replace(record, stage=Stage.RETURNED))
    if record.stage is Stage.COPYING:
        return "the move is cancelled: programs use the embedded store again"
    if record.stage is Stage.DELETED:
        return "programs use the embedded store again. It is empty, because the old copy was deleted"
    return (
        "programs use the embedded store again, as it was before the move. Later writes stay in "
        f"{name}: repeat any revocation of an application"
    )


async def _require_lost_target(record: MoveRecord, target: Target | None) -> None:
    """Raise `GatewayError` unless the target responds, and no longer has the store."""
    name = engine_title(record.engine)
    refusal = f"cannot return: the old copy is deleted, so only {name} has the programs' data"
    if target is None or target.name != name:
        raise GatewayError(f"{refusal}. If it has lost them, specify DIR, the configuration with that {name}")
    try:
        await target.read()
    except GatewayError as error:
        raise GatewayError(
            f"{refusal}, and it may still have them ({error}). If it is lost for good, specify a DIR with "
            f"a new, empty {name}"
        ) from error
    if (target.mark is not None and target.mark.id == record.id) or await target.first_data():
        raise GatewayError(f"{refusal}, and it is not empty")
