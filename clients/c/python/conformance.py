"""Runs the cases with the C library; one line of JSON for each case. See clients/conformance/README.md."""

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
    """One case: its keys are under a name of their own, and steps can use what others gave."""

    def __init__(self, client: Client, library: str, options: dict[str, Any]) -> None:
        self.sdk, self.library, self.options = client, library, options
        self.base = f"conformance/{uuid.uuid4().hex}"
        self.kept: dict[str, Any] = {}
        self.opened = ExitStack()

    def run(self, steps: list[dict[str, Any]]) -> str:
        """What went wrong; empty where nothing did."""
        with self.opened:
            for number, step in enumerate(steps, 1):
                if fault := self.step(self.filled(step)):
                    return f"step {number}, {step['do']}: {fault}"
        return ""

    def filled(self, part: Any) -> Any:
        """With BASE, KEPT and integers in text form replaced."""
        if isinstance(part, str):
            return self.kept[part[5:]] if part.startswith("KEPT ") else part.replace("BASE", self.base)
        if isinstance(part, list):
            return [self.filled(one) for one in part]
        if isinstance(part, dict) and "integer" in part:
            return int(part["integer"])
        if isinstance(part, dict):
            return {name: one if name == "keep" else self.filled(one) for name, one in part.items()}
        return part

    def step(self, step: dict[str, Any]) -> str:
        name, words = step["do"], step.get("with", {})
        try:
            found = getattr(self, name)(**words) if hasattr(self, name) else self.sdk.call(name, **words)
        except Error as error:
            if error.status != step.get("fails"):
                return f"{error.status}: {error}"
            field = step.get("field", error.field)
            return "" if error.field == field else f"field: found {error.field}, expected {field}"
        if "fails" in step:
            return f"found {found}, expected it to fail with {step['fails']}"
        if "keep" in step:
            self.kept[step["keep"]] = found
        return difference(found, step["gives"], "answer") if "gives" in step else ""

    # Steps that are more than one call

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

    def list_all(self, **words: Any) -> Any:
        return summary(**self.sdk.call("list_all", **words))

    def query_all(self, **words: Any) -> Any:
        return summary(**self.sdk.call("query_all", **words))

    def watch_after(self, prefix: str, listing: Any) -> Any:
        return self.sdk.call("watch", prefix=prefix, from_revision=listing["revision"] + 1)

    def count(self, prefix: str) -> int:
        return len(self.sdk.call("list", prefix=prefix))

    def write_each(self, writes: Any) -> Any:
        def result(words: dict[str, Any]) -> str:
            try:
                self.sdk.call("write", **words)
            except Error as error:
                return error.status
            return ""

        with ThreadPoolExecutor(len(writes)) as threads:
            return [*threads.map(result, writes)]

    def fill(self, prefix: str, count: int) -> None:
        for begin in range(0, count, 100):
            numbers = range(begin, min(count, begin + 100))
            writes = [{"key": f"{prefix}{number:06}", "value": "x"} for number in numbers]
            self.sdk.call("write_many", writes=writes)

    def add(self, key: str, times: int) -> int:
        """Count up by compare-and-set; the last number."""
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
        return [{**one, "value": one["entry"] and one["entry"]["value"]} for one in changes]

    def upload(self, content: dict[str, int], **words: Any) -> Any:
        begin, size = content["begin"], content["size"]
        count = (size + 3) // 4
        with tempfile.NamedTemporaryFile() as file:
            file.write(struct.pack(f">{count}I", *range(begin, begin + count))[:size])
            file.flush()
            return self.sdk.call("upload", path=file.name, **words)

    def download(self, key: str) -> Any:
        with tempfile.TemporaryDirectory() as folder:
            self.sdk.call("download", key=key, path=f"{folder}/file")
            data = Path(folder, "file").read_bytes()
        return {"size": len(data), "sha256": hashlib.sha256(data).hexdigest()}

    def open_at(self, **words: Any) -> Any:
        return self.sdk.call("read_at", **words)["hex"]

    def tags(self, match: str) -> Any:
        return self.sdk.call("tags", match=[match])

    def await_tag(self, tag: str, value: Any) -> Any:
        """The first reading with this value."""
        number = self.sdk.call("subscribe", match=[tag])
        while update := self.sdk.call("next_update", subscription=number):
            for reading in update["readings"]:
                if reading["value"] == value:
                    self.sdk.call("end_subscription", subscription=number)
                    return reading
        return None

    def await_history(self, tag: str, count: int) -> bool:
        """Once there are as many good values."""
        while True:
            begin = (datetime.now(UTC) - timedelta(hours=1)).strftime("%Y-%m-%dT%H:%M:%SZ")
            readings = self.sdk.call("history", tags=[tag], begin=begin)
            if sum(one["quality"] == "good" for one in readings) >= count:
                return True
            time.sleep(0.2)


def summary(entries: list[Any], revision: int) -> Any:
    return {"count": len(entries), "revision": revision}


def difference(found: Any, wanted: Any, place: str) -> str:
    """What is not as the case wants it. It may have more than that."""
    if isinstance(wanted, dict) and isinstance(found, dict) and place != "answer.labels":
        parts = (difference(found.get(name), one, f"{place}.{name}") for name, one in wanted.items())
        return next(filter(None, parts), "")
    if isinstance(wanted, list) and isinstance(found, list) and len(wanted) == len(found):
        pairs = enumerate(zip(found, wanted, strict=True))
        return next(filter(None, (difference(*pair, f"{place}[{at}]") for at, pair in pairs)), "")
    return "" if found == wanted else f"{place}: found {found!r:.200}, expected {wanted!r:.200}"


def main() -> int:
    """0 where all is as the cases say."""
    parser = argparse.ArgumentParser()
    parser.add_argument("addresses", nargs="+")
    parser.add_argument("--library", required=True, help="libedge_gateway_c.so")
    for name in ("--application", "--secret"):
        parser.add_argument(name, default="")
    parser.add_argument("--authority")
    parser.add_argument("--list", required=True)
    parser.add_argument("--rounds", type=int, default=1)
    words = vars(parser.parse_args())
    library, path, rounds = (words.pop(name) for name in ("library", "list", "rounds"))
    code = 0
    with Client(library, **words) as client:
        for _ in range(rounds):
            for case in json.loads(Path(path).read_text())["cases"]:
                fault = Case(client, library, words).run(case["steps"])
                code |= bool(fault)
                print(json.dumps({"case": case["name"], "fault": fault}), flush=True)
    return code


if __name__ == "__main__":
    sys.exit(main())
