"""A value's label, then a pattern, then the remote analyst, then its rule select how it is replicated."""

from __future__ import annotations

import asyncio
import hashlib
from contextlib import asynccontextmanager
from itertools import product
from types import SimpleNamespace

import msgspec
import pytest

from gateway.cluster.keyvalue.rejections import InvalidWriteError
from gateway.cluster.replication.classifier import SEARCHED_BYTES_MAX, PatternClassifier
from gateway.cluster.settings.send_config import ClassPattern
from gateway.cluster.storage.entries import DETAILS, Details, Manifest, object_line
from gateway.cluster.storage.sites.agreement.routing_engine import programs_engine
from gateway.cluster.storage.sites.parts import AgentPorts, build_parts
from gateway.cluster.storage.sites.remote_classifier import RETRY_DELAY_S, SAMPLE_BYTES
from gateway.cluster.wire.commands import Delete, Grant, Put, Revoke, Transaction
from gateway.cluster.wire.files import FileReference
from gateway.core.errors import GatewayError
from gateway.features.forecasts.api import ClassAdvice
from tests.cluster.storage.sites.agreement.programs import labelled_write
from tests.cluster.storage.sites.combinations import make_sites_section
from tests.cluster.storage.sites.plant import LinkedSites, user_keys
from tests.cluster.storage.sites.policies.policy_sites import management_get
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

NAMES = ("north", "south", "west")
MODES = {"financial": "wait", "logs": "later", "temporary": "never"}
PATTERNS = [
    {"class": "financial", "content": "(?i)iban"},
    {"class": "logs", "key": "*.log"},
    {"class": "temporary", "key": "*.tmp"},
]


class Sites(LinkedSites):
    """Three sites, of which two share `a/*`. The analyst returns the second segment of a key as its class."""

    def __init__(self, send, remote):
        super().__init__(1, self._parts, names=NAMES)
        self.classify = {mode: [name] for name, mode in MODES.items()} | {
            "patterns": PATTERNS,
            "remote": remote,
        }
        by_label = {"label": "send", **{mode: [mode] for mode in MODES.values()}}
        self.rule = {"match": "a/*", "at": ["north", "south"], "send": send, "send_by": by_label}
        self.disclosed, self.delay_s, self.respond = [], 0.1, lambda classes: classes

    def _section(self, name):
        return make_sites_section(name, NAMES, [{**self.rule, "classify": self.classify}])

    def _parts(self, site):
        section, objects = self._section(site.local_site), SimpleNamespace(replicas=site.contents, needs=None)
        return build_parts(
            AgentPorts(
                section, site, site.store, site.clock, objects, files=site.contents, classifier=self._analyst
            )
        )

    async def _analyst(self, request):
        self.disclosed += request.keys
        await asyncio.sleep(self.delay_s)
        return ClassAdvice(classes=self.respond([key.key.split("/")[1] for key in request.keys]), by="cloud")

    async def write(self, operation):
        site, rules = self["north"], self._section("north").rules
        return await programs_engine(site.engine, site.copy, rules, "north", clock=site.clock).change(
            operation
        )

    async def explain(self, key):
        return (await management_get(self["north"], "explain", b'"%s"' % key))["class"]

    def warnings(self):
        return " ".join(text for part in self["north"].parts for text in part.warnings())


@asynccontextmanager
async def running(send="later", remote="none"):
    async with Sites(send, remote) as sites:
        await asyncio.sleep(10)
        yield sites
        assert not any(site.failures for site in sites.sites.values())


@pytest.mark.parametrize(("send", "remote"), [("later", "none"), ("wait", "key"), ("never", "content")])
def test_every_combination_follows_the_order_of_precedence(send, remote) -> None:
    async def main() -> None:
        async with running(send, remote) as sites:
            shared, disclosed = set(), []
            labels, values = ("", "other", *MODES.values()), (b"IBAN DE02", b"text")
            for label, value, suffix, advice in product(labels, values, ("log", "tmp", "x"), ("", *MODES)):
                key = f"a/{advice}/{label}{len(value)}.{suffix}".encode()
                name = "financial" if b"IBAN" in value else {"log": "logs", "tmp": "temporary"}.get(suffix)
                if not label and not name and remote != "none":
                    name = advice
                    disclosed.append((key.decode(), value if remote == "content" else None))
                mode = send if label == "other" else label or MODES.get(name, send)
                await sites.write(labelled_write(key, value, send=label) if label else Put(key, value))
                assert mode != "wait" or key in user_keys(sites["south"]), key
                explanation = await sites.explain(key)
                assert (explanation["name"], explanation["send"]) == ("" if label else name or "", mode)
                shared |= set() if mode == "never" else {key}
            await asyncio.sleep(30)
            assert set(user_keys(sites["south"])) == shared
            assert not user_keys(sites["west"])
            assert [(key.key, key.content) for key in sites.disclosed] == disclosed

    run(main())


def test_class_holds_offline_and_after_the_patterns_change() -> None:
    async def main() -> None:
        async with running() as sites:
            await sites.write(Put(b"a/1", b"iban"))
            sites.cut("north", "south")
            for operation in (Put(b"a/2", b"iban"), Delete(b"a/1")):
                with pytest.raises(GatewayError, match="nothing was written: no other site"):
                    await sites.write(operation)
            for key in (b"a/3.log", b"a/4.tmp"):
                await sites.write(Put(key, b"text"))
            sites.classify |= {"later": ["temporary"], "never": ["logs"]}
            await sites["north"].crash()
            await sites["north"].start()
            sites.heal()
            await asyncio.sleep(60)
            assert set(user_keys(sites["south"])) == {b"a/1", b"a/3.log"}

    run(main())


def test_value_stays_at_its_site_after_classify_is_removed() -> None:
    async def main() -> None:
        async with running() as sites:
            for key in (b"a/1.tmp", b"a/2.tmp"):
                await sites.write(Put(key, b"private"))
            sites.classify = None
            del sites.rule["send_by"]
            await sites["north"].crash()
            await sites["north"].start()
            await asyncio.sleep(30)
            await sites.write(Put(b"a/2.tmp", b"private"))
            await asyncio.sleep(30)
            assert set(user_keys(sites["south"])) == {b"a/2.tmp"}
            assert (await sites.explain(b"a/1.tmp"))["send"] == "never"

    run(main())


def test_late_class_is_ignored_and_the_analyst_is_retried_later() -> None:
    async def main() -> None:
        async with running("wait", "content") as sites:
            sites.delay_s = 2
            for key in (b"a/temporary/1", b"a/temporary/2"):
                await sites.write(Put(key, bytes(10_000)))
                assert key in user_keys(sites["south"])
            assert [(key.size, len(key.content)) for key in sites.disclosed] == [(10_000, SAMPLE_BYTES)]
            assert "no response within 1 s" in sites.warnings()
            sites.delay_s = 0.5
            await asyncio.sleep(RETRY_DELAY_S)
            await sites.write(Transaction((), tuple(Put(b"a/temporary/x%d" % n, b"") for n in range(20))))
            await asyncio.sleep(10)
            assert len(user_keys(sites["south"])) == 2
            assert (await sites.explain(b"a/temporary/1"))["send"] == "wait"
            assert not sites.warnings()

    run(main())


@pytest.mark.parametrize(
    ("classes", "warning"), [(["never"], "found the class 'never'"), (["temporary"] * 2, "found 2 classes")]
)
def test_invalid_response_selects_nothing(classes, warning) -> None:
    async def main() -> None:
        async with running("wait", "key") as sites:
            sites.respond = lambda _: classes
            await sites.write(Put(b"a/1", b"text"))
            assert b"a/1" in user_keys(sites["south"])
            assert warning in sites.warnings()

    run(main())


def test_class_ends_with_its_value() -> None:
    async def main() -> None:
        async with running() as sites:
            await sites.write(Put(b"a/1", b"iban"))
            await sites.write(Put(b"a/1", b"text"))
            assert await sites.explain(b"a/1") == {"name": "", "send": "later", "by": "the rule"}
            assert (await sites.write(Delete(b"a/1"))).count == 1
            lease = (await sites.write(Grant(60_000))).revision
            await sites.write(Put(b"a/2.tmp", b"text", lease))
            await sites.write(Revoke(lease))
            await asyncio.sleep(5)
            assert not user_keys(sites["north"])
            assert not list(sites["north"].copy.range(DETAILS, DETAILS + b"\xff"))

    run(main())


def test_objects_and_files_are_classified_by_their_content() -> None:
    async def main() -> None:
        async with running() as sites:
            contents, digest = sites["north"].contents, hashlib.sha256(b"iban").digest()
            manifest = Manifest(4, digest, digest)
            details = Put(DETAILS + b"a/1", msgspec.msgpack.encode(Details(manifest=manifest)))
            upload = Transaction((), (Put(b"a/1", object_line(manifest, "")), details))
            with pytest.raises(GatewayError, match="cannot read a/1 to classify it"):
                await sites.write(upload)
            await contents.keep(digest, b"iban")
            await sites.write(upload)
            assert digest in sites["south"].contents.chunks
            with pytest.raises(InvalidWriteError, match="the class financial, which a file cannot store"):
                await sites.write(Put(b"a/2", FileReference(contents.add_file(b"iban"), 4).line().encode()))
            await sites.write(Put(b"a/3.log", FileReference(contents.add_file(b"text"), 4).line().encode()))
            await asyncio.sleep(10)
            assert [*sites["south"].contents.files.values()] == [b"text"]

    run(main())


@reaches("gateway.cluster.replication.classifier.SEARCHED_BYTES_MAX")
def test_patterns_accept_any_key_and_encoding() -> None:
    prefix = "ä (1)+[\t\\#&~-"
    pattern = ClassPattern.model_validate({"class": "a", "key": f"{prefix}*.x", "content": "iban"})
    classify = PatternClassifier([pattern]).classify
    for content in (b"\xff\x00iban\xc3", "iban".encode("utf-16"), bytes(SEARCHED_BYTES_MAX - 4) + b"iban"):
        assert classify(f"{prefix}\n.x", content) == ("a", 1)
    assert classify(f"{prefix}.x", bytes(SEARCHED_BYTES_MAX - 3) + b"iban") is None
    assert classify(f"{prefix}_x", b"iban") is None
