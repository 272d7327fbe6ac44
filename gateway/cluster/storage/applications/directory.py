"""All applications and public keys, as the store has them: whoever is judged is looked up here, in memory."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping
from typing import Final

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from gateway.cluster.storage.applications.limits import Usage, UseRate
from gateway.cluster.storage.applications.records import Application, decode
from gateway.cluster.storage.applications.rights import Rights, WrongRight
from gateway.cluster.storage.applications.signing import PREFIX as KEYS_PREFIX
from gateway.cluster.storage.applications.signing import PublishedKey, decode_key
from gateway.cluster.storage.entries import APPLICATIONS
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_UNAVAILABLE

PREFIXES: Final = (APPLICATIONS, KEYS_PREFIX)
_log = logging.getLogger("gateway.storage")


class KnownApplication:
    """One application while this process runs: its record may become another one."""

    __slots__ = ("calls", "denied", "is_gone", "listeners", "rates", "record", "rights", "usage", "used_ms")

    def __init__(self, record: Application) -> None:
        self.record = record
        self.rights = _rights_of(record)
        self.is_gone = False
        self.rates = UseRate(record.limits)
        self.usage = Usage()
        self.listeners: Final[set[Callable[[], None]]] = set()  # streams, told of another record
        self.calls = 0
        self.denied = 0
        self.used_ms = 0

    def use(self, record: Application | None) -> None:
        """From now on; None: it was removed."""
        if record is None:
            self.is_gone = True
        else:
            self.record, self.rights, self.is_gone = record, _rights_of(record), False
            self.rates = UseRate(record.limits)
        for listener in tuple(self.listeners):
            listener()

    def holds(self, generation: int, now_ms: int) -> bool:
        """Whether tokens of that generation let it in."""
        record = self.record
        return not (
            self.is_gone
            or record.generation != generation
            or record.is_revoked
            or (record.until_ms and record.until_ms <= now_ms)
        )


class Directory:
    """Fed by the copy of the store."""

    def __init__(self) -> None:
        self._loaded: Final[set[bytes]] = set()
        self._applications: Final[dict[str, KnownApplication]] = {}
        self._keys: Final[dict[str, tuple[PublishedKey, Ed25519PublicKey]]] = {}

    def __iter__(self) -> Iterator[KnownApplication]:
        return iter([application for application in self._applications.values() if not application.is_gone])

    def check_loaded(self) -> None:
        """Raises `Failure` before the store has said who there is: then nobody is wrong yet."""
        if len(self._loaded) < len(PREFIXES):
            text = "this gateway does not know the applications yet: the store has not answered"
            raise Failure(REASON_UNAVAILABLE, text)

    def find(self, id_: str) -> KnownApplication | None:
        """None where there is none."""
        application = self._applications.get(id_)
        return None if application is None or application.is_gone else application

    def key(self, key_id: str, now_ms: int) -> Ed25519PublicKey | None:
        """By which a token can be checked."""
        found = self._keys.get(key_id)
        return None if found is None or found[0].until_ms <= now_ms else found[1]

    def keys(self) -> dict[str, PublishedKey]:
        """All that are published."""
        return {key_id: found[0] for key_id, found in self._keys.items()}

    def replace(self, prefix: bytes, items: Mapping[bytes, bytes]) -> None:
        """All that the store holds below a prefix."""
        for id_ in list(self._applications if prefix == APPLICATIONS else self._keys):
            if (key := prefix + id_.encode()) not in items:
                self.take(key, None)
        for key, value in items.items():
            self.take(key, value)
        self._loaded.add(prefix)

    def take(self, key: bytes, value: bytes | None) -> None:
        """What the store holds at a key from now on; None: nothing. Other keys than ours are skipped."""
        try:
            if key.startswith(APPLICATIONS):
                self._take_application(key.removeprefix(APPLICATIONS).decode(), value)
            elif key.startswith(KEYS_PREFIX):
                self._take_key(key.removeprefix(KEYS_PREFIX).decode(), value)
        except (msgspec.MsgspecError, ValueError) as error:
            _log.error(
                "a record of an application cannot be read", extra={"key": repr(key), "fault": str(error)}
            )
            if key.startswith(APPLICATIONS):  # what it says may be that somebody is revoked
                self._take_application(key.removeprefix(APPLICATIONS).decode(errors="replace"), None)

    def _take_application(self, id_: str, value: bytes | None) -> None:
        record = None if value is None else decode(value)
        application = self._applications.get(id_)
        if application is not None:
            if record is None:
                del self._applications[id_]
            application.use(record)
        elif record is not None:
            self._applications[id_] = KnownApplication(record)

    def _take_key(self, key_id: str, value: bytes | None) -> None:
        if value is None:
            self._keys.pop(key_id, None)
        else:
            key = decode_key(value)
            self._keys[key_id] = key, key.public()


def _rights_of(record: Application) -> Rights:
    """What cannot be read allows nothing."""
    try:
        return Rights(record.rights)
    except WrongRight as error:
        _log.error("an application has no rights", extra={"application": record.id, "fault": str(error)})
        return Rights(())
