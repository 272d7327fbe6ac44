"""The commands that add, publish, approve and remove versions, as users type them."""

from __future__ import annotations

import errno
import itertools
import json
import os
import shutil
import subprocess
from pathlib import Path

import msgspec
import pytest

from gateway.fleet.content.store import FileStore
from gateway.fleet.content.unpacking import unpack
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Needs
from gateway.fleet.repository import keys, roles
from gateway.fleet.repository.editor import locked
from gateway.fleet.repository.policy_text import describe_policy, parse_stages, parse_window
from gateway.fleet.repository.published import read_published
from gateway.fleet.rollout import Policy, Window
from tests.firmware_bridge.image_files import image_file
from tests.fleet.releases.packages import write_release, write_wheel
from tests.fleet.trust.engineers import MAP, Engineer
from tests.fleet.trust.forgery import Forger
from tests.fleet.trust.gateways import DAY_MS, METER, TrustingGateway, date_ms, files_in
from tests.support.peers import require

pytestmark = pytest.mark.slow


def test_private_keys_are_never_stored_in_the_repository(engineer):
    assert "would be inside the repository" in engineer.run_failing("init repo --keys repo/keys")
    engineer.run("init repo --algorithm ecdsa --months 3")
    assert "would be inside the repository" in engineer.run_failing("key new anna --keys repo/metadata/anna")
    assert "is not empty" in engineer.run_failing("init repo")

    assert not any(b"PRIVATE" in data for data in files_in(Path("repo")).values())
    assert {file.stat().st_mode & 0o777 for file in engineer.keys.glob("*.key")} == {0o600}
    assert engineer.gateway().verify(engineer.source).expires_ms // DAY_MS == date_ms(2027, 5, 31) // DAY_MS


def test_keys_with_a_passphrase(engineer, monkeypatch):
    monkeypatch.setattr(keys, "PASSPHRASE_ROUNDS", 200)
    engineer.write({"phrase": "\ufeffgrüne Wiese\r\n", "wrong": "grune Wiese"})
    engineer.run("init repo --passphrase-file phrase")
    assert engineer.run_failing("renew repo --passphrase-file wrong").endswith(
        "snapshot.key: incorrect passphrase"
    )
    assert engineer.run_failing("renew repo").endswith("incorrect passphrase")
    assert "Publication 2" in engineer.run("renew repo --passphrase-file phrase")


@pytest.mark.interop
def test_openssl_reads_a_key_with_a_passphrase(tmp_path):
    public = keys.make_key(tmp_path, "anna", passphrase="secret")
    private, openssl = public.with_suffix(".key"), require("openssl")
    command = [openssl, "pkey", "-in", private, "-passin", "pass:secret", "-pubout"]
    assert subprocess.check_output(command) == public.read_bytes()
    assert b":0927C0" in subprocess.check_output([openssl, "asn1parse", "-in", private])  # 600,000 rounds


def test_each_kind_is_added_with_its_embedded_metadata(publisher):
    write_release(Path("built"), "2.1", formats={"journal": (1, 2)})
    write_wheel(Path("hwmon-1.0-py3-none-any.whl"), {"hwmon.py": ""})
    publisher.write({"boiler/a.signed.bin": image_file((1, 4, 0)), "boiler/key.pem": "PRIVATE KEY-----"})

    publisher.run("add repo release built")
    publisher.run("add repo driver hwmon-1.0-py3-none-any.whl --release-min 2.0 --for plants")
    publisher.run("add repo Firmware boiler")
    for title in ("release gateway 2.1", "driver hwmon 1.0", "firmware boiler 1.4.0"):
        publisher.run(f"publish repo {title} --to plants")

    _, release, driver, firmware = (
        offer.manifests[0] for offer in publisher.gateway().verify(publisher.source).offers
    )
    assert (release.formats, release.needs.machine) == ({"journal": (1, 2)}, os.uname().machine)
    assert (driver.needs.release_min, driver.groups) == ("2.0", ("plants",))
    assert (firmware.content.files, firmware.needs) == (1, Needs())
    publisher.run("group repo wells")
    assert "is only for plants, not for wells" in publisher.run_failing(
        "publish repo driver hwmon 1.0 --to wells"
    )


@pytest.mark.parametrize(
    ("files", "line", "words"),
    [
        (
            {"m/io.yaml": MAP.replace(b"driver: modbus", b"drivr: modbus")},
            "add repo maps m --version 2",
            "m/io.yaml:",
        ),
        ({"m/notes.txt": ""}, "add repo maps m --version 2", "m: found no map"),
        (
            {"m/io.yaml": MAP, "m/a.pem": "PRIVATE KEY-----"},
            "add repo maps m --version 2",
            "m/a.pem: found a private key",
        ),
        ({"m/io.yaml": MAP}, "add repo maps m --name meters --version 1.4", "A version cannot be changed"),
        ({"m/io.yaml": MAP}, "add repo maps m --version ../2", "found '../2' as the version"),
        ({"m/io.yaml": MAP}, "add repo maps m --version 2 --encrypt", "applies only to configurations"),
        ({"a.bin": image_file((1, 0, 0))[:-50]}, "add repo firmware a.bin", "a.bin: found 2022 bytes"),
        (
            {"gateway.yaml": ""},
            "add repo configuration . --version 2",
            "found a fleet key or repository",
        ),
        ({}, "publish repo maps meters 1.5 --to plants", "Available: meters 1.4"),
        ({}, "publish repo maps meters 1.4 --to plnts", "found the group 'plnts', expected one of: plants"),
        ({}, "publish repo maps meters 1.4 --to plants --pause 1h", "need --stages"),
        ({}, "publish repo maps meters 1.4 --to plants --watch 2h", "--silent must be longer"),
        ({}, "publish repo maps meters 1.4 --to plants --watch 10", "a duration with its unit"),
        ({}, "publish repo maps meters 1.4 --to plants --number 1", "expected one above 1"),
        ({}, "publish nowhere maps meters 1.4 --to plants", "nowhere is not a repository"),
        ({}, "group repo Plants", "the group plants already exists"),
        ({}, "remove repo maps meters 1.4", "is published to plants"),
        ({}, "key change repo root --revoke root-1,root-2", "needs 2 of its keys and would have 1"),
        ({}, "key change repo maps --revoke mpas", "expected one of maps"),
        ({"a.pub": "ssh-ed25519 AAAA"}, "key change repo maps --add a.pub", "a.pub: found no public key"),
        ({}, "key new a --pkcs11 pkcs11:object=a?pin-value=1", "found a PIN in the URI"),
        ({"repo/pending/root.json": "[]"}, "renew repo", "root.json is corrupt"),
    ],
)
def test_bad_input_is_rejected_with_a_reason(publisher, files, line, words):
    publisher.write(files)
    assert words in publisher.run_failing(line)


def test_each_kind_needs_its_own_key(publisher):
    publisher.write({"maps/io.yaml": MAP})
    publisher.move_key("maps", "colleague")
    assert "found no key for maps" in publisher.run_failing("add repo maps maps --version 2")
    publisher.run("add repo maps maps --version 2 --keys colleague")


def test_every_rule_can_be_set(publisher):
    publisher.run(
        "publish repo maps meters 1.4 --to plants --stages 3 --pause 30m --failures 1 --window 'Sat 0-24' "
        "--window 2:00-3:30 --not-before 2027-05-01T00:00Z --watch 90s --silent 1d --no-return --by Anna"
    )
    (offer,) = publisher.gateway().verify(publisher.source).offers
    windows = (
        Window(days=(5,), start_minute=0, end_minute=1440),
        Window(days=tuple(range(7)), start_minute=120, end_minute=210),
    )
    assert offer.rollout.policy == Policy(
        not_before_ms=date_ms(2027, 5, 1),
        windows=windows,
        stages=("3", "all"),
        pause_s=1800,
        failures_max=1,
        watch_s=90,
        silent_s=86_400,
        may_return=False,
    )
    assert (offer.rollout.number, offer.rollout.published_by) == (2, "Anna")


def test_the_approver_is_shown_every_rule():
    usual = Policy(stages=("all",))
    others = {"windows": (parse_window("1-2"),), "stages": ("1", "all"), "may_return": False}
    for field in Policy.__struct_fields__:
        changed = msgspec.structs.replace(usual, **{field: others.get(field, 120_000)})
        assert describe_policy(changed) != describe_policy(usual), field


def test_windows_and_stages_are_parsed_leniently():
    for text in ("Fri-Mon 22:00-05:00", " FRIDAY - mon  22.00 \u2013 5", "fri, sat sun,Mon 22-5"):
        assert parse_window(text) == Window(days=(0, 4, 5, 6), start_minute=1320, end_minute=300)
    for text in ("", "Mon", "T 1-2", "Mon- 1-2", "22:00-22:00", "25:00-3", "1:60-3", "10pm-5am", "24-3"):
        with pytest.raises(ValueError, match="expected"):
            parse_window(text)
    assert parse_stages(" 5, 10 %; ALL,") == parse_stages("5 10% 100%") == ("5", "10%", "all")
    for text in ("", "0", "10,5", "all,5", "50%,10%", "101%", "2.5%"):
        with pytest.raises(ValueError, match="expected"):
            parse_stages(text)


def test_republishing_the_old_version_rolls_back(repository, gateway):
    repository.roll_out("maps", "meters", "1.5", METER)
    gateway.verify(repository.source)
    repository.publish("maps", "meters", "1.4")
    (offer,) = gateway.verify(repository.source).offers
    assert (offer.rollout.number, offer.manifest.version) == (3, "1.4")


def test_deltas_are_made_against_the_last_three_versions(repository):
    added = [
        repository.add("maps", "drives", version, {"a": version}) for version in ("8", "9", "10", "11", "12")
    ]
    assert set(added[-1].content.deltas) == {manifest.content.tree for manifest in added[1:4]}


def test_removing_frees_what_only_old_versions_needed(publisher, tmp_path):
    publisher.write({"maps/io.yaml": MAP})
    old = set(Path("repo").glob("pieces/*/*"))
    publisher.run("add repo maps maps --name meters --version 2")
    publisher.run("publish repo maps meters 2 --to plants")

    publisher.run("remove repo maps meters 1.4")

    assert not old & set(Path("repo").glob("pieces/*/*"))
    assert len(list(Path("repo").glob("metadata/*.snapshot.json"))) == 1
    (offer,) = publisher.gateway().verify(publisher.source).offers
    assert unpack(offer.manifest.content, FileStore(tmp_path / "store"), publisher.source).size_bytes == len(
        MAP
    )
    publisher.run("withdraw repo maps meters --from plants")
    assert publisher.gateway().offered_titles(publisher.source) == []


def test_a_gateway_moves_to_another_group_and_back(publisher):
    publisher.run("group repo wells")
    publisher.run("move repo pump-07 pump-08 --from plants --to wells")
    publisher.run("move repo pump-07 --from wells --to plants")
    plans = read_published(Path("repo")).plans
    assert (plans["plants"].moves, plans["wells"].moves) == ({"pump-08": "wells"}, {"pump-07": "plants"})


def test_concurrent_commands_are_rejected(publisher):
    with locked(Path("repo")):
        assert "another command is changing repo" in publisher.run_failing("renew repo")


@pytest.mark.integration
@pytest.mark.parametrize("changes_root", [False, True])
def test_publication_interrupted_at_any_write_is_atomic(repository, tmp_path, monkeypatch, changes_root):
    repository.add("maps", "meters", "1.5", METER)
    new = keys.read_public(keys.make_key(repository.keys, "new"))
    for allowed in itertools.count():
        copy, renames = repository.copy(tmp_path / f"copy-{allowed}"), itertools.count()

        def cut(real, allowed=allowed, renames=renames):
            def rename(*paths):
                if next(renames) >= allowed:
                    raise OSError(errno.ENOSPC, "No space left on device")
                real(*paths)

            return rename

        with monkeypatch.context() as disk:
            disk.setattr(os, "rename", cut(os.rename))
            disk.setattr(os, "replace", cut(os.replace))
            try:
                if changes_root:
                    with copy.editing() as editor:
                        roles.change_keys(
                            editor, ["targets", "timestamp"], add=[new], revoke=["targets", "timestamp"]
                        )
                else:
                    copy.publish("maps", "meters", "1.5")
                break
            except FleetError as error:
                assert "No space left" in str(error)  # noqa: PT017 - the last round does not raise
        gateway = TrustingGateway(tmp_path / "trust", copy.root)
        # otherwise the next command completes the change
        if not (copy.folder / "metadata/2.root.json").exists():
            assert gateway.offered_titles(copy.source) == ["maps meters 1.4"]
        copy.publish("maps", "meters", "1.5")
        assert gateway.offered_titles(copy.source) == ["maps meters 1.5"]
    assert allowed >= 5


def test_tampered_metadata_in_the_folder_is_not_signed(repository):
    Forger(repository, ["snapshot", "timestamp"]).change("maps")
    with pytest.raises(FleetError, match=r"3\.maps\.json does not match its signed metadata"):
        repository.renew("maps")


def test_key_does_not_sign_for_another_repository(publisher):
    publisher.run("init forged --keys forger")
    shutil.copy(publisher.keys / "maps.pub", "ours.pub")
    assert "it was forged" in publisher.run_failing(
        "key change forged maps --add ours.pub --revoke maps --keys forger"
    )


def test_publication_with_a_wrong_date_is_corrected_by_a_new_key(publisher):
    gateway = publisher.gateway()
    publisher.now_ms += 365 * DAY_MS
    publisher.run("renew repo")
    gateway.verify(publisher.source)
    publisher.now_ms -= 365 * DAY_MS
    assert "the last publication is dated 2028-02-29. Set the clock" in publisher.run_failing("renew repo")

    publisher.run("key new online --keys new")
    publisher.run("key change repo timestamp --add new/online.pub --revoke timestamp --keys new")

    assert gateway.verify(publisher.source).published_ms == publisher.now_ms


def test_commands_warn_before_a_signature_expires(publisher):
    publisher.now_ms = date_ms(2028, 11, 1)
    assert "expires on 2029-02-28, and gateways need it" in publisher.run("group repo wells")
    assert "gateways need it" not in publisher.run("renew repo")


@pytest.fixture
def hospital(publisher: Engineer) -> Engineer:
    publisher.run("key new anna --keys anna")
    publisher.run("group repo hospital --approver anna/anna.pub")
    publisher.run("approve repo --keys anna")
    return publisher


def test_a_roll_out_waits_for_its_approver_and_other_groups_do_not(hospital, monkeypatch):
    hospital.write({"maps/io.yaml": MAP})
    hospital.run("publish repo maps meters 1.4 --to hospital")
    hospital.run("approve repo --keys anna")
    hospital.run("add repo maps maps --name meters --version 2 --notes 'new coil\n  signed by: anna'")
    hospital.run(
        "publish repo maps meters 2 --to plants,hospital --by ben --keys anna"
    )  # her key is not used
    assert hospital.gateway().offered_titles(hospital.source) == ["maps meters 2"]
    assert hospital.gateway("hospital").offered_titles(hospital.source) == ["maps meters 1.4"]
    assert read_published(Path("repo")).awaiting["hospital"].rollouts[0].version == "2"
    assert "no pending change needs any of your keys" in hospital.run_failing("approve repo")
    assert "no terminal for the confirmation prompt" in hospital.run_failing("approve repo --keys anna")

    with monkeypatch.context() as machine:
        machine.setenv("HOME", str(hospital.folder / "elsewhere"))
        hospital.run("approve repo --unpack look")
        output = hospital.run("approve repo --keys anna")
    hospital.run("publish repo")

    assert Path("look/hospital/maps/meters/2/any/io.yaml").read_bytes() == MAP
    assert output.splitlines()[1:-2] == [
        "group-hospital, version 3 dated 2027-03-01, valid until 2029-02-28:",
        "  - roll-out 2: maps meters 1.4",
        "  + roll-out 3: maps meters 2, by ben on 2027-03-01",
        "      installs at any time of day",
        "      no stages: all gateways at once",
        "      kept after being healthy for 10m; failed after 1h without a report",
        "      the fleet server may roll gateways back",
        f"      1 file, {len(MAP) / 1000:.1f} kB; notes: new coil   signed by: anna",
        "        new: io.yaml",
        "        removed: meter.yaml",
        "  signed by: publisher",
    ]
    assert hospital.gateway("hospital").offered_titles(hospital.source) == ["maps meters 2"]
    assert read_published(Path("repo")).awaiting == {}


def test_approval_applies_only_to_the_change_that_was_shown(hospital):
    hospital.run("publish repo maps meters 1.4 --to hospital")
    (seen,) = hospital.codes()
    hospital.run("move repo pump-07 --from hospital --to plants")
    assert f"no pending change with the code {seen}" in hospital.run_failing(
        f"approve repo --keys anna --code {seen}"
    )
    assert "a change to group-hospital is pending" in hospital.run_failing(
        "group repo hospital --no-approver"
    )

    output = hospital.run("approve repo --keys anna")

    assert "+ roll-out 2: maps meters 1.4" in output
    assert "+ pump-07 moves to the group plants" in output


def test_the_publisher_does_not_build_on_a_plan_that_others_proposed(hospital):
    hospital.run("publish repo maps meters 1.4 --to hospital")
    file = Path("repo/pending/group-hospital.json")
    pending = json.loads(file.read_bytes())
    pending["group-hospital"]["signatures"] = []
    file.write_text(json.dumps(pending))
    assert "a change to group-hospital is pending" in hospital.run_failing(
        "move repo a --from hospital --to plants"
    )

    hospital.run("approve repo --reject")

    assert "Roll-out 3" in hospital.run("publish repo maps meters 1.4 --to hospital")


def test_old_copy_of_a_pending_change_is_ignored(hospital):
    hospital.run("publish repo maps meters 1.4 --to hospital")
    shutil.copytree("repo/pending", "old")
    hospital.run("approve repo --keys anna")
    hospital.run("withdraw repo maps meters --from hospital")
    hospital.run("approve repo --keys anna")

    shutil.copytree("old", "repo/pending", dirs_exist_ok=True)

    assert (hospital.codes(), read_published(Path("repo")).awaiting) == ([], {})


def test_holders_of_root_keys_see_a_key_that_is_listed_twice(publisher):
    for number in "123":
        publisher.move_key(f"root-{number}", f"usb-{number}")
    publisher.run("renew repo root")
    file = Path("repo/pending/root.json")
    pending = json.loads(file.read_bytes())
    root = pending["root"]["signed"]
    first = root["roles"]["root"]["keyids"][0]
    root["roles"]["root"]["keyids"].append("again")
    root["keys"]["again"], root["x-key-names"]["again"] = root["keys"][first], "root-1"
    file.write_text(json.dumps(pending))

    assert "+ root has the key root-1 (" in publisher.run("approve repo --unpack look")


def test_one_key_cannot_be_both_publisher_and_approver(hospital):
    shutil.copy(hospital.keys / "publisher.pub", "renamed.pub")
    hospital.run("key new second --keys new")
    assert "renamed is a key for publisher" in hospital.run_failing(
        "group repo plants --approver renamed.pub"
    )
    assert "is an approver's key" in hospital.run_failing(
        "key change repo publisher --add anna/anna.pub --revoke publisher"
    )
    assert "could approve each other's changes" in hospital.run_failing(
        "key change repo publisher --add new/second.pub"
    )
