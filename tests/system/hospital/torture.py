"""`script/torture hospital`: random histories of patients, compared with the model."""

from __future__ import annotations

import argparse
import random
import sys
import tempfile
from pathlib import Path

from tests.system.hospital.harness import hospital
from tests.system.hospital.histories import STEPS, Generator, with_failures
from tests.system.hospital.people_model import ROUTES, check_people
from tests.system.hospital.server import MemoryServer

FAILURES_EVERY = 5  # seeds; a restart takes as long as a whole history


def main() -> int:
    """Return 1 after printing the first history that fails, shrunk."""
    parser = argparse.ArgumentParser(prog="script/torture hospital", description=__doc__)
    parser.add_argument("--histories", type=int, default=1000, metavar="N", help="default: 1000")
    parser.add_argument(
        "--seed", type=int, help="seed of the first history; default: a new one, which is printed"
    )
    options = parser.parse_args()
    first = random.SystemRandom().randrange(10**6) if options.seed is None else options.seed
    with (
        tempfile.TemporaryDirectory(prefix="gateway-torture-") as folder,
        hospital(Path(folder), MemoryServer(), ROUTES) as site,
    ):
        site.start()
        for seed in range(first, first + options.histories):
            history = Generator(seed).history(STEPS) if seed % FAILURES_EVERY else with_failures(seed)
            if mismatch := site.check(history) or check_people(site, seed):
                print(mismatch, file=sys.stderr)
                print(f"hospital: the server differs from the model; repeat with --histories 1 --seed {seed}")
                return 1
    print(f"hospital: {options.histories} histories from seed {first}, no difference from the model")
    return 0


if __name__ == "__main__":
    sys.exit(main())
