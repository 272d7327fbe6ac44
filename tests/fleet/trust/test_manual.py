"""Run the examples in fleet-repository.md and each recipe in fleet-keys.md exactly as written."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from gateway.fleet.content.pieces import read_piece
from gateway.fleet.errors import UpdateRejectedError
from gateway.fleet.repository.keys import read_public
from gateway.fleet.repository.state import RepositoryState
from gateway.fleet.rollout import Policy, Window
from gateway.fleet.trust.configurations import open_configuration
from gateway.fleet.trust.verify import trusted_root
from tests.fleet.trust.engineers import MAP, Engineer
from tests.fleet.trust.gateways import DAY_MS
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.slow

DOCS = Path(__file__).parents[3] / "docs"
PAGE = (DOCS / "gateways/fleet-repository.md").read_text()
RECIPES = {
    title: lines
    for title, text in re.findall(
        r"^## (.*?)\n(.*?)(?=^## |\Z)",
        (DOCS / "gateways/fleet-keys.md").read_text(),
        re.MULTILINE | re.DOTALL,
    )
    if (lines := re.findall(r"^gateway fleet (.*)$", text, re.MULTILINE))
}
LOST = {  # the lost keys, by recipe title
    "A root key is lost or stolen": ["root-3"],
    "The key for targets is lost or stolen": ["targets"],
    "The keys for snapshot and timestamp are lost or stolen": ["snapshot", "timestamp"],
    "The key of a kind is lost or stolen": ["maps"],
    "The publisher's key is lost or stolen": ["publisher"],
    "An approver leaves": ["anna"],
}
OTHERS = (
    "Renew before signatures expire",
    "Renew the root on other machines",
    "A key moves into hardware",
    "The repository is lost",
)


def test_examples_in_the_repository_documentation(engineer):
    engineer.write({"maps/io.yaml": MAP, "site/credentials/broker": "${password}\n"})
    engineer.write(dict(re.findall(r"<!-- (\S+) -->\n```text\n(.*?)```", PAGE, re.DOTALL)))
    keys = engineer.write_members({"pump-07": "plants", "pump-08": "plants"})

    for line in re.findall(r"^gateway fleet (.*)$", PAGE, re.MULTILINE):
        engineer.run(line)
    engineer.run("publish repo configuration site 12 --to plants")

    maps, configuration = engineer.gateway().verify(engineer.source).offers
    window = Window(days=(0, 1, 2, 3, 4), start_minute=22 * 60, end_minute=5 * 60)
    assert maps.rollout.policy == Policy(
        stages=("5", "10%", "all"), pause_s=3600, failures_max=2, windows=(window,)
    )
    piece = read_piece(engineer.source, configuration.manifest.configurations["pump-08"])
    files = open_configuration(piece, keys["pump-08"], "pump-08")
    assert files["credentials/broker"] == b"Zr8-ma2"
    assert b'meter: {host: "10.0.8.5", unit: 2, use: abb-b23}' in files["gateway.yaml"]
    assert engineer.gateway("hospital").offered_titles(engineer.source) == ["maps meters 1.4"]


@pytest.fixture
def site(publisher: Engineer) -> Engineer:
    """The setup that the page assumes: the root keys are on USB sticks, and anna is the
    hospital's approver.
    """
    for number in "123":
        publisher.move_key(f"root-{number}", f"usb-{number}")
    publisher.run("key new anna --keys anna")
    publisher.run("group repo hospital --approver anna/anna.pub")
    publisher.run("approve repo --keys anna")
    return publisher


def run_recipe(engineer: Engineer, title: str) -> None:
    for line in RECIPES[title]:
        engineer.run(line)
    assert engineer.codes() == []


def test_each_recipe_has_a_test():
    assert set(RECIPES) == {*LOST, *OTHERS}


@pytest.mark.parametrize(
    "title",
    [pytest.param(title, marks=[] if "timestamp" in title else pytest.mark.integration) for title in LOST],
)
def test_lost_key_is_replaced_and_gateways_accept_the_new_one(site, title):
    gateways = [site.gateway(), site.gateway("hospital")]
    for gateway in gateways:
        gateway.verify(site.source)
    lost = [next(site.folder.rglob(f"{name}.pub")) for name in LOST[title]]
    for public in lost:
        public.with_suffix(".key").unlink()

    run_recipe(site, title)

    site.write({"maps/io.yaml": MAP})
    keys = " ".join(f"--keys {name}" for name in ("new", "ben", "anna") if (site.folder / name).exists())
    site.run(f"add repo maps maps --name meters --version 2 {keys}")
    site.run(f"publish repo maps meters 2 --to plants,hospital {keys}")
    site.run(f"approve repo {keys}")
    assert [gateway.offered_titles(site.source) for gateway in gateways] == [["maps meters 2"]] * 2
    state = RepositoryState.load(site.folder / "repo")
    trusted = {keyid for role in state.roles for keyid in state.keys_of(role).keyids}
    assert not trusted & {read_public(public).key.keyid for public in lost}


def test_renewing_each_month_keeps_a_repository_valid(site):
    gateway = site.gateway()
    for _ in range(5):
        gateway.now_ms = site.now_ms = site.now_ms + 170 * DAY_MS
        site.run(RECIPES["Renew before signatures expire"][0])
        assert gateway.offered_titles(site.source) == ["maps meters 1.4"]
    assert "group-hospital must be signed by anna" in site.run("list repo")


def test_the_root_is_renewed_by_two_holders(site):
    gateway = site.gateway()
    run_recipe(site, "Renew the root on other machines")
    gateway.verify(site.source)
    assert trusted_root(gateway.trust) == (site.folder / "repo/metadata/2.root.json").read_bytes()


def test_holders_of_root_keys_need_only_a_copy_and_their_own_key(site, monkeypatch):
    site.run("renew repo root")
    for holder in ("usb-1", "usb-2"):
        shutil.copytree("repo", f"copy-{holder}", ignore=shutil.ignore_patterns("pieces"))
        with monkeypatch.context() as machine:
            machine.setenv("HOME", str(site.folder / "elsewhere"))
            output = site.run(f"approve copy-{holder} --keys {holder}")
        shutil.copytree(f"copy-{holder}/pending", "repo/pending", dirs_exist_ok=True)
    assert "root is fully signed and awaits `gateway fleet publish`" in output

    site.run("publish repo")

    assert "Root 2 has the fingerprint" in site.run("list repo")


def test_restored_repository_is_accepted_again(site):
    gateway = site.gateway()
    shutil.copytree("repo", "copy")
    for group in ("wells", "dams"):
        site.run(f"group repo {group}")
    gateway.verify(site.source)
    shutil.rmtree("repo")
    shutil.move("copy", "repo")
    with pytest.raises(UpdateRejectedError, match="older"):
        gateway.verify(site.source)

    run_recipe(site, "The repository is lost")

    assert gateway.verify(site.source).offers[0].rollout.number == 1000


MAKE_IN_TOKEN = """
import sys, pkcs11
from pkcs11.util.ec import encode_named_curve_parameters
is_edwards = sys.argv[2] == "1.3.101.112"
with pkcs11.lib(sys.argv[1]).get_token(token_label="fleet").open(user_pin="4711", rw=True) as session:
    curve = {pkcs11.Attribute.EC_PARAMS: encode_named_curve_parameters(sys.argv[2])}
    kind = pkcs11.KeyType.EC_EDWARDS if is_edwards else pkcs11.KeyType.EC
    how = pkcs11.Mechanism.EC_EDWARDS_KEY_PAIR_GEN if is_edwards else None
    domain = session.create_domain_parameters(kind, curve, local=True)
    domain.generate_keypair(store=True, label="release", mechanism=how)
"""


@pytest.mark.interop
@pytest.mark.parametrize(
    "curve",
    [
        "secp256r1",
        pytest.param("secp384r1", marks=pytest.mark.integration),
        pytest.param("1.3.101.112", id="ed25519", marks=pytest.mark.integration),
    ],
)
def test_a_key_in_softhsm_signs(publisher, monkeypatch, curve):
    tool, (register, change) = require("softhsm"), RECIPES["A key moves into hardware"]
    publisher.write(
        {
            "tokens/.keep": "",
            "softhsm.conf": f"directories.tokendir = {publisher.folder}/tokens\n",
            "pin": "4711\n",
            "wrong": "0000\n",
        }
    )
    monkeypatch.setenv("SOFTHSM2_CONF", str(publisher.folder / "softhsm.conf"))
    module = re.search('path=(.*)"', register)[1]
    subprocess.check_call(
        [tool, "--init-token", "--free", "--label", "fleet", "--pin", "4711", "--so-pin", "1234"],
        timeout=scaled_timeout(30),
    )
    subprocess.check_call([sys.executable, "-c", MAKE_IN_TOKEN, module, curve], timeout=scaled_timeout(30))
    try:
        assert publisher.run_failing(register.replace("token=fleet", "token=other")).endswith(
            "no such token is plugged in"
        )
        assert publisher.run_failing(register.replace("object=release", "object=x")).endswith(
            "the token has no such key"
        )
        assert "cannot open shared object" in publisher.run_failing(
            register.replace("libsofthsm2", "missing")
        )
        publisher.run(register)
        assert publisher.run_failing(change.replace("-file pin", "-file wrong")).endswith("incorrect PIN")
        publisher.run(change)
    finally:
        import pkcs11

        pkcs11.unload(module)  # it has read this test's SOFTHSM2_CONF

    assert sorted(file.suffix for file in Path("new").iterdir()) == [".pkcs11", ".pub", ".repository"]
    assert re.search(
        r"release +\S+ +1 +\*release-2", publisher.run("list repo --keys new")
    )  # `list` verifies all signatures
