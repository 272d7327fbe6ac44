"""Prints the descriptions of the console's forms as JSON.

It runs as a child process, so that the gateway does not import the plug-ins that its site does not use.
"""

from __future__ import annotations

import contextlib
import sys

import msgspec

from gateway.config.editing.forms import describe_forms
from gateway.pipeline.plan.kinds import kinds


def main() -> None:
    """Write the descriptions to standard output."""
    with contextlib.redirect_stdout(sys.stderr):  # a plug-in may print while it is imported
        forms = describe_forms(kinds())
    sys.stdout.buffer.write(msgspec.json.encode(forms))


if __name__ == "__main__":
    main()
