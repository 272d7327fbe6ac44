"""Whether writes of one key are linearizable, by porcupine: a judge that nobody here wrote."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.patience import patience


class Porcupine:
    """Built in a folder; skips the test where Go is missing."""

    def __init__(self, folder: Path) -> None:
        if shutil.which("go") is None:
            pytest.skip("go is missing")
        self._program = folder / "porcupine"
        source = Path(__file__).with_name("porcupine")
        subprocess.run(
            ["go", "build", "-o", self._program, "."], cwd=source, check=True, timeout=patience(300)
        )

    def is_linearizable(self, writes: Iterable[Mapping[str, Any]]) -> bool:
        """Each has `value` and `begin`; `end` where it was confirmed, `expected` where it had a condition."""
        done = subprocess.run(
            [self._program], input=json.dumps(list(writes)), capture_output=True, text=True, check=True
        )
        assert done.stdout.strip() in {"Ok", "Illegal"}, done.stdout
        return done.stdout.strip() == "Ok"
