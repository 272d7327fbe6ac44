"""Secrets are declared in the models, and found in YAML however it is written."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, Literal

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import Field

from gateway.config.kinds import DriverModels
from gateway.config.load import check
from gateway.config.models import Device, Link
from gateway.config.secret_marks import NotSecret, Secret, SecretMark
from gateway.config.secrets.inline_secrets import find_secrets, replace_secrets
from gateway.config.secrets.left_out_secrets import leave_out, restore_secrets
from gateway.config.secrets.secret_fields import marked_keys, root_shape
from gateway.config.secrets.secret_placeholders import SecretPlaceholders
from gateway.config.tag import Tag
from gateway.config.values import FileRef
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.kinds import kinds
from tests.config.planted_secrets import ANY_INDEX, ANY_NAME, schema_fields

pytestmark = pytest.mark.slow

KINDS = kinds()
HEAD = "version: 1\ngateway: {name: gw}\n"
LOOKS_SECRET = re.compile(
    r"pass(?!ive)|secret|token|(^|_)key$|credential|webhook$|header|(^|_)(url|dsn|psk|pin|login|proxy)$|communit"
)
NO_SECRETS = {("cache", "pin")}  # keys of the store that stay in the cache


def test_every_key_that_looks_like_a_secret_is_marked_or_exempt() -> None:
    root = root_shape(KINDS, KINDS.installed())
    decided = {path[-1] for path, mark in marked_keys(root) if isinstance(mark, NotSecret | FileRef)}
    fields = schema_fields()
    with_keys = {field.path[:-1] for field in fields if field.path[-1:] not in {(ANY_NAME,), (ANY_INDEX,)}}
    undecided = [
        ".".join(field.path)
        for field in fields
        if field.path
        and LOOKS_SECRET.search(field.path[-1])
        and not field.mark
        and not field.types & {"boolean", "integer", "number"}
        and field.path not in with_keys | NO_SECRETS
        and not (field.path[-1] in decided and _is_exempt(field.path))
    ]
    assert not undecided, "mark it with Secret, SecretInUrl or FileRef(secret=True), or with NotSecret"


def _is_exempt(path: tuple[str, ...]) -> bool:
    shape = root_shape(KINDS, KINDS.installed())
    for step in path:
        child = shape.child(step)
        assert child is not None
        shape = child
    return isinstance(shape.mark, NotSecret) or shape.mark == FileRef()


def test_shipped_drivers_have_inline_secrets_only_where_the_driver_is_named() -> None:
    """Otherwise `root_shape` would have to import every driver."""
    marks = marked_keys(root_shape(KINDS, KINDS.installed()))
    sections = {path[0] for path, mark in marks if isinstance(mark, SecretMark)}
    assert not sections & {"devices", "templates", "expose", "bridge"}


HOOK = "notify:\n  to:\n    chat:\n      "
WRITTEN = {
    "plain": HOOK + "webhook: https://h/s3cret  # the chat\n",
    "flow": "notify: {to: {chat: {ca: ü.pem, 'webhook': \"https://h/a?s3cret\", priority: low}}}\n",
    "folded": HOOK + "webhook: >-\n        https://h/\n        s3cret\n      priority: low\n",
    "literal": HOOK + "webhook: |+\n        https://h/s3cret\n\n",
    "next line": HOOK + "webhook:\n        https://h/s3cret\n",
    "line ends": "\ufeff" + (HOOK + "webhook: |\n        s3cret\n        s3cret\n").replace("\n", "\r\n"),
    "wide characters": "notify: {to: {😀é: {webhook: https://h/s3cret}}}\n",
    "anchor": "x: &a https://h/s3cret\n" + HOOK + "webhook: *a\n",
    "merge": "x: &a {webhook: s3cret}\n" + HOOK + "<<: [*a]\n",
    "loop": "notify: &a {to: {b: {headers: &c {d: *c, e: s3cret, f: *a}}}}\n",
    "tag": HOOK + "webhook: !!str https://h/s3cret\n",
    "twice": HOOK + "webhook: https://h/s3cret\n      webhook: https://h/s3cret2\n",
    "second document": "a: 1\n---\n" + HOOK + "webhook: https://h/s3cret\n",
    "variable": HOOK + "webhook: ${HOOK:-https://h/s3cret}\n",
    "header": HOOK + "headers: {X-Any: Bearer s3cret}\n",
    "body": HOOK + "body: {payload: {routing_key: s3cret}}\n",
    "body as text": HOOK + 'body: "key=s3cret&text={text}"\n',
    "fleet": "fleet: {server: {webhooks: [{url: 'https://s3cret.example'}]}}\n",
    "proxy": "fleet: {proxy: {address: 'user:s3cret@proxy:3128'}}\n",
    "login": "uplinks: {a: {url: 'mqtt://gw:s3cret@s3cret@broker'}}\n",
    "token as login": "devices: {a: {description: 'https://s3cret@h/'}}\n",
    "escape": 'devices: {a: {description: "https:\\/\\/gw:s3cret@h/"}}\n',
    "unknown key": "uplinks: {a: {password: s3cret, key_file: k}}\n",
    "comment": "a: 1\n#  chat: {webhook: https://h/s3cret}\nb: 2  # old password: s3cret\n",
    "old webhook": HOOK + "webhook: https://h/new # was https://h/s3cret\n",
    "old webhook above": HOOK + "# until May https://h/s3cret, then:\n      webhook: https://h/new\n",
    "old fleet webhook": "fleet:\n  server:\n    webhooks:\n    - url: https://h/new  # https://h/s3cret\n",
    "old webhook elsewhere": "a: 1  # the webhook was https://h/s3cret\n",
    "comment block": "# headers:\n#   X-Any: s3cret\n# webhooks:\n# - url: https://h/s3cret\n",
    "broken before": "a: [\n" + HOOK + "headers:\n        X-Any: s3cret\n      webhook: |\n        s3cret\n",
    "broken quote": HOOK + 'webhook: "https://h/s3cret\n',
    "broken key": HOOK + "priority: low\n      webhook https://h/s3cret\n      ca: x\n",
}


@pytest.mark.parametrize("text", WRITTEN.values(), ids=WRITTEN)
def test_secret_is_hidden_and_restored(text: str, tmp_path: Path) -> None:
    placeholders = SecretPlaceholders(b"key", KINDS)
    hidden = placeholders.hide(text)
    assert "s3cret" not in hidden
    assert placeholders.hide(hidden) == hidden
    assert placeholders.restore("x", hidden, [text]) == text
    saved, keys = leave_out(text.encode(), KINDS)
    assert keys
    assert b"s3cret" not in saved
    assert restore_secrets(saved, [text.encode()], KINDS) == (text.encode(), ())
    (tmp_path / "gateway.yaml").write_text(text if text[0] == "\ufeff" else HEAD + text)
    assert "s3cret" not in str(check(tmp_path, KINDS).errors)


def test_non_secrets_stay_in_a_backup() -> None:
    text = (
        "# webhook: the pager of the night shift\n# see https://docs.example/pager?page=2\n"
        "devices: {a: {description: 'Password: see the manual', tags: {token: {at: 1}, secret: 'hr:2'}}}\n"
        "uplinks: {a: {url: 'mqtt://broker', password_file: 'credential:token'}}\n"
        + HOOK
        + "headers: {Content-Type: text/plain, Authorization: 'Bearer {token}'}\n"
        "      body: {dedup_key: '{gateway}-{id}', summary: alarm}\n"
    )
    assert leave_out(text.encode(), KINDS) == (text.encode(), ())


def test_a_placeholder_cannot_be_moved_to_where_its_secret_is_visible() -> None:
    placeholders, text = SecretPlaceholders(b"key", KINDS), WRITTEN["plain"]
    with pytest.raises(ConfigError, match=r"x:4: found .* where its secret would be visible"):
        placeholders.restore("x", placeholders.hide(text).replace("webhook", "ca"), [text])


def test_secrets_are_restored_by_key_and_missing_ones_are_named(tmp_path: Path) -> None:
    old = HEAD + "notify: {to: {a: {webhook: 'https://h/old'}, b: {webhook: 'https://h/gone'}}}\n"
    now = "notify:\n  to:\n    a:\n      webhook: >-\n        https://h/new,1\n"
    saved, keys = leave_out(old.encode(), KINDS)
    assert keys == ("notify.to.a.webhook", "notify.to.b.webhook")
    assert restore_secrets(saved, (), KINDS) == (saved, keys)
    restored, missing = restore_secrets(saved, [now.encode()], KINDS)
    assert missing == ("notify.to.b.webhook",)
    (tmp_path / "gateway.yaml").write_bytes(restored)
    report = check(tmp_path, KINDS)
    assert report.errors == (), "a replacement can start"
    assert b'a: {webhook: "https://h/new,1"}' in restored
    assert ["from a backup without secrets" in line for line in report.warnings] == [True]


def test_password_is_not_restored_into_the_url_of_another_host() -> None:
    saved, keys = leave_out(b"a: {url: https://gw:old@first/, b: 1}\n", KINDS)
    assert restore_secrets(saved, [b"a: {url: https://gw:new@second/}\n"], KINDS) == (saved, keys)
    assert restore_secrets(saved, [b"a: {url: https://gw:new@first/}\n"], KINDS) == (
        b"a: {url: https://gw:new@first/, b: 1}\n",
        (),
    )


class AcmeLink(Link):
    driver: Literal["acme"] = "acme"
    password: str = ""
    last_token: Annotated[str, NotSecret("a position")] = ""


class AcmeDevice(Device):
    group: Annotated[str, Secret()] | None = Field(None, alias="community")


def test_a_plugin_marks_its_fields_and_an_unmarked_password_is_hidden_too() -> None:
    drivers = {"acme": DriverModels(link=AcmeLink, device=AcmeDevice, tag=Tag)}
    with_plugin = msgspec.structs.replace(KINDS, drivers=drivers, installed=drivers.keys)
    text = "links: {a: {password: x1, last_token: x2}}\ntemplates: {b: {community: x3}}\n"
    hidden = replace_secrets(text, find_secrets(text, with_plugin), lambda _: "*")
    assert hidden == text.replace("x1", "*").replace("x3", "*")


PIECES = [
    *"{}[],:#'\"|>&*-\n\r\t é\x85\u2028\ufeff\0",
    "\n  ",
    ": ",
    HOOK,
    "webhook: ",
    "headers: ",
    "https://a:b@h/p",
]


@settings(max_examples=50, deadline=None)
@given(st.lists(st.sampled_from(PIECES), max_size=14).map("".join))
def test_any_text_survives_hiding(text: str) -> None:
    secrets = find_secrets(text, KINDS)
    assert replace_secrets(text, secrets, str) == text
    assert all(secret.start < secret.end for secret in secrets)


def test_a_url_in_a_comment_of_another_section_stays() -> None:
    text = HOOK + "webhook: https://h/new\ndevices: {}  # see https://h/manual.pdf\n"
    assert "https://h/manual.pdf" in SecretPlaceholders(b"key", KINDS).hide(text)


@pytest.mark.parametrize(("login", "count"), [("gateway", 0), ("gateway:hunter2", 1)])
def test_the_user_of_a_database_is_no_secret_but_a_password_is(login: str, count: int) -> None:
    url = f"postgresql://{login}@10.0.0.5/plant?sslmode=verify-full"
    assert len(find_secrets(f'{HEAD}uplinks:\n  db: {{kind: postgres, url: "{url}"}}\n', KINDS)) == count
