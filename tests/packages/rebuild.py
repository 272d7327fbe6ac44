"""Builds files of `script/release` again, and checks that the bytes are the same.

Usage: python -m tests.packages.rebuild DIRECTORY [OPTION OF script/package]...
"""

import subprocess
import sys
import tempfile

from tests.packages.building import ROOT


def main(directory: str, *options: str) -> int:
    with tempfile.TemporaryDirectory() as second:
        subprocess.run([ROOT / "script/package", "--output", second, *options], check=True)
        return subprocess.call(["diff", "--recursive", "--brief", directory, second])


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
