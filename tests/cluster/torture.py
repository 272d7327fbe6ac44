"""`script/torture cluster`: injects faults into real members for a given time.

The last line is the result.
"""

from __future__ import annotations

import argparse
import random
import shutil
import sys
import tempfile
from pathlib import Path

from tests.cluster.fault_injection import FaultInjector
from tests.system.process import no_tracebacks
from tests.system.waiting import Background


def main() -> int:
    """Run the test.

    Return 1 if the clients' history is not linearisable or the cluster stopped responding.
    """
    parser = argparse.ArgumentParser(prog="script/torture cluster", description=__doc__)
    parser.add_argument("--minutes", type=float, default=10.0)
    parser.add_argument("--algorithm", choices=("raft", "paxos", "zab"), default="raft")
    parser.add_argument("--seed", type=int, help="of what is random; default: a new one, which is printed")
    parser.add_argument("--keep", action="store_true", help="keep state and logs also where all is well")
    options = parser.parse_args()
    seed = random.SystemRandom().randrange(10**6) if options.seed is None else options.seed
    folder = Path(tempfile.mkdtemp(prefix="gateway-torture-cluster-"))
    background = Background()
    site = FaultInjector(folder, background, seed=seed, algorithm=options.algorithm)
    is_good = False
    try:
        site.run(options.minutes * 60)
        report = site.end()
        no_tracebacks(site.members.gateways.values())
        for violation in site.users.faults:
            print(f"torture: {violation}", file=sys.stderr)
        is_good = not site.users.faults
        print(f"cluster: seed {seed}, {report}")
    finally:
        site.members.stop()
        background.close()
        if options.keep or not is_good:
            print(f"torture: seed {seed}, state and logs are in {folder}", file=sys.stderr)
        else:
            shutil.rmtree(folder, ignore_errors=True)
    return 0 if is_good else 1


if __name__ == "__main__":
    sys.exit(main())
