"""The contract of results as a function of a set of messages, and a laboratory that writes such messages.

Nothing here is imported from the gateway.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import count
from random import Random

from tests.system.hospital.events import segment, timestamp

UNFINISHED = {"I", "P"}
STATUSES = {"I": "registered", "P": "preliminary", "R": "preliminary", "F": "final", "C": "corrected"}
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


def chart(messages):
    """Return (order, code, value, status) of each valid result."""
    results, repeatable = {}, set()  # by order, code and time
    for message in sorted(messages, key=lambda message: message.sent):
        own = [key for key in results if key[0] == message.order]
        for key in own:
            if message.status == "X" or (message.status in {"F", "C"} and results[key].status in UNFINISHED):
                del results[key]
        is_version = any(line.status in "IPC" for line in message.lines)  # and no further point of a series
        for line in message.lines:
            key = message.order, line.code, line.minute or message.collected
            others = [other for other in own if other[:2] == key[:2] and other in results]
            if key in results and line.status in UNFINISHED and results[key].status in "FC":
                continue
            if key not in results and line.code != VITAL_SIGN:
                for other in others:
                    if _replaces(line, results[other], may_repeat=is_version or other in repeatable):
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
        stories = self._panel, self._panel, self._standing_order, self._monitor, self._culture
        for order in ("1", "2"):
            self._random.choice(stories)(order)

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

    def _monitor(self, order):
        status = self._random.choice("PRF")
        for _ in range(3):
            self._send(order, "", 600, [(VITAL_SIGN, status, self._random.choice("67"))], is_stamped=True)

    def _culture(self, order):
        self._send(order, "F", 600, [("ORG", "F", "Staphylococcus")])
        self._send(f"{order}.1", "F", 600, [("OXA", "F", "R")], parent=order)
        if self._random.random() < 0.7:
            self._send(order, "X", 600, [])


def hl7(message):
    """Return the segments of a message."""
    sent = timestamp(message.sent)
    request = {3: message.order, 4: "PANEL", 7: timestamp(message.collected), 22: sent, 25: message.status}
    if message.parent:
        request |= {26: "ORG", 29: f"^{message.parent}"}
    return [
        f"MSH|^~\\&|LAB|CLINIC|||{sent}||ORU^R01|{message.sent}|P|2.5",
        "PID|||A^^^CLINIC",
        segment("OBR", request),
        *(
            segment(
                "OBX",
                {2: "NM" if line.value.isdecimal() else "ST", 3: line.code, 5: line.value, 11: line.status}
                | ({14: timestamp(line.minute)} if line.minute else {}),
            )
            for line in message.lines
        ),
    ]


def read_chart(resources):
    """Return what `chart` returns, from a server's resources. A report must list each valid result."""
    orders = {
        reference["reference"]: report["identifier"][0]["value"]
        for report in resources.values()
        if report["resourceType"] == "DiagnosticReport" and report["status"] != "entered-in-error"
        for reference in report.get("result", ())
    }
    return sorted(
        (
            orders[path],
            result["code"]["coding"][0]["code"],
            result.get("valueString") or str(result.get("valueQuantity", {}).get("value", "")),
            result["status"],
        )
        for path, result in resources.items()
        if result["resourceType"] == "Observation" and result["status"] in STATUSES.values()
    )
