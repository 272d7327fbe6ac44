"""`script/torture`: campaigns too long for `script/test`."""

from __future__ import annotations

import argparse
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from gateway.config.values import duration_ns
from tests.firmware_bridge.damage import damaged_messages
from tests.firmware_bridge.damaged_responses import damaged_responses
from tests.support.peers import mosquitto
from tests.system.waiting import ROOT, Background
from tests.torture.growth import SoakResult
from tests.torture.kills import BROKER, Campaign
from tests.torture.leaks import soak
from tests.torture.plant_soak import soak_plant

LONG_FORM_KILLS = 100  # from this many kills on, every kill point must be hit


def kills(count: int, *, seed: int, for_s: float | None, keep: bool) -> int:
    """Run the kill campaign and print its result as the last line. Return 1 if data was lost or wrong."""
    folder = Path(tempfile.mkdtemp(prefix="gateway-torture-"))
    background = Background()
    is_good = False
    try:
        with mosquitto(folder, BROKER) as broker:
            until_s = None if for_s is None else time.monotonic() + for_s
            campaign = Campaign(folder, broker=broker, background=background, seed=seed)
            report = campaign.run(kills=count, until_s=until_s, say=True)
        missed = [point.value for point in report.empty_points] if report.kills >= LONG_FORM_KILLS else []
        is_good = not (report.lost or report.faults or missed)
        for error in report.faults:
            print(f"torture: {error}", file=sys.stderr)
        for point in missed:
            print(f"torture: no kill struck {point}: run it longer", file=sys.stderr)
        print(report.line())
    finally:
        background.close()
        if keep or not is_good:
            print(f"torture: state and logs are in {folder}", file=sys.stderr)
        else:
            shutil.rmtree(folder, ignore_errors=True)
    return 0 if is_good else 1


def soaks(campaign: Callable[..., SoakResult], length: float, *, seed: int) -> int:
    """Run a soak of months or days in virtual time. Return 1 if resources grew or data was lost."""
    soaked = campaign(
        length, seed=seed, say=lambda line: print(f"torture: {line}", file=sys.stderr, flush=True)
    )
    for error in soaked.faults:
        print(f"torture: {error}", file=sys.stderr)
    print(soaked.line())
    return 1 if soaked.faults else 0


def fuzz(examples: int, *, only: str) -> int:
    """Run every property test with `examples` examples, and return pytest's exit code."""
    command = [sys.executable, "-m", "pytest", "-q", "--fuzz", str(examples), "--timeout", "0", "-k", only]
    return subprocess.run([*command, "tests"], cwd=ROOT, check=False).returncode


def boards(count: int, *, seed: int) -> int:
    """Send `count` corrupted messages to the board agent, and as many corrupted responses to its client.

    Return 1 if any of them caused a failure.
    """
    try:
        print(f"boards: {damaged_messages(count, seed=seed)}, seed {seed}", flush=True)
        print(f"client: {damaged_responses(count, seed=seed)} of {count} answers understood, seed {seed}")
    except AssertionError as error:
        print(f"torture: seed {seed}: {error}", file=sys.stderr)
        return 1
    return 0


def main() -> int:
    """Run the requested campaigns in turn."""
    parser = argparse.ArgumentParser(prog="script/torture", description=__doc__)
    parser.add_argument("--kills", type=int, metavar="N", help="kill the gateway under load so many times")
    parser.add_argument("--soak", type=float, metavar="MONTHS", help="run so long in virtual time")
    parser.add_argument("--plant", type=float, metavar="DAYS", help="the same with the whole plant")
    parser.add_argument("--fuzz", type=int, metavar="N", help="every property with so many examples")
    parser.add_argument(
        "--boards", type=int, metavar="N", help="so many damaged messages between boards and client"
    )
    parser.add_argument("--only", default="", metavar="WORDS", help="of the properties; as pytest's -k")
    parser.add_argument("--seed", type=int, help="of what is random; default: a new one, which is printed")
    parser.add_argument("--for", dest="duration", metavar="DURATION", help="end the kills after 10m, 8h …")
    parser.add_argument("--keep", action="store_true", help="keep state and logs also where all is well")
    options = parser.parse_args()
    seed = random.SystemRandom().randrange(10**6) if options.seed is None else options.seed
    for_s = None if options.duration is None else duration_ns(options.duration) / 1e9
    if {options.kills, for_s, options.soak, options.plant, options.fuzz, options.boards} == {None}:
        parser.error("nothing to do: --kills N, --soak MONTHS, --plant DAYS, --fuzz N, --boards N")
    code = 0
    if options.boards is not None:
        code |= boards(options.boards, seed=seed)
    if options.fuzz is not None:
        code |= fuzz(options.fuzz, only=options.only)
    if options.soak is not None:
        code |= soaks(soak, options.soak, seed=seed)
    if options.plant is not None:
        code |= soaks(soak_plant, options.plant, seed=seed)
    if options.kills is not None or for_s is not None:
        code |= kills(options.kills or 1 << 30, seed=seed, for_s=for_s, keep=options.keep)
    return code


if __name__ == "__main__":
    sys.exit(main())
