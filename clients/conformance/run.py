"""Run the conformance cases with the Python SDK, printing one JSON line per case. See README.md."""

from __future__ import annotations

import argparse
import hashlib
import json
import re
import struct
import sys
import tempfile
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import reduce
from itertools import islice
from pathlib import Path
from typing import Any

import edge_gateway as eg

ERRORS = {
    "not_found": eg.NotFound,
    "changed": eg.Changed,
    "denied": eg.Denied,
    "full": eg.Full,
    "invalid": eg.Invalid,
    "unavailable": eg.Unavailable,
    "unknown": eg.Unknown,
    "compacted": eg.Compacted,
}
SAFE_MAX = 2**53 - 1  # larger integers are written as text, because JSON parsers round them


class Case:
    """The runner for one case.

    Its keys have a unique prefix, and a step can use the results of earlier steps.
    """

    def __init__(self, client: eg.Client, other_client: Callable[..., eg.Client]) -> None:
        """Initialise the case. `other_client` creates a client with different options."""
        self.sdk = client
        self.other_client = other_client
        self.base = f"conformance/{uuid.uuid4().hex}"
        self.kept: dict[str, Any] = {}
        self.open: list[Any] = []
        self.leases: dict[int, Any] = {}
        self.lost = threading.Event()

    def run(self, steps: list[dict[str, Any]]) -> str:
        """Run the steps. Return a description of the first failure, or an empty string."""
        try:
            for number, step in enumerate(steps, 1):
                if failure := self.step(self.filled(step)):
                    return f"step {number}, {step['do']}: {failure}"
            return ""
        finally:
            for resource in reversed(self.open):
                resource.__exit__(None, None, None)

    def filled(self, part: Any) -> Any:
        """Return `part` with the placeholders BASE and KEPT substituted."""
        if isinstance(part, str):
            return self.kept[part[5:]] if part.startswith("KEPT ") else part.replace("BASE", self.base)
        if isinstance(part, list):
            return [self.filled(item) for item in part]
        if isinstance(part, dict):
            return {name: item if name == "keep" else self.filled(item) for name, item in part.items()}
        return part

    def step(self, step: dict[str, Any]) -> str:
        try:
            result = getattr(self, step["do"])(**step["with"])
        except eg.EdgeGatewayError as error:
            expected_error = step.get("fails")
            if expected_error is None or not isinstance(error, ERRORS[expected_error]):
                return f"{type(error).__name__}: {error}"
            field = step.get("field", error.field)
            return "" if error.field == field else f"field: found {error.field}, expected {field}"
        if "fails" in step:
            return f"found {to_case_form(result)}, expected it to fail with {step['fails']}"
        if "keep" in step:
            self.kept[step["keep"]] = result
        return difference(to_case_form(result), step["gives"], "answer") if "gives" in step else ""

    # Step implementations

    def client(self, timeout_s: float, gateways: int) -> None:
        self.sdk = self.other_client(timeout_s=timeout_s, count=gateways)
        self.open.append(self.sdk)

    def fault(self, **request: Any) -> None:
        print(json.dumps({"request": request}), flush=True)
        sys.stdin.readline()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def get_in(self, secret: str) -> None:
        with self.other_client(secret) as client:
            client.read("any")

    def read(self, key: str, *, may_be_old: bool = False) -> Any:
        return self.sdk.read(key, may_be_old=may_be_old)

    def read_many(self, keys: list[str]) -> Any:
        return self.sdk.read_many(keys)

    def list(self, prefix: str, *, keys_only: bool = False) -> Any:
        return [*self.sdk.list(prefix, keys_only=keys_only)]

    def count(self, prefix: str) -> int:
        return sum(1 for _ in self.sdk.list(prefix))

    def query(self, prefix: str, where: Any, min_revision: int, sort: Any = (), page_size: int = 100) -> Any:
        options = {"sort": sort, "min_revision": min_revision, "page_size": page_size}
        return [*self.sdk.query(prefix, build_filter(where), **options)]

    def list_all(self, prefix: str) -> Any:
        return summary(self.sdk.list_all(prefix))

    def query_all(self, prefix: str, where: Any, **options: Any) -> Any:
        return summary(self.sdk.query_all(prefix, build_filter(where), **options))

    def write_large(self, key: str, size: int) -> int:
        return self.sdk.write(key, bytes(size))

    def write(self, labels: Any = None, **fields: Any) -> int:
        return self.sdk.write(**fields, labels=parse_labels(labels))

    def write_many(self, writes: Any) -> int:
        return self.sdk.write_many([build_write(write) for write in writes])

    def write_each(self, writes: Any) -> Any:
        def result(fields: Any) -> str:
            try:
                self.write(**fields)
            except eg.EdgeGatewayError as error:
                return next(name for name, kind in ERRORS.items() if isinstance(error, kind))
            return ""

        with ThreadPoolExecutor(len(writes)) as threads:
            return [*threads.map(result, writes)]

    def fill(self, prefix: str, count: int) -> None:
        for start in range(0, count, 100):
            numbers = range(start, min(count, start + 100))
            self.sdk.write_many([eg.Write(f"{prefix}{number:06}", "x") for number in numbers])

    def delete(self, key: str, if_revision: int | None = None) -> bool:
        return self.sdk.delete(key, if_revision=if_revision)

    def delete_many(self, keys: Any) -> int:
        return self.sdk.delete_many(keys)

    def transact(self, conditions: Any, then: Any, otherwise: Any) -> bool:
        parts = [
            [operation if isinstance(operation, str) else build_write(operation) for operation in part]
            for part in (then, otherwise)
        ]
        return self.sdk.transact([eg.Condition(**condition) for condition in conditions], *parts)

    def add(self, key: str, times: int) -> int:
        """Increment a counter `times` times by compare-and-set, and return its final value."""
        for _ in range(times):
            while True:
                try:
                    before = self.sdk.read(key)
                    number, revision = int(before.text), before.revision
                except eg.NotFound:
                    number = revision = 0
                try:
                    self.sdk.write(key, str(number + 1), if_revision=revision)
                    break
                except eg.Changed:
                    pass
        return int(self.sdk.read(key).text)

    def watch(self, prefix: str, from_revision: int | None = None) -> Any:
        watch = self.sdk.watch(prefix, from_revision=from_revision).__enter__()
        self.open.append(watch)
        return watch

    def watch_after(self, prefix: str, listing: Any) -> Any:
        return self.watch(prefix, listing["revision"] + 1)

    def next(self, watch: Any, count: int) -> Any:
        return [*islice(watch, count)]

    def lease(self, seconds: float, *, notify: bool = False) -> int:
        lease = self.sdk.lease(seconds, on_lost=(lambda _: self.lost.set()) if notify else None).__enter__()
        self.leases[lease.id] = lease
        return lease.id

    def check_lease(self, lease: int) -> bool:
        self.leases[lease].check()
        return True

    def await_lost(self, lease: int) -> bool:
        return lease in self.leases and self.lost.wait(60)

    def end_lease(self, lease: int) -> None:
        self.leases[lease].__exit__(None, None, None)

    def upload(self, content: dict[str, int], labels: Any = None, **fields: Any) -> Any:
        return self.sdk.upload(source=make_content(**content), labels=parse_labels(labels), **fields)

    def download(self, key: str) -> Any:
        with tempfile.TemporaryDirectory() as folder:
            self.sdk.download(key, Path(folder, "file"))
            data = Path(folder, "file").read_bytes()
        return {"size": len(data), "sha256": hashlib.sha256(data).hexdigest()}

    def open_at(self, key: str, offset: int, size: int) -> str:
        with self.sdk.open(key) as file:
            file.seek(offset)
            return file.read(size).hex()

    def versions(self, key: str) -> Any:
        return self.sdk.versions(key)

    def tags(self, match: str) -> Any:
        return [vars(tag) for tag in self.sdk.tags(match)]

    def read_tags(self, tags: Any) -> Any:
        return [vars(reading) for reading in self.sdk.read_tags(*tags)]

    def command(self, tag: str, value: Any) -> Any:
        return vars(self.sdk.command(tag, value))

    def await_tag(self, tag: str, value: Any) -> Any:
        """Wait for and return the first reading of `tag` that has this value."""
        updates = self.sdk.subscribe_tags(tag)
        return next(
            vars(reading) for update in updates for reading in update.readings if reading.value == value
        )

    def await_history(self, tag: str, count: int) -> bool:
        """Wait until the tag's history has `count` good values."""
        while True:
            readings = self.sdk.history(tag, begin=datetime.now(UTC) - timedelta(hours=1))
            if sum(reading.quality == "good" for reading in readings) >= count:
                return True
            time.sleep(0.2)


def make_content(begin: int, size: int) -> bytes:
    """Return `size` bytes of test content: consecutive 4-byte big-endian integers."""
    count = (size + 3) // 4
    return struct.pack(f">{count}I", *range(begin, begin + count))[:size]


def summary(listing: eg.Listing) -> Any:
    return {"count": len(listing.entries), "revision": listing.revision}


def parse_label(value: Any) -> Any:
    if not isinstance(value, dict):
        return value
    return int(value["integer"]) if "integer" in value else datetime.fromisoformat(value["time"])


def label_to_case_form(value: Any) -> Any:
    if isinstance(value, datetime):
        return {"time": re.sub(r"\+00:00$", "Z", value.isoformat())}
    return {"integer": str(value)} if isinstance(value, int) and abs(value) > SAFE_MAX else value


def parse_labels(labels: Any) -> Any:
    return {name: parse_label(value) for name, value in (labels or {}).items()}


def build_write(fields: Any) -> eg.Write:
    return eg.Write(**{**fields, "labels": parse_labels(fields.get("labels"))})


def build_filter(where: Any) -> eg.Filter:
    if "not" in where:
        return ~build_filter(where["not"])
    for name, join in (("all", lambda left, other: left & other), ("any", lambda left, other: left | other)):
        if name in where:
            return reduce(join, map(build_filter, where[name]))
    label, value = eg.label(where["label"]), parse_label(where.get("value"))
    tests: dict[str, Callable[[], eg.Filter]] = {
        "=": lambda: label == value,
        "<": lambda: label < value,
        "<=": lambda: label <= value,
        ">": lambda: label > value,
        ">=": lambda: label >= value,
        "prefix": lambda: label.begins_with(value),
        "exists": label.exists,
    }
    return tests[where["is"]]()


def to_case_form(result: Any) -> Any:
    """Convert an SDK result to the JSON form that the cases use."""
    if isinstance(result, list):
        return [to_case_form(item) for item in result]
    if isinstance(result, eg.Change):
        return {"key": result.key, "revision": result.revision, "value": result.entry and result.entry.text}
    if isinstance(result, eg.Entry):
        text = None if result.value is None else result.text
        labels = {name: label_to_case_form(value) for name, value in result.labels.items()}
        more = {"value": text, "sha256": result.sha256.hex(), "labels": labels}
        return {**vars(result), **more, "is_object": result.is_object}
    return result


def difference(actual: Any, expected: Any, path: str) -> str:
    """Describe the first mismatch, or return an empty string. The actual value may have additional fields."""
    if isinstance(expected, dict) and isinstance(actual, dict) and path != "answer.labels":
        parts = (difference(actual.get(name), item, f"{path}.{name}") for name, item in expected.items())
        return next(filter(None, parts), "")
    if isinstance(expected, list) and isinstance(actual, list) and len(expected) == len(actual):
        parts = (
            difference(*pair, f"{path}[{at}]") for at, pair in enumerate(zip(actual, expected, strict=True))
        )
        return next(filter(None, parts), "")
    return "" if actual == expected else f"{path}: found {actual!r:.200}, expected {expected!r:.200}"


def main() -> int:
    """Run the cases and return the exit code, 0 if all passed."""
    parser = argparse.ArgumentParser()
    parser.add_argument("gateways", nargs="+")
    for name in ("--application", "--secret"):
        parser.add_argument(name, default="")
    parser.add_argument("--authority")
    parser.add_argument("--list", default="cases.json")
    parser.add_argument("--rounds", type=int, default=1)
    options = parser.parse_args()
    cases = json.loads(Path(__file__).parent.joinpath(options.list).read_text())["cases"]
    code = 0

    def client_with(secret: str = options.secret, count: int | None = None, **more: Any) -> eg.Client:
        credentials = {"application": options.application, "secret": secret}
        return eg.Client(*options.gateways[:count], **credentials, **more, authority=options.authority)

    with client_with(options.secret) as client:
        for _ in range(options.rounds):
            for case in cases:
                failure = Case(client, client_with).run(case["steps"])
                code |= bool(failure)
                print(json.dumps({"case": case["name"], "fault": failure}), flush=True)
    return code


if __name__ == "__main__":
    sys.exit(main())
