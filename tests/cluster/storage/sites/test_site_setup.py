"""Initial set-up of sites as described in the manual: certificates, rule checks and verification."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import socket
import ssl
import textwrap
from pathlib import Path

import pytest

from gateway.aio.tls import TlsFiles, client_context
from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site, is_unchanged_on_disk
from gateway.pipeline.plan.kinds import kinds
from tests.cluster.storage.sites.site_processes import RealSites
from tests.kit.simulate.simulator import gateway
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import LOOPBACK, until

MANUAL = Path(__file__).parents[4] / "docs/gateways/sites.md"
BASE = """\
version: 1
gateway: {name: gw1, site: north}
cluster: {name: north, member: 1, members: {1: "127.0.0.1:7400"}}
storage: {listen: "127.0.0.1:7410", cert: store.pem, key_file: store.key}
"""


def certificates(directory, *arguments):
    return gateway("cluster", "certificates", *arguments, "--dir", str(directory))


def follow_manual(directory):
    """Run the manual's first command, and return what it prints."""
    _, *arguments = shlex.split(re.search(r"```sh\n(.*)\n```", MANUAL.read_text())[1])
    done = gateway(*[str(directory) if argument == "certs" else argument for argument in arguments])
    assert done.returncode == 0, done.stderr
    return done.stdout


def files_in(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir()}


@pytest.fixture
def north(tmp_path):
    """A configuration with the YAML that the command prints for north."""
    printed = follow_manual(tmp_path / "certs")
    directory = tmp_path / "north"
    directory.mkdir()
    for name in ("sites.pem", "north.pem", "north.key"):
        shutil.copy(tmp_path / "certs" / name, directory)
    for suffix in ("pem", "key"):
        shutil.copy(directory / f"north.{suffix}", directory / f"store.{suffix}")
    (directory / "gateway.yaml").write_text(
        BASE + printed.split("\n\n")[1].replace("ADDRESS", "10.2.0.11") + "\n"
    )
    return directory


def test_sites_are_added_and_renewed_without_replacing_a_key(tmp_path):
    follow_manual(tmp_path)
    before = files_in(tmp_path)
    assert {path.stat().st_mode & 0o777 for path in tmp_path.glob("*.key")} == {0o600}
    assert "north.pem: unchanged" in certificates(tmp_path, "west", "north").stdout
    assert files_in(tmp_path).items() > before.items()
    before = files_in(tmp_path)
    assert certificates(tmp_path, "north", "--renew").returncode == 0
    assert {name for name, _ in files_in(tmp_path).items() - before.items()} == {"north.pem"}


@pytest.mark.parametrize(
    ("removed", "words", "error"),
    [
        ([], ["../east"], "expected the name of a site"),
        ([], ["sites"], "those of the CA"),
        ([], ["north", "east", "--renew"], "nothing to renew"),
        (["sites.key"], ["east"], "sites.key is missing"),
        (["north.key"], ["north", "--renew"], "north.key is missing"),
        (["sites.pem", "sites.key"], ["east"], "restore the CA"),
    ],
)
def test_rejected_command_changes_no_file(tmp_path, removed, words, error):
    follow_manual(tmp_path)
    for name in removed:
        (tmp_path / name).unlink()
    before = files_in(tmp_path)
    done = certificates(tmp_path, *words)
    assert done.returncode == 1
    assert error in done.stderr
    assert files_in(tmp_path) == before


def test_directory_given_as_a_site_name_is_rejected(tmp_path):
    done = gateway("cluster", "certificates", str(tmp_path / "north"), "south")
    assert done.returncode == 2
    assert "--dir" in done.stderr
    assert not list(tmp_path.iterdir())


def test_a_rule_that_never_applies_is_a_warning(north):
    matches = ["ward/1", "ward/1*", "ward/*", "ward/pictures/*", "ward/2", "ward", "ward", "war*"]
    rules = "".join(f'  - {{match: "{match}", at: [north]}}\n' for match in matches)
    with (north / "gateway.yaml").open("a") as file:
        file.write(textwrap.indent(f"rules:\n{rules}", "  "))
    done = gateway("check", str(north))
    assert done.returncode == 0, done.stderr
    hidden = re.findall(
        r"the rule (\S+), which never applies: the earlier rule (\S+)", done.stdout + done.stderr
    )
    assert hidden == [("ward/pictures/*", "ward/*"), ("ward/2", "ward/*"), ("ward", "ward")]


def test_a_reload_notices_each_replaced_file(north):
    compiled = compile_site(load(north, kinds()))
    for name in ("sites.pem", "north.pem", "north.key", "store.pem", "store.key"):
        assert is_unchanged_on_disk(compiled)
        original = (north / name).read_bytes()
        (north / name).write_bytes(original + b"\n")
        assert not is_unchanged_on_disk(compiled), name
        (north / name).write_bytes(original)


@pytest.mark.kills
def test_real_sites_use_these_certificates_and_verify_their_copies(tmp_path):
    certs = tmp_path / "certs"
    follow_manual(certs)
    sites = RealSites(tmp_path, rules=[{"match": "recipes/*", "at": ["north", "south"]}])
    north, south = sites["north"], sites["south"]

    def install(name):
        directory = sites[name].members.gateways[1].config_dir
        for source, target in (
            ("sites.pem", "sites.pem"),
            (f"{name}.pem", "site.pem"),
            (f"{name}.key", "site.key"),
        ):
            shutil.copy(certs / source, directory / target)

    def verify(*arguments):
        return gateway("cluster", "verify", *arguments, "--state", str(north.members.gateways[1].state))

    def served_certificate():
        context = client_context(
            TlsFiles(ca=certs / "sites.pem", cert=certs / "south.pem", key_file=certs / "south.key")
        )
        try:
            with (
                socket.create_connection((LOOPBACK, sites.ports["north", 1]), scaled_timeout(5)) as raw,
                context.wrap_socket(raw, server_hostname="site.north") as connection,
            ):
                return ssl.DER_cert_to_PEM_cert(connection.getpeercert(binary_form=True))
        except OSError:
            return None

    install("north")
    install("south")
    with sites:
        (tmp_path / "picture.png").write_bytes(b"\xff" * 300_000)
        north.cluster("put", "recipes/bread", "42")
        north.cluster("put", "recipes/picture", "--file", str(tmp_path / "picture.png"))
        until(lambda: verify().returncode == 0, lambda: verify().stdout + verify().stderr)
        result = json.loads(verify("recipes/", "--json", "--repair").stdout)
        assert [(copy["keys"], copy["size"]) for copy in result["rules"][0]["copies"]] == [(2, 300_002)] * 2
        assert "all sites hold the same keys and values\nall data is stored" in south.cluster("report")

        certificates(certs, "north", "--renew")
        install("north")
        north.members.gateways[1].reload()
        until(lambda: served_certificate() == (certs / "north.pem").read_text(), "the renewed certificate")
        until(lambda: verify().returncode == 0, "the sites to meet again")

        south.storages[1].kill()
        done = verify()
        assert done.returncode == 1
        assert "south cannot be verified" in done.stdout
