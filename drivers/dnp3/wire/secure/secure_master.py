"""Master session with DNP3 Secure Authentication version 5."""

from __future__ import annotations

from typing import Final

from drivers.dnp3.wire import authentication as security
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.authentication import (
    AuthErrorCode,
    AuthErrorMessage,
    Challenge,
    Cipher,
    Reply,
    SessionKeys,
)
from drivers.dnp3.wire.events import Event, Unauthenticated
from drivers.dnp3.wire.fragment import SEQUENCE_MODULUS, Fragment
from drivers.dnp3.wire.master import MasterSettings, QueuedRequest
from drivers.dnp3.wire.secure import aggressive
from drivers.dnp3.wire.secure.aggressive import AggressiveMode, Prover, is_aggressive
from drivers.dnp3.wire.secure.key_master import KeyedMasterSession
from drivers.dnp3.wire.secure.response_challenge import ResponseChallenger, ResponseKind, is_authentic
from drivers.dnp3.wire.terms import NO_RESPONSE_FUNCTIONS, Broadcast, Function
from drivers.dnp3.wire.update_keys import Credential
from gateway.core.clock import NS_PER_S
from gateway.core.errors import RemoteProtocolError

CHALLENGE_S: Final = 2.0  # how long a no-response request may still be challenged
_SAFE_TO_REPEAT: Final = frozenset(
    {
        Function.SELECT, Function.OPERATE, Function.WRITE, Function.ASSIGN_CLASS,
        Function.ENABLE_UNSOLICITED, Function.DISABLE_UNSOLICITED,
    }
)  # fmt: skip
"""Functions that are safe to send twice. OPERATE is safe because it consumes its selection."""


class SecureMasterSession(KeyedMasterSession):
    """A `KeyedMasterSession` that also replies to the outstation's challenges.

    Requests that need no authentication are sent even without session keys. `aggressive_mode`: after one
    challenge has been answered, critical requests carry their own MAC. `proven`: the kinds of response that
    the outstation must authenticate; otherwise they are rejected.
    """

    def __init__(
        self,
        user: int,
        credential: Credential,
        cipher: Cipher,
        settings: MasterSettings | None = None,
        *,
        aggressive_mode: bool = False,
        proven: frozenset[ResponseKind] = frozenset(),
    ) -> None:
        super().__init__(user, credential, cipher, settings)
        self._last_request = b""
        self._tries_left = -1  # retries that the request had left when it was authenticated
        self._quiet_until_ns = 0  # a no-response request may still be challenged until this time
        self._aggressive_mode: Final = aggressive_mode
        self._aggressive_state = AggressiveMode(is_wanted=aggressive_mode)
        self._verifier: Final = ResponseChallenger(proven, cipher.random)
        # responses whose CONFIRM must be authenticated, keyed by whether they are unsolicited
        self._confirms: dict[bool, aggressive.Request] = {}

    @property
    def is_busy(self) -> bool:
        """Whether a response, or the outstation's reply to a challenge, is outstanding."""
        return bool(self._verifier.held) or super().is_busy

    def receive(self, octets: bytes, now_ns: int, broadcast: Broadcast | None = None) -> list[Event]:
        """Process a fragment from the outstation and return the resulting events."""
        try:
            fragment = fragments.decode(octets)
        except RemoteProtocolError:
            return super().receive(octets, now_ns, broadcast)
        if fragment.function == Function.RESPONSE and self._exchange is not None:
            return super().receive(octets, now_ns, broadcast)
        if fragment.function in (Function.RESPONSE, Function.UNSOLICITED_RESPONSE):
            return self._authenticate_response(fragment, octets, now_ns)
        if fragment.function != Function.AUTHENTICATION_RESPONSE:
            return super().receive(octets, now_ns, broadcast)
        message = security.only_object(fragment)
        ended = (
            self._verifier.end(message, fragment.sequence)
            if isinstance(message, Reply | AuthErrorMessage)
            else None
        )
        if ended is not None:
            unsolicited, challenged = ended
            if isinstance(message, Reply) and is_authentic(challenged, message):
                return self._accept_response(challenged.octets, now_ns)
            return self._reject_response("the outstation failed to authenticate it", unsolicited=unsolicited)
        if self._exchange is not None:
            return super().receive(octets, now_ns, broadcast)
        if isinstance(message, Challenge) and self._reply_to_challenge(message, fragment, octets, now_ns):
            return self._drain_events()
        if isinstance(message, AuthErrorMessage) and self._resend_without_mac(message, fragment):
            return self._drain_events()
        if isinstance(message, AuthErrorMessage) and message.reason == AuthErrorCode.AUTHENTICATION_FAILED:
            self._want_keys()
        return super().receive(octets, now_ns, broadcast)  # the request failed

    def lost(self, now_ns: int) -> list[Event]:
        """Handle the loss of the connection and reset the authentication state."""
        self._quiet_until_ns = 0
        self._last_request = b""
        self._aggressive_state = AggressiveMode(is_wanted=self._aggressive_mode)
        self._verifier.held.clear()
        self._confirms.clear()
        return super().lost(now_ns)

    def deadline_ns(self) -> int | None:
        """Return the earliest deadline, including those for replies to challenges."""
        due = [challenged.due_ns for challenged in self._verifier.held.values()]
        due += [
            due_ns for due_ns in (self._quiet_until_ns or None, super().deadline_ns()) if due_ns is not None
        ]
        return min(due, default=None)

    def on_deadline(self, now_ns: int) -> list[Event]:
        """Handle expired deadlines and return the resulting events. Call `to_send` afterwards."""
        events: list[Event] = []
        if self._quiet_until_ns and now_ns >= self._quiet_until_ns:
            self._quiet_until_ns = 0
        for unsolicited, challenged in list(self._verifier.held.items()):
            if now_ns >= challenged.due_ns:
                del self._verifier.held[unsolicited]
                events += self._reject_response(
                    "the outstation did not authenticate it in time", unsolicited=unsolicited
                )
        return events + super().on_deadline(now_ns)

    # --- responses ------------------------------------------------------------------------------------------

    def _authenticate_response(self, fragment: Fragment, octets: bytes, now_ns: int) -> list[Event]:
        """Accept a response immediately, or challenge it and hold it until it is authenticated."""
        unsolicited = fragment.function == Function.UNSOLICITED_RESPONSE
        if not unsolicited and fragment.sequence == self._aggressive_state.asked:
            self._aggressive_state.is_accepted = True
        if is_aggressive(octets):
            without_mac = None if self._keys is None else self._verifier.open(octets, self._keys.monitor)
            if without_mac is None and not unsolicited and not self._is_expected(fragment):
                self.counters.unexpected += 1
                return self._drain_events()
            if without_mac is None:
                return self._reject_response("it has no valid MAC", unsolicited=unsolicited)
            return self._accept_response(without_mac, now_ns)
        if not self._needs_authentication(fragment, octets, unsolicited=unsolicited):
            return self._accept_response(octets, now_ns)
        challenged = self._verifier.held.get(unsolicited)
        if challenged is not None and challenged.octets == octets:
            self.counters.repeated += unsolicited
        elif self._keys is None:
            return self._reject_response(
                "there are no session keys to authenticate it", unsolicited=unsolicited
            )
        else:
            due_ns, key = now_ns + self._response_ns, self._keys.monitor
            self._out.append(
                self._verifier.start(octets, user=self.user, key=key, due_ns=due_ns, unsolicited=unsolicited)
            )
            if self._in_flight is not None and not unsolicited:
                self._in_flight.due_ns = due_ns
        return self._drain_events()

    def _accept_response(self, octets: bytes, now_ns: int) -> list[Event]:
        """Accept a response. If it ends with a challenge, its CONFIRM must be authenticated."""
        embedded = aggressive.split_request(octets)
        if embedded is not None:
            self._confirms[octets[1] == Function.UNSOLICITED_RESPONSE] = embedded
            octets = embedded.plain
        return super().receive(octets, now_ns)

    def _confirm(self, sequence: int, *, unsolicited: bool) -> None:
        demand = self._confirms.pop(unsolicited, None)
        if demand is None or demand.octets[0] % SEQUENCE_MODULUS != sequence or self._keys is None:
            super()._confirm(sequence, unsolicited=unsolicited)
            return
        number = demand.challenge.sequence
        prover = Prover(self.user, self._keys.control, demand.challenge.mac, demand.octets)
        without_mac = fragments.confirmation(sequence, unsolicited=unsolicited)
        try:
            self._out.append(aggressive.add_mac(without_mac, number, prover))
        except RemoteProtocolError:  # unknown MAC algorithm
            self._out.append(without_mac)
            return
        self._aggressive_state.prover, self._aggressive_state.number = prover, number
        self._count_use()

    def _needs_authentication(self, fragment: Fragment, octets: bytes, *, unsolicited: bool) -> bool:
        required_kinds, in_flight = self._verifier.required, self._in_flight
        # a duplicate was already authenticated
        if not fragment.objects or self._is_repeated(fragment, octets):
            return False
        if unsolicited:
            return ResponseKind.UNSOLICITED in required_kinds
        if in_flight is None or not self._is_expected(fragment):
            return False  # it will be discarded anyway
        return (
            ResponseKind.POLLS if in_flight.request.function == Function.READ else ResponseKind.COMMANDS
        ) in required_kinds

    def _is_expected(self, fragment: Fragment) -> bool:
        return self._in_flight is not None and fragment.sequence == self._in_flight.expected

    def _reject_response(self, reason: str, *, unsolicited: bool) -> list[Event]:
        """Reject an unauthenticated response. The outstation resends an unsolicited one."""
        events = self._drain_events()
        if unsolicited:
            self.counters.unexpected += 1
            events.append(Unauthenticated(f"unsolicited response rejected: {reason}"))
        elif self._in_flight is not None:
            self._fail(self._in_flight, f"response rejected: {reason}", events)
        return events

    # --- helpers --------------------------------------------------------------------------------------------

    def _can_send_request(self, now_ns: int) -> bool:
        return not self._quiet_until_ns and super()._can_send_request(now_ns)

    @property
    def is_sending(self) -> bool:
        """As `MasterSession.is_sending`. A challenge may still arrive."""
        return super().is_sending or bool(self._quiet_until_ns)

    def _stop_repeating(self) -> None:
        super()._stop_repeating()
        # A reply to a late challenge, or a copy without the MAC, would make the outstation execute it.
        self._last_request = self._aggressive_state.plain = b""

    def _use_keys(self, keys: SessionKeys) -> None:
        super()._use_keys(keys)
        self._aggressive_state.end()

    def _encode(self, waiting: QueuedRequest, now_ns: int) -> bytes | None:
        octets = super()._encode(waiting, now_ns)
        if octets is not None:
            self._last_request = octets
            self._tries_left = -1
            if (
                waiting.request.function in NO_RESPONSE_FUNCTIONS
                and self._keys is not None
                and not self._aggressive_state.plain
            ):
                self._quiet_until_ns = now_ns + int(CHALLENGE_S * NS_PER_S)
        return octets

    def _add_authentication(self, octets: bytes) -> bytes:
        sealed = self._aggressive_state.seal(octets)
        if sealed is not octets:
            self._count_use()
        return sealed

    def _resend_without_mac(self, error: AuthErrorMessage, fragment: Fragment) -> bool:
        """Resend a request without its MAC so that the outstation challenges it, and return whether it was
        resent.

        A request that may already have been executed is not resent, because a forged error message could
        otherwise execute it twice.
        """
        in_flight, without_mac = self._in_flight, self._aggressive_state.plain
        self._aggressive_state.end()
        if error.reason == AuthErrorCode.NO_AGGRESSIVE_MODE:
            self._aggressive_state.is_wanted = False
        if (
            not without_mac or in_flight is None or in_flight.has_first_fragment
            or fragment.sequence != in_flight.expected
            or in_flight.repeats < in_flight.request.repeats
            or not (in_flight.request.repeats or in_flight.request.function in _SAFE_TO_REPEAT)
        ):  # fmt: skip
            return False
        self._aggressive_state.plain = b""
        in_flight.octets = self._last_request = without_mac
        self._tries_left = -1
        self._repeat = True
        return True

    def _reply_to_challenge(
        self, challenge: Challenge, fragment: Fragment, octets: bytes, now_ns: int
    ) -> bool:
        """Reply to a challenge to the last request. Return False if there is nothing to authenticate.

        Only one reply is sent per transmission, and only until the response arrives, so a replayed request is
        not authenticated.
        """
        last, in_flight = self._last_request, self._in_flight
        if not last or fragment.sequence != last[0] % SEQUENCE_MODULUS or self._keys is None:
            return False
        if not self._quiet_until_ns and (
            in_flight is None or in_flight.has_first_fragment or in_flight.repeats == self._tries_left
        ):
            return False
        try:
            proof = security.compute_mac(challenge.mac, self._keys.control, octets, last)
        except RemoteProtocolError:
            return False
        reply = codec.encode_one(security.wrap_object(Reply(challenge.sequence, self.user, proof)))
        self._out.append(
            fragments.encode(Fragment(Function.AUTHENTICATION_REQUEST, fragment.sequence, reply))
        )
        self._quiet_until_ns = 0
        self._tries_left = -1 if in_flight is None else in_flight.repeats
        prover = Prover(self.user, self._keys.control, challenge.mac, octets)
        self._aggressive_state.start(fragment.sequence, challenge.sequence, prover)
        self._count_use()
        if in_flight is not None:
            in_flight.due_ns = now_ns + self._response_ns
        return True
