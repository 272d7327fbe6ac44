"""The configuration of the Kafka uplink, and the kernel's handling of an uplink that sends batches."""

import pytest

from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.estimates.costs import link_costs
from gateway.pipeline.plan.estimates.data_volume import REQUEST_BYTES, estimate_data_rates
from tests.uplink.batching.sites import command, load, write

KAFKA = {"kind": "kafka", "brokers": ["127.0.0.1"]}
MQTT = {"kind": "mqtt", "url": "mqtt://127.0.0.1"}
RULE = {"topic": "plant.values"}


@pytest.mark.parametrize(
    ("uplink", "rules", "sections", "error"),
    [
        (KAFKA, [{"topic": "plant/{device}"}], {}, "the topic 'plant/press', expected a Kafka topic"),
        (KAFKA, [{"topic": ".."}], {}, "expected a Kafka topic"),
        (KAFKA, [{"topic": "x" * 250}], {}, "expected a Kafka topic"),
        (KAFKA, [{}], {}, "no 'topic'"),
        (KAFKA, [{**RULE, "retain": True}], {}, "retain with an uplink of kind kafka"),
        (KAFKA, [{**RULE, "table": "t"}], {}, "table with an uplink of kind kafka"),
        (MQTT, [{"topic": "{device}", "table": "t"}], {}, "table with an uplink of kind mqtt"),
        (KAFKA, [{**RULE, "on_slow_line": {"compress": True}}], {}, "compress with an uplink of kind kafka"),
        (KAFKA, [RULE, {**RULE, "match": "press/*"}], {}, "duplicate metric press/speed"),
        (KAFKA, [RULE], {"commands": [{"uplink": "out", "topic": "{device}.{tag}"}]}, "receives no commands"),
        (KAFKA, [RULE], {"alarms": {"commands": [{"uplink": "out", "topic": "a"}]}}, "receives no commands"),
        (MQTT, [], {"alarms": {"publish": [{"uplink": "out"}]}}, "no 'topic'"),
        ({**KAFKA, "ca": "ca.pem"}, [RULE], {}, "ca without TLS"),
        ({**KAFKA, "username": "u"}, [RULE], {}, "username without password_file"),
        ({**KAFKA, "sasl": "scram-sha-256"}, [RULE], {}, "sasl without username"),
        ({**KAFKA, "username": "u", "password_file": "absent"}, [RULE], {}, "absent"),
        ({**KAFKA, "backoff": {"min": "2m"}}, [RULE], {}, "min at or below max"),
    ],
)
def test_check_refuses(uplink, rules, sections, error, tmp_path):
    code, output = command("check", write(tmp_path, uplink, rules, **sections))
    assert code != 0
    assert error in output


def test_devices_and_rules_share_a_topic(tmp_path):
    rules = [{**RULE, "match": "*/speed"}, {**RULE, "match": "*/temp", "format": "influx"}]
    code, output = command("check", write(tmp_path, KAFKA, rules, alarms={"publish": [{"uplink": "out"}]}))
    assert code == 0, output


def test_explain_shows_a_payload_that_names_its_device(tmp_path):
    _, output = command("explain", "press/speed", write(tmp_path, KAFKA, [RULE]), "--value", "7")
    assert 'plant.values {"device":"press","v":{"speed":7}' in output
    assert "out, json, in batches" in output
    assert "QoS" not in output


def test_plan_counts_fewer_requests_for_a_longer_interval(tmp_path):
    def bytes_per_s(every):
        compiled = compile_site(load(tmp_path, {**KAFKA, "batch": {"every": every}}, [RULE]))
        (rate,) = estimate_data_rates(compiled, link_costs(compiled), share=1.0)
        return rate.bytes_per_s

    assert bytes_per_s("1s") - bytes_per_s("10s") == pytest.approx(0.9 * REQUEST_BYTES)
    assert command("plan", tmp_path)[0] == 0
