"""`script/simulate --mutants`: wrong programs made from ours, one after the other, and what notices each.

A mutant that nothing notices shows a law that is missing, or changes nothing that matters: those stand in
`harmless_mutants.txt` with their reason, and are left out.
"""

from __future__ import annotations

import random
import tempfile
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

import msgspec
import pytest

from tests.simulation.code_mutants import mutants_of
from tests.simulation.mutant_trials import Trials, Tried

ROOT: Final = Path(__file__).parents[2]
HARMLESS: Final = Path(__file__).with_name("harmless_mutants.txt")
MEMBER_FILES: Final = (
    "log",
    "member",
    "node",
    "store",
    "snapshots",
    "requests",
    "parts",
    "byzantine_member",
    "leases",
)
TESTS: Final = (  # in one process and without waiting
    "tests/cluster/consensus",
    "tests/simulation",
    *(
        f"tests/cluster/test_{name}.py"
        for name in (
            "byzantine_member",
            "lease_times",
            "member_log",
            "parts",
            "requests",
            "snapshot_files",
            "store",
            "watching",
        )
    ),
)
LEFT_OUT: Final = (  # they have mutants of their own, or start processes
    "tests/cluster/consensus/test_schedules_notice.py",
    "tests/cluster/consensus/test_pbft_stories.py::test_mutant_is_detected",
    "tests/simulation/test_mutants.py::test_a_wrong_decision_is_noticed",
    "tests/simulation/test_mutants_of_paxos_and_zab.py",
    "tests/simulation/test_whole_members.py::test_one_seed_decides_everything",
)
PATIENCE: Final = 1.5  # seconds of tests that a mutant must get past
PATIENCE_AGAIN: Final = 10.0  # when it survived before
GAPS: Final = ("survived", "unreached")


def files() -> list[str]:
    """Whose mutants are tried: consensus, and what a member does with it."""
    found = [
        *(ROOT / "gateway/cluster/consensus").rglob("*.py"),
        *(ROOT / "gateway/cluster/algorithms").glob("*.py"),
    ]
    found += [ROOT / f"gateway/cluster/{name}.py" for name in MEMBER_FILES]
    return sorted(str(path.relative_to(ROOT)) for path in found)


def harmless() -> set[str]:
    """Names of those that were judged; their reasons stand below them, indented."""
    return {line for line in HARMLESS.read_text().splitlines() if line and line[0] not in "# "}


def read_results(path: Path) -> dict[str, Tried]:
    """Of earlier runs."""
    if not path.exists():
        return {}
    return {one.key: one for one in map(_DECODER.decode, path.read_bytes().splitlines())}


_DECODER: Final[Any] = msgspec.json.Decoder(Tried)


def run(*, seconds: float, jobs: int, seed: int, only: Iterable[str], results: Path, is_again: bool) -> int:
    """Try what was not tried yet, in an order that the seed decides. 1: somebody survived unjudged."""
    judged = harmless()
    chosen = [path for path in files() if not only or any(word in path for word in only)]
    possible = [one for path in chosen for one in mutants_of(ROOT, path)]
    for key in sorted(judged - {one.key for one in possible}):
        if key.partition(" ")[0] in chosen:
            print(f"judged, and not possible any more: {key}")
    every = [one for one in possible if one.key not in judged]
    random.Random(seed).shuffle(every)
    known = read_results(results)
    wanted = [one for one in every if one.key not in known or (is_again and known[one.key].verdict in GAPS)]
    trials = Trials(
        ROOT,
        files(),
        wanted,
        reach_file=results.with_suffix(".reach.json"),
        seconds=seconds,
        jobs=jobs,
        patience=PATIENCE_AGAIN if is_again else PATIENCE,
    )
    for one in every:
        if one.key in known:
            trials.learn(one, known[one.key])
    with results.open("ab") as file, tempfile.TemporaryDirectory() as directory:

        def keep(tried: Tried) -> None:
            known[tried.key] = tried
            file.write(msgspec.json.encode(tried) + b"\n")
            file.flush()
            if tried.verdict in GAPS:
                print(f"{tried.verdict}: {_where(tried)}", flush=True)

        trials.on_tried = keep
        if wanted and (code := _hand_to_pytest(trials, Path(directory) / "tests")):
            raise RuntimeError(f"pytest ends with {code!r}")
    there = [known[one.key] for one in every if one.key in known]
    verdicts = Counter(tried.verdict for tried in there)
    seconds = sum(tried.seconds for tried in there)
    print(
        f"simulate: {len(there)} of {len(every)} mutants tried in {seconds:.0f} s of the processor,"
        f" {sum(verdicts[gap] for gap in GAPS)} noticed by nothing, {len(judged)} judged harmless before"
    )
    return 1 if any(verdicts[gap] for gap in GAPS) else 0


def _hand_to_pytest(trials: Trials, directory: Path) -> int:
    """It collects the tests and leaves the rest to `trials`."""
    options = ["-q", "-s", "-p", "no:cacheprovider", "-p", "no:faulthandler", "--examples-max", "20"]
    options += [f"--basetemp={directory}"]
    options += ["-W", "ignore::pytest.PytestAssertRewriteWarning"]  # some are loaded already
    options += [f"--deselect={name}" for name in LEFT_OUT]
    return int(pytest.main([*options, *(str(ROOT / name) for name in TESTS)], plugins=[trials]))


def _where(tried: Tried) -> str:
    path, _, what = tried.key.partition(" ")
    return f"{path}:{tried.line}: {what}"
