"""Check the writes of one key for linearizability with porcupine, a third-party checker."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.support.timeouts import scaled_timeout


class Porcupine:
    """The porcupine checker, built in `folder`. The test is skipped if Go is not installed."""

    def __init__(self, folder: Path) -> None:
        if shutil.which("go") is None:
            pytest.skip("go is missing")
        self._program = folder / "porcupine"
        source = Path(__file__).with_name("porcupine")
        subprocess.run(
            ["go", "build", "-o", self._program, "."], cwd=source, check=True, timeout=scaled_timeout(300)
        )

    def is_linearizable(self, writes: Iterable[Mapping[str, Any]]) -> bool:
        """Return whether the writes are linearizable.

        Each write has `value` and `begin`, plus `end` if it was confirmed and `expected` if it was
        conditional.
        """
        # An unconfirmed write that no other one expects can always come last, but doubles the search.
        history = list(writes)
        expected = {write.get("expected") for write in history}
        history = [write for write in history if "end" in write or write["value"] in expected]
        done = subprocess.run(
            [self._program], input=json.dumps(history), capture_output=True, text=True, check=True
        )
        assert done.stdout.strip() in {"Ok", "Illegal"}, done.stdout
        return done.stdout.strip() == "Ok"
