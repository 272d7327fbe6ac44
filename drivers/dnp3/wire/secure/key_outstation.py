"""An outstation session that manages its users' session keys and accepts update key changes."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from drivers.dnp3.wire import authentication as security
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.authentication import (
    AuthErrorCode,
    AuthErrorMessage,
    Cipher,
    KeyChange,
    KeyState,
    KeyStatus,
    SessionKeys,
    Statistic,
)
from drivers.dnp3.wire.event_buffer import EventBuffer
from drivers.dnp3.wire.events import Event, KeysChanged, Unauthenticated
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.outstation import OutstationSession
from drivers.dnp3.wire.outstation_settings import OutstationSettings
from drivers.dnp3.wire.reading import Database
from drivers.dnp3.wire.secure.aggressive import SEQUENCES
from drivers.dnp3.wire.secure.security_settings import SecuritySettings
from drivers.dnp3.wire.secure.update_key_receiver import UpdateKeyReceiver, VerifiedKey
from drivers.dnp3.wire.terms import Flag, Function, Indications
from drivers.dnp3.wire.update_keys import (
    FOREVER,
    KEYS_MAX,
    Authority,
    Confirmation,
    Credential,
    KeyRequest,
    NewKey,
    UserStatus,
)
from gateway.core.clock import NS_PER_S
from gateway.core.errors import LocalProtocolError

_DAY_MS: Final = 86_400_000
STATISTICS: Final = 121  # object group of the security statistics
_COUNTER: Final = 1 << 32
_CURRENT_ASSOCIATION: Final = 0  # association ID that means the current association


class _ActiveKeys(NamedTuple):
    keys: SessionKeys
    until_ns: int


class _User:
    def __init__(self, credential: Credential) -> None:
        self.credential = credential
        self.status_requests = 0  # key status requests since the last session key change
        self.agreed: _ActiveKeys | None = None
        self.uses = 0
        self.has_replied = False  # replied to a challenge with these keys on this connection


class _Offered(NamedTuple):
    offer: VerifiedKey
    credential: Credential
    number: int
    sequence: int
    is_awaited: bool = True  # the master is waiting for the confirmation


class _WithStatistics:
    """A `Database` wrapper that adds the security statistics (group 121). They are not part of class 0."""

    def __init__(self, data: Database, statistics: Sequence[int]) -> None:
        self._data: Final = data
        self._statistics: Final = statistics

    def read(self, group: int, variation: int, indexes: Sequence[int] | None) -> list[Objects] | Indications:
        if group != STATISTICS:
            return self._data.read(group, variation, indexes)
        if variation > 1:
            return Indications.OBJECT_UNKNOWN
        first, last = (0, len(self._statistics) - 1) if indexes is None else (indexes[0], indexes[-1])
        values = [value % _COUNTER for value in self._statistics[first : last + 1]]
        if not values:
            return Indications.PARAMETER_ERROR
        flags, associations = [int(Flag.ONLINE)] * len(values), [_CURRENT_ASSOCIATION] * len(values)
        return [codec.range_objects(STATISTICS, 1, first, flags, associations, values)]


class KeyedOutstationSession(OutstationSession):
    """An `OutstationSession` that manages the keys of Secure Authentication users.

    `users` maps user numbers to their update keys. `utc_ms` converts a monotonic time to UTC. `authority` may
    change update keys, which is reported in `KeysChanged`; without it they are fixed.

    Session keys survive reconnections but are not persisted. The statistics can be read as group 121.
    """

    def __init__(
        self,
        database: Database,
        users: Mapping[int, Credential],
        cipher: Cipher,
        *,
        security_settings: SecuritySettings | None = None,
        settings: OutstationSettings | None = None,
        buffer: EventBuffer | None = None,
        utc_ms: Callable[[int], int] = lambda _: 0,
        authority: Authority | None = None,
    ) -> None:
        self.statistics: Final = [0] * len(Statistic)  # indexed by `Statistic`
        super().__init__(_WithStatistics(database, self.statistics), settings, buffer)
        if not users or not all(0 < number <= security.USER_MAX for number in users):
            raise LocalProtocolError(f"users: found {sorted(users)}, expected 1 to {security.USER_MAX}")
        for credential in users.values():
            for key in credential.keys:
                security.wrap_number(key)  # raises for an invalid key size
        self.security_settings: Final = security_settings or SecuritySettings()
        self._cipher: Final = cipher
        self._utc_ms: Final = utc_ms
        self._users: Final = {number: _User(credential) for number, credential in users.items()}
        names = {credential.name: number for number, credential in users.items() if credential.name}
        self._key_receiver: Final = None if authority is None else UpdateKeyReceiver(authority, names, cipher)
        self._offered: _Offered | None = None  # a new update key that has not been stored yet
        self._messages: list[bytes] = []  # outgoing; at most one per received fragment
        # the last key status sent; valid for one key change
        self._status: tuple[KeyStatus, bytes] | None = None
        self._statuses = 0

    def key_state(self, user: int, now_ns: int) -> KeyState:
        """Return the status of a user's session keys. Raises KeyError for an unknown user."""
        state = self._users[user]
        is_good = state.agreed is not None and now_ns < state.agreed.until_ns
        is_good = is_good and not self._is_expired(state, now_ns)
        return KeyState.OK if is_good and state.uses < self.security_settings.keys_uses else KeyState.NOT_SET

    def on_keys_stored(self, changed: KeysChanged, now_ns: int, *, is_kept: bool = True) -> None:
        """Complete an update key change once the awaited `KeysChanged` has been stored, or reject it if
        storing failed.
        """
        offered, user = self._offered, changed.user
        if offered is None or (offered.offer.user, offered.credential) != (user, changed.credential):
            return  # refers to an earlier change
        self._offered = None
        if not is_kept:
            self._count(Statistic.FAILED_UPDATE_KEY_CHANGES)
            self._send_error(
                offered.sequence, offered.number, user, AuthErrorCode.KEY_CHANGE_NOT_PERMITTED, now_ns
            )
            return
        self._count(Statistic.UPDATE_KEY_CHANGES)
        self._users[user].credential = offered.credential
        if offered.is_awaited:
            self._users[user].agreed, self._users[user].status_requests = None, 0
            self._queue_response(offered.sequence, offered.offer.confirmation)

    def lost(self, now_ns: int) -> list[Event]:
        """Reset the authentication exchanges after the connection was lost."""
        self._messages.clear()
        self._status = None
        if self._key_receiver is not None:
            self._key_receiver.abort()
        if self._offered is not None:
            self._offered = self._offered._replace(is_awaited=False)
        for user in self._users.values():
            user.has_replied = False
        return super().lost(now_ns)

    # --- helpers --------------------------------------------------------------------------------------------

    def _count(self, statistic: Statistic) -> None:
        self.statistics[statistic] += 1

    def _queue_response(self, sequence: int, obj: security.Object) -> bytes:
        message = fragments.encode(
            Fragment(
                Function.AUTHENTICATION_RESPONSE,
                sequence,
                codec.encode_one(security.wrap_object(obj)),
                self._indications(),
            )
        )
        self._messages.append(message)
        return message

    def _send_error(self, sequence: int, number: int, user: int, reason: AuthErrorCode, now_ns: int) -> None:
        self._count(Statistic.ERRORS_SENT)
        self._queue_response(sequence, AuthErrorMessage(number, user, 0, reason, self._utc_ms(now_ns)))

    def _verify_mac(self, number: int, proof: bytes, now_ns: int, *messages: bytes) -> bool:
        """Return whether the MAC authenticates these messages with the user's valid session keys."""
        user = self._users.get(number)
        if user is None or user.agreed is None or self.key_state(number, now_ns) is not KeyState.OK:
            return False
        if not security.is_valid_mac(self.security_settings.mac, user.agreed.keys.control, proof, *messages):
            return False
        user.uses += 1
        self._count(Statistic.AUTHENTICATED)
        return True

    def _send_key_status(self, user: int, sequence: int, state: KeyState, proof: bytes = b"") -> None:
        """Send a key status.

        If the user has two update keys, alternate between them, since their key wraps may differ.
        """
        self._statuses = (self._statuses + 1) % SEQUENCES
        data = self._cipher.random(self.security_settings.challenge_size)
        keys = self._users[user].credential.keys
        wrap = security.wrap_number(keys[self._users[user].status_requests % len(keys)])
        self._users[user].status_requests += not proof
        status = KeyStatus(self._statuses, user, wrap, state, self.security_settings.mac, data)
        self._status = (status, security.encode(status))  # the master quotes it without the MAC
        self._queue_response(sequence, status._replace(proof=proof))

    def _change_keys(
        self, change: KeyChange, sequence: int, octets: bytes, now_ns: int, events: list[Event]
    ) -> None:
        user, last_status = self._users.get(change.user), self._status
        self._status = None
        keys = None
        if user is None:
            reason = "unknown user"
        elif last_status is None or last_status[0].user != change.user:
            reason = "no key status was requested for this user"
        else:
            keys = self._unwrap(change, user, last_status[1], events)
            reason = "the update key does not match" if keys is None else "the user's access has expired"
        if user is None or keys is None or self._is_expired(user, now_ns):
            self._count(Statistic.FAILED_SESSION_KEY_CHANGES)
            events.append(Unauthenticated(f"session keys of user {change.user}: {reason}"))
            self._send_error(
                sequence, change.sequence, change.user, AuthErrorCode.AUTHENTICATION_FAILED, now_ns
            )
            return
        self._count(Statistic.SESSION_KEY_CHANGES)
        user.agreed = _ActiveKeys(keys, now_ns + int(self.security_settings.keys_s * NS_PER_S))
        user.uses = user.status_requests = 0
        user.has_replied = False
        if self._offered is not None and self._offered.offer.user == change.user:
            self._offered = self._offered._replace(is_awaited=False)  # the master is no longer waiting
        proof = security.compute_mac(self.security_settings.mac, keys.monitor, octets)
        self._send_key_status(change.user, sequence, KeyState.OK, proof)

    def _unwrap(
        self, change: KeyChange, user: _User, status: bytes, events: list[Event]
    ) -> SessionKeys | None:
        """Unwrap the new session keys, or return None.

        The update key that wrapped them becomes the user's only one.
        """
        for key in user.credential.keys:
            keys = security.unpack_keys(self._cipher.unwrap(key, change.wrapped), status)
            if keys is not None:
                if len(user.credential.keys) > 1:
                    user.credential = user.credential._replace(keys=(key,))
                    events.append(KeysChanged(change.user, user.credential, is_awaited=False))
                return keys
        return None

    def _is_expired(self, user: _User, now_ns: int) -> bool:
        return 0 < user.credential.until_ms <= self._utc_ms(now_ns)

    def _change_update_key(
        self, objects: list[security.Object | int], sequence: int, now_ns: int, events: list[Event]
    ) -> None:
        """Handle a message of an update key change, which a master relays from the authority."""
        receiver, first = self._key_receiver, objects[0]
        number, reason = 0, None
        if receiver is None:
            reason = AuthErrorCode.KEY_CHANGE_NOT_PERMITTED
        elif isinstance(first, UserStatus) and len(objects) == 1:
            number, reason = first.sequence, receiver.certify(first)
            if reason is None:
                self._messages.append(
                    fragments.encode(Fragment(Function.RESPONSE, sequence, b"", self._indications()))
                )
        elif isinstance(first, KeyRequest) and len(objects) == 1:
            self._statuses = (self._statuses + 1) % SEQUENCES
            reply = receiver.start(first, self._statuses)
            if isinstance(reply, AuthErrorCode):
                reason = reply
            else:
                self._queue_response(sequence, reply)
        elif isinstance(first, NewKey) and len(objects) == 2 and isinstance(objects[1], Confirmation):
            number, offer = first.sequence, receiver.receive_key(first, objects[1])
            if offer is None:
                reason = AuthErrorCode.AUTHENTICATION_FAILED
                self._count(Statistic.FAILED_UPDATE_KEY_CHANGES)
            else:
                self._offer(offer, number, sequence, now_ns, events)
        else:
            self._count(Statistic.UNEXPECTED_MESSAGES)
        if reason is not None:
            description = reason.name.lower().replace("_", " ")
            events.append(Unauthenticated(f"update key change rejected: {description}"))
            self._send_error(sequence, number, 0, reason, now_ns)

    def _offer(
        self, offer: VerifiedKey, number: int, sequence: int, now_ns: int, events: list[Event]
    ) -> None:
        user = self._users[offer.user]
        until_ms = 0 if offer.days == FOREVER else self._utc_ms(now_ns) + offer.days * _DAY_MS
        keys = (offer.key, *user.credential.keys)[:KEYS_MAX]
        credential = Credential(keys, user.credential.name, until_ms)
        self._offered = _Offered(offer, credential, number, sequence)
        events.append(KeysChanged(offer.user, credential, is_awaited=True))
