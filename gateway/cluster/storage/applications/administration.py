"""Adds, changes, revokes and removes applications. Concurrent changes do not overwrite each other."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final
from urllib.parse import unquote

import msgspec

from gateway.api.request import ApiError, Caller, Request, Response, json_response
from gateway.cluster.client import RangeResult
from gateway.cluster.storage.api.applications import (
    PATH,
    ApplicationActivity,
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
from gateway.cluster.storage.applications.rights import InvalidRightError, normalise_rights
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import APPLICATIONS
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.cluster.wire.frames import KeyValue
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

APPLICATIONS_MAX: Final = 500
_ID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_ATTEMPTS: Final = 5  # attempts when the same application is changed concurrently
_LIMITS: Final = msgspec.structs.fields(Limits)


class Administration:
    """Handles the `/applications` requests that the gateway forwards."""

    def __init__(
        self,
        engine: Engine,
        directory: Directory,
        clock: Clock,
        *,
        is_counted: Callable[[], bool] = lambda: True,
    ) -> None:
        """Initialise the handler.

        `is_counted` returns whether the applications' storage usage is known yet.
        """
        self._is_counted: Final = is_counted
        self._engine: Final = engine
        self._directory: Final = directory
        self._clock: Final = clock

    async def handle_request(self, method: str, path: str, body: bytes, by: str) -> Response:
        """Handle a request and return the response, also for errors.

        `by` is the caller's name in the audit log.
        """
        request = Request(caller=Caller(), method=method, path=path, body=body)
        parts = [unquote(part) for part in path.removeprefix(PATH).strip("/").split("/") if part]
        try:
            match (method, *parts):
                case ("GET",):
                    return json_response(await self._all())
                case ("GET", id_, "activity"):
                    return json_response(self._activity(id_))
                case ("POST",):
                    return await self._add(request.json(NewApplication), by)
                case ("PATCH", id_):
                    change, now_ms = request.json(ApplicationChange), self._now_ms()
                    changed = await self._replace(id_, lambda record: _apply_change(record, change, now_ms))
                    return json_response(self._view(changed))
                case ("POST", id_, "secret"):
                    return await self._rotate(id_, request.json(NewSecret))
                case ("DELETE", id_, "secret"):
                    return json_response(self._view(await self._replace(id_, _revoke_secrets)))
                case ("DELETE", id_):
                    return await self._remove(id_)
            raise ApiError(404, f"no route for {method} {path:.200}")
        except ApiError as rejection:
            return rejection.to_response()
        except InvalidRightError as error:
            return ApiError(400, str(error), field="may").to_response()
        except GatewayError as error:
            return ApiError(503, f"the site's store is not responding: {error}").to_response()

    async def _all(self) -> list[ApplicationView]:
        return [self._view(decode(stored.value)) for stored in await self._records()]

    def _activity(self, id_: str) -> ApplicationActivity:
        """Return an application's activity from memory, so that it is available while the store is not."""
        self._directory.check_loaded()
        if (state := self._directory.find(id_)) is None:
            raise _not_found(id_)
        hour, day = state.activity.histories(self._clock.monotonic_ns() / 1e9, self._now_ms())
        errors = dict(state.activity.errors)
        return ApplicationActivity(application=self._view(state.record), errors=errors, hour=hour, day=day)

    async def _records(self) -> list[KeyValue]:
        """Return all application records, reading as many pages as necessary."""
        records: list[KeyValue] = []
        first, end, is_all = APPLICATIONS, end_of(APPLICATIONS), False
        while not is_all:
            page: RangeResult = await self._engine.look(first, end)
            records += page.held
            is_all = page.is_all
            first = records[-1].key + b"\0" if records else first
        return records

    async def _add(self, new: NewApplication, by: str) -> Response:
        if not _ID.fullmatch(new.id):
            expected = "1 to 64 letters, digits, dots, hyphens and underscores"
            detail = f"invalid name {new.id!r:.100}: use {expected}"
            raise ApiError(400, detail, field="id", expected=expected)
        _require_rights(new.may)
        if len(await self._records()) >= APPLICATIONS_MAX:
            raise ApiError(409, f"the limit of {APPLICATIONS_MAX} applications has been reached")
        now_ms, secret = self._now_ms(), new_secret()
        application = Application(
            id=new.id,
            rights=normalise_rights(new.may),
            secrets=(Secret(digest_of(secret)),),
            generation=now_ms,  # invalidates the tokens of an earlier application with this name
            limits=_limits_of(msgspec.structs.asdict(new)),
            until_ms=_validate_expiry(new.until_ms, now_ms),
            made_ms=now_ms,
            made_by=by,
        )
        if not await self._put(application, revision=0):
            raise ApiError(409, f"application {new.id} already exists")
        return json_response(msgspec.structs.replace(self._view(application), secret=secret), 201)

    async def _rotate(self, id_: str, options: NewSecret) -> Response:
        secret, now_ms = new_secret(), self._now_ms()
        until_ms = now_ms + options.keep_old_s * 1000

        def rotated(record: Application) -> Application:
            if record.is_revoked and not options.restores_access:
                raise ApiError(409, f"{id_} has been revoked: to restore its access, reload and rotate again")
            old = [
                Secret(old_secret.digest, min(old_secret.until_ms or until_ms, until_ms))
                for old_secret in record.secrets
                if options.keep_old_s and (not old_secret.until_ms or old_secret.until_ms > now_ms)
            ]
            generation = record.generation if options.keep_old_s else record.generation + 1
            secrets = (Secret(digest_of(secret)), *old)[:SECRETS_MAX]
            return msgspec.structs.replace(record, secrets=secrets, generation=generation)

        return json_response(
            msgspec.structs.replace(self._view(await self._replace(id_, rotated)), secret=secret), 201
        )

    async def _remove(self, id_: str) -> Response:
        page = await self._engine.look(key_of(id_))
        if not page.held:
            raise _not_found(id_)
        outcome = await self._engine.change(Delete(key_of(id_)))
        if outcome.error:
            raise GatewayError(outcome.error)
        return Response(204, b"")

    async def _replace(self, id_: str, change: Callable[[Application], Application]) -> Application:
        """Apply `change` to an application's record, retrying if it is changed concurrently."""
        for _ in range(_ATTEMPTS):
            page: RangeResult = await self._engine.look(key_of(id_))
            if not page.held:
                raise _not_found(id_)
            stored = page.held[0]
            application = change(decode(stored.value))
            if await self._put(application, revision=stored.revision):
                return application
        raise ApiError(409, f"{id_} is being changed by another user: check it and try again")

    async def _put(self, application: Application, *, revision: int) -> bool:
        """Store the record if it is still at `revision`, and return whether it was stored."""
        key = key_of(application.id)
        put = Put(key, encode(application))
        outcome = await self._engine.change(Transaction((Check(key, revision),), (put,)))
        if outcome.error:
            raise GatewayError(outcome.error)
        return outcome.is_done

    def _view(self, record: Application) -> ApplicationView:
        cached, now_ms = self._directory.find(record.id), self._now_ms()
        state = "revoked" if record.is_revoked else "ended" if record.has_expired(now_ms) else "active"
        usage = Usage() if cached is None else cached.usage
        return ApplicationView(
            id=record.id,
            may=record.rights,
            **msgspec.structs.asdict(record.limits),
            until_ms=record.until_ms or None,
            state=state,
            made_ms=record.made_ms,
            made_by=record.made_by,
            stored_bytes=usage.content_bytes,
            quota_used_bytes=usage.stored_bytes,
            keys=usage.keys,
            is_counted=self._is_counted(),
            calls=0 if cached is None else cached.calls,
            denied=0 if cached is None else cached.denied,
            used_ms=None if cached is None else cached.used_ms or None,
        )

    def _now_ms(self) -> int:
        return self._clock.wall_ns() // 1_000_000


def _apply_change(record: Application, change: ApplicationChange, now_ms: int) -> Application:
    changes = {
        name: value for name, value in msgspec.structs.asdict(change).items() if value is not msgspec.UNSET
    }
    if changes.pop("previous_may", record.rights) != record.rights:
        detail = f"the permissions of {record.id} have changed since you opened them: reload and try again"
        raise ApiError(409, detail, field="may")
    if not changes:
        names = (field.name for field in msgspec.structs.fields(ApplicationChange))
        expected = ", ".join(name for name in names if name != "previous_may")
        raise ApiError(400, "found no changes", expected=expected)
    if "may" in changes:
        _require_rights(changes["may"])
    until_ms = record.until_ms
    # An unchanged expiry time may be in the past, for a client that sends every field.
    if "until_ms" in changes and changes["until_ms"] != (until_ms or None):
        until_ms = _validate_expiry(changes["until_ms"], now_ms)
    return msgspec.structs.replace(
        record,
        rights=normalise_rights(changes["may"]) if "may" in changes else record.rights,
        until_ms=until_ms,
        limits=_limits_of(msgspec.structs.asdict(record.limits) | changes),
    )


def _limits_of(fields: dict[str, int]) -> Limits:
    return Limits(**{field.name: fields[field.name] for field in _LIMITS})


def _revoke_secrets(record: Application) -> Application:
    return msgspec.structs.replace(record, secrets=(), generation=record.generation + 1)


def _require_rights(may: tuple[str, ...]) -> None:
    if not may:
        raise ApiError(400, "found no rights", field="may", expected="one or more, such as 'read recipes/*'")


def _validate_expiry(until_ms: int | None, now_ms: int) -> int:
    if until_ms is not None and until_ms <= now_ms:
        raise ApiError(400, "found a time in the past", field="until_ms", expected="a future time, or null")
    return until_ms or 0


def _not_found(id_: str) -> ApiError:
    return ApiError(404, f"application {id_:.100} not found")
