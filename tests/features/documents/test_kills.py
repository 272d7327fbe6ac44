"""Kill a real document process repeatedly, and compare what was sent with what was delivered."""

from __future__ import annotations

import random
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
RUNS = 5


def start(directory: Path) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [sys.executable, "-m", "tests.features.documents.site", str(directory)],
        cwd=ROOT,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    )


@pytest.mark.kills
@pytest.mark.never_repeated
def test_every_document_reaches_both_destinations_despite_repeated_kills(tmp_path: Path) -> None:
    chance = random.Random(7)
    offered: list[str] = []
    output: list[str] = []
    for life in range(RUNS):
        acknowledged = {line.removeprefix("ok ") for line in output if line.startswith("ok ")}
        resent = [text for text in offered if text not in acknowledged]
        fresh = [f"{life}/{number}".ljust(chance.choice([10, 300]), ".") for number in range(40)]
        offered += fresh
        with start(tmp_path) as process:
            process.stdin.write("".join(f"{text}\n" for text in (*resent, *fresh)))
            process.stdin.flush()  # all of it fits into the pipe
            if life < RUNS - 1:
                output += [process.stdout.readline().rstrip("\n") for _ in range(chance.randrange(1, 100))]
                process.kill()
            else:
                process.stdin.close()
            output += process.stdout.read().splitlines()
    assert process.returncode == 0
    for name in ("lab", "archive"):
        arrived = Counter(line.split()[1] for line in output if line.startswith(f"{name} "))
        assert set(arrived) == {text.split()[0] for text in offered}
        # each kill may duplicate the document in flight
        assert sum(arrived.values()) - len(arrived) <= RUNS - 1
        seen: set[str] = set()
        for line in output:
            if line.startswith(f"{name} "):
                assert line.split()[1] not in seen or line.endswith(" ?")
                seen.add(line.split()[1])
    acks = Counter(line for line in output if line.startswith("ok "))
    assert len(acks) == len(offered)
