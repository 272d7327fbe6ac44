"""A rollback restores the previous configuration, except for the access that the change withdrew."""

from __future__ import annotations

import json
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml

from gateway.api.callers.rollback import target_of_change
from gateway.api.users.store import Role, UserStore
from gateway.change.startup import INTERRUPTED, prepare_start
from gateway.change.transaction_record import TransactionRecord
from gateway.config.load import load
from gateway.disk.file_set import FileSet
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.plan.kinds import kinds

OLD, NEW = "0123456789abcdef" * 4, "fedcba9876543210" * 4
COMMON = {"version": 1, "include": ["tags.yaml"]}
TAGS = """\
links: {plc: {driver: modbus, host: 127.0.0.1}}
scan: {slow: 1s}
devices: {press: {link: plc, unit: 1, tags: {sp: {at: "hr:1", type: int16, scan: slow, write: {}}}}}
"""
PROVIDER = {"issuer": "https://login.example", "client": "gw", "url": "https://gw.example"}


class ChangedSite:
    """A configuration whose change is pending. The change always renames the site too."""

    def __init__(self, folder: Path) -> None:
        self.main, self.state = folder / "config/gateway.yaml", folder / "state"
        self.main.parent.mkdir()
        self.main.with_name("tags.yaml").write_text(TAGS)
        (self.state / "credentials").mkdir(parents=True)
        self.target_of = partial(target_of_change, self.main, self.state)
        self.record = TransactionRecord(RealFileSystem(), self.state, self.target_of)
        for name in ("mes", "hmi", "broker"):
            self.secret(name).write_text(name + OLD)

    def secret(self, name: str) -> Path:
        return self.state / "credentials" / name

    def change(self, older: dict[str, Any], newer: dict[str, Any], **secrets: str | None) -> None:
        self.main.write_text("# comment\n" + yaml.safe_dump({**COMMON, "gateway": {"name": "old"}, **older}))
        load(self.main, kinds(state=self.state))
        text = json.dumps({**COMMON, "gateway": {"name": "new"}, **newer})
        files = {str(self.secret(name)): value and value.encode() for name, value in secrets.items()}
        self.record.files.replace(self.main.parent, {"gateway.yaml": text.encode(), **files}, secrets=files)

    def roll_back(self) -> tuple[dict[str, Any], str]:
        """Return the sections afterwards, and what the rollback says about access."""
        reverted = self.record.roll_back("failed")
        assert reverted is not None
        assert not reverted.aside
        return self.sections(), reverted.why.removeprefix("failed").removeprefix("; ")

    def sections(self) -> dict[str, Any]:
        load(self.main, kinds(state=self.state))
        assert self.main.read_text().startswith("# comment\n")
        sections: dict[str, Any] = yaml.safe_load(self.main.read_text())
        assert sections.pop("gateway") == {"name": "old"}
        return {name: section for name, section in sections.items() if name not in COMMON}


@pytest.fixture
def site(tmp_path: Path) -> ChangedSite:
    return ChangedSite(tmp_path)


def callers(*names: str, **settings: Any) -> dict[str, Any]:
    return {"http": {"commands": {name: {"token_file": f"credential:{name}", **settings} for name in names}}}


def server(driver: str = "modbus", **keys: Any) -> dict[str, Any]:
    return {"links": {"scada": {"driver": driver, "role": "server", "listen": "127.0.0.1:5020", **keys}}}


def broker(secret: str) -> dict[str, Any]:
    uplink = {
        "kind": "mqtt",
        "url": "mqtts://b.example",
        "username": "gw",
        "password_file": f"credential:{secret}",
    }
    return {"uplinks": {"up": uplink}}


def groups(**roles: str) -> dict[str, Any]:
    return {"console": {"openid": {**PROVIDER, "groups": roles}}}


def proxy(*addresses: str) -> dict[str, Any]:
    return {"console": {"proxy": {"addresses": list(addresses)}}}


A, B, C = "10.0.0.1", "10.0.0.2", "10.0.0.3"
WITHDRAWALS = [
    (callers("mes", "hmi"), callers("hmi"), callers("hmi"), "http.commands.mes"),
    (callers("mes"), {}, callers(), "http.commands.mes"),
    (callers("mes"), callers("hmi"), callers(), "http.commands.mes"),
    (callers("mes"), callers("mes", match=["press/*"]), None, "http.commands.mes.match"),
    (server(allow=[A, B]), server(allow=[A, C]), server(allow=[A]), "links.scada.allow"),
    (server(allow=[A]), server(allow=[B]), None, "links.scada.allow"),
    (server(), server(allow=[A]), None, "links.scada.allow"),
    (server(allow="any"), server(allow=[A]), None, "links.scada.allow"),
    (server(allow=["10.0.0.0/24"]), server(allow=[A, "10.9.0.1"]), server(allow=[A]), "links.scada.allow"),
    (server("opcua", anonymous="operator"), server("opcua"), None, "links.scada.anonymous"),
    (
        server("iec104", clients={"a": [A], "b": [B]}),
        server("iec104", clients={"a": [A]}),
        None,
        "links.scada.clients.b",
    ),
    (
        server("iec104", clients={"a": [A]}),
        server("iec104", clients={"b": [B]}),
        None,
        "links.scada.clients.a",
    ),
    (groups(it="administrator", ot="engineer"), groups(it="administrator"), None, "console.openid.groups.ot"),
    (
        groups(it="administrator", ot="engineer"),
        groups(it="administrator", ot="viewer"),
        None,
        "console.openid.groups.ot",
    ),
    (proxy(A, B), proxy(A), None, "console.proxy.addresses"),
]


@pytest.mark.parametrize(("older", "newer", "expected", "name"), WITHDRAWALS)
def test_withdrawn_caller_stays_withdrawn(
    site: ChangedSite, older: Any, newer: Any, expected: Any, name: str
) -> None:
    site.change(older, newer)
    assert site.roll_back() == (expected or newer, f"access stays withdrawn for {name}")


@pytest.mark.parametrize(
    ("older", "newer"),
    [
        (callers("mes"), callers("mes", "hmi")),
        (callers("mes"), {"http": {"commands": {"renamed": {"token_file": "credential:mes"}}}}),
        (server(allow=[A]), server(allow=["10.0.0.0/24"])),
        (server(allow=[A]), server()),
        (server(allow=[A]), server(allow="any")),
        (server(), server(allow="any")),
        (server("iec104", clients={"a": [A]}), server("iec104")),
        (server("iec104", clients={"a": [A]}), server("iec104", clients={"b": [A]})),
        (groups(ot="viewer"), groups(ot="administrator")),
    ],
)
def test_wider_or_equal_access_is_rolled_back(site: ChangedSite, older: Any, newer: Any) -> None:
    site.change(older, newer)
    assert site.roll_back() == (older, "")


def test_callers_secrets_stay_withdrawn_and_outgoing_ones_return(site: ChangedSite) -> None:
    site.change(
        callers("mes", "hmi") | broker("broker"),
        callers("hmi") | broker("broker"),
        mes=None,
        hmi=NEW,
        broker=NEW,
    )
    note = "access stays withdrawn for http.commands.hmi.token_file, http.commands.mes"
    assert site.roll_back() == (callers("hmi") | broker("broker"), note)
    secrets = {path.name: path.read_text() for path in site.secret("").iterdir()}
    assert secrets == {"hmi": NEW, "broker": "broker" + OLD}


def test_new_file_of_a_replaced_secret_is_kept(site: ChangedSite) -> None:
    newer = {"http": {"commands": {"mes": {"token_file": "credential:next"}}}}
    site.change(callers("mes"), newer, next=NEW)
    assert site.roll_back()[0] == newer
    assert site.secret("next").read_text() == NEW


@pytest.mark.parametrize(
    ("older", "newer", "secrets", "name"),
    [
        (server(allow=[A]), {}, {}, "links.scada"),
        (server(allow=[A]), server(allow=["no address"]), {}, "links.scada.allow"),
        (
            callers("mes") | broker("mes"),
            callers("mes") | broker("mes"),
            {"mes": NEW},
            "http.commands.mes.token_file",
        ),
        (callers("mes"), callers("mes"), {"mes": "short"}, "http.commands.mes.token_file"),
        (callers("mes"), callers("mes"), {"mes": None}, "http.commands.mes.token_file"),
    ],
)
def test_access_that_the_configuration_needs_returns_and_is_named(
    site: ChangedSite, older: dict[str, Any], newer: dict[str, Any], secrets: dict[str, Any], name: str
) -> None:
    def with_hmi(sections: dict[str, Any]) -> dict[str, Any]:
        commands = sections.get("http", {}).get("commands", {}) | callers("hmi")["http"]["commands"]
        return sections | {"http": {"commands": commands}}

    site.change(with_hmi(older), newer, **secrets)
    sections, note = site.roll_back()
    assert sections == callers() | older
    assert note.startswith(
        f"access stays withdrawn for http.commands.hmi; access returns for {name}, because the"
    )
    assert site.secret("mes").read_text() == "mes" + OLD


@pytest.mark.parametrize("has_password", [False, True])
@pytest.mark.parametrize(
    ("older", "newer", "name"),
    [
        (proxy(A), proxy(B), "console.proxy.addresses"),
        (proxy(A), {"console": {}}, "console.proxy"),
        (groups(it="administrator"), {"console": {}}, "console.openid"),
        (groups(it="administrator", ot="viewer"), groups(ot="viewer"), "console.openid.groups.it"),
    ],
)
def test_access_returns_only_if_no_administrator_could_log_in(
    site: ChangedSite, older: Any, newer: Any, name: str, *, has_password: bool
) -> None:
    site.state.joinpath("users.json").write_text(
        json.dumps({"users": {"anna": {"role": Role.ADMINISTRATOR.word, "password": "hash" * has_password}}})
    )
    assert UserStore(site.state).accounts()["anna"].has_password == has_password
    site.change(older, newer)
    assert site.roll_back() == (
        (newer, f"access stays withdrawn for {name}")
        if has_password
        else (older, f"access returns for {name}, because no administrator could log in otherwise")
    )


def test_caller_that_was_removed_by_hand_during_probation_stays_withdrawn(site: ChangedSite) -> None:
    site.change(callers("mes", "hmi"), callers("mes", "hmi"))
    site.main.write_text(json.dumps({**COMMON, **callers("hmi")}))
    site.record.roll_back("failed")
    assert site.sections() == callers("hmi")


def test_start_finishes_an_interrupted_rollback(site: ChangedSite, monkeypatch: pytest.MonkeyPatch) -> None:
    site.change(callers("mes", "hmi"), callers("hmi"))
    with monkeypatch.context() as patch:
        patch.setattr(FileSet, "confirm", lambda _: pytest.fail("power cut"))
        with pytest.raises(pytest.fail.Exception):
            site.record.roll_back("failed")
    prepare_start(site.state, RealFileSystem(), target_of=site.target_of)
    reverted = TransactionRecord(RealFileSystem(), site.state).last_rollback()
    assert reverted is not None
    assert (reverted.why, reverted.aside) == (
        f"{INTERRUPTED}; access stays withdrawn for http.commands.mes",
        (),
    )
    assert site.sections() == callers("hmi")


@pytest.mark.parametrize(("failed", "allowed"), [("server scada", A), ("link plc", B)])
def test_addresses_return_if_their_server_failed_the_probation(
    site: ChangedSite, failed: str, allowed: str
) -> None:
    site.change(server(allow=[A]), server(allow=[B]))
    reverted = site.record.roll_back("failed", [failed])
    assert reverted is not None
    assert "links.scada.allow" in reverted.why
    assert site.sections() == server(allow=[allowed])
