"""Generates a site with windows and its input, and plays that through the hub."""

from __future__ import annotations

import random
from collections import defaultdict
from dataclasses import dataclass

from msgspec.structs import replace

from gateway.core.batch import BatchCause, BatchKind
from tests.pipeline.windows.interruption_rig import PairMember
from tests.pipeline.windows.span_rig import ORIGIN_S
from tests.pipeline.windows.window_model import Reading, S

SECONDS = 90
TICK = S // 16
INTERRUPTED = 15 * TICK  # within a second, after all its messages
POLLED, PROMPT, DELAYED = "abc"  # the events of the last are up to 8 s old, so its windows need `late`
SPANS = {
    "every": "every: 10s",
    "late": "every: 10s, late: 2m",
    "so far": "every: 30s, so_far: true",
    "over": "over: 10s",
    "while": "while: running",
}
ARGUMENTS = {"percentile": 37.31, "stuck": 20}
OF_NUMBERS = ["mean", "std", "min", "max", "total", "percentile", "slope", "stuck"]
INPUTS = {  # the device's tag, the value of the input, and its functions
    "load": ("load", lambda load: load, [*OF_NUMBERS, "count", "first", "last"]),
    "load * 2": ("load", lambda load: load * 2, [*OF_NUMBERS, "count"]),
    "running": ("running", bool, ["hours", "share", "starts"]),
    "energy": ("energy", int, ["delta"]),
}
COARSE = "load // 40 * 2"  # most events do not change it


@dataclass(frozen=True)
class Window:
    device: str
    function: str
    input: str
    kind: str

    def __str__(self):
        argument = f", {ARGUMENTS[self.function]}" if self.function in ARGUMENTS else ""
        return f'expr: "{self.function}({self.input}{argument})", {SPANS[self.kind]}'


@dataclass(frozen=True)
class Message:
    """A device's scan, its loss (`values` is None), or its events as (time, values)."""

    device: str
    arrived: int
    values: dict | None = None
    events: tuple = ()
    is_older: bool = False
    is_late: bool = True  # older events are new, and not from a history that the gateway has read


class Plant:
    """The windows of a seed, and the messages of its devices."""

    def __init__(self, seed):
        self.random = rng = random.Random(seed)
        self.commits = seed // 4 % 2 == 1  # the state of windows with their results
        self.interrupted_s = rng.randrange(28, 50)
        self.off_s, self.unsaved_s = rng.choice([0, 0, 3, 14]), rng.choice([2, 8, 23])
        self.standby_s = self.interrupted_s - rng.choice([2, 12, 25])
        self.has_older = rng.random() < 0.5
        # A calculated tag dates an event by its arrival if it is out of order.
        self.is_ordered = rng.random() < 0.4
        kinds = {POLLED: list(SPANS), PROMPT: ["every", "late", "so far"], DELAYED: ["late"]}
        if not self.has_older:  # `over` counts an older event from its arrival
            kinds[PROMPT].append("over")
        self.windows = {}
        for number, device in enumerate(rng.choices("aabbc", k=16)):
            name = rng.choice(
                [each for each in INPUTS if device == POLLED or self.is_ordered or "*" not in each]
            )
            function, kind = rng.choice(INPUTS[name][2]), rng.choice(kinds[device])
            if seed % 3 == 1 and name == "load * 2":
                name, function = COARSE, {"std": "count", "slope": "first"}.get(function, function)
            self.windows[f"{device}/w{number}"] = Window(device, function, name, kind)
        self.tags = {name: str(window) for name, window in self.windows.items()}
        messages = [message for device in kinds for message in self._messages(device)]
        self.messages = sorted(messages, key=lambda message: message.arrived)

    def _messages(self, device):
        rng, state = self.random, {"load": 0, "energy": 50_000, "running": False}
        lost = rng.randrange(5, 2 * SECONDS)
        back = lost + rng.choice([1, 4, 13, 24])
        starts = {0, self.standby_s, self.interrupted_s + 1, self.interrupted_s + 1 + self.off_s}
        scanned_s = newest = 0

        def changed():
            state["load"] = (state["load"] + rng.choice([1, 2, 3, 41])) % 100
            state["energy"] += rng.randrange(1, 9)
            state["running"] ^= rng.random() < 0.25
            return dict(state)

        for second in range(SECONDS):
            # A first reading or a loss exactly at the start of a span could count on either side.
            is_first = second in {lost, back} or second in starts
            at = second * S + rng.choice([1, 5] if is_first else [0, 0, 1, 5]) * TICK * (second > 0)
            if lost <= second < back:
                yield Message(device, at)
            elif device == POLLED or is_first:  # a new gateway reads everything
                stored = [(s * S + 8 * TICK, changed()) for s in range(lost, back, 3) if second == back]
                yield Message(device, at, changed())
                if stored and self.has_older and device != POLLED:
                    yield Message(device, at + TICK, events=tuple(stored), is_older=True)
                scanned_s, newest = second, at
            elif rng.random() < 0.4:
                at, oldest = second * S + rng.randrange(14) * TICK, 14 if device == PROMPT else 128
                times = [at - rng.randrange(oldest) * TICK for _ in range(rng.randint(1, 3))]
                if self.is_ordered:
                    times = sorted(max(time, newest) for time in times)
                newest = max(newest, *times)
                yield Message(device, at, events=tuple([(max(time, 0), changed()) for time in times]))
            elif self.has_older and rng.random() < 0.15 and scanned_s + 1 < second < lost - 20:
                dated = rng.randrange(max(scanned_s + 1, second - 12) * 16, second * 16) * TICK
                event = dated, {"load": rng.randrange(100, 200)}
                yield Message(device, at, events=(event,), is_older=True, is_late=dated < newest)

    def readings(self, device, name):
        """Return what the model knows of an input."""
        tag, calculate = ("load", lambda load: load // 40 * 2) if name == COARSE else INPUTS[name][:2]
        return [
            Reading(values and calculate(values[tag]), dated, message.arrived, message.is_older)
            for message in self.messages
            if message.device == device
            for dated, values in message.events or [(message.arrived, message.values)]
            if values is None or tag in values
        ]


class Gateway(PairMember):
    """A site in which only one device is polled."""

    meter_keys = "defaults: {scan: 1d}, "

    def _connect(self, counts, before=None):
        plan = self.compiled.windows
        holds_ns = {layout: ns for layout, ns in plan.holds_ns.items() if layout.device.endswith(POLLED)}
        self.compiled.windows = replace(plan, holds_ns=holds_ns)
        super()._connect(counts, before)

    def receive(self, message, packing):
        self.wait_until(message.arrived / S)
        if not message.events:
            self.read(message.device, message.values, None if packing == "together" else {"load": 0})
            return
        index = self._meters[message.device].index
        instants = [[(at, index[tag], value) for tag, value in each.items()] for at, each in message.events]
        rows = [row for instant in instants for row in instant]
        for batch in {"together": [rows], "instants": instants, "rows": [[row] for row in rows]}[packing]:
            times, columns, values = zip(*batch, strict=True)
            self._put(
                message.device,
                values=values,
                columns=columns,
                kind=BatchKind.EVENT,
                cause=BatchCause.HISTORY if message.is_older else BatchCause.EVENT,
                is_late=message.is_older and message.is_late,
                source_time_ns=tuple([ORIGIN_S * S + time for time in times]),
            )


class CommittingGateway(Gateway):
    commits = True


def play(directory, plant, packing, interruption=None):
    """Return the published results, by tag."""
    gateway = CommittingGateway if plant.commits else Gateway
    site, by_second = gateway(directory, plant.tags), defaultdict(list)
    for message in plant.messages:
        by_second[message.arrived // S].append(message)
    sites, published, saved, off_until_s = [site], [], (), 0
    for second in range(SECONDS):
        if interruption == "takeover" and second == plant.standby_s:
            sites.append(gateway(directory, plant.tags))
            sites[1].is_standby = True
            sites[1].start(second)
        if second < off_until_s:
            continue
        for each in sites:
            for message in by_second[second]:
                each.receive(message, packing)
            each.wait_until(second + INTERRUPTED / S)
        if interruption == "kill" and second == plant.interrupted_s - plant.unsaved_s:
            saved = site.saved()
            site.windows.take_unsaved()
        if second != plant.interrupted_s:
            continue
        if interruption == "reload":
            site.reload(plant.tags | {f"{plant.random.choice('abc')}/new": 'at: "hr:20", type: uint16'})
        elif interruption == "takeover":
            sites[1].follow(site)
            published, site, sites = [site.results()], sites[1], sites[1:]
            site.forget_results()
            site.take_over()
        elif interruption is not None:
            off_until_s, site.stopped_ns = second + 1 + plant.off_s, site.clock.wall_ns()
            site.start(
                site.now_s + plant.off_s, [*saved, *site.windows.take_unsaved()] if saved else site.saved()
            )
    site.wait_until(SECONDS + 1)
    published.append(site.results())
    return {name: [result for each in published for result in each[name]] for name in plant.windows}
