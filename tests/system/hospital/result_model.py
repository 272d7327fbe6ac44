"""The contract of results as a function of a set of messages, and a laboratory that writes such messages.

Nothing here is imported from the gateway.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from itertools import count
from random import Random

from tests.system.hospital.events import segment, timestamp

UNFINISHED = {"I", "P"}
STATUSES = {"I": "registered", "P": "preliminary", "R": "preliminary", "F": "final", "C": "corrected"}
MERGE, PLACED = "merge", "placed"  # in place of a report's status
VITAL_SIGN = "8867-4^Heart rate^LN"


@dataclass(frozen=True)
class Line:
    code: str
    status: str
    value: str
    minute: int | None = None  # OBX-14


@dataclass(frozen=True)
class Message:
    sent: int
    order: str
    status: str
    collected: int
    lines: tuple[Line, ...] = ()
    parent: str = ""  # the order of a culture
    patient: str = "A"  # B is a second number of the same person


def chart(messages):
    """Return (order, code, value, status) of each valid result. All belong to A, wherever a merge comes."""
    results, repeatable = {}, set()  # by order, code and time
    for message in sorted(messages, key=lambda message: message.sent):
        own = [key for key in results if key[0] == message.order]
        for key in own:
            if message.status == "X" or (message.status in {"F", "C"} and results[key].status in UNFINISHED):
                del results[key]
        is_version = any(line.status in "IPC" for line in message.lines)
        for line in message.lines:
            key = message.order, line.code, line.minute or message.collected
            others = [other for other in own if other[:2] == key[:2] and other in results]
            if key in results and line.status in UNFINISHED and results[key].status in "FC":
                continue
            if key not in results and line.code != VITAL_SIGN:
                for other in others:
                    may_repeat = (is_version or other in repeatable) and line.minute in {None, message.sent}
                    if _replaces(line, results[other], may_repeat=may_repeat):
                        del results[other]
            results[key] = line
            repeatable = repeatable | {key} if is_version else repeatable - {key}
    cancelled = {message.order for message in messages if message.status == "X"}
    cancelled |= {message.order for message in messages if message.parent in cancelled}
    return sorted(
        (order, code.partition("^")[0], line.value, STATUSES[line.status])
        for (order, code, _), line in results.items()
        if line.status in STATUSES and order not in cancelled
    )


def _replaces(line, earlier, *, may_repeat):
    is_released_again = may_repeat and line.status == earlier.status == "F" and line.value == earlier.value
    return earlier.status in UNFINISHED or line.status in "CXD" or is_released_again


@dataclass
class Laboratory:
    """Writes the messages of a few orders. Each order has habits of its own."""

    seed: int
    messages: list[Message] = field(default_factory=list)

    def __post_init__(self):
        self._random, self._minutes, self._values = Random(self.seed), count(700, 10), count(1)
        stories = *[self._panel] * 3, self._standing_order, self._repeats, self._monitor, self._culture
        for order in (f"{self.seed}-1", f"{self.seed}-2"):
            self._send(order, PLACED, 600, [])
            self._random.choice(stories)(order)
        if self._random.random() < 0.7:
            self._merge()

    def _merge(self):
        """Start under the second number. The laboratory may go on using it after the merge."""
        merged = self._random.choice(self.messages).sent + 5
        switched = self._random.choice([merged, merged, next(self._minutes)])
        self.messages = [
            replace(item, patient="B") if item.sent < switched else item for item in self.messages
        ]
        self.messages = sorted([*self.messages, Message(merged, "", MERGE, 0)], key=lambda item: item.sent)

    def _send(self, order, status, collected, lines, *, is_stamped=False, parent=""):
        sent = next(self._minutes)
        lines = tuple(Line(*line, minute=sent if is_stamped else None) for line in lines)
        self.messages.append(Message(sent, order, status, collected, lines, parent))

    def _value(self):
        return str(next(self._values))

    def _panel(self, order):
        choose = self._random
        is_stamped, is_moving = choose.random() < 0.6, choose.random() < 0.5
        times = iter(choose.sample(range(100, 690), 9) if is_moving else [600] * 9)

        def send(status, lines, collected=None):
            self._send(order, status, collected or next(times), lines, is_stamped=is_stamped)

        if choose.random() < 0.5:
            send("I", [("K", "I", "PENDING")])
        for _ in range(choose.randint(0, 2)):
            send("P", [(code, "P", self._value()) for code in choose.sample(["K", "NA", "CL"], 2)])
        sodium = "NA", "F", self._value()
        if choose.random() < 0.4:
            send("R", [sodium, ("K", "P", self._value())])
        if choose.random() < 0.15:
            return send("X", [])
        final, collected = [sodium, ("K", "F", self._value())], next(times)
        for _ in range(1 if is_stamped else choose.randint(1, 2)):
            send("F", final, collected)
        for _ in range(choose.randint(0, 2)):
            send("C", [("K", "C", self._value())])
        ending = choose.choice(["", "", "X", "D", "report"])
        if ending:
            send(*(("X", []) if ending == "report" else ("C", [("K", ending, "")])))
        return None

    def _standing_order(self, order):
        status, has_one_report = self._random.choice("FR"), self._random.random() < 0.5
        for _ in range(3):
            collected = 600 if has_one_report else next(self._minutes)
            self._send(
                order,
                status,
                collected,
                [("GLU", status, self._random.choice("57"))],
                is_stamped=has_one_report,
            )
        if not has_one_report:
            self._send(order, "C", collected, [("GLU", "C", self._value())])

    def _repeats(self, order):
        """Equal values: the points of a series beside a pending test, or one value that is released again."""
        is_series = self._random.random() < 0.5
        for sent in (next(self._minutes), next(self._minutes)):
            lines = Line("GLU", "F", "5", sent - is_series), *[Line("CK", "I", "PENDING")] * is_series
            self.messages.append(Message(sent, order, "P" if is_series else "F", 600, lines))
        if not is_series and self._random.random() < 0.7:
            self._send(order, "C", 600, [("GLU", "C", "6")], is_stamped=True)

    def _monitor(self, order):
        status = self._random.choice("PRF")
        for _ in range(3):
            self._send(order, "", 600, [(VITAL_SIGN, status, self._random.choice("67"))], is_stamped=True)

    def _culture(self, order):
        self._send(order, "F", 600, [("ORG", "F", "Staphylococcus")])
        self._send(f"{order}.1", "F", 600, [("OXA", "F", "R")], parent=order)
        if self._random.random() < 0.7:
            self._send(order, "X", 600, [])


def hl7(message, *, person="", day=0):
    """Return the segments of a message. `person` ends both patient numbers."""
    sent, collected = (timestamp(day * 1440 + minute) for minute in (message.sent, message.collected))
    type_ = {MERGE: "ADT^A40", PLACED: "ORM^O01"}.get(message.status, "ORU^R01")
    start = [
        f"MSH|^~\\&|LAB|CLINIC|||{sent}||{type_}|{person}-{message.sent}|P|2.5",
        f"PID|||{message.patient}{person}^^^CLINIC",
    ]
    if message.status == MERGE:
        return [*start, f"MRG|B{person}^^^CLINIC"]
    if message.status == PLACED:
        return [*start, f"ORC|NW||{message.order}", f"OBR|||{message.order}|PANEL"]
    request = {3: message.order, 4: "PANEL", 7: collected, 22: sent, 25: message.status}
    if message.parent:
        request |= {26: "ORG", 29: f"^{message.parent}"}
    lines = [
        {2: "NM" if line.value.isdecimal() else "ST", 3: line.code, 5: line.value, 11: line.status}
        | ({14: timestamp(day * 1440 + line.minute)} if line.minute else {})
        for line in message.lines
    ]
    return [*start, segment("OBR", request), *(segment("OBX", line) for line in lines)]
