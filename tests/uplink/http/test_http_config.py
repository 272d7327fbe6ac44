"""The configuration of the HTTP and InfluxDB uplinks, and `explain` and `plan` for them."""

import pytest

from tests.uplink.batching.sites import command, write
from tests.uplink.http.sender import secret

HTTP = {"kind": "http", "url": "http://127.0.0.1:1/in"}
INFLUX = {"kind": "influx", "url": "http://127.0.0.1:1", "database": "plant"}
BASIC = {"username": "u", "password_file": "secret"}


@pytest.mark.parametrize(
    ("uplink", "rule", "error"),
    [
        ({**HTTP, "url": "http://u:s3cret@127.0.0.1"}, {}, "a user name or password in the URL"),
        ({**HTTP, "url": "127.0.0.1/?key=s3cret"}, {}, "does not start with http://HOST"),
        ({**HTTP, "headers": {"X-Key": "s3cret\r\nHost: x"}}, {}, "a value that a header cannot carry"),
        ({**HTTP, "headers": {"X Key": "s3cret"}}, {}, "the header name 'X Key'"),
        ({**HTTP, "headers": {"Content-Length": "1"}}, {}, "the gateway controls it"),
        ({**HTTP, "headers": {"X-Key": "{token}"}}, {}, "{token} without token_file"),
        ({**HTTP, **BASIC, "token_file": "secret"}, {}, "a login with username and with token_file"),
        ({**HTTP, **BASIC, "username": "a:b"}, {}, "a user name with a colon"),
        ({**HTTP, "client": "c", "secret_file": "secret"}, {}, "client without token_url"),
        ({**HTTP, "token_file": "lines"}, {}, "a token that a header cannot carry"),
        ({**HTTP, "ca": "secret"}, {}, "ca without TLS"),
        ({**HTTP, "body": "lines"}, {"format": "cbor"}, "body: array or single"),
        (HTTP, {"format": "senml", "base_name": ""}, "an empty base_name"),
        ({**INFLUX, "bucket": "b", "org": "o"}, {}, "database and bucket"),
        ({**HTTP, "kind": "influx"}, {}, "neither database nor bucket"),
        ({**INFLUX, "org": "o"}, {}, "org without bucket"),
        ({**INFLUX, "url": "http://127.0.0.1:1/api/v2/write"}, {}, "the URL of the write endpoint"),
        (INFLUX, {"time": "ms"}, "time with an uplink of kind influx"),
        (INFLUX, {"rename": {"tag": {"speed": "time"}}}, "a name that is not 'time'"),
        (INFLUX, {"measurement": "m", "tags": {}}, "one series for the values of different devices"),
        (INFLUX, {"topic": "{tag}", "measurement": "{device}", "tags": {}}, "values of different tags"),
    ],
)
def test_check_refuses(uplink, rule, error, tmp_path):
    secret(tmp_path, "s3cret")
    secret(tmp_path, "s3cret\nmore", "lines")
    code, output = command("check", write(tmp_path, uplink, [rule]))
    assert code != 0
    assert error in output
    assert "s3cret" not in output


def test_a_password_without_tls_is_warned_about(tmp_path):
    secret(tmp_path, "s3cret")
    code, output = command("check", write(tmp_path, {**INFLUX, **BASIC, "url": "http://192.0.2.1"}, [{}]))
    assert code == 0
    assert "sent unencrypted to 192.0.2.1" in output


@pytest.mark.parametrize(
    ("uplink", "rule", "payload"),
    [
        (HTTP, {}, '{"device":"press","v":{"speed":7'),
        (INFLUX, {}, "press,gateway=gw speed=7i"),
        (INFLUX, {"topic": "{device}/{tag}"}, "speed,device=press,gateway=gw v=7i"),
        (INFLUX, {"measurement": "plant"}, "plant,device=press,gateway=gw speed=7i"),
    ],
)
def test_explain_and_plan(uplink, rule, payload, tmp_path):
    keys = {"url": "http://127.0.0.1:1/?key=s3cret", "headers": {"X-Key": "s3cret"}}
    write(tmp_path, uplink | keys, [rule], alarms={"publish": [{"uplink": "out"}]})
    code, explained = command("explain", "press/speed", tmp_path, "--value", "7")
    assert code == 0
    assert payload in explained
    code, plan = command("plan", tmp_path)
    assert code == 0
    assert "out" in plan
    assert "s3cret" not in explained + plan


@pytest.mark.slow
@pytest.mark.parametrize(
    ("uplink", "rule", "warning"),
    [
        (INFLUX, {"topic": "{device}/{tag}"}, "2001 measurements, of which InfluxDB 3 Core stores only 2000"),
        (INFLUX, {}, "2001 tags in the measurement plc, which can exceed 500 columns"),
        (INFLUX, {"topic": "{device}/{tag}", "measurement": "readings"}, ""),
        (INFLUX, {"match": "plc/t1"}, ""),
        ({**INFLUX, "retention_policy": "autogen"}, {"topic": "{device}/{tag}"}, ""),
    ],
)
def test_check_warns_of_the_limits_of_influxdb_3(uplink, rule, warning, tmp_path):
    tags = {f"t{n}": {"at": f"hr:{n}", "type": "uint16"} for n in range(2001)}
    devices = {"plc": {"link": "plc", "unit": 1, "tags": tags}}
    code, output = command("check", write(tmp_path, uplink, [rule], devices=devices))
    assert (code, warning in output, "InfluxDB 3" in output) == (0, True, bool(warning))
