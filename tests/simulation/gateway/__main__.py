"""`script/simulate gateway`."""

import sys

from tests.simulation.gateway.campaign import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
