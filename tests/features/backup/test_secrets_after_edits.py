"""Secrets are neither leaked nor lost after manual edits of the configuration, valid or not."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.api.management.editor.configuration_files import ConfigurationFiles
from gateway.config.secrets.left_out_secrets import leave_out, restore_secrets
from gateway.core.errors import GatewayError
from gateway.disk.filesystem import RealFileSystem
from gateway.features.backup import missing
from gateway.features.backup.as_delivered import factory_reset
from gateway.pipeline.plan.kinds import kinds
from tests.features.backup.backup_rig import BROKER, MINIMAL_CONFIG, Machine

MAIN = "config/gateway.yaml"
HOOK = "notify:\n  to:\n    a:\n      webhook: https://h/s3cret\n      headers: {X-Auth: s3cond}\n"
BODY = "notify:\n  to:\n    a:\n      body: "
LEAKS = [
    "notify:\n  to:\n  a:\n    webhook: https://h/s3cret\n",
    "notify:\n  to:\n    a:\n    webhook: https://h/s3cret\n    headers: {X-Auth: s3cret}\n",
    "notfy: {to: {a: {webhook: 'https://h/s3cret', headers: {X-Auth: s3cret}, body: {key: s3cret}}}}\n",
    "notify: {to: {a: {hook: 'https://h/s3cret', header: {X-Auth: s3cret}}, b: 'https://h/s3cret'}}\n",
    "server: {webhooks: [{url: 'https://h/s3cret'}]}\n",
    "uplink: {a: {url: 'https://h/?id=s3cret', password: [s3cret]}}\n",
    BODY + "{routingKey: s3cret, integrationKey: s3cret, token: [s3cret], basicAuth: {value: s3cret}}\n",
    BODY + """'{"routing_key" : "s3cret", "token":  "a s3cret", "authorization": "Bearer s3cret"}'\n""",
    BODY + """'{"a": {"tokens": ["s3cret", "s3cret"], "auth": {"a": {"b": "s3cret"}, "c": "s3cret"}}}'\n""",
    BODY + r'''"{\"token\": \"s3cret\"}"''' + "\n",
    BODY + '|\n        {"apiKey":\n          "s3cret"}\n',
    BODY + "'<a><token>s3cret</token></a> Authorization: Bearer s3cret'\n",
]


@pytest.mark.parametrize("text", LEAKS)
def test_inline_secret_is_removed_and_restored(text: str) -> None:
    saved, _keys = leave_out(text.encode(), kinds())
    assert b"s3cret" not in saved
    restored, keys = restore_secrets(saved, [b"version: 1\n" + text.encode()], kinds())
    assert (restored.count(b"s3cret"), keys) == (text.count("s3cret"), ())


def test_placeholders_and_non_secret_body_entries_are_kept() -> None:
    text = BODY + """'{"dedupKey": "{id}", "authorization": "Bearer {token}", "author": "gw"}'\n"""
    assert leave_out(text.encode(), kinds()) == (text.encode(), ())


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    monkeypatch.setattr(missing, "origin", lambda _state: "")  # only its name identifies the gateway
    machine = Machine(tmp_path / "site")
    machine.write({MAIN: MINIMAL_CONFIG + HOOK})
    return machine


@pytest.mark.parametrize(
    "edited",
    [
        MINIMAL_CONFIG + HOOK + "devices: [\n",
        "devices: [\n" + MINIMAL_CONFIG + HOOK,
        MINIMAL_CONFIG + HOOK.replace("  to:", "  x: [\n  to:"),
        MINIMAL_CONFIG + HOOK + "include: [absent.yaml]\n",
    ],
)
def test_a_restore_recovers_secrets_after_an_edit(site: Machine, edited: str) -> None:
    file = site.save()
    site.write({MAIN: edited})
    done = site.restore(file)
    assert site.read(MAIN) == {MAIN: MINIMAL_CONFIG + HOOK}
    assert (done.missing, len(done.warnings)) == ((), 0)


def test_a_restore_recovers_secrets_from_a_revision(site: Machine) -> None:
    file = site.save()
    files = ConfigurationFiles(RealFileSystem(), site.config, site.state)
    files.revisions.record(files.read(), by="anna", why="", at_ms=0)
    site.write({MAIN: "["})
    assert "revision 1" in site.restore(file).warnings[0]
    assert site.read(MAIN) == {MAIN: MINIMAL_CONFIG + HOOK}


@pytest.mark.parametrize("in_place", [False, True])
@pytest.mark.parametrize(
    "edited",
    [
        MINIMAL_CONFIG + HOOK.replace(" a:", " vendor:"),  # a renamed recipient may be a different party
        MINIMAL_CONFIG + HOOK.replace(" a:", " b:") + "    c: {webhook: 'https://h/other'}\n",
        MINIMAL_CONFIG.replace("gw", "other") + HOOK + "devices: [\n",
        MINIMAL_CONFIG + HOOK.replace("https", '"https') + '    c: {webhook: "https://h/other"}\n',
    ],
)
def test_ambiguous_secret_is_reported_with_the_path_of_the_previous_file(
    site: Machine, edited: str, *, in_place: bool
) -> None:
    file = site.save()
    site.write({MAIN: edited})
    [line] = [line for line in site.restore(file, in_place=in_place).missing if "to.a.webhook" in line]
    assert Path(line.partition("kept as ")[2]).read_text() == edited
    assert "https://h/" not in site.read(MAIN)[MAIN]


def test_secret_file_referenced_by_a_broken_configuration_is_kept(site: Machine) -> None:
    file = site.save()
    site.write({MAIN: "devices: [\n" + BROKER % "broker.txt", "config/broker.txt": "s3cret"})
    site.restore(file)
    assert (site.config / "broker.txt").read_text() == "s3cret"


def test_copies_of_a_secret_file_are_left_out(site: Machine, tmp_path: Path) -> None:
    site.write({MAIN: BROKER % "pw"} | {f"config/{name}": "s3cret" for name in ("pw", "pw~", "pw.bak")})
    spare = Machine(tmp_path / "spare")
    spare.restore(site.save())
    assert [path.name for path in spare.config.iterdir()] == ["gateway.yaml"]


def test_a_factory_reset_deletes_copies_and_the_secrets_of_a_broken_configuration(site: Machine) -> None:
    names = (
        "gateway.yaml.bak",
        "gateway.yaml~",
        ".gateway.yaml.swp",
        "#gateway.yaml#",
        "a/b.yml.1",
        "pw",
        "pw~",
    )
    site.write({f"config/{name}": "s3cret" for name in (*names, "notes.txt")})
    site.write({MAIN: BROKER % "pw" + "devices: [\n"})
    assert factory_reset(site.config, site.state) == []
    assert sorted(path.name for path in site.config.iterdir()) == ["gateway.yaml", "notes.txt"]


def test_backup_of_a_broken_configuration_fails_with_advice(site: Machine) -> None:
    site.write({MAIN: MINIMAL_CONFIG + "devices: [\n"})
    with pytest.raises(GatewayError, match=r"(?s)gateway.yaml:\d.*no backup was made.*correct"):
        site.save()
