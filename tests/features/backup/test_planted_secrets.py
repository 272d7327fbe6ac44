"""A marker is planted in every declared secret, and must not appear in any export."""

from __future__ import annotations

import io
import logging
import re
import zipfile
from pathlib import Path

import msgspec
import pytest
import yaml
import zstandard

from gateway.aio.host.logs import JsonLines, TerminalLines, format_message
from gateway.api.management.editor.configuration_files import ConfigurationFiles
from gateway.cli.support import write_support
from gateway.config.load import check
from gateway.core.crdt.replica import Change, State
from gateway.disk.filesystem import RealFileSystem
from gateway.features.backup.save import save
from gateway.features.shadows.other_side import SavedSide
from gateway.features.shadows.storage import SavedShadows, ShadowStorage
from gateway.fleet.repository.configuration_check import ConfigurationChecker
from gateway.fleet.repository.configurations import ConfigurationFolder
from gateway.pipeline.plan.kinds import kinds, state_secrets
from tests.config.planted_secrets import MARKER, config_with_secrets, plant, schema_fields
from tests.support.dead_port import dead_port

pytestmark = pytest.mark.slow

WEBHOOK = f"notify: {{to: {{chat: {{webhook: 'https://127.0.0.1:1/{MARKER}-in-a-copy'}}}}}}\n"


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def markers(data: bytes | str) -> set[str]:
    return set(re.findall(rf"{MARKER}[\w-]*", data if isinstance(data, str) else data.decode("latin-1")))


@pytest.fixture
def config(tmp_path: Path) -> Path:
    """Create a configuration whose main file includes all sections from a file without a suffix."""
    tree, files = config_with_secrets()
    main_keys = {key: tree.pop(key) for key in ("version", "gateway")}
    files |= {
        "gateway.yaml": yaml.safe_dump({**main_keys, "include": "more/sections"}),
        "more/sections": yaml.safe_dump(tree),
        "gateway.yaml.by-hand": WEBHOOK,
        ".gateway.yaml.swp": WEBHOOK,
        "credentials/broker": f"{MARKER}-credential",
        "linked.txt": f"{MARKER}-behind-a-link",
    }
    for name, text in files.items():
        write(tmp_path / "config" / ("more/" * name.startswith("private/") + name), text)
    (tmp_path / "config/credentials/link").symlink_to("../linked.txt")
    return tmp_path / "config"


def backup(config: Path, state: Path, *, with_secrets: bool) -> bytes:
    file = state.with_name("backup")
    save(file, config=config, state=state, with_secrets=with_secrets, version="1")
    return (
        zstandard.ZstdDecompressor()
        .stream_reader(io.BytesIO(file.read_bytes()), read_across_frames=True)
        .read()
    )


def test_no_marker_is_in_a_default_backup(config: Path, tmp_path: Path) -> None:
    state = tmp_path / "state"
    for entry in state_secrets():
        write(state / entry.pattern.replace("*", "x"), f"{MARKER}-{entry.pattern}")
    write(state / "cluster/log/1", f"{MARKER}-in-the-store")
    write(state / "cluster/log/2", " " * 300_000 + "-----BEGIN PRIVATE KEY-----")
    sides = {
        name: SavedSide(State(site="gw", paths={path: (Change("cloud", 1, value),)}))
        for name, path, value in (
            ("a", "desired/gateway.yaml", WEBHOOK),
            ("b", "desired/speed", "wanted-speed"),
        )
    }
    ShadowStorage(RealFileSystem(), state).save(SavedShadows(sides))
    all_markers = markers(backup(config, state, with_secrets=True))
    assert len(all_markers) > sum(bool(field.mark) for field in schema_fields()) > 40
    default = backup(config, state, with_secrets=False)
    assert markers(default) == set()
    assert b"wanted-speed" in default


def test_no_marker_is_in_a_support_file(
    config: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The log simulates a plug-in that logs its secrets."""
    tree, files = config_with_secrets()
    quoted = [*files.values(), f"{MARKER}-credential", *re.findall(r"https://127\S+", yaml.safe_dump(tree))]
    write(tmp_path / "log", "\n".join(["failed with", *quoted]))
    monkeypatch.setattr("gateway.cli.support._COMMANDS", {"log.txt": ("cat", str(tmp_path / "log"))})
    # the next test covers the output of `gateway check`
    monkeypatch.setattr("gateway.cli.support.sys.executable", "true")
    write_support(tmp_path / "support.zip", config=config, url=f"http://127.0.0.1:{dead_port()}")
    with zipfile.ZipFile(tmp_path / "support.zip") as archive:
        members = {name: archive.read(name) for name in archive.namelist()}
    assert b"failed with" in members["log.txt"]
    assert b"webhook: ***" in members["configuration/more/sections"]
    assert markers(b"".join(members.values())) == set()


def test_no_marker_is_in_an_error(config: Path) -> None:
    sections = config / "more/sections"
    sections.write_text(sections.read_text().replace("https:", "wrong:").replace(MARKER, MARKER * 9))
    report = check(config, kinds())
    assert report.errors
    assert markers(str((report.errors, report.warnings))) == set()


@pytest.mark.parametrize("is_flow", [False, True])
def test_no_marker_is_in_the_editor(tmp_path: Path, is_flow: bool) -> None:
    write(tmp_path / "gateway.yaml", yaml.safe_dump(config_with_secrets()[0], default_flow_style=is_flow))
    files = ConfigurationFiles(RealFileSystem(), tmp_path, tmp_path / "state")
    displayed = files.text("gateway.yaml")
    assert markers(msgspec.json.encode([displayed, files.versions("gateway.yaml", "", "")])) == set()
    on_disk = files.read()
    assert files.changed_files({"gateway.yaml": displayed.text + "# new\n"}, on_disk) == {
        "gateway.yaml": on_disk["gateway.yaml"] + b"# new\n"
    }


def test_any_single_inline_secret_marks_a_configuration_as_secret(tmp_path: Path) -> None:
    values = {"value": "https://h/p", "url": "https://h/p?a=b", "entries": {"routing_key": "a"}}
    for field in schema_fields():
        if field.mark in values:
            tree: dict[str, object] = {"version": 1}
            plant(tree, field, values[field.mark], name="a")
            write(tmp_path / "site/gateway.yaml", yaml.safe_dump(tree))
            folder = ConfigurationFolder(
                tmp_path / "site", None, ConfigurationChecker(tmp_path, tmp_path, ())
            )
            assert folder.encryption_reason() == "gateway.yaml contains a secret", field.path


def test_the_log_hides_logins_and_tokens_in_urls() -> None:
    url = f"https://gw:{MARKER}@host/path?sig={MARKER}"
    error = OSError(url)
    record = logging.makeLogRecord({"msg": url, "reason": url, "exc_info": (OSError, error, None)})
    for line in (
        JsonLines().format(record),
        TerminalLines(has_colour=False).format(record),
        format_message(record),
    ):
        assert "host/path" in line
        assert markers(line) == set()
