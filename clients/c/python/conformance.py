"""Run the conformance cases with the C library, printing one JSON line per case.

See clients/conformance/README.md.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import struct
import sys
import tempfile
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from edge_gateway_c import Client, Error


class Case:
    """The runner for one case.

    Its keys have a unique prefix, and a step can use the results of earlier steps.
    """

    def __init__(self, client: Client, library: str, options: dict[str, Any]) -> None:
        self.sdk, self.library, self.options = client, library, options
        self.base = f"conformance/{uuid.uuid4().hex}"
        self.kept: dict[str, Any] = {}
        self.opened = ExitStack()

    def run(self, steps: list[dict[str, Any]]) -> str:
        """Run the steps. Return a description of the first failure, or an empty string."""
        with self.opened:
            for number, step in enumerate(steps, 1):
                if failure := self.step(self.filled(step)):
                    return f"step {number}, {step['do']}: {failure}"
        return ""

    def filled(self, part: Any) -> Any:
        """Return `part` with the placeholders BASE and KEPT substituted, and integers in text
        form converted.
        """
        if isinstance(part, str):
            return self.kept[part[5:]] if part.startswith("KEPT ") else part.replace("BASE", self.base)
        if isinstance(part, list):
            return [self.filled(item) for item in part]
        if isinstance(part, dict) and "integer" in part:
            return int(part["integer"])
        if isinstance(part, dict):
            return {name: item if name == "keep" else self.filled(item) for name, item in part.items()}
        return part

    def step(self, step: dict[str, Any]) -> str:
        name, arguments = step["do"], step.get("with", {})
        try:
            result = (
                getattr(self, name)(**arguments) if hasattr(self, name) else self.sdk.call(name, **arguments)
            )
        except Error as error:
            if error.status != step.get("fails"):
                return f"{error.status}: {error}"
            field = step.get("field", error.field)
            return "" if error.field == field else f"field: found {error.field}, expected {field}"
        if "fails" in step:
            return f"found {result}, expected it to fail with {step['fails']}"
        if "keep" in step:
            self.kept[step["keep"]] = result
        return difference(result, step["gives"], "answer") if "gives" in step else ""

    # Steps that need more than one call

    def get_in(self, secret: str) -> None:
        with Client(self.library, **{**self.options, "secret": secret}) as other:
            other.call("read", key="any")

    def client(self, timeout_s: float, gateways: int) -> None:
        options = {**self.options, "timeout_s": timeout_s, "addresses": self.options["addresses"][:gateways]}
        self.sdk = self.opened.enter_context(Client(self.library, **options))

    def fault(self, **request: Any) -> None:
        print(json.dumps({"request": request}), flush=True)
        sys.stdin.readline()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def lease(self, seconds: float, **_: Any) -> Any:
        return self.sdk.call("lease", seconds=seconds)

    def await_lost(self, lease: int) -> bool:
        try:
            while self.sdk.call("check_lease", lease=lease):
                time.sleep(0.02)
        except Error as error:
            return error.status == "not_found"
        return False

    def write_large(self, key: str, size: int) -> Any:
        return self.sdk.call("write", key=key, value="x" * size)

    def list_all(self, **arguments: Any) -> Any:
        return summary(**self.sdk.call("list_all", **arguments))

    def query_all(self, **arguments: Any) -> Any:
        return summary(**self.sdk.call("query_all", **arguments))

    def watch_after(self, prefix: str, listing: Any) -> Any:
        return self.sdk.call("watch", prefix=prefix, from_revision=listing["revision"] + 1)

    def count(self, prefix: str) -> int:
        return len(self.sdk.call("list", prefix=prefix))

    def write_each(self, writes: Any) -> Any:
        def result(arguments: dict[str, Any]) -> str:
            try:
                self.sdk.call("write", **arguments)
            except Error as error:
                return error.status
            return ""

        with ThreadPoolExecutor(len(writes)) as threads:
            return [*threads.map(result, writes)]

    def fill(self, prefix: str, count: int) -> None:
        for start in range(0, count, 100):
            numbers = range(start, min(count, start + 100))
            writes = [{"key": f"{prefix}{number:06}", "value": "x"} for number in numbers]
            self.sdk.call("write_many", writes=writes)

    def add(self, key: str, times: int) -> int:
        """Increment a counter `times` times by compare-and-set, and return its final value."""
        done = 0
        while done < times:
            try:
                before = self.sdk.call("read", key=key)
            except Error as error:
                if error.status != "not_found":
                    raise
                before = {"value": "0", "revision": 0}
            try:
                value = str(int(before["value"]) + 1)
                self.sdk.call("write", key=key, value=value, if_revision=before["revision"])
                done += 1
            except Error as error:
                if error.status != "changed":
                    raise
        return int(self.sdk.call("read", key=key)["value"])

    def next(self, watch: int, count: int) -> Any:
        changes = [self.sdk.call("next", watch=watch) for _ in range(count)]
        return [{**change, "value": change["entry"] and change["entry"]["value"]} for change in changes]

    def upload(self, content: dict[str, int], **arguments: Any) -> Any:
        start, size = content["begin"], content["size"]
        count = (size + 3) // 4
        with tempfile.NamedTemporaryFile() as file:
            file.write(struct.pack(f">{count}I", *range(start, start + count))[:size])
            file.flush()
            return self.sdk.call("upload", path=file.name, **arguments)

    def download(self, key: str) -> Any:
        with tempfile.TemporaryDirectory() as folder:
            self.sdk.call("download", key=key, path=f"{folder}/file")
            data = Path(folder, "file").read_bytes()
        return {"size": len(data), "sha256": hashlib.sha256(data).hexdigest()}

    def open_at(self, **arguments: Any) -> Any:
        return self.sdk.call("read_at", **arguments)["hex"]

    def tags(self, match: str) -> Any:
        return self.sdk.call("tags", match=[match])

    def await_tag(self, tag: str, value: Any) -> Any:
        """Wait for and return the first reading of `tag` that has this value."""
        number = self.sdk.call("subscribe", match=[tag])
        while update := self.sdk.call("next_update", subscription=number):
            for reading in update["readings"]:
                if reading["value"] == value:
                    self.sdk.call("end_subscription", subscription=number)
                    return reading
        return None

    def await_history(self, tag: str, count: int) -> bool:
        """Wait until the tag's history has `count` good values."""
        while True:
            start = (datetime.now(UTC) - timedelta(hours=1)).strftime("%Y-%m-%dT%H:%M:%SZ")
            readings = self.sdk.call("history", tags=[tag], begin=start)
            if sum(reading["quality"] == "good" for reading in readings) >= count:
                return True
            time.sleep(0.2)


def summary(entries: list[Any], revision: int) -> Any:
    return {"count": len(entries), "revision": revision}


def difference(actual: Any, expected: Any, path: str) -> str:
    """Describe the first mismatch, or return an empty string. The actual value may have additional fields."""
    if isinstance(expected, dict) and isinstance(actual, dict) and path != "answer.labels":
        parts = (difference(actual.get(name), item, f"{path}.{name}") for name, item in expected.items())
        return next(filter(None, parts), "")
    if isinstance(expected, list) and isinstance(actual, list) and len(expected) == len(actual):
        pairs = enumerate(zip(actual, expected, strict=True))
        return next(filter(None, (difference(*pair, f"{path}[{at}]") for at, pair in pairs)), "")
    return "" if actual == expected else f"{path}: found {actual!r:.200}, expected {expected!r:.200}"


def main() -> int:
    """Run the cases and return the exit code, 0 if all passed."""
    parser = argparse.ArgumentParser()
    parser.add_argument("addresses", nargs="+")
    parser.add_argument("--library", required=True, help="libedge_gateway_c.so")
    for name in ("--application", "--secret"):
        parser.add_argument(name, default="")
    parser.add_argument("--authority")
    parser.add_argument("--list", required=True)
    parser.add_argument("--rounds", type=int, default=1)
    options = vars(parser.parse_args())
    library, path, rounds = (options.pop(name) for name in ("library", "list", "rounds"))
    code = 0
    with Client(library, **options) as client:
        for _ in range(rounds):
            for case in json.loads(Path(path).read_text())["cases"]:
                failure = Case(client, library, options).run(case["steps"])
                code |= bool(failure)
                print(json.dumps({"case": case["name"], "fault": failure}), flush=True)
    return code


if __name__ == "__main__":
    sys.exit(main())
