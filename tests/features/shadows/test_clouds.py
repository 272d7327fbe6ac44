"""`sync` with mocks of AWS IoT shadows and Azure twins, in virtual time."""

from __future__ import annotations

import asyncio
import json
from functools import wraps

import msgspec
import pytest

from gateway.config.load import load
from gateway.core.command import Arrival, CommandResult, Outcome
from gateway.core.errors import LinkError
from gateway.core.quality import BAD, COMM_LOST
from gateway.features.shadows.cloud_protocols import AwsShadow, AzureTwin
from gateway.features.shadows.plan import SyncPlan
from gateway.features.shadows.service import topics
from gateway.pipeline.flow.uplink import CommandMessage
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.features.shadows.cloud_mocks import AwsShadowService, AzureTwinService
from tests.features.shadows.shadow_site import SITE
from tests.features.shadows.sync_rig import SET_70, SyncRig
from tests.pipeline.plan.site_errors import errors_in
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

TOPICS = {"aws": "$aws/things/{device}/shadow/update", "azure": "$iothub/twin"}
both = pytest.mark.parametrize("cloud", TOPICS)


def write_site(folder, topic, rule="newest", tags=(), site=SITE):
    more = "".join(
        f"      {name}: {{at: 'hr:{4 * n + 8}', type: uint64, write: {{}}}}\n" for n, name in enumerate(tags)
    )
    text = site.replace("plant/{device}/shadow", topic).replace("RULE", rule).replace("sync:", f"{more}sync:")
    (folder / "gateway.yaml").write_text(text)
    return folder


def in_virtual_time(test):
    return wraps(test)(lambda **arguments: run(test(**arguments)))


class CloudRig(SyncRig):
    def __init__(self, folder, cloud, rule="newest", values=None, previous=None):
        site = load(write_site(folder, TOPICS[cloud], rule, values or ()), kinds())
        super().__init__(compile_site(site), previous and previous.disk)
        self.values |= values or {}
        self.is_aws, self.is_mute, self.requests, self.ids = cloud == "aws", False, [], []
        self.cloud = AwsShadowService("$aws/things/press/shadow", None) if self.is_aws else AzureTwinService()
        if previous:
            self.cloud, self.rig.clock.now_ns = previous.cloud, previous.rig.clock.now_ns
        self.cloud.now_s = lambda: self.now_ms() // 1000

    @property
    def reported(self):
        return self.cloud.reported if self.is_aws else self.cloud.reported.get("press", {})

    def want(self, **values):
        messages = self.cloud.set_desired(values if self.is_aws else {"press": values})
        self.deliver(messages)
        return messages

    def deliver(self, messages, retained=False):
        for topic, payload in messages if self.connection and not self.is_mute else ():
            self.service.on_message(
                CommandMessage(
                    uplink="cloud",
                    topic=topic,
                    payload=payload,
                    arrival=Arrival(retained=retained),
                    acknowledge=lambda: None,
                    reply=lambda *_: None,
                )
            )

    def command_70(self):
        self.values["sp"] = 70
        self.service.on_command_result(SET_70, CommandResult(id="1", outcome=Outcome.SENT))

    async def execute(self, command, **options):
        self.ids.append(command.id)
        return await super().execute(command, **options)

    async def _publish(self, uplink, topic, payload):
        if not self.connection:
            raise LinkError("down")
        self.requests.append((topic.decode(), payload))
        asyncio.get_running_loop().call_soon(self.deliver, self.cloud.handle(topic.decode(), payload))

    async def ready(self):
        await self.start()
        await self.seconds(2)
        return self

    async def reconnect(self):
        self.connection = len(self.requests) + 1
        await self.seconds(4)


@both
@in_virtual_time
async def test_values_are_reported_and_a_desired_value_is_written_once(tmp_path, cloud):
    rig = await CloudRig(tmp_path, cloud).ready()
    assert "get" in rig.requests[0][0].lower()
    assert rig.reported == {"sp": 50, "mode": 1, "temp": 20}
    messages = rig.want(sp=80)
    await rig.seconds(3)
    assert (rig.writes, rig.reported) == ([("sp", 80)], {"sp": 80, "mode": 1, "temp": 20})
    assert b"temp" not in rig.requests[-1][1]
    count = len(rig.requests)
    await rig.seconds(15)
    assert len(rig.requests) == count
    rig.values["sp"] = 60
    rig.deliver(messages)
    await rig.reconnect()
    assert rig.writes == [("sp", 80)]
    assert "reports a different one" in rig.reported["_delta"]["sp"]
    rig.want(sp=80)
    await rig.seconds(3)
    assert rig.writes == [("sp", 80)] * 2
    assert "_delta" not in rig.reported


@both
@in_virtual_time
async def test_changes_in_the_same_second_are_different_commands(tmp_path, cloud):
    rig = await CloudRig(tmp_path, cloud).ready()
    for value in (80, 81):
        rig.want(sp=value)
        await asyncio.sleep(0.3)
    assert rig.writes == [("sp", 80), ("sp", 81)]
    assert len(set(rig.ids)) == 2


@both
@in_virtual_time
async def test_invalid_desired_values_are_explained_until_null_removes_them(tmp_path, cloud):
    rig = await CloudRig(tmp_path, cloud).ready()
    rig.want(temp=5, spp=1, sp="high")
    await rig.seconds(2)
    reasons = rig.reported["_delta"]
    assert ("read-only" in reasons["temp"], "did you mean" in reasons["spp"], "high" in reasons["sp"]) == (
        True,
    ) * 3
    rig.want(temp=None)
    await rig.seconds(2)
    assert rig.reported["_delta"].keys() == {"spp", "sp"}
    rig.deliver(rig.cloud.set_desired(None if rig.is_aws else {"press": None}))
    await rig.seconds(2)
    assert ("_delta" in rig.reported, rig.writes) == (False, [])


@both
@in_virtual_time
async def test_a_bad_value_is_removed_and_other_programs_keys_stay(tmp_path, cloud):
    rig = await CloudRig(tmp_path, cloud).ready()
    rig.reported["firmware"] = "1.2"
    await rig.reconnect()
    scan, rig.scan = rig.scan, lambda: scan(BAD | COMM_LOST)
    await rig.seconds(2)
    assert rig.reported == {
        "firmware": "1.2",
        "_quality": dict.fromkeys(("sp", "mode", "temp"), "bad/comm-lost"),
    }
    rig.scan = scan
    await rig.seconds(2)
    assert rig.reported == {"firmware": "1.2", "sp": 50, "mode": 1, "temp": 20}


@pytest.mark.parametrize(
    ("cloud", "age_s", "reason"),
    [("aws", 2, ""), ("aws", 40, "ago, but only"), ("azure", 2, "age is unknown")],
)
@in_virtual_time
async def test_a_value_set_during_an_outage_is_written_only_if_known_to_be_recent(
    tmp_path, cloud, age_s, reason
):
    rig = await CloudRig(tmp_path, cloud).ready()
    rig.connection = 0
    rig.want(sp=80)
    await rig.seconds(age_s)
    await rig.reconnect()
    assert rig.writes == ([] if reason else [("sp", 80)])
    assert reason in rig.reported.get("_delta", {}).get("sp", "")
    assert rig.view().desired == 80


@pytest.mark.parametrize(
    ("cloud", "rule", "desired"),
    [
        *[("aws", *case) for case in (("newest", 70), ("gateway", 70), ("cloud", 80), ("ask", None))],
        *[("azure", *case) for case in (("newest", 70), ("cloud", 80), ("ask", None))],
    ],
)
@in_virtual_time
async def test_a_conflict_follows_the_rule_and_does_not_rejuvenate_an_old_value(
    tmp_path, cloud, rule, desired
):
    rig = await CloudRig(tmp_path, cloud, rule).ready()
    rig.connection = 0
    rig.want(sp=80)
    await rig.seconds(40)
    rig.command_70()
    await rig.reconnect()
    assert (rig.view().desired, rig.writes) == (desired, [])
    if rig.is_aws:
        assert rig.cloud.desired == {"sp": desired or 80}
    if rule == "ask":
        assert "an operator must choose" in rig.reported["_delta"]["sp"]
        rig.command_70()
        await rig.seconds(2)
    rig.want(sp=90)  # made after the gateway's change had arrived
    await rig.seconds(2)
    assert rig.writes == [("sp", 90)]


@in_virtual_time
async def test_a_local_command_does_not_overwrite_an_unseen_change_in_aws(tmp_path):
    rig = await CloudRig(tmp_path, "aws", "cloud").ready()
    rig.cloud.set_desired({"sp": 80})  # its notification is lost
    rig.command_70()
    await rig.seconds(4)
    assert (rig.cloud.desired, rig.writes) == ({"sp": 80}, [("sp", 80)])


@both
@in_virtual_time
async def test_a_local_command_survives_a_restart_and_is_shown_in_the_cloud(tmp_path, cloud):
    rig = await CloudRig(tmp_path, cloud).ready()
    rig.want(sp=80)
    await rig.seconds(2)
    rig.connection = 0
    rig.command_70()
    await rig.service.stop()
    rig = CloudRig(tmp_path, cloud, previous=rig)
    rig.values["sp"] = 70
    await rig.ready()
    assert (rig.view().desired, rig.writes, rig.reported["sp"]) == (70, [], 70)
    if rig.is_aws:
        assert rig.cloud.desired == {"sp": 70}
    else:
        assert "at the gateway" in rig.reported["_delta"]["sp"]


@both
@in_virtual_time
async def test_a_gap_in_the_versions_requests_the_document(tmp_path, cloud):
    rig = await CloudRig(tmp_path, cloud).ready()
    rig.is_mute = True
    late = rig.want(sp=60, mode=0)
    rig.is_mute = False
    rig.want(sp=80)
    await rig.seconds(2)
    rig.deliver(late)
    await rig.seconds(1)
    assert (rig.view().desired, rig.view("mode").desired) == (80, 0)
    assert ("sp", 60) not in rig.writes


@both
@in_virtual_time
async def test_only_the_leader_talks_to_the_cloud(tmp_path, cloud):
    rig = await CloudRig(tmp_path, cloud).ready()
    plan = rig.site.plan(SyncPlan)
    rig.is_leading, rig.values["sp"], rig.requests = False, 51, []
    rig.service.connect(msgspec.structs.replace(plan, led=frozenset({("cloud", plan.shadows[0].topic)})))
    await rig.seconds(3)
    assert rig.requests == []
    rig.is_leading = True
    await rig.seconds(3)
    assert rig.reported["sp"] == 51


@in_virtual_time
async def test_many_named_shadows_stay_within_the_requests_that_a_thing_allows(tmp_path):
    tags = "{link: plc, unit: %d, tags: {sp: {at: 'hr:1', type: uint16}}}"
    devices = "devices:\n" + "".join(f"  d{n}: {tags % (n + 2)}\n" for n in range(11))
    write_site(tmp_path, "$aws/things/gw/shadow/name/{device}", site=SITE.replace("devices:\n", devices))
    rig = SyncRig(compile_site(load(tmp_path, kinds())))
    shadows, waiting = {}, []

    async def publish(_uplink, topic, payload):
        prefix = topic.decode().rpartition("/")[0]
        shadow = shadows.setdefault(prefix, AwsShadowService(prefix, lambda: 1))
        waiting.extend(shadow.handle(topic.decode(), payload))

    rig._publish, rig.is_mute = publish, False
    await rig.start()
    for _ in range(5):
        assert len(waiting) <= 10
        responses, waiting[:] = waiting[:], []
        CloudRig.deliver(rig, responses)
        await rig.seconds(1)
    assert [shadow.reported["sp"] for shadow in shadows.values()] == [50] * 12


@in_virtual_time
async def test_a_deleted_shadow_is_created_again(tmp_path):
    rig = await CloudRig(tmp_path, "aws").ready()
    rig.want(temp=5)
    await rig.seconds(2)
    rig.deliver(rig.cloud.handle("$aws/things/press/shadow/delete", b""))
    await rig.seconds(3)
    assert rig.cloud.state == {"reported": {"sp": 50, "mode": 1, "temp": 20}}


@both
@pytest.mark.parametrize("reason", ["429", "no response within 10 s"])
@in_virtual_time
async def test_a_failed_update_is_a_warning_and_is_retried_with_backoff(tmp_path, cloud, reason):
    rig = await CloudRig(tmp_path, cloud).ready()
    rig.cloud.error, rig.is_mute, rig.values["sp"] = (429, "Too many requests"), reason != "429", 51
    count = len(rig.requests)
    await rig.seconds(14)
    [warning] = rig.service.health().warnings
    assert reason in warning
    assert len(rig.requests) - count <= 5
    rig.cloud.error, rig.is_mute = None, False
    await rig.seconds(20)
    assert (rig.reported["sp"], rig.service.health().warnings) == (51, ())


@in_virtual_time
async def test_invalid_and_retained_messages_change_nothing(tmp_path):
    rig = await CloudRig(tmp_path, "aws").ready()
    topic = "$aws/things/press/shadow/update/accepted"
    invalid = [b"", b"[]", b'{"state": 1, "version": 2}', b'{"state": {"desired": {"sp": 1}}}', b"[" * 9999]
    rig.deliver([(topic, payload) for payload in invalid])
    valid = msgspec.json.encode(
        {"state": {"desired": {"sp": 1}}, "version": 2, "timestamp": rig.cloud.now_s()}
    )
    rig.deliver([(topic, valid)], retained=True)
    rig.deliver([("$aws/things/press/shadow/name/other/update/accepted", valid)])
    await rig.seconds(1)
    assert (rig.writes, rig.service.status().unusable_messages_total) == ([], len(invalid))


@in_virtual_time
async def test_a_twin_gets_names_without_dots_and_exact_large_integers(tmp_path):
    rig = await CloudRig(tmp_path, "azure", values={"motor.count": 2**64 - 1}).ready()
    assert rig.reported["motor:count"] == "18446744073709551615"
    rig.want(**{"motor:count": str(2**63 + 1)})
    await rig.seconds(2)
    assert rig.writes == [("motor.count", 2**63 + 1)]


@reaches("gateway.features.shadows.cloud_protocols.AWS_BYTES_MAX")
@reaches("gateway.features.shadows.cloud_protocols.TWIN_BYTES_MAX")
@reaches("gateway.features.shadows.cloud_protocols.TWIN_STRING_BYTES_MAX")
@pytest.mark.parametrize(
    ("cloud", "sizes", "reason"),
    [
        ("aws", [5000, 4000], "the document is full"),
        ("azure", [4096, *[4000] * 8], "the document is full"),
        ("azure", [4097, 4096], "a string has more than 4096 bytes"),
    ],
)
@in_virtual_time
async def test_a_value_that_does_not_fit_is_left_out_with_the_reason(tmp_path, cloud, sizes, reason):
    rig = await CloudRig(
        tmp_path, cloud, values={f"t{n}": "x" * size for n, size in enumerate(sizes)}
    ).ready()
    assert rig.reported["_quality"] == {"t0": f"not reported: {reason}"}
    assert ("t0" in rig.reported, len(rig.reported["t1"]), rig.reported["sp"]) == (False, sizes[1], 50)


@pytest.mark.parametrize(
    ("protocol", "value", "reason"),
    [
        (AwsShadow("$aws/things/a/shadow"), [1, None], "contains null"),
        (AwsShadow("$aws/things/a/shadow"), json.loads('{"a":' * 5 + "1" + "}" * 5), "more than 4 levels"),
        (AzureTwin(), {"a b": 1}, "cannot have the key"),
        (AzureTwin(), {"a": 2**52}, "cannot hold the integer"),
    ],
)
def test_structures_that_the_service_would_reject(protocol, value, reason):
    with pytest.raises(ValueError, match=reason):
        protocol.to_cloud(value)
    assert protocol.to_cloud({"a": None, "b": [1]}) == {"b": [1]}


@pytest.mark.parametrize(
    ("topic", "filters"),
    [
        (
            "$aws/things/{device}/shadow",
            ["$aws/things/press/shadow/+/accepted", "$aws/things/press/shadow/+/rejected"],
        ),
        (
            "$aws/things/{gateway}/shadow/name/{device}/update",
            ["$aws/things/gw/shadow/name/+/+/accepted", "$aws/things/gw/shadow/name/+/+/rejected"],
        ),
        ("$iothub/twin", ["$iothub/twin/PATCH/properties/desired/#", "$iothub/twin/res/#"]),
        ("$aws/rules/r/{device}", ["$aws/rules/r/+/set"]),
    ],
)
def test_subscriptions(tmp_path, topic, filters):
    [entry] = topics(load(write_site(tmp_path, topic), kinds()))
    assert list(entry.filters) == filters


@reaches("gateway.features.shadows.cloud_topics.THING_CHARACTERS_MAX")
@reaches("gateway.features.shadows.cloud_topics.SHADOW_CHARACTERS_MAX")
@pytest.mark.parametrize(
    ("topic", "change", "error"),
    [
        ("$aws/things/{device}/shadow/get", ("", ""), "expected $aws/things/THING/shadow/update"),
        ("$aws/things/gw/shadow/update", ("", ""), "a topic for each device"),
        ("$iothub/twin/{device}", ("", ""), "expected $iothub/twin"),
        ("$iothub/twin", ("RULE", "sum"), "which does not merge changes"),
        ("$iothub/twin", ('match: "*/*"', "documents: recipes"), "files in an Azure device twin"),
        (TOPICS["aws"], ("press:", "prüfer:"), "the thing name 'prüfer'"),
        ("$aws/things/" + "x" * 124 + "{device}/shadow", ("", ""), "at most 128"),
        ("$aws/things/gw/shadow/name/" + "x" * 60 + "{device}", ("", ""), "at most 64"),
        (TOPICS["aws"], ('"mqtt://b"', '"mqtt://b", limits: {subscriptions: 1}'), "2 subscriptions"),
    ],
)
def test_check_rejects_what_the_service_cannot_do(tmp_path, topic, change, error):
    [found] = errors_in(write_site(tmp_path, topic, site=SITE.replace(*change)))
    assert error in str(found)


@both
@in_virtual_time
async def test_a_value_that_the_cloud_repeats_is_not_written_to_another_field_point(tmp_path, cloud):
    rig = await CloudRig(tmp_path, cloud).start()
    await rig.seconds(2)
    rig.want(sp=80)
    await rig.seconds(3)
    assert rig.writes == [("sp", 80)]
    await rig.service.stop()
    rig = CloudRig(tmp_path, cloud, previous=rig)
    moved = SITE.replace("hr:1", "hr:100")
    rig.site = compile_site(load(write_site(tmp_path, TOPICS[cloud], site=moved), kinds()))
    await rig.start()
    await rig.seconds(2)
    rig.want(sp=80)
    await rig.seconds(3)
    assert rig.writes == []
    assert "the field point changes" in rig.reported["_delta"]["sp"]
    for value in (None, 80):
        rig.want(sp=value)
        await rig.seconds(3)
    assert rig.writes == [("sp", 80)]
