"""A master that proves who asks (Secure Authentication 5)."""

from __future__ import annotations

from typing import Final

from drivers.dnp3.wire import aggressive
from drivers.dnp3.wire import authentication as security
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.aggressive import AggressiveMode, Prover, is_aggressive
from drivers.dnp3.wire.authentication import (
    Challenge,
    Cipher,
    Fault,
    Refusal,
    Reply,
    SessionKeys,
)
from drivers.dnp3.wire.events import Event, Unauthenticated
from drivers.dnp3.wire.examination import Examiner, ResponseKind, is_good
from drivers.dnp3.wire.fragment import SEQUENCE_MODULUS, Fragment
from drivers.dnp3.wire.key_master import KeyedMasterSession
from drivers.dnp3.wire.master import MasterSettings, Waiting
from drivers.dnp3.wire.terms import NO_ANSWER, Broadcast, Function
from drivers.dnp3.wire.update_keys import Credential
from gateway.core.clock import NS_PER_S
from gateway.core.errors import RemoteProtocolError

CHALLENGE_S: Final = 2.0  # how long a request that has no answer may still be challenged
_HARMLESS_TWICE: Final = frozenset(
    {
        Function.SELECT, Function.OPERATE, Function.WRITE, Function.ASSIGN_CLASS,
        Function.ENABLE_UNSOLICITED, Function.DISABLE_UNSOLICITED,
    }
)  # fmt: skip
"""An OPERATE uses its selection up."""


class SecureMasterSession(KeyedMasterSession):
    """As `KeyedMasterSession`; answers the challenges of its outstation.

    What needs no proof is asked for without keys, too. `aggressive_mode`: once a challenge was answered,
    critical requests bring their proof. `proven`: what the outstation has to prove of what it says; without
    that it is not taken.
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
        self._tries_left = -1  # of the request, when it was proven
        self._quiet_ns = 0  # a request without an answer may still be challenged until then
        self._aggressive_mode: Final = aggressive_mode
        self._sealing = AggressiveMode(is_wanted=aggressive_mode)
        self._examiner: Final = Examiner(proven, cipher.random)
        self._confirms: dict[bool, aggressive.Request] = {}  # by unsolicited: whose CONFIRM has to be proven

    @property
    def is_busy(self) -> bool:
        """As for every master; or the outstation has to prove something."""
        return bool(self._examiner.held) or super().is_busy

    def receive(self, octets: bytes, now_ns: int, broadcast: Broadcast | None = None) -> list[Event]:
        """A fragment of the outstation."""
        try:
            fragment = fragments.decode(octets)
        except RemoteProtocolError:
            return super().receive(octets, now_ns, broadcast)
        if fragment.function == Function.RESPONSE and self._exchange is not None:
            return super().receive(octets, now_ns, broadcast)
        if fragment.function in (Function.RESPONSE, Function.UNSOLICITED_RESPONSE):
            return self._hear(fragment, octets, now_ns)
        if fragment.function != Function.AUTHENTICATION_RESPONSE:
            return super().receive(octets, now_ns, broadcast)
        found = security.only_object(fragment)
        ended = self._examiner.end(found, fragment.sequence) if isinstance(found, Reply | Fault) else None
        if ended is not None:
            unsolicited, held = ended
            if isinstance(found, Reply) and is_good(held, found):
                return self._take(held.octets, now_ns)
            return self._doubt("the outstation did not prove it", unsolicited=unsolicited)
        if self._exchange is not None:
            return super().receive(octets, now_ns, broadcast)
        if isinstance(found, Challenge) and self._prove(found, fragment, octets, now_ns):
            return self._take_events()
        if isinstance(found, Fault) and self._ask_plainly(found, fragment):
            return self._take_events()
        if isinstance(found, Fault) and found.reason == Refusal.AUTHENTICATION_FAILED:
            self._want_keys()
        return super().receive(octets, now_ns, broadcast)  # the request failed

    def lost(self, now_ns: int) -> list[Event]:
        """The link is gone."""
        self._quiet_ns = 0
        self._last_request = b""
        self._sealing = AggressiveMode(is_wanted=self._aggressive_mode)
        self._examiner.held.clear()
        self._confirms.clear()
        return super().lost(now_ns)

    def deadline_ns(self) -> int | None:
        """As for every master; or a proof is late."""
        due = [held.due_ns for held in self._examiner.held.values()]
        due += [one for one in (self._quiet_ns or None, super().deadline_ns()) if one is not None]
        return min(due, default=None)

    def on_deadline(self, now_ns: int) -> list[Event]:
        """Tell what is late; call `to_send` after it."""
        events: list[Event] = []
        if self._quiet_ns and now_ns >= self._quiet_ns:
            self._quiet_ns = 0
        for unsolicited, held in list(self._examiner.held.items()):
            if now_ns >= held.due_ns:
                del self._examiner.held[unsolicited]
                events += self._doubt("the outstation did not prove it in time", unsolicited=unsolicited)
        return events + super().on_deadline(now_ns)

    # --- what the outstation says ---------------------------------------------------------------------------

    def _hear(self, fragment: Fragment, octets: bytes, now_ns: int) -> list[Event]:
        """A response is taken at once, or once it is proven."""
        unsolicited = fragment.function == Function.UNSOLICITED_RESPONSE
        if not unsolicited and fragment.sequence == self._sealing.asked:
            self._sealing.is_believed = True
        if is_aggressive(octets):
            plain = None if self._keys is None else self._examiner.open(octets, self._keys.monitor)
            if plain is None and not unsolicited and not self._is_expected(fragment):
                self.counters.unexpected += 1
                return self._take_events()
            if plain is None:
                return self._doubt("found no good proof in it", unsolicited=unsolicited)
            return self._take(plain, now_ns)
        if not self._is_doubted(fragment, octets, unsolicited=unsolicited):
            return self._take(octets, now_ns)
        held = self._examiner.held.get(unsolicited)
        if held is not None and held.octets == octets:
            self.counters.repeated += unsolicited
        elif self._keys is None:
            return self._doubt("there are no session keys to prove it with", unsolicited=unsolicited)
        else:
            due_ns, key = now_ns + self._response_ns, self._keys.monitor
            self._out.append(
                self._examiner.begin(octets, user=self.user, key=key, due_ns=due_ns, unsolicited=unsolicited)
            )
            if self._asked is not None and not unsolicited:
                self._asked.due_ns = due_ns
        return self._take_events()

    def _take(self, octets: bytes, now_ns: int) -> list[Event]:
        """A response; one that ends with a challenge wants its CONFIRM proven."""
        found = aggressive.split_request(octets)
        if found is not None:
            self._confirms[octets[1] == Function.UNSOLICITED_RESPONSE] = found
            octets = found.plain
        return super().receive(octets, now_ns)

    def _confirm(self, sequence: int, *, unsolicited: bool) -> None:
        wanted = self._confirms.pop(unsolicited, None)
        if wanted is None or wanted.octets[0] % SEQUENCE_MODULUS != sequence or self._keys is None:
            super()._confirm(sequence, unsolicited=unsolicited)
            return
        number = wanted.challenge.sequence
        speaker = Prover(self.user, self._keys.control, wanted.challenge.mac, wanted.octets)
        plain = fragments.confirmation(sequence, unsolicited=unsolicited)
        try:
            self._out.append(aggressive.close_fragment(plain, number, speaker))
        except RemoteProtocolError:  # a MAC that nobody knows
            self._out.append(plain)
            return
        self._sealing.speaker, self._sealing.number = speaker, number
        self._count_use()

    def _is_doubted(self, fragment: Fragment, octets: bytes, *, unsolicited: bool) -> bool:
        wanted, asked = self._examiner.wanted, self._asked
        if not fragment.objects or self._is_repeated(fragment, octets):  # it is known, and was proven
            return False
        if unsolicited:
            return ResponseKind.UNSOLICITED in wanted
        if asked is None or not self._is_expected(fragment):
            return False  # is not taken anyway
        return (
            ResponseKind.POLLS if asked.request.function == Function.READ else ResponseKind.COMMANDS
        ) in wanted

    def _is_expected(self, fragment: Fragment) -> bool:
        return self._asked is not None and fragment.sequence == self._asked.expected

    def _doubt(self, reason: str, *, unsolicited: bool) -> list[Event]:
        """A response that is not taken. An unsolicited one comes again."""
        events = self._take_events()
        if unsolicited:
            self.counters.unexpected += 1
            events.append(Unauthenticated(f"an unsolicited response was not taken: {reason}"))
        elif self._asked is not None:
            self._fail(self._asked, f"its response was not taken: {reason}", events)
        return events

    # --- parts ----------------------------------------------------------------------------------------------

    def _may_ask(self, now_ns: int) -> bool:
        return not self._quiet_ns and super()._may_ask(now_ns)

    def _use_keys(self, keys: SessionKeys) -> None:
        super()._use_keys(keys)
        self._sealing.end()

    def _encode(self, waiting: Waiting, now_ns: int) -> bytes | None:
        octets = super()._encode(waiting, now_ns)
        if octets is not None:
            self._last_request = octets
            self._tries_left = -1
            if waiting.request.function in NO_ANSWER and self._keys is not None and not self._sealing.plain:
                self._quiet_ns = now_ns + int(CHALLENGE_S * NS_PER_S)
        return octets

    def _seal(self, octets: bytes) -> bytes:
        sealed = self._sealing.seal(octets)
        if sealed is not octets:
            self._count_use()
        return sealed

    def _ask_plainly(self, fault: Fault, fragment: Fragment) -> bool:
        """Send a request again without its proof, to be challenged; not where it may have been done, or who
        forges a fault would have it done twice."""
        asked, plain = self._asked, self._sealing.plain
        self._sealing.end()
        if fault.reason == Refusal.NO_AGGRESSIVE_MODE:
            self._sealing.is_wanted = False
        if (
            not plain or asked is None or asked.is_begun or fragment.sequence != asked.expected
            or asked.repeats < asked.request.repeats
            or not (asked.request.repeats or asked.request.function in _HARMLESS_TWICE)
        ):  # fmt: skip
            return False
        self._sealing.plain = b""
        asked.octets = self._last_request = plain
        self._tries_left = -1
        self._repeat = True
        return True

    def _prove(self, challenge: Challenge, fragment: Fragment, octets: bytes, now_ns: int) -> bool:
        """Answer a challenge to the last request, once each time it went out and while it has no answer: who
        plays it again gets no proof for it. False where there is nothing to prove."""
        last, asked = self._last_request, self._asked
        if not last or fragment.sequence != last[0] % SEQUENCE_MODULUS or self._keys is None:
            return False
        if not self._quiet_ns and (asked is None or asked.is_begun or asked.repeats == self._tries_left):
            return False
        try:
            proof = security.prove(challenge.mac, self._keys.control, octets, last)
        except RemoteProtocolError:
            return False
        reply = codec.encode_one(security.objects_of(Reply(challenge.sequence, self.user, proof)))
        self._out.append(
            fragments.encode(Fragment(Function.AUTHENTICATION_REQUEST, fragment.sequence, reply))
        )
        self._quiet_ns = 0
        self._tries_left = -1 if asked is None else asked.repeats
        speaker = Prover(self.user, self._keys.control, challenge.mac, octets)
        self._sealing.begin(fragment.sequence, challenge.sequence, speaker)
        self._count_use()
        if asked is not None:
            asked.due_ns = now_ns + self._response_ns
        return True
