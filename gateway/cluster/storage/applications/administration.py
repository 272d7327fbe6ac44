"""Adds, changes, revokes and removes applications. Two people who do that at once lose nothing."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final
from urllib.parse import unquote

import msgspec

from gateway.api.request import Answer, Caller, Refused, Request, answer
from gateway.cluster.client import Found
from gateway.cluster.storage.api.applications import (
    PATH,
    ApplicationChange,
    ApplicationView,
    NewApplication,
    NewSecret,
)
from gateway.cluster.storage.applications.directory import Directory
from gateway.cluster.storage.applications.limits import Usage
from gateway.cluster.storage.applications.records import (
    SECRETS_MAX,
    Application,
    Limits,
    Secret,
    decode,
    digest_of,
    encode,
    key_of,
    new_secret,
)
from gateway.cluster.storage.applications.rights import WrongRight, checked
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import APPLICATIONS
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.cluster.wire.frames import Held
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

APPLICATIONS_MAX: Final = 500
_ID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_TRIES: Final = 5  # while somebody else changes the same application
_LIMITS: Final = msgspec.structs.fields(Limits)


class Administration:
    """Answers what the gateway hands on of `/applications`."""

    def __init__(
        self,
        engine: Engine,
        directory: Directory,
        clock: Clock,
        *,
        is_counted: Callable[[], bool] = lambda: True,
    ) -> None:
        """`is_counted`: whether it is known yet what the applications store."""
        self._is_counted: Final = is_counted
        self._engine: Final = engine
        self._directory: Final = directory
        self._clock: Final = clock

    async def answer(self, method: str, path: str, body: bytes, by: str) -> Answer:
        """`by`: who asks, as the audit names people. Never raises for what it is asked."""
        request = Request(caller=Caller(), method=method, path=path, body=body)
        parts = [unquote(part) for part in path.removeprefix(PATH).strip("/").split("/") if part]
        try:
            match (method, *parts):
                case ("GET",):
                    return answer(await self._all())
                case ("POST",):
                    return await self._add(request.json(NewApplication), by)
                case ("PATCH", id_):
                    change = request.json(ApplicationChange)
                    return answer(self._view(await self._replace(id_, lambda one: _changed(one, change))))
                case ("POST", id_, "secret"):
                    return await self._rotate(id_, request.json(NewSecret))
                case ("DELETE", id_, "secret"):
                    return answer(self._view(await self._replace(id_, _revoked)))
                case ("DELETE", id_):
                    return await self._remove(id_)
            raise Refused(404, f"nothing at {method} {path:.200}")
        except Refused as refused:
            return refused.answer()
        except WrongRight as error:
            return Refused(400, str(error), field="may").answer()
        except GatewayError as error:
            return Refused(503, f"the site's store does not answer: {error}").answer()

    async def _all(self) -> list[ApplicationView]:
        return [self._view(decode(held.value)) for held in await self._records()]

    async def _records(self) -> list[Held]:
        """All, however many fit one answer."""
        records: list[Held] = []
        first, end, is_all = APPLICATIONS, end_of(APPLICATIONS), False
        while not is_all:
            found: Found = await self._engine.look(first, end)
            records += found.held
            is_all = found.is_all
            first = records[-1].key + b"\0" if records else first
        return records

    async def _add(self, new: NewApplication, by: str) -> Answer:
        if not _ID.fullmatch(new.id):
            expected = "1 to 64 letters, digits, dots, hyphens and underscores"
            raise Refused(400, f"found {new.id!r:.100} as a name", field="id", expected=expected)
        if not new.may:
            raise Refused(
                400, "found no right", field="may", expected="one or more, such as 'read recipes/*'"
            )
        if len(await self._records()) >= APPLICATIONS_MAX:
            raise Refused(409, f"there are {APPLICATIONS_MAX} applications already")
        now_ms, secret = self._now_ms(), new_secret()
        application = Application(
            id=new.id,
            rights=checked(new.may),
            secrets=(Secret(digest_of(secret)),),
            generation=now_ms,  # tokens of one that was called so before do not hold
            limits=_limits_of(msgspec.structs.asdict(new)),
            until_ms=_future(new.until_ms, now_ms),
            made_ms=now_ms,
            made_by=by,
        )
        if not await self._put(application, revision=0):
            raise Refused(409, f"there is an application {new.id} already")
        return answer(msgspec.structs.replace(self._view(application), secret=secret), 201)

    async def _rotate(self, id_: str, asked: NewSecret) -> Answer:
        secret, now_ms = new_secret(), self._now_ms()
        until_ms = now_ms + asked.keep_old_s * 1000

        def rotated(one: Application) -> Application:
            old = [
                Secret(kept.digest, min(kept.until_ms or until_ms, until_ms))
                for kept in one.secrets
                if asked.keep_old_s and (not kept.until_ms or kept.until_ms > now_ms)
            ]
            generation = one.generation if asked.keep_old_s else one.generation + 1
            secrets = (Secret(digest_of(secret)), *old)[:SECRETS_MAX]
            return msgspec.structs.replace(one, secrets=secrets, generation=generation)

        return answer(
            msgspec.structs.replace(self._view(await self._replace(id_, rotated)), secret=secret), 201
        )

    async def _remove(self, id_: str) -> Answer:
        found = await self._engine.look(key_of(id_))
        if not found.held:
            raise _unknown(id_)
        outcome = await self._engine.change(Delete(key_of(id_)))
        if outcome.error:
            raise GatewayError(outcome.error)
        return Answer(204, b"")

    async def _replace(self, id_: str, change: Callable[[Application], Application]) -> Application:
        """Again, where somebody else was quicker."""
        for _ in range(_TRIES):
            found: Found = await self._engine.look(key_of(id_))
            if not found.held:
                raise _unknown(id_)
            held = found.held[0]
            application = change(decode(held.value))
            if await self._put(application, revision=held.revision):
                return application
        raise Refused(409, f"{id_} is being changed by somebody else: look at it, and try again")

    async def _put(self, application: Application, *, revision: int) -> bool:
        """Whether the record still had that revision."""
        key = key_of(application.id)
        put = Put(key, encode(application))
        outcome = await self._engine.change(Transaction((Check(key, revision),), (put,)))
        if outcome.error:
            raise GatewayError(outcome.error)
        return outcome.is_done

    def _view(self, one: Application) -> ApplicationView:
        known, now_ms = self._directory.find(one.id), self._now_ms()
        state = "revoked" if one.is_revoked else "ended" if one.has_ended(now_ms) else "active"
        usage = Usage() if known is None else known.usage
        return ApplicationView(
            id=one.id,
            may=one.rights,
            **msgspec.structs.asdict(one.limits),
            until_ms=one.until_ms or None,
            state=state,
            made_ms=one.made_ms,
            made_by=one.made_by,
            stored_bytes=usage.content_bytes,
            quota_used_bytes=usage.stored_bytes,
            keys=usage.keys,
            is_counted=self._is_counted(),
            calls=0 if known is None else known.calls,
            denied=0 if known is None else known.denied,
            used_ms=None if known is None else known.used_ms or None,
        )

    def _now_ms(self) -> int:
        return self._clock.wall_ns() // 1_000_000


def _changed(one: Application, change: ApplicationChange) -> Application:
    given = {
        name: value for name, value in msgspec.structs.asdict(change).items() if value is not msgspec.UNSET
    }
    if not given:
        expected = ", ".join(field.name for field in msgspec.structs.fields(ApplicationChange))
        raise Refused(400, "found no change", expected=expected)
    return msgspec.structs.replace(
        one,
        rights=checked(given["may"]) if "may" in given else one.rights,
        until_ms=given["until_ms"] or 0 if "until_ms" in given else one.until_ms,
        limits=_limits_of(msgspec.structs.asdict(one.limits) | given),
    )


def _limits_of(fields: dict[str, int]) -> Limits:
    return Limits(**{field.name: fields[field.name] for field in _LIMITS})


def _revoked(one: Application) -> Application:
    return msgspec.structs.replace(one, secrets=(), generation=one.generation + 1)


def _future(until_ms: int | None, now_ms: int) -> int:
    if until_ms is not None and until_ms <= now_ms:
        raise Refused(400, "found a time that is over", field="until_ms", expected="a time to come, or null")
    return until_ms or 0


def _unknown(id_: str) -> Refused:
    return Refused(404, f"there is no application {id_:.100}")
