"""`script/simulate --mutants`: mutation testing of the consensus code.

A surviving mutant either reveals a missing invariant check or is harmless. Harmless mutants are listed with a
reason in `harmless_mutants.txt` and are skipped.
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
    "server/log",
    "server/member",
    "server/node",
    "keyvalue/store",
    "server/snapshots",
    "server/requests",
    "server/parts",
    "server/byzantine_member",
    "keyvalue/leases",
)
TESTS: Final = (  # tests that run in one process and never sleep
    "tests/cluster/consensus",
    "tests/simulation",
    *(
        f"tests/cluster/{name}.py"
        for name in (
            "server/test_byzantine_member",
            "keyvalue/test_lease_times",
            "server/test_member_log",
            "server/test_parts",
            "server/test_requests",
            "server/test_snapshot_files",
            "keyvalue/test_store",
            "keyvalue/test_watching",
        )
    ),
)
LEFT_OUT: Final = (  # these use their own mutants or start processes
    "tests/cluster/consensus/test_schedules_detect_mutants.py",
    "tests/cluster/consensus/pbft/test_pbft_stories.py::test_mutant_is_detected",
    "tests/simulation/test_mutants.py::test_a_wrong_decision_is_noticed",
    "tests/simulation/test_mutants_of_paxos_and_zab.py",
    "tests/simulation/test_complete_members.py::test_one_seed_decides_everything",
)
PATIENCE: Final = 1.5  # seconds of tests that a mutant must survive
PATIENCE_AGAIN: Final = 10.0  # for a mutant that survived before
GAPS: Final = ("survived", "unreached")


def files() -> list[str]:
    """Return the files to mutate: the consensus algorithms and the member code that uses them."""
    paths = [
        *(ROOT / "gateway/cluster/consensus").rglob("*.py"),
        *(ROOT / "gateway/cluster/algorithms").glob("*.py"),
    ]
    paths += [ROOT / f"gateway/cluster/{name}.py" for name in MEMBER_FILES]
    return sorted(str(path.relative_to(ROOT)) for path in paths)


def harmless() -> set[str]:
    """Return the keys of mutants known to be harmless. Indented lines in the file give the reasons."""
    return {line for line in HARMLESS.read_text().splitlines() if line and line[0] not in "# "}


def read_results(path: Path) -> dict[str, Tried]:
    """Read the results of earlier runs."""
    if not path.exists():
        return {}
    return {result.key: result for result in map(_DECODER.decode, path.read_bytes().splitlines())}


_DECODER: Final[Any] = msgspec.json.Decoder(Tried)


def run(*, seconds: float, jobs: int, seed: int, only: Iterable[str], results: Path, is_again: bool) -> int:
    """Test untried mutants in an order determined by the seed. Return 1 if any survives."""
    harmless_keys = harmless()
    chosen = [path for path in files() if not only or any(word in path for word in only)]
    possible = [mutant for path in chosen for mutant in mutants_of(ROOT, path)]
    for key in sorted(harmless_keys - {mutant.key for mutant in possible}):
        if key.partition(" ")[0] in chosen:
            print(f"judged, and not possible any more: {key}")
    every = [mutant for mutant in possible if mutant.key not in harmless_keys]
    random.Random(seed).shuffle(every)
    results_by_key = read_results(results)
    pending = [
        mutant
        for mutant in every
        if mutant.key not in results_by_key or (is_again and results_by_key[mutant.key].verdict in GAPS)
    ]
    trials = Trials(
        ROOT,
        files(),
        pending,
        reach_file=results.with_suffix(".reach.json"),
        seconds=seconds,
        jobs=jobs,
        patience=PATIENCE_AGAIN if is_again else PATIENCE,
    )
    for mutant in every:
        if mutant.key in results_by_key:
            trials.learn(mutant, results_by_key[mutant.key])
    with results.open("ab") as file, tempfile.TemporaryDirectory() as directory:

        def save_result(tried: Tried) -> None:
            results_by_key[tried.key] = tried
            file.write(msgspec.json.encode(tried) + b"\n")
            file.flush()
            if tried.verdict in GAPS:
                print(f"{tried.verdict}: {_where(tried)}", flush=True)

        trials.on_tried = save_result
        if pending and (code := _hand_to_pytest(trials, Path(directory) / "tests")):
            raise RuntimeError(f"pytest ends with {code!r}")
    completed = [results_by_key[mutant.key] for mutant in every if mutant.key in results_by_key]
    verdicts = Counter(tried.verdict for tried in completed)
    seconds = sum(tried.seconds for tried in completed)
    print(
        f"simulate: {len(completed)} of {len(every)} mutants tried in {seconds:.0f} s of the processor,"
        f" {sum(verdicts[gap] for gap in GAPS)} noticed by nothing, {len(harmless_keys)} judged "
        "harmless before"
    )
    return 1 if any(verdicts[gap] for gap in GAPS) else 0


def _hand_to_pytest(trials: Trials, directory: Path) -> int:
    """Run pytest, which collects the tests and leaves running them to `trials`."""
    options = ["-q", "-s", "-p", "no:cacheprovider", "-p", "no:faulthandler", "--examples-max", "20"]
    options += [f"--basetemp={directory}"]
    options += ["-W", "ignore::pytest.PytestAssertRewriteWarning"]  # some are loaded already
    options += [f"--deselect={name}" for name in LEFT_OUT]
    return int(pytest.main([*options, *(str(ROOT / name) for name in TESTS)], plugins=[trials]))


def _where(tried: Tried) -> str:
    path, _, change = tried.key.partition(" ")
    return f"{path}:{tried.line}: {change}"
