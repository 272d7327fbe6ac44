"""The messages that the troubleshooting page quotes are in the source."""

import re

from tests.support.source_files import ROOT, text_of


def test_quoted_messages_exist():
    page = (ROOT / "docs/operate/troubleshooting.md").read_text()
    tables = "".join(re.findall(r"^\| message \|.*\n((?:\|.*\n)+)", page, re.MULTILINE))
    messages = re.findall(r"^\| `([^`]+)` \|", tables, re.MULTILINE)
    assert len(messages) > 20
    source = "".join(text_of(path) for name in ("gateway", "drivers") for path in (ROOT / name).rglob("*.py"))

    def exists(message):
        return re.search(r"\{.+\}".join(map(re.escape, message.strip("… ").split("…"))), source)

    assert [message for message in messages if not exists(message)] == []
