"""An oracle for the versions of one report: what a reader of the chart must find after each message.

A `Sender` has its own record of the report, changes it as a laboratory or radiologist would, and writes the
message for each change. A sender that is declared to send whole reports or texts must end up with exactly its
record on the server. Of any other sender, omitted results stay, unless a final version omits preliminary
ones. Its corrections may be addenda, so the finished lines that they replace stay in a note. Nothing here is
imported from the gateway.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from enum import Enum
from itertools import count
from random import Random
from typing import Any, Final, NamedTuple

from tests.system.hospital.events import segment, timestamp
from tests.system.hospital.server import Resource

STATUSES: Final = {"P": "preliminary", "F": "final", "C": "corrected"}
ADDENDUM: Final = "&ADT"
CORRECTION: Final = "This correction has replaced"
SECTIONS: Final = ("&GDT", "&IMP", "CXR&REC")
ANALYTES: Final = ("K", "NA", "CL")


class Declared(Enum):
    """What the site has declared about the sender."""

    NOTHING = "nothing"
    WHOLE_TEXTS = "texts"
    WHOLE_REPORTS = "reports"


@dataclass(frozen=True)
class Result:
    """A number, or a section of the text. An empty line has no value."""

    lines: tuple[str, ...]
    status: str
    flag: str = ""
    note: str = ""


class Content(NamedTuple):
    """What a reader finds."""

    results: dict[str, list[tuple[str, str, str, str]]]  # by code, in order: value, status, flag and note
    status: str
    conclusion: str
    order: str
    replaced: set[str]  # the lines in the notes of corrections


class Sender:
    """One order and its report."""

    def __init__(self, seed: int, declared: Declared) -> None:
        self._random = Random(f"{seed} {declared}")
        self._declared = declared
        self._numbers = count(1)
        self._minutes = count(700)
        self._text_type = ("ST", "TX", "FT")[seed % 3]
        self._numbers_lines = seed % 2 == 0
        self._results: dict[str, Result] = {}
        self._addenda: list[str] = []
        self._replaced: set[str] = set()
        self._comments: list[tuple[str, bool]] = []  # with whether it came with an addendum
        self._status, self._order = "", "active"

    def messages(self, steps: int) -> Iterator[list[str]]:
        """Yield the order, and then versions of its report. `content` is valid after each of them."""
        yield [*self._header("ORM^O01"), "ORC|NW|P1", "OBR|1|P1||CXR"]
        for _ in range(steps):
            if self._status in {"", "P"}:
                kind = self._random.choice("PPFFU" if self._status else "PPF")
            else:
                kind = self._random.choice("CCAA" if self._declared is Declared.NOTHING else "CCFAA")
            yield {"U": self._finalise, "A": self._append}.get(kind, lambda kind=kind: self._version(kind))()

    def content(self) -> Content:
        results = {
            code: [(line, STATUSES[result.status], result.flag, result.note) for line in result.lines if line]
            for code, result in self._results.items()
        }
        results[ADDENDUM] = [(line, "final", "", "") for line in self._addenda]
        results = {code: lines for code, lines in results.items() if lines}
        conclusion = "\n".join(comment for comment, _ in self._comments if comment)
        return Content(results, STATUSES.get(self._status, ""), conclusion, self._order, self._replaced)

    def _version(self, status: str) -> list[str]:
        choose, is_whole = self._random, self._declared is Declared.WHOLE_REPORTS
        has_whole_texts = self._declared is not Declared.NOTHING
        sent = {
            code: Result(
                ("" if status == "C" and choose.random() < 0.2 else str(next(self._numbers)),),
                status,
                choose.choice(["", "H"]),
                self._maybe("Note"),
            )
            for code in choose.sample(ANALYTES, choose.randint(0, 3))
        }
        for code in choose.sample(SECTIONS, choose.randint(1, 3)):
            # Without a declaration, fewer numbered lines are in doubt, and a blank one is only a status.
            is_limited = self._numbers_lines and not has_whole_texts
            least = len(self._results[code].lines) if is_limited and code in self._results else 1
            lines = [f"Line {next(self._numbers)}." for _ in range(choose.randint(least, 4))]
            if len(lines) > 2 and (status == "C" or not is_limited) and choose.random() < 0.5:
                lines[1] = ""
            sent[code] = Result(tuple(lines), status)
            if status == "C" and not has_whole_texts and code in self._results:
                former = set(self._results[code].lines) - {""}
                is_text = len(former) > 1 or self._text_type != "ST"
                self._replaced |= former if is_text and self._results[code].status != "P" else set()
        kept = {
            code: result
            for code, result in self._results.items()
            if not is_whole and not (has_whole_texts and code in SECTIONS)
            if status == "P" or result.status != "P"
        }
        self._results, self._status, comment = kept | sent, status, self._maybe("Comment")
        if has_whole_texts:
            self._addenda, self._comments = [], [item for item in self._comments if not item[1]]
        if kept.keys() - sent.keys():  # the stored comments may be about the results that it omits
            self._comments.append((comment, False))
        elif comment or is_whole or status != "P":
            self._comments = [(comment, False), *(item for item in self._comments if item[1])]
        return self._report(sent, comment)

    def _finalise(self) -> list[str]:
        codes = self._random.sample(sorted(self._results), self._random.randint(1, len(self._results)))
        sent = {code: Result(("",) * len(self._results[code].lines), "U") for code in codes}
        self._results |= {code: replace(self._results[code], status="F") for code in codes}
        self._status = "F"
        return self._report(sent, "")

    def _append(self) -> list[str]:
        lines = tuple(f"Added {next(self._numbers)}." for _ in range(self._random.randint(1, 2)))
        comment = self._maybe("Comment")
        self._addenda += lines
        self._comments.append((comment, True))
        return self._report({ADDENDUM: Result(lines, "F")}, comment)

    def _maybe(self, word: str) -> str:
        return self._random.choice(["", f"{word} {next(self._numbers)}."])

    def _header(self, type_: str) -> list[str]:
        minute = next(self._minutes)
        return [f"MSH|^~\\&|RIS|CLINIC|||{timestamp(minute)}||{type_}|{minute}|P|2.5", "PID|||A^^^CLINIC"]

    def _report(self, results: dict[str, Result], comment: str) -> list[str]:
        is_ended = self._status != "P" and self._random.random() < 0.5
        self._order = "completed" if is_ended else self._order
        status = f"{self._status}^WHOLE" if self._declared is Declared.WHOLE_TEXTS else self._status
        header = self._header("ORU^R01")
        issued = header[0].split("|")[6]
        lines = [
            *header,
            f"ORC|RE|P1|F1||{'CM' if is_ended else ''}",
            segment("OBR", {2: "P1", 3: "F1", 4: "CXR", 7: timestamp(600), 22: issued, 25: status}),
            *([f"NTE|1||{comment}"] if comment else []),
        ]
        for code, result in results.items():
            for number, line in enumerate(result.lines, 1):
                type_ = "NM" if code in ANALYTES else self._text_type
                sub_id = str(number) if self._numbers_lines and code not in ANALYTES else ""
                fields = {2: type_, 3: code, 4: sub_id, 5: line, 8: result.flag, 11: result.status}
                lines += [segment("OBX", fields), *([f"NTE|1||{result.note}"] if result.note else [])]
        return lines


def read_content(resources: dict[str, Resource]) -> Content:
    """Read the only order and report of a server. Every valid result must belong to that report."""

    def of_type(type_: str) -> list[Resource]:
        return [resource for resource in resources.values() if resource["resourceType"] == type_]

    (order,) = of_type("ServiceRequest")
    (report,) = of_type("DiagnosticReport") or [{}]
    listed = [resources[reference["reference"]] for reference in report.get("result", ())]
    valid = [result for result in of_type("Observation") if result["status"] != "entered-in-error"]
    assert sorted(result["id"] for result in listed) == sorted(result["id"] for result in valid)
    results: dict[str, list[Any]] = {}
    replaced = set()
    for result in listed:
        notes = [note["text"] for note in result.get("note", ())]
        replaced.update(
            line for note in notes if note.startswith(CORRECTION) for line in note.split("\n")[1:]
        )
        if value := result.get("valueString") or str(result.get("valueQuantity", {}).get("value", "")):
            flag = "".join(concept["coding"][0]["code"] for concept in result.get("interpretation", ()))
            note = " ".join(note for note in notes if not note.startswith(CORRECTION))
            code = result["code"]["coding"][-1]["code"]
            results.setdefault(code, []).append((value, result["status"], flag, note))
    return Content(results, report.get("status", ""), report.get("conclusion", ""), order["status"], replaced)
