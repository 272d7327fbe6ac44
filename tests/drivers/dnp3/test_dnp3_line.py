"""Virtual-time simulation of a master and an outstation on a lossy, slow and unstable link: no
event is lost.
"""

from __future__ import annotations

import heapq
import itertools
import random
from collections import Counter
from collections.abc import Callable
from typing import Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.dnp3.cipher import CIPHER
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.authentication import Statistic
from drivers.dnp3.wire.channel import Channel, ChannelSettings, StationEvent
from drivers.dnp3.wire.controls import are_all_accepted, crob, with_statuses
from drivers.dnp3.wire.event_buffer import EventBuffer
from drivers.dnp3.wire.events import (
    Confirmed,
    Event,
    Failed,
    IndicationsChanged,
    KeysChanged,
    Received,
    RequestReceived,
    ResponseComplete,
    Unconfirmed,
)
from drivers.dnp3.wire.link_layer import LinkSettings
from drivers.dnp3.wire.master import Acknowledgement, MasterSession, MasterSettings, Request
from drivers.dnp3.wire.outstation import OutstationSession
from drivers.dnp3.wire.outstation_settings import OutstationSettings
from drivers.dnp3.wire.secure.response_challenge import ResponseKind
from drivers.dnp3.wire.secure.secure_master import SecureMasterSession
from drivers.dnp3.wire.secure.secure_outstation import SecureOutstationSession
from drivers.dnp3.wire.secure.security_settings import SecuritySettings
from drivers.dnp3.wire.terms import Function, Indications, Operation, Status
from drivers.dnp3.wire.update_keys import Authority, Credential
from tests.drivers.dnp3.plant import StaticPoints, point_event
from tests.support.seeds import seeds

pytestmark = pytest.mark.simulation

MS: Final = 1_000_000
EVENTS: Final = 120  # per run
COMMANDS: Final = 12
USER: Final = Credential((bytes(range(16)),), b"Alice")
AUTHORITY: Final = Authority(bytes(32), b"Bay 7")
TIME_LIMIT_NS: Final = 3 * 3600 * 1000 * MS


class LinkSimulation:
    """An outstation that keeps events until confirmed, and a master that commits them after a random delay.

    The wire preserves order and delivers a byte stream in chunks. With `is_noisy`, frames may also be lost or
    corrupted. The connection is cut at random. `is_secure` enables Secure Authentication. `is_wary`
    additionally authenticates all responses, uses aggressive mode and changes update keys.
    """

    def __init__(self, seed: int, *, is_noisy: bool, is_secure: bool = False, is_wary: bool = False) -> None:
        dice = self.dice = random.Random(seed)
        self.is_noisy = is_noisy
        self.is_wary = is_wary
        self.now = 0
        self.steps = itertools.count()
        self.agenda: list[tuple[int, int, Callable[[], None]]] = []
        self.link = 0  # number of the current connection; 0 if disconnected
        self.connections = 0
        by_owner = dice.random() < 0.5
        master_settings = MasterSettings(
            response_s=2,
            acknowledge_s=0.8,
            acknowledgement=Acknowledgement.BY_OWNER if by_owner else Acknowledgement.ON_RECEIPT,
        )
        answering = OutstationSettings(
            fragment_size=dice.choice((300, 2048)), confirm_s=1, select_s=5, retries=dice.randint(0, 3),
            retry_s=1, hold_s=dice.choice((0, 0.1)), hold_count=dice.randint(1, 20),
        )  # fmt: skip
        plant, buffer = StaticPoints(g30=30), EventBuffer((EVENTS,) * 3)
        self.master, self.outstation = (
            MasterSession(master_settings),
            OutstationSession(plant, answering, buffer),
        )
        if is_secure:
            cipher = CIPHER._replace(random=dice.randbytes)
            proven = frozenset(ResponseKind) if is_wary else frozenset[ResponseKind]()
            self.master = SecureMasterSession(
                7, USER, cipher, master_settings, aggressive_mode=is_wary, proven=proven
            )
            self.outstation = SecureOutstationSession(
                plant, {7: USER}, cipher, settings=answering, buffer=buffer,
                security_settings=SecuritySettings(aggressive=is_wary),
                authority=AUTHORITY if is_wary else None,
            )  # fmt: skip
        link = LinkSettings(confirmed=is_noisy and dice.random() < 0.3, timeout_s=0.3, keep_alive_s=20)
        self.ends = (Channel(ChannelSettings(gap_s=0.3)), Channel(ChannelSettings(gap_s=0.3)))
        self.ends[0].join(self.master, local=1, remote=10, now_ns=0, link=link)
        self.ends[1].join(self.outstation, local=10, remote=1, now_ns=0, link=link)
        self.disks: dict[object, set[bytes]] = {self.master: {*USER.keys}, self.outstation: {*USER.keys}}
        self.written: dict[object, int] = {}  # when each station's latest keys reach its disk
        self.arrives = [0, 0]  # arrival time of the last chunk, per sender
        self.uses_unsolicited = dice.random() < 0.6
        self.produced = 0
        self.taken: list[int] = []  # events received by the master's application
        self.confirmed: list[object] = []
        self.repeatable: set[object] = set()
        self.commands = 0
        self.done: list[int] = []  # commands executed by the outstation's application
        self.successes: list[int] = []
        self.refused: list[object] = []  # commands reported as certainly not executed

    def run(self) -> None:
        self.later(0, self.connect)
        self.later(1, self.produce)
        self.later(2 * MS, self.poll)
        while self.produced < EVENTS or len(self.confirmed) < EVENTS or self.commands < COMMANDS:
            self.now, _, action = heapq.heappop(self.agenda)
            assert self.now < TIME_LIMIT_NS, "it does not come to rest"
            action()

    def later(self, delay_ns: int, action: Callable[[], None]) -> None:
        heapq.heappush(self.agenda, (self.now + delay_ns, next(self.steps), action))

    # --- the wire ------------------------------------------------------------------------------------------

    def connect(self) -> None:
        self.connections += 1
        self.link = self.connections
        for end in self.ends:
            end.on_connect(self.now)
        self.arrives = [self.now, self.now]
        self.start_up()
        if self.connections < 12 and self.dice.random() < 0.8:
            link = self.link
            self.later(self.dice.randint(1, 6000) * MS, lambda: self.cut(link))
        self.pump()

    def cut(self, link: int) -> None:
        if self.link == link:
            self.link = 0
            for end in self.ends:
                self.handle_events(end.lost(self.now))
            self.later(self.dice.randint(1, 500) * MS, self.connect)

    def pump(self) -> None:
        """Send all pending frames and schedule the timers."""
        if not self.link:
            return
        for sender, end in enumerate(self.ends):
            for frame in end.to_send(self.now):
                self.carry(sender, frame)
            deadline_ns = end.deadline_ns()
            if deadline_ns is not None:
                link = self.link
                self.later(max(0, deadline_ns - self.now), lambda s=sender, n=link: self.expire(s, n))

    def expire(self, sender: int, link: int) -> None:
        deadline_ns = self.ends[sender].deadline_ns()
        if self.link == link and deadline_ns is not None and deadline_ns <= self.now:
            self.handle_events(self.ends[sender].on_deadline(self.now))
            self.pump()

    def carry(self, sender: int, frame: bytes) -> None:
        dice = self.dice
        if self.is_noisy:
            fate = dice.random()
            if fate < 0.08:
                return
            if fate < 0.12:
                offset = dice.randrange(len(frame))
                frame = frame[:offset] + dice.randbytes(dice.randint(0, 3)) + frame[offset + 1 :]
        while frame:
            size = dice.choice((1, 5, 40, 400))
            chunk, frame = frame[:size], frame[size:]
            at = max(self.arrives[sender], self.now + dice.randint(0, 60) * MS)
            self.arrives[sender] = at
            link = self.link
            self.later(at - self.now, lambda p=chunk, n=link: self.arrive(1 - sender, p, n))

    def arrive(self, receiver: int, chunk: bytes, link: int) -> None:
        if self.link == link:
            self.handle_events(self.ends[receiver].receive(chunk, self.now))
            self.pump()

    # Station activity

    def produce(self) -> None:
        dice = self.dice
        for _ in range(min(dice.randint(1, 10), EVENTS - self.produced)):
            event = point_event(
                32, dice.choice((1, 3)), self.produced % 8, 1, self.produced, self.now // MS, self.produced
            )
            self.outstation.buffer.add(dice.randint(1, 3), [event], self.now)
            self.produced += 1
        self.pump()
        if self.produced < EVENTS:
            self.later(dice.randint(1, 700) * MS, self.produce)

    def start_up(self) -> None:
        self.request("start", requests.disable_unsolicited())
        self.request("start", requests.integrity())
        if self.uses_unsolicited:
            self.request("enable", requests.enable_unsolicited())

    def request(self, token: object, request: Request) -> None:
        if self.master.is_connected and self.master.capacity():
            self.master.submit(request, token=token)

    def poll(self) -> None:
        self.request("poll", requests.events(*self.dice.choice(((), (1,), (2, 3)))))
        if self.commands < COMMANDS and self.master.is_connected and self.dice.random() < 0.5:
            number = self.commands
            self.commands += 1
            control = crob(number, Operation.PULSE_ON)
            if self.dice.random() < 0.5:
                self.request(number, requests.direct_operate(control, repeats=2))
            else:
                self.request(("select", number), requests.select(control, repeats=2))
        if self.is_wary and isinstance(self.master, SecureMasterSession) and self.dice.random() < 0.4:
            self.master.change_update_key(AUTHORITY, self.now // MS)
        self.pump()
        self.later(self.dice.randint(100, 3000) * MS, self.poll)

    def commit(self, number: int, link: int) -> None:
        if self.link == link:
            self.master.acknowledge(number, self.now)
            self.pump()

    def duplicate_events(self) -> set[int]:
        """Return the events that were received more than once."""
        return {number for number, times in Counter(self.taken).items() if times > 1}

    # Event handling

    def handle_events(self, events: list[StationEvent]) -> None:
        for session, event in events:
            if isinstance(event, KeysChanged):
                delay = self.dice.choice((0, 20, 1000, 3000)) * MS
                at = self.written[session] = max(self.written.get(session, 0), self.now + delay)
                self.later(at - self.now, lambda s=session, e=event: self.persist_keys(s, e))
            elif session is self.master:
                self.handle_master_event(event)
            elif isinstance(event, Confirmed):
                self.confirmed += event.tokens
            elif isinstance(event, Unconfirmed):
                self.repeatable.update(event.tokens)
            elif isinstance(event, RequestReceived) and event.wants_answer:
                link, delay = self.link, self.dice.choice((0, 0, 300, 1500)) * MS
                self.later(delay, lambda e=event, n=link: self.respond(e, n))

    def persist_keys(self, session: object, changed: KeysChanged) -> None:
        """Persist new update keys, and check that a power cut would leave both stations with a
        key in common.
        """
        self.disks[session] = set(changed.credential.keys)
        assert set.intersection(*self.disks.values())
        if not changed.is_awaited:
            return
        if session is self.master and isinstance(self.master, SecureMasterSession):
            self.handle_events(
                [StationEvent(self.master, event) for event in self.master.on_keys_stored(changed, self.now)]
            )
        elif isinstance(self.outstation, SecureOutstationSession):
            self.outstation.on_keys_stored(changed, self.now)
        self.pump()

    def respond(self, request: RequestReceived, link: int) -> None:
        if self.link == link:
            if request.function != Function.SELECT:
                self.done.append(request.objects[0].indexes[0])
            self.outstation.respond(
                request.number, self.now, with_statuses(request.objects, [Status.SUCCESS])
            )
            self.pump()

    def handle_master_event(self, event: Event) -> None:
        if isinstance(event, Received):
            numbers = [
                int(value)
                for header in event.objects
                if header.group == 32
                for value in header.column("value")
            ]
            self.taken += numbers
            if event.unsolicited and event.indications & Indications.DEVICE_RESTART:
                # without its CONFIRM, it may be resent as new after a restart
                self.repeatable.update(numbers)
            if event.number:
                link = self.link
                self.later(self.dice.choice((0, 50, 500, 1200)) * MS, lambda: self.commit(event.number, link))
        elif isinstance(event, ResponseComplete) and isinstance(event.token, int):
            if are_all_accepted([crob(event.token, Operation.PULSE_ON)], event.objects):
                self.successes.append(event.token)
        elif isinstance(event, ResponseComplete) and isinstance(event.token, tuple):
            control = crob(event.token[1], Operation.PULSE_ON)
            self.request(event.token[1], requests.operate(control, selection=event.token, repeats=2))
        elif isinstance(event, Failed) and event.token == "enable":
            self.request("enable", requests.enable_unsolicited())
        elif isinstance(event, Failed) and not event.sent:
            self.refused.append(event.token)
        elif isinstance(event, IndicationsChanged) and event.indications & Indications.DEVICE_RESTART:
            self.request("clear", requests.clear_restart())


def simulate(seed: int, **options: bool) -> LinkSimulation:
    """Run a simulation to completion, check its invariants and return it."""
    line = LinkSimulation(seed, **options)
    try:
        line.run()
        assert sorted(map(int, line.confirmed)) == list(range(EVENTS))
        assert set(line.taken) == set(range(EVENTS))
        assert line.duplicate_events() <= line.repeatable
        assert len(line.done) == len(set(line.done))
        assert set(line.successes) <= set(line.done)
        assert not set(line.refused) & set(line.done)
    except AssertionError as failure:
        failure.add_note(f"seed {seed}, {options}")
        raise
    return line


@pytest.mark.integration
@pytest.mark.parametrize("is_noisy", [False, True], ids=["stream", "noise"])
@seeds(1, of=5, name="block")
def test_every_event_arrives_and_repeats_only_after_a_missing_confirm(block: int, is_noisy: bool) -> None:
    lines = [simulate(seed, is_noisy=is_noisy) for seed in range(block * 20, block * 20 + 20)]
    assert sum(line.connections - 1 for line in lines) > 10
    assert any(line.duplicate_events() for line in lines)
    assert sum(len(line.successes) for line in lines) > 60


@pytest.mark.diagonal
@pytest.mark.integration
@pytest.mark.parametrize("is_noisy", [False, True], ids=["stream", "noise"])
@pytest.mark.parametrize("is_wary", [False, True], ids=["plain", "wary"])
def test_no_event_is_lost_with_secure_authentication(is_noisy: bool, is_wary: bool) -> None:
    lines = [simulate(seed, is_noisy=is_noisy, is_secure=True, is_wary=is_wary) for seed in range(20)]
    assert sum(len(line.successes) for line in lines) > 60
    changes = [line.outstation.statistics[Statistic.UPDATE_KEY_CHANGES] for line in lines
               if isinstance(line.outstation, SecureOutstationSession)]  # fmt: skip
    assert (sum(changes) > 4) is is_wary


@given(st.integers(min_value=100), st.booleans(), st.booleans(), st.booleans())
@settings(max_examples=5, deadline=None)
def test_no_event_is_lost_with_random_seeds_and_options(
    seed: int, is_noisy: bool, is_secure: bool, is_wary: bool
) -> None:
    simulate(seed, is_noisy=is_noisy, is_secure=is_secure, is_wary=is_wary)
