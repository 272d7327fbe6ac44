"""Simulate the lives of generated sites, and shrink one story for each kind of failure."""

from __future__ import annotations

import argparse
import gc
import multiprocessing
import time
from collections import defaultdict
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from tests.simulation.gateway.generator import PAIR, PROFILE_NAMES, STEPS, generate
from tests.simulation.gateway.oracle.timeline import Violation
from tests.simulation.gateway.planted import PlantedFault, load_faults
from tests.simulation.gateway.runner import run
from tests.simulation.gateway.shrinker import Shrinker
from tests.simulation.gateway.story import Story
from tests.simulation.gateway.trace import Trace

SHRUNK_KINDS_MAX = 5
PROGRESS_STORIES = 50
STORIES_PER_PROCESS = 150  # killed gateways stay in memory


def main(arguments: list[str]) -> int:
    """Run the command. Return 1 if a law was broken, or a planted fault was not found."""
    parser = argparse.ArgumentParser(prog="script/simulate gateway", description=__doc__)
    task = parser.add_mutually_exclusive_group(required=True)
    task.add_argument("--seeds", type=int, metavar="N", help="number of stories to generate")
    task.add_argument("--story", nargs="+", metavar="FILE|SEED", help="run these stories")
    parser.add_argument("--start", type=int, default=0, metavar="S", help="first seed")
    parser.add_argument("--steps", type=int, default=STEPS, help="length of each story")
    parser.add_argument("--profile", choices=PROFILE_NAMES, help="default: each seed selects one")
    parser.add_argument("--jobs", type=int, default=1, help="number of processes")
    parser.add_argument("--shrink", type=int, default=60, metavar="RUNS", help="limit for each kind; 0: off")
    parser.add_argument(
        "--with", dest="parts", nargs="+", default=[], help="skip sites that lack these parts"
    )
    parser.add_argument("--first", action="store_true", help="stop at the first failure")
    parser.add_argument("--trace", action="store_true", help="print all observations")
    faults = load_faults()
    parser.add_argument(
        "--planted", nargs="*", choices=faults, metavar="NAME", help="search for these faults; default: all"
    )
    args = parser.parse_args(arguments)
    stories = [
        generate(int(source), args.steps, args.profile)
        if source.isdigit()
        else Story.parse(Path(source).read_text())
        for source in args.story or map(str, range(args.start, args.start + args.seeds))
    ]
    stories = [story for story in stories if story.site.keys() >= set(args.parts)]
    if args.planted is not None:
        usual = [name for name, fault in faults.items() if (PAIR in fault.parts) == (args.profile == PAIR)]
        found = [_search(faults[name], stories) for name in args.planted or usual]
        print(f"simulate: gateway, {sum(found)} of {len(found)} planted faults found")
        return 0 if all(found) else 1
    failures: dict[str, list[tuple[Story, Violation]]] = defaultdict(list)
    done, failed, total_s = 0, 0, 0.0
    with ExitStack() as stack:
        apply = map
        if args.jobs > 1 or len(stories) > STORIES_PER_PROCESS:
            pool = multiprocessing.get_context("spawn").Pool(args.jobs, maxtasksperchild=STORIES_PER_PROCESS)
            apply = stack.enter_context(pool).imap
        for story, violations, cpu_s in apply(partial(_try, prints_trace=args.trace), stories):
            done, failed, total_s = done + 1, failed + bool(violations), total_s + cpu_s
            for violation in violations:
                print(f"seed {story.seed}: {violation.kind}: {violation.detail}", flush=True)
                failures[violation.kind].append((story, violation))
            if done % PROGRESS_STORIES == 0:
                print(f"{done} of {len(stories)} stories, {failed} failed", flush=True)
            if failed and args.first:
                break
    for cases in list(failures.values())[: SHRUNK_KINDS_MAX if args.shrink else 0]:
        print(_shrink(*min(cases, key=lambda case: len(case[0].site)), runs_max=args.shrink), flush=True)
    for kind, cases in failures.items():
        print(f"{len(cases):5} x {kind}: seeds", *(story.seed for story, _ in cases[:8]))
    if failed:
        print(
            "simulate: failed seeds:",
            *sorted({story.seed for cases in failures.values() for story, _ in cases}),
        )
    print(f"simulate: gateway, {done} stories, {total_s / max(1, done):.2f} s of CPU each, {failed} failed")
    return 1 if failed else 0


def _try(story: Story, *, prints_trace: bool) -> tuple[Story, list[Violation], float]:
    started_s = time.process_time()
    gc.collect()
    gc.freeze()  # later collections skip the modules and what earlier stories have left
    trace, violations = run(story)
    if prints_trace:
        print(story, *_describe(trace), f"digest {trace.digest()}", sep="\n")
    return story, violations, time.process_time() - started_s


def _search(fault: PlantedFault, stories: list[Story]) -> bool:
    """Print the first story that fails with a fault and passes without it. Return whether there is one."""
    stories = [story for story in stories if story.site.keys() >= set(fault.parts)]
    with fault.start_process() as faulty:
        for count, story in enumerate(stories, 1):
            _, violations, _ = faulty.submit(_try, story, prints_trace=False).result()
            if not violations:
                continue
            if others := run(story)[1]:
                print(f"seed {story.seed} also fails without a planted fault: {others[0].kind}", flush=True)
                continue
            print(f"{fault.name}: seed {story.seed}, story {count}: {violations[0].kind}", flush=True)
            return True
    print(f"{fault.name}: not found in {len(stories)} stories", flush=True)
    return False


def _shrink(story: Story, violation: Violation, *, runs_max: int) -> str:
    """Return the text of the shrunk story, with its violation as a comment."""
    seen = [violation]

    def fails(candidate: Story) -> bool:
        same = [other for other in run(candidate)[1] if other.kind == violation.kind]
        seen.extend(same)
        return bool(same)

    shrunk = Shrinker(story, fails, runs_max=runs_max).shrink()
    return f"\n# {violation.kind}: {seen[-1].detail.strip().splitlines()[-1]}\n{shrunk}"


def _describe(trace: Trace) -> list[str]:
    rows = [(at_s, f"Step {step}") for at_s, step in trace.steps]
    rows += [(value.made_s, str(value)) for value in trace.values.values()]
    rows += [(run.from_s, str(run)) for run in trace.runs]
    for item in (*trace.clock, *trace.arrivals, *trace.logs, *trace.notes, *trace.samples):
        rows.append((item.at_s, " ".join([type(item).__name__, *map(str, item[1:])])))
    return [f"{at_s:9.3f} {text}" for at_s, text in sorted(rows, key=lambda row: row[0])]
