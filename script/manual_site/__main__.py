"""The command line of `script/manual`."""

from __future__ import annotations

import argparse
import fcntl
import hashlib
import json
import shutil
import sys
from collections.abc import Iterable
from pathlib import Path

from script.manual_site.links import broken_links, broken_references
from script.manual_site.pages import ROOT, Manual, page_paths

HERE = Path(__file__).parent
SITE = ROOT / "build/manual"
STAMP = SITE.with_suffix(".json")


def fingerprint(attachments: Iterable[str]) -> str:
    """Return a hash of everything that the site is built from."""
    names = (*page_paths(ROOT), *attachments, "locks/manual.txt", "pyproject.toml")
    digest = hashlib.sha256()
    for path in sorted({*(ROOT / name for name in names), *HERE.rglob("*")}):
        if path.is_file() and "__pycache__" not in path.parts:
            digest.update(bytes(path) + b"\0" + path.read_bytes())
    return digest.hexdigest()


def build_site() -> None:
    """Build the site, unless its sources are unchanged."""
    if SITE.is_dir() and STAMP.is_file():
        attachments, digest = json.loads(STAMP.read_text())
        if digest == fingerprint(attachments):
            return
    from mkdocs.commands.build import build
    from mkdocs.config import load_config

    STAMP.unlink(missing_ok=True)
    manual = Manual(ROOT)
    attachments = manual.attachments()
    stamp = json.dumps([attachments, fingerprint(attachments)])
    unfinished = SITE.with_suffix(".new")
    build(load_config(str(HERE / "mkdocs.yml"), site_dir=str(unfinished), extra={"manual": manual}))
    if SITE.exists():
        shutil.rmtree(SITE)
    unfinished.rename(SITE)
    STAMP.write_text(stamp)


def main() -> None:
    """Build the site, or check the links."""
    parser = argparse.ArgumentParser(prog="script/manual", description="Build the manual in build/manual.")
    parser.add_argument("--check", action="store_true", help="only list broken links")
    if parser.parse_args().check:
        manual = Manual(ROOT)
        sys.exit("\n".join([*broken_links(manual), *broken_references(manual)]) or None)
    SITE.parent.mkdir(exist_ok=True)
    with SITE.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # packages that are built at the same time share one site
        build_site()
    print(SITE / "index.html")


if __name__ == "__main__":
    main()
