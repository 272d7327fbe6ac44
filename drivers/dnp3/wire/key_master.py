"""A master that agrees on session keys with its outstation, and can bring it a new update key."""

from __future__ import annotations

import enum
from typing import Final, NamedTuple

from drivers.dnp3.wire import authentication as security
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.authentication import Cipher, Fault, KeyChange, KeyState, KeyStatus, SessionKeys
from drivers.dnp3.wire.describe import indication_words
from drivers.dnp3.wire.events import Event, KeysChanged, Unauthenticated
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.master import MasterSession, MasterSettings
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import REFUSED, Broadcast, Function, Indications
from drivers.dnp3.wire.update_key_change import UpdateKeyChange
from drivers.dnp3.wire.update_keys import Authority, Confirmation, Credential, KeyReply
from gateway.core.clock import NS_PER_S
from gateway.core.errors import LocalProtocolError, RemoteProtocolError

KEYS_S: Final = 600.0  # then new ones; below what an outstation allows them
KEYS_USES: Final = 500  # or after so many proofs
RETRY_S: Final = 30.0  # after keys could not be agreed
TRIES: Final = 3  # where nobody answers
_KEY_SIZE: Final = 16


class _Awaited(enum.Enum):
    """What is waited for, while keys change."""

    STATUS = "key status"
    CHANGE = "answer to the key change"
    CERTIFIED = "answer to who the user is"
    REPLY = "answer to the wish for a new update key"
    KEPT = "place for the new update key on our side"
    CONFIRMATION = "confirmation of the new update key"


_OF_UPDATE_KEYS: Final = frozenset({_Awaited.CERTIFIED, _Awaited.REPLY, _Awaited.KEPT, _Awaited.CONFIRMATION})


class _Exchange(NamedTuple):
    awaited: _Awaited
    request: bytes
    due_ns: int
    keys: SessionKeys | None = None  # new ones …
    update_key: bytes = b""  # … and what they were wrapped with


class KeyedMasterSession(MasterSession):
    """As `MasterSession`, for `user`.

    Session keys are agreed with his update key when a link begins, and new ones every `KEYS_S`, between
    requests. Where that fails, `Unauthenticated` says why. Of several update keys the newest that the
    outstation has is the one, which `KeysChanged` tells.
    """

    def __init__(
        self, user: int, credential: Credential, cipher: Cipher, settings: MasterSettings | None = None
    ) -> None:
        super().__init__(settings)
        if not 0 < user <= security.USER_MAX:
            raise LocalProtocolError(f"user: found {user}, expected 1 to {security.USER_MAX}")
        for key in credential.keys:
            security.wrap_number(key)  # raises for one that is none
        self.user: Final = user
        self.credential = credential
        self.has_keys = False
        self._cipher: Final = cipher
        self._keys: SessionKeys | None = None
        self._exchange: _Exchange | None = None
        self._key_change: UpdateKeyChange | None = (
            None  # a new update key that is to be brought, or on its way
        )
        self._change_ns = 0  # when new keys are wanted
        self._wants_keys = False
        self._next_key = 0  # which update key is tried next
        self._failures = 0  # of update keys, in a row
        self._is_restarted = False  # as the outstation said last
        self._uses = 0
        self._silences = 0  # in a row, while keys were changed

    def change_update_key(self, authority: Authority, sequence: int) -> None:
        """Bring a new update key, once nothing else is under way; one at a time, and none where the link is
        lost. `sequence`: higher than the last time.

        `KeysChanged` tells of it before it goes out, and once the outstation has it. Raises
        LocalProtocolError for a user without a name.
        """
        if not self.credential.name:
            raise LocalProtocolError(f"user {self.user}: found no name, expected one for the authority")
        if self._key_change is None:
            self._key_change = UpdateKeyChange(self.credential.name, authority, sequence, self._cipher)

    def keys_kept(self, changed: KeysChanged, now_ns: int, *, is_kept: bool = True) -> list[Event]:
        """What was told and is awaited is on disk, or could not be brought there."""
        exchange, key_change = self._exchange, self._key_change
        if exchange is None or key_change is None or exchange.awaited is not _Awaited.KEPT:
            return []
        if changed.credential.keys[0] != key_change.key:
            return []  # too late
        if not is_kept:
            return [self._give_up("it could not be kept on our side", now_ns)]
        self.credential = changed.credential
        self._step(self._sequence)
        self._out.append(self._say(_Awaited.CONFIRMATION, now_ns, *key_change.change()))
        return []

    @property
    def is_busy(self) -> bool:
        """As for every master; or keys are being changed."""
        return self._exchange is not None or super().is_busy

    def connected(self, now_ns: int) -> None:
        """The link is up: new keys first."""
        super().connected(now_ns)
        self._wants_keys = True

    def receive(self, octets: bytes, now_ns: int, broadcast: Broadcast | None = None) -> list[Event]:
        """A fragment of the outstation."""
        exchange = self._exchange
        try:
            fragment = fragments.decode(octets)
        except RemoteProtocolError:
            return super().receive(octets, now_ns, broadcast)
        self._look_for_restart(fragment.indications)
        if exchange is None or fragment.function not in (Function.RESPONSE, Function.AUTHENTICATION_RESPONSE):
            return super().receive(octets, now_ns, broadcast)
        if fragment.sequence != self._sequence:
            self.counters.unexpected += 1
            return self._take_events()
        found = security.only_object(fragment)
        if isinstance(found, Fault):  # has no proof: which update key it has will show
            return [*self._take_events(), self._give_up(security.refusal_words(found), now_ns)]
        is_empty = not fragment.objects and not fragment.indications & REFUSED
        if exchange.awaited is _Awaited.CERTIFIED and is_empty and self._key_change is not None:
            self._step(self._sequence)
            self._out.append(self._say(_Awaited.REPLY, now_ns, self._key_change.request()))
            return self._take_events()
        if fragment.function == Function.RESPONSE:
            words = indication_words(fragment.indications) or "nothing"
            return [*self._take_events(), self._give_up(f"the outstation answered only {words}", now_ns)]
        return self._take_events() + self._go_on(exchange, found, now_ns)

    def to_send(self, now_ns: int, *, may_ask: bool = True) -> list[bytes]:
        """Fragments that must go out now."""
        out = super().to_send(now_ns, may_ask=may_ask)
        is_free = (
            may_ask and self._exchange is None and self._asked is None and self._selected is None
            and super()._may_ask(now_ns)
        )  # fmt: skip
        if is_free and self._wants_keys:
            self._wants_keys = False
            self._pending.pop(False, None)
            out.append(self._say(_Awaited.STATUS, now_ns, codec.single(security.GROUP, 4, self.user)))
        elif is_free and self._key_change is not None and self.has_keys and len(self.credential.keys) == 1:
            self._pending.pop(False, None)
            out.append(self._say(_Awaited.CERTIFIED, now_ns, self._key_change.certify()))
        return out

    def lost(self, now_ns: int) -> list[Event]:
        """The link is gone, and its session keys."""
        self._exchange = self._keys = self._key_change = None
        self.has_keys = self._wants_keys = False
        self._change_ns = self._next_key = self._failures = 0
        return super().lost(now_ns)

    def deadline_ns(self) -> int | None:
        """As for every master; or keys are old, or their change is late."""
        due = [self._change_ns, self._exchange.due_ns if self._exchange is not None else 0]
        others_ns = super().deadline_ns()
        return min([*filter(None, due), *([others_ns] if others_ns is not None else [])], default=None)

    def on_deadline(self, now_ns: int) -> list[Event]:
        """Tell what is late; call `to_send` after it."""
        events: list[Event] = []
        if self._change_ns and now_ns >= self._change_ns:
            self._want_keys()
        exchange = self._exchange
        if exchange is not None and now_ns >= exchange.due_ns:
            self._silences += 1
            if self._silences < TRIES and exchange.awaited not in _OF_UPDATE_KEYS:
                self._end_exchange()
                self._want_keys()
            else:
                events.append(self._give_up(f"no {exchange.awaited.value}", now_ns))
        return events + super().on_deadline(now_ns)

    # --- parts ----------------------------------------------------------------------------------------------

    def _may_ask(self, now_ns: int) -> bool:
        if self._exchange is not None:
            return False
        return (self._selected is not None or not self._wants_keys) and super()._may_ask(now_ns)

    def _look_for_restart(self, said: Indications) -> None:
        """An outstation that restarts has no session keys any more."""
        is_restarted = bool(said & Indications.DEVICE_RESTART)
        if is_restarted and not self._is_restarted and self.has_keys:
            self._want_keys()
        self._is_restarted = is_restarted

    def _want_keys(self) -> None:
        self._wants_keys = True
        self._change_ns = 0

    def _use_keys(self, keys: SessionKeys) -> None:
        """New session keys are agreed."""
        self._keys = keys
        self.has_keys = True
        self._uses = 0

    def _count_use(self) -> None:
        self._uses += 1
        if self._uses >= KEYS_USES:
            self._want_keys()

    def _say(self, awaited: _Awaited, now_ns: int, *found: Objects) -> bytes:
        request = fragments.encode(
            Fragment(Function.AUTHENTICATION_REQUEST, self._sequence, codec.encode(found))
        )
        self._exchange = _Exchange(awaited, request, now_ns + self._response_ns)
        return request

    def _end_exchange(self) -> None:
        self._step(self._sequence)
        self._exchange = None

    def _give_up(self, reason: str, now_ns: int) -> Event:
        """What was to change stays as it is, as far as is known."""
        exchange = self._exchange
        self._end_exchange()
        self._silences = 0
        if exchange is not None and exchange.awaited in _OF_UPDATE_KEYS:
            self._key_change = None
            self._want_keys()  # with the key that the outstation has
            return Unauthenticated(f"new update key of user {self.user}: {reason}")
        self._failures += 1
        if self._failures < len(self.credential.keys):
            self._want_keys()
        else:
            self._failures = 0
            self._change_ns = now_ns + int(RETRY_S * NS_PER_S)
        return Unauthenticated(f"session keys of user {self.user}: {reason}")

    def _go_on(self, exchange: _Exchange, found: security.Object | int | None, now_ns: int) -> list[Event]:
        """The next step."""
        key_change = self._key_change
        if exchange.awaited is _Awaited.REPLY and key_change is not None and isinstance(found, KeyReply):
            if found.user != self.user:
                return [self._give_up(f"the outstation calls him {found.user}", now_ns)]
            key_change.meet(found)
            self._exchange = exchange._replace(awaited=_Awaited.KEPT, due_ns=now_ns + self._response_ns)
            credential = self.credential._replace(keys=(key_change.key, *self.credential.keys))
            return [KeysChanged(self.user, credential, is_awaited=True)]
        is_last = exchange.awaited is _Awaited.CONFIRMATION
        if is_last and key_change is not None and isinstance(found, Confirmation):
            if not key_change.is_confirmed(found):
                return [self._give_up("the outstation did not prove that it has it", now_ns)]
            self._end_exchange()
            self._key_change = None
            self._want_keys()
            return self._settle(key_change.key)
        if isinstance(found, KeyStatus) and found.user == self.user and exchange.awaited is _Awaited.STATUS:
            return self._change_keys(found, now_ns)
        if isinstance(found, KeyStatus) and found.user == self.user and exchange.keys is not None:
            return self._agree(exchange, exchange.keys, found, now_ns)
        reason = f"found {type(found).__name__}, expected its {exchange.awaited.value}"
        return [self._give_up(reason, now_ns)]

    def _change_keys(self, found: KeyStatus, now_ns: int) -> list[Event]:
        wraps = [security.wrap_number(key) for key in self.credential.keys]
        fitting = [number for number, wrap in enumerate(wraps) if wrap == found.wrap]
        if not fitting:
            expected = f"{wraps[0]} as the update key has it"
            return [self._give_up(f"found the key wrap {found.wrap}, expected {expected}", now_ns)]
        chosen = next((number for number in fitting if number >= self._next_key), fitting[0])
        update_key = self.credential.keys[chosen]
        self._next_key = (chosen + 1) % len(wraps)  # unless it is the right one
        keys = SessionKeys(self._cipher.random(_KEY_SIZE), self._cipher.random(_KEY_SIZE))
        quoted = security.encode(found._replace(proof=b""))
        wrapped = self._cipher.wrap(update_key, security.pack_keys(keys, quoted))
        self._step(self._sequence)
        change = security.objects_of(KeyChange(found.sequence, self.user, wrapped))
        self._out.append(self._say(_Awaited.CHANGE, now_ns, change))
        if self._exchange is not None:
            self._exchange = self._exchange._replace(keys=keys, update_key=update_key)
        return []

    def _agree(self, exchange: _Exchange, keys: SessionKeys, found: KeyStatus, now_ns: int) -> list[Event]:
        try:
            is_good = security.is_proven(found.mac, keys.monitor, found.proof, exchange.request)
        except RemoteProtocolError as error:
            return [self._give_up(str(error), now_ns)]
        if not is_good or found.state != KeyState.OK:
            return [self._give_up("the outstation did not prove that it has them", now_ns)]
        self._end_exchange()
        self._silences = 0
        self._use_keys(keys)
        self._change_ns = now_ns + int(KEYS_S * NS_PER_S)
        return self._settle(exchange.update_key)

    def _settle(self, key: bytes) -> list[Event]:
        """The outstation has proven that it has this update key: no other is needed."""
        self._next_key = self._failures = 0
        if self.credential.keys == (key,):
            return []
        self.credential = self.credential._replace(keys=(key,))
        return [KeysChanged(self.user, self.credential, is_awaited=False)]
