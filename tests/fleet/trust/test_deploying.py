"""`gateway fleet deploy`, `extend` and `copy`, and the keys that the repository has accepted."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from gateway.fleet.content.pieces import read_piece
from gateway.fleet.recipients import why_not_included
from gateway.fleet.repository.plans import FALLBACKS_EACH_MAX
from gateway.fleet.repository.value_table import read_value_table
from gateway.fleet.source import FolderSource
from gateway.fleet.trust.configurations import make_decryption_key, open_configuration
from gateway.fleet.trust.verified import Offer
from tests.fleet.trust.engineers import MAP, Engineer
from tests.fleet.trust.gateways import files_in

pytestmark = pytest.mark.slow

SITE = "version: 1\ngateway: {name: ${gateway}, site: ${site}}\n"
TABLE = "gateway,site,password\npump-1,north,MARKER-1\npump-2,south,MARKER-2\n"
OPTIONS = "--values values.csv --members members.json --no-check"
DEPLOY = f"deploy repo configuration site --to plants {OPTIONS} --version"
EXTEND = f"extend repo site {OPTIONS}"


def join(engineer: Engineer, gateway: str) -> tuple[bytes, str]:
    """Add or replace a member, and return its keys."""
    file = Path("members.json")
    members = [member for member in json.loads(file.read_text()) if member["gateway"] != gateway]
    private, public = make_decryption_key()
    member = {"gateway": gateway, "group": "plants", "signing_key": "", "encryption_key": public}
    engineer.write({"members.json": json.dumps([*members, member])})
    return private, public


def offer(engineer: Engineer, group: str = "plants") -> Offer:
    return engineer.gateway(group).verify(engineer.source).offers[-1]


def password(engineer: Engineer, offered: Offer, gateway: str, key: bytes) -> bytes:
    piece = read_piece(engineer.source, offered.manifest.configurations[gateway])
    return open_configuration(piece, key, gateway)["credentials/broker"]


@pytest.fixture
def site(publisher: Engineer) -> Engineer:
    """A site whose table has pump-1 and pump-2. Only pump-1 has joined."""
    publisher.write(
        {"site/gateway.yaml": SITE, "site/credentials/broker": "${password}", "values.csv": TABLE}
    )
    publisher.write_members({"pump-1": "plants"})
    return publisher


def test_a_gateway_that_joins_later_gets_the_same_roll_out(site):
    assert "omitted: pump-2" in site.run(f"{DEPLOY} 1")
    before = offer(site)
    assert "has nothing for" in why_not_included(before.manifest, "pump-2", "")
    key, _ = join(site, "pump-2")

    assert "Extended configuration site 1 to pump-2." in site.run(EXTEND)

    after = offer(site)
    assert after.rollout.continues(before.rollout)
    assert after.manifest.configurations["pump-1"] == before.manifest.configurations["pump-1"]
    assert password(site, after, "pump-2", key) == b"MARKER-2"
    join(site, "pump-3")
    output = site.run(EXTEND)
    assert "Nothing to add" in output
    assert "pump-3 is in plants, but has no row in the table" in output


def test_changed_key_is_rejected_until_it_is_accepted(site):
    site.run(f"{DEPLOY} 1")
    key, public = join(site, "pump-1")
    assert "present key" in why_not_included(offer(site).manifest, "pump-1", public)
    for command in (f"add repo configuration site {OPTIONS} --version 2", f"{DEPLOY} 2", EXTEND):
        assert f"pump-1: found the encryption key {public[:32]}" in site.run_failing(command)
    assert "--accept-key: found 'pump1'" in site.run_failing(f"{EXTEND} --accept-key pump1")

    site.run(f"{EXTEND} --accept-key pump-1")

    assert password(site, offer(site), "pump-1", key) == b"MARKER-1"
    site.run(f"{DEPLOY} 2")


def test_accepted_keys_are_remembered_after_their_version_is_removed(site):
    site.run(f"add repo configuration site {OPTIONS} --version 1")
    site.run("remove repo configuration site 1")
    join(site, "pump-1")
    assert "--accept-key pump-1" in site.run_failing(f"{DEPLOY} 2")


def test_a_version_is_extended_only_from_its_own_files(site):
    site.run(f"{DEPLOY} 1")
    join(site, "pump-2")
    site.write({"values.csv": TABLE.replace("MARKER-1", "other")})
    assert "pump-1: found credentials/broker different from" in site.run_failing(EXTEND)
    shutil.rmtree(site.keys / "sent")
    assert "was not added on this machine" in site.run(EXTEND)


def test_an_extension_waits_for_the_approver(site):
    site.run("key new anna --keys anna")
    site.run("group repo plants --approver anna/anna.pub")
    site.run("approve repo --keys anna")
    site.run(f"{DEPLOY} 1")
    join(site, "pump-1")
    assert "a change to group-plants is pending" in site.run_failing(
        f"{EXTEND} --version 1 --accept-key pump-1"
    )
    site.run("approve repo --keys anna")
    site.run(f"{EXTEND} --accept-key pump-1")
    before = offer(site).manifest

    output = site.run("approve repo --keys anna")

    assert "+ pump-1 has the encryption key" in output
    assert "changed: the configuration of pump-1" in output
    assert offer(site).manifest.configurations != before.configurations


def test_a_dry_run_shows_each_difference_without_secrets_and_changes_nothing(site):
    hook = 'notify: {to: {chat: {webhook: "https://chat.example/%s"}}}\n'
    site.write({"site/gateway.yaml": SITE + hook % "MARKER-3"})
    site.run(f"{DEPLOY} 1")
    join(site, "pump-2")
    table = TABLE.replace("north,MARKER-1", "west,MARKER-4")
    site.write({"values.csv": table, "site/gateway.yaml": SITE + hook % "MARKER-5"})
    before = files_in(site.folder)

    output = site.run(f"{DEPLOY} 2 --copy served --dry-run")

    assert files_in(site.folder) == before
    assert "MARKER" not in output
    first, second = output.split("  pump-2:\n")
    assert (
        "plants: configuration site 2 replaces site 1\n  pump-1:\n    changed: credentials/broker\n" in first
    )
    assert (
        '-gateway: {name: "pump-1", site: "north"}\n      +gateway: {name: "pump-1", site: "west"}' in first
    )
    assert "new: gateway.yaml" in second
    assert not any(b"MARKER" in data for data in (files_in(site.keys) | files_in(Path("repo"))).values())


def test_a_dry_run_of_maps(publisher):
    publisher.write({"maps/io.yaml": MAP})
    output = publisher.run("deploy repo maps maps --name meters --version 2 --to plants --dry-run")
    assert "maps meters 2 replaces meters 1.4\n  every gateway:\n    new: io.yaml" in output
    assert "removed: meter.yaml" in output


@pytest.mark.parametrize(
    ("more", "words"),
    [
        ("--to plant", "found the group 'plant'"),
        ("--for wells", "expected one of the --for groups"),
        ("--number 1", "expected one above 1"),
        ("--copy no/such/folder", "found no such directory"),
        ("--copy repo/metadata", "found the repository itself"),
    ],
)
def test_nothing_is_added_if_it_cannot_be_published_or_copied(site, more, words):
    assert words in site.run_failing(f"{DEPLOY} 1 {more}")


@pytest.mark.integration
@pytest.mark.parametrize("host", ["", pytest.param("keeper:", marks=pytest.mark.interop)])
def test_copy_mirrors_the_repository_and_is_never_downgraded(site, monkeypatch, host):
    if host and not shutil.which("rsync"):
        pytest.skip("rsync is not installed")
    site.write({"shell": '#!/bin/sh\nshift\nexec "$@"\n', "repo/notes.txt": "private"})
    Path("shell").chmod(0o700)
    monkeypatch.setenv("RSYNC_RSH", str(site.folder / "shell"))  # a stand-in for ssh
    shutil.copytree("repo", "old")

    site.run(f"{DEPLOY} 1 --copy {host}served")

    assert site.gateway().offered_titles(FolderSource(Path("served")))[-1] == "configuration site 1"
    site.write({"served/index.html": "ours"})
    site.run("renew repo")
    site.run("remove repo")
    site.run(f"copy repo {host}served")
    expected = {path: data for path, data in files_in(Path("repo")).items() if "/" in path}
    assert files_in(Path("served")) == expected | {"index.html": b"ours"}
    assert "which old does not have" in site.run_failing(f"copy old {host}served")
    site.write({"served/metadata/1.root.json": "{}"})
    assert "found a different repository" in site.run_failing(f"copy repo {host}served")


def test_a_plan_keeps_the_last_roll_outs_for_gateways_that_join(site):
    site.run(f"{DEPLOY} 1")
    site.run(f"{DEPLOY} 2")
    key, _ = join(site, "pump-2")
    site.run(f"{EXTEND} --version 1")
    gateway = site.gateway()
    (fallback,) = gateway.verify(site.source).fallbacks
    assert password(site, fallback, "pump-2", key) == b"MARKER-2"

    for _ in range(FALLBACKS_EACH_MAX):
        site.run("publish repo configuration site 2 --to plants")
    assert [old.rollout.number for old in gateway.verify(site.source).fallbacks] == [3, 4, 5]
    site.run("withdraw repo configuration site --from plants")
    assert gateway.verify(site.source).plan.fallbacks == ()


def test_a_source_without_the_earlier_manifests_is_accepted(site):
    """Examples are a stick, or the inbox of an agent from an earlier release."""
    site.run(f"{DEPLOY} 1")
    site.run(f"{DEPLOY} 2")
    shutil.rmtree("repo/targets/configuration/site/1")
    verified = site.gateway().verify(site.source)
    assert (verified.offers[-1].rollout.version, verified.fallbacks) == ("2", ())


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("tag,gateway\n#12,p1\n7,p2\n#13,p3", "t.csv:2: the row is skipped as a comment"),
        ("gateway\np2\n#p1\n# p3", "(also line 4)"),
        ("gateway,a\n#N/A,\np2,1", "t.csv:2: the row is skipped"),
        ("gateway,a\n# the northern sites\np2,1", ""),
    ],
)
def test_row_that_is_read_as_a_comment_is_reported(tmp_path, text, words):
    (tmp_path / "t.csv").write_text(text)
    table = read_value_table(tmp_path / "t.csv")
    assert list(table.rows) == ["p2"]
    assert [words in note for note in table.notes] == [True] * bool(words)


def test_a_repeated_deployment_names_the_copy_command(site):
    site.run(f"{DEPLOY} 1")
    assert "only the copy: gateway fleet copy repo served" in site.run_failing(f"{DEPLOY} 1 --copy served")


def test_a_dry_run_of_an_extension_lists_only_the_new_gateway(site):
    site.run(f"{DEPLOY} 1")
    join(site, "pump-2")
    before = files_in(site.folder)
    output = site.run(f"{EXTEND} --dry-run")
    assert "would be extended to\n  pump-2:\n" in output
    assert "new: credentials/broker" in output
    assert "MARKER" not in output
    assert "pump-1" not in output
    assert files_in(site.folder) == before


def test_an_encrypted_version_is_never_extended_without_encryption(site):
    site.run(f"{DEPLOY} 1")
    output = site.run_failing("extend repo site --values values.csv --no-check --state .")
    assert "it was encrypted for the other gateways" in output
