"""Two hospitals whose numbers collide, and an oracle that knows the messages without parsing them."""

from __future__ import annotations

import random
import time
from dataclasses import dataclass

SENDERS = ("NORTH", "SOUTH")
ROUTES = {"lab": ("ORM", "ADT"), "ehr": ("ADT", "ORU", "MDM"), "worklist": ("ORM", "ADT")}


@dataclass(frozen=True)
class Message:
    serial: int
    code: str
    states: tuple  # the things whose state it gives: (kind, key)
    text: str


@dataclass
class Order:
    patient: tuple[str, str]  # (sender, number) when it was placed
    number: str
    name: str  # unique among all senders
    start: str = ""
    is_open: bool = True
    has_result: bool = False


class World:
    """One history. Its numbers start with the seed, so that histories can share a gateway."""

    def __init__(self, seed: int) -> None:
        self.random, self.prefix = random.Random(seed), f"H{seed}X"
        self.patients = [(sender, f"{self.prefix}{number}") for sender in SENDERS for number in range(3)]
        self.merged: dict[tuple[str, str], tuple[str, str]] = {}
        self.orders: list[Order] = []
        self.messages: list[Message] = []
        self.day = time.strftime("%Y%m%d")

    def person(self, patient):
        return self.person(self.merged[patient]) if patient in self.merged else patient

    def things(self, message):
        return {(kind, self.person(key) if kind == "person" else key) for kind, key in message.states}

    def expected(self, selected, received):
        """Return the selected messages that a receiver must get: see docs/hospitals/document-resending.md."""
        sent = set(selected)
        for _ in selected:
            sent -= {
                message
                for message in sent
                for other in set(received) - sent
                if other.serial > message.serial and self.things(other) & self.things(message)
            }
        return sorted(sent, key=lambda message: message.serial)

    def next_message(self) -> Message:
        choice = self.random.choice
        patient = self.person(choice(self.patients))
        others = [
            other for other in self.patients if other[0] == patient[0] and self.person(other) != patient
        ]
        orders = [order for order in self.orders if order.is_open]
        kind = choice(
            ["update", "merge", "letter", "NW", "NW", *(["XO", "CA", *["result"] * 3] * bool(orders))]
        )
        if kind == "merge" and others:
            old = self.person(choice(others))
            self.merged[old] = patient
            return self._add("ADT^A40", patient, [("person", patient)], f"MRG|{self._number(old)}")
        if kind in {"update", "merge"}:
            return self._add("ADT^A08", patient, [("person", patient)])
        if kind == "letter":
            author = choice(self.patients)
            return self._add("MDM^T02", author, [("letter", author)], "TXA" + "|" * 12 + f"L{author[1]}")
        if kind == "NW":
            count = sum(order.patient[0] == patient[0] for order in self.orders)
            orders = [Order(patient, f"{self.prefix}{count}", f"{self.prefix}{len(self.orders)}")]
            self.orders += orders
        return self._result(choice(orders)) if kind == "result" else self._order(choice(orders), kind)

    def _order(self, order, control):
        serial = len(self.messages)
        order.start, order.is_open = f"{10 + serial // 60}{serial % 60:02}", control != "CA"
        placer = "" if control == "CA" and self.random.random() < 0.5 else f"P{order.number}"
        numbers = f"{placer}|F{order.number}"
        return self._add(
            "ORM^O01",
            self.person(order.patient),
            [("order", order.name)],
            f"ORC|{control}|{numbers}||||^^^{self.day}{order.start}",
            f"OBR|1|{numbers}|CT^{order.name}^L" + "|" * 14 + f"F{order.number}|RP1|SP1||||CT",
        )

    def _result(self, order):
        codes = self.random.choice([["K"], ["NA"], ["K", "NA"]])
        status, order.has_result = "C" if order.has_result else "F", True
        return self._add(
            "ORU^R01",
            self.random.choice([order.patient, self.person(order.patient)]),  # it may not know of a merge
            [("result", (order.name, code)) for code in codes],
            f"OBR|1|P{order.number}{self.random.choice(['', '^HIS'])}||PANEL|||202603020700",
            *(f"OBX|1|NM|{code}||{len(self.messages)}||||||{status}" for code in codes),
        )

    def _number(self, patient):
        return f"{patient[1]}^^^{patient[0]}" if self.random.random() < 0.7 else patient[1]

    def _add(self, type_, patient, states, *segments):
        serial = len(self.messages)
        sent = f"20260302{8 + serial // 60:02}{serial % 60:02}00+0000"
        header = f"MSH|^~\\&|HIS|{patient[0]}|GW||{sent}||{type_}|{self.prefix}{serial}|P|2.5"
        text = "\r".join([header, f"PID|||{self._number(patient)}||{patient[0]}^{patient[1]}", *segments, ""])
        self.messages.append(Message(serial, type_[:3], tuple(states), text))
        return self.messages[-1]
