"""`script/simulate`: run the cluster simulation for a range of seeds, or run mutation tests."""

from __future__ import annotations

import argparse
import math
import multiprocessing
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from tests.cluster.storage.sites.campaign import TRIALS, prepare, try_sites
from tests.cluster.storage.sites.combinations import combinations
from tests.simulation import mutant_campaign, object_schedule
from tests.simulation.campaign import ALGORITHMS, try_seed


def main() -> int:
    """Run the simulation. Return 1 if an invariant was violated."""
    parser = argparse.ArgumentParser(prog="script/simulate", description=__doc__)
    task = parser.add_mutually_exclusive_group()
    task.add_argument(
        "--seeds", type=int, metavar="N", help="how many; with --sites combinations, by default one for each"
    )
    task.add_argument(
        "--mutants", type=float, metavar="MINUTES", help="change the code, and list what no test notices"
    )
    parser.add_argument("--start", type=int, default=0, metavar="S", help="the first one")
    parser.add_argument("--algorithm", choices=sorted({*ALGORITHMS, "pbft"}), default="raft")
    parser.add_argument(
        "--sites",
        choices=sorted(TRIALS),
        help="several sites, and what goes between them, instead of one cluster",
    )
    parser.add_argument("--objects", action="store_true", help="objects, and members that are replaced")
    parser.add_argument(
        "--minutes", type=float, help="with --sites or --objects: stop then, and tell how many seeds ran"
    )
    parser.add_argument("--jobs", type=int, default=1, help="processes: one for each core, at most")
    parser.add_argument("--only", nargs="+", default=[], metavar="WORD", help="mutants of these files")
    parser.add_argument("--again", action="store_true", help="try mutants that survived before once more")
    results = Path(".mutants.jsonl")
    parser.add_argument("--results", type=Path, default=results, metavar="FILE", help="go on from there")
    args = parser.parse_args()
    if args.mutants is not None:
        return mutant_campaign.run(
            seconds=60 * args.mutants,
            jobs=args.jobs,
            seed=args.start,
            only=args.only,
            results=args.results,
            is_again=args.again,
        )
    if args.seeds is None:
        if args.sites != "combinations":
            parser.error("one of the arguments --seeds --mutants is required")
        args.seeds = len(combinations())
    seeds = range(args.start, args.start + args.seeds)
    if args.sites or args.objects:
        name = f"sites, {args.sites}" if args.sites else "objects"
        trial = partial(try_sites, trial=args.sites) if args.sites else object_schedule.try_seed
        return _run_trial(name, trial, seeds, jobs=args.jobs, minutes=args.minutes or math.inf)
    steps = unknown = done = 0
    failed = []
    with multiprocessing.get_context("spawn").Pool(args.jobs) as pool:
        results = pool.imap(partial(try_seed, algorithm=args.algorithm), seeds)
        for seed, result in zip(seeds, results, strict=True):
            done += 1
            if isinstance(result, str):
                failed.append(seed)
                print(f"simulate: {result}", file=sys.stderr, flush=True)
            else:
                steps += result.steps
                unknown += result.unknown_keys
    if failed and not unknown:
        print("simulate: failed seeds:", *failed)
    undecided = f", {unknown} histories too long to judge" if unknown else ""
    print(
        f"simulate: {args.algorithm}, {done} seeds from {args.start}, {steps} steps,"
        f" {len(failed)} violations{undecided}"
    )
    return 1 if failed or unknown else 0


def _run_trial(
    name: str, trial: Callable[[int], str | None], seeds: range, *, jobs: int, minutes: float
) -> int:
    failed, done = [], 0
    until_s = time.monotonic() + 60 * minutes
    spawn = multiprocessing.get_context("spawn")
    with spawn.Pool(jobs, initializer=prepare) as pool:
        for seed, result in zip(seeds, pool.imap(trial, seeds), strict=True):
            done += 1
            if result is not None:
                failed.append(seed)
                print(f"simulate: {result}", file=sys.stderr, flush=True)
            if time.monotonic() > until_s:
                break
    if failed:
        print("simulate: failed seeds:", *failed)
    print(f"simulate: {name}, {done} seeds from {seeds.start}, {len(failed)} violations")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
