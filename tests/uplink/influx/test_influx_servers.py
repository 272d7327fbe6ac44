"""What InfluxDB 1 and VictoriaMetrics store, and what is set aside."""

import json

import msgspec
import pytest

from gateway.aio import connection_steps
from gateway.core.batch import BatchKind, Recurrence
from gateway.core.quality import BAD, COMM_LOST, UNCERTAIN
from gateway.uplink.batching.sink import NotReadyError
from gateway.uplink.influx.current_values import HEARTBEATS_MAX
from gateway.uplink.influx.victoria import TEXT_BYTES_MAX
from tests.support.declared_limits import reaches
from tests.support.influxdb import PASSWORD, USER, influxdb, victoria_metrics
from tests.uplink.http.sender import NOW_NS, Sender, last_step, scan, secret

pytestmark = pytest.mark.interop

DAY_NS = 86_400 * 10**9
TEXT = 'a "b", c=d \0 \'; DROP DATABASE x; ü \\'


@pytest.fixture(scope="module")
def influx(tmp_path_factory):
    with influxdb(tmp_path_factory.mktemp("influxdb"), needs_login=True) as server:
        yield server


@pytest.fixture(scope="module")
def victoria(tmp_path_factory):
    with victoria_metrics(tmp_path_factory.mktemp("victoria"), "-retentionPeriod=3d") as server:
        yield server


@pytest.fixture
def uplink(influx, tmp_path):
    login = {"username": USER, "password_file": secret(tmp_path, PASSWORD)}
    database = influx.create_database("WITH DURATION 30d")
    return {"kind": "influx", "url": f"http://127.0.0.1:{influx.port}", "database": database, **login}


def stored(influx, uplink, columns="*"):
    """Return all rows by their time after `NOW_NS`."""
    rows = influx.query(f"SELECT {columns} FROM /./", uplink["database"])
    return {
        row.pop("time") - NOW_NS: {k: v for k, v in row.items() if k not in {"gateway", "ts"}} for row in rows
    }


def test_names_and_values_arrive_unchanged(influx, uplink, tmp_path):
    values = {'a "b", c=d': TEXT, "max": 2**63 - 1, "min": -(2**63), "on": True, "small": 1e-7, "温度": 1.5}
    with Sender(tmp_path, {**uplink, "compression": "gzip"}) as sender:
        sender.deliver(scan(values, device="a b,c"), scan({"text": "a\r\nevil x=1"}, at=1, device="a b,c"))
    assert stored(influx, uplink) == {0: values, 1: {"text": "a\r\\nevil x=1"}}
    assert influx.query("SHOW MEASUREMENTS", uplink["database"]) == [{"name": "a b,c"}]


def test_a_bad_value_is_absent_with_its_quality(influx, uplink, tmp_path):
    values = {"lost": 0.0, "nan": float("nan"), "huge": 2**63, "doubt": 5}
    with Sender(tmp_path, uplink) as sender:
        sender.deliver(scan(values, quality=(BAD | COMM_LOST, 0, 0, UNCERTAIN)))
    qualities = {"lost_q": "bad/comm-lost", "nan_q": "bad/invalid", "huge_q": "bad/overflow"}
    assert stored(influx, uplink) == {0: {**qualities, "doubt": 5, "doubt_q": "uncertain"}}


def test_values_of_one_tag_with_the_same_time_are_all_kept(influx, uplink, tmp_path):
    burst = msgspec.structs.replace(scan({"a": 1}, kind=BatchKind.EVENT), values=(1, 1, 2), columns=(0, 0, 0))
    later = {"source_time_ns": NOW_NS + 10}
    with Sender(tmp_path, uplink) as sender:
        sender.deliver(burst, scan({"a": 3}, **later), scan({"a": 3}, **later))  # the last is a heartbeat
        sender.deliver(scan({"a": 3}, quality=BAD, **later), scan({"a": 4}, **later))
    values = {0: 1, 1: 1, 2: 2, 10: 3, 12: 4}
    assert stored(influx, uplink) == {11: {"a_q": "bad"}} | {at: {"a": value} for at, value in values.items()}
    origins = [row["ts"] for row in influx.query("SELECT ts FROM press", uplink["database"])]
    assert origins == ["gateway"] * 3 + ["device"] * 3


def test_equal_times_are_kept_across_a_restart_and_with_another_time_between(influx, uplink, tmp_path):
    def event(value, source, **marks):
        return scan({"a": value}, kind=BatchKind.EVENT, source_time_ns=NOW_NS + source, **marks)

    with Sender(tmp_path, uplink) as sender:
        sender.deliver(event(1, 10), event(2, 20), event(3, 10))
        sender.send(sender.rows(event(4, 20)))
        sender.rows(event(5, 20), event(6, 30))  # unconfirmed at the stop, so they are encoded again
    with Sender(tmp_path, uplink) as sender:
        sender.deliver(event(4, 20, recurrence=Recurrence.STATE), event(5, 20), event(6, 30), event(7, 10))
    values = {at: row["a"] for at, row in stored(influx, uplink).items()}
    assert values == {10: 1, 11: 3, 12: 7, 20: 2, 21: 4, 22: 5, 30: 6}


@pytest.mark.parametrize("confirmed", [0, 2], ids=["in one request", "divided"])
def test_a_crash_within_a_burst_of_messages_replaces_none_of_them(influx, uplink, tmp_path, confirmed):
    burst = [scan({"a": value}, kind=BatchKind.EVENT, epoch=1) for value in (1, 2, 3)]
    with Sender(tmp_path, uplink) as sender:
        sender.deliver(*burst[:confirmed])
        sender.deliver(*burst[confirmed:])
        sender.sink._times_file.stage = lambda: None
    with Sender(tmp_path, uplink) as sender:
        sender.sink._times_file._ports.position = lambda: (2, 0)
        sender.deliver(*burst[confirmed:], scan({"a": 4}, at=10**6, kind=BatchKind.EVENT, epoch=2))
    rows = stored(influx, uplink, "a, a_q")
    repeats = [{"a": 3, "a_q": "uncertain/possible-repeat"}] * bool(confirmed)
    assert [rows[at] for at in sorted(rows)] == [{"a": 1}, {"a": 2}, {"a": 3}, *repeats, {"a": 4}]
    assert max(rows) == 10**6


@reaches("gateway.uplink.influx.current_values.HEARTBEATS_MAX")
def test_a_late_change_corrects_the_heartbeats_after_it_also_after_a_restart(influx, uplink, tmp_path):
    marks = {"kind": BatchKind.SNAPSHOT, "source_time_ns": NOW_NS, "recurrence": Recurrence.STATE}
    times = [10 * n for n in range(1, HEARTBEATS_MAX + 4)]
    with Sender(tmp_path, uplink) as sender:
        sender.deliver(*[scan({"a": 1, "b": 1}, confirmed=(NOW_NS + at, 0), **marks) for at in times])
    with Sender(tmp_path, uplink) as sender:
        sender.deliver(scan({"a": 2, "b": 2}, kind=BatchKind.EVENT, source_time_ns=(NOW_NS + 55, NOW_NS + 5)))
    rows = stored(influx, uplink)
    assert [rows[at]["a"] for at in times] == [1 if at < 55 else 2 for at in times]
    assert [rows[at]["b"] for at in times] == [1] * 3 + [2] * HEARTBEATS_MAX
    origins = [row["ts"] for row in influx.query("SELECT ts FROM press", uplink["database"])]
    assert origins == ["gateway" if at in times else "device" for at in sorted(rows)]


def test_only_current_states_get_the_time_of_the_gateway(influx, uplink, tmp_path):
    values = {"old": 1, "recent": 2, "total": 3}
    marks = {
        "source_time_ns": (NOW_NS - 40 * DAY_NS, NOW_NS - DAY_NS, NOW_NS - 40 * DAY_NS),
        "recurrence": (Recurrence.STATE, Recurrence.STATE, Recurrence.PAST),
    }
    first = scan(values, kind=BatchKind.EVENT, confirmed=(NOW_NS, 0), **marks)
    with Sender(tmp_path, uplink) as sender:
        sender.deliver(
            first, first, scan(values, kind=BatchKind.SNAPSHOT, confirmed=(NOW_NS + 9, 0), **marks)
        )
    assert stored(influx, uplink) == {-DAY_NS: {"recent": 2}, 0: {"old": 1}, 9: {"old": 1, "recent": 2}}
    origins = [row["ts"] for row in influx.query("SELECT ts FROM press", uplink["database"])]
    assert origins == ["device", "gateway", "gateway"]
    assert {payload.split()[1] for payload, _ in sender.refused} == {b'total=3i,ts="device"'}


@pytest.mark.parametrize("has_crashed", [False, True])
def test_no_heartbeat_of_an_earlier_run_hides_the_current_state(influx, uplink, tmp_path, has_crashed):
    def state(value, source, confirmed, kind):
        marks = {"recurrence": Recurrence.STATE, "confirmed": (NOW_NS + confirmed, 0)}
        return scan({"a": value}, at=confirmed, kind=kind, source_time_ns=NOW_NS + source, **marks)

    with Sender(tmp_path, uplink) as sender:
        sender.deliver(state(1, 0, 50, BatchKind.SNAPSHOT))
        if has_crashed:
            sender.sink._times_file.stage = lambda: None
    with Sender(tmp_path, uplink) as sender:
        sender.deliver(state(2, 30, 60, BatchKind.EVENT))
        assert max(stored(influx, uplink).items()) == (60 if has_crashed else 50, {"a": 2})
        sender.deliver(scan({"a": 3}, at=70, kind=BatchKind.EVENT, source_time_ns=NOW_NS + 40))
        assert max(stored(influx, uplink).items()) == (60 if has_crashed else 50, {"a": 3})


def test_a_heartbeat_does_not_hide_a_change_from_a_late_device_clock(influx, uplink, tmp_path):
    beat = scan(
        {"a": 1, "b": 1, "c": 1},
        kind=BatchKind.SNAPSHOT,
        source_time_ns=NOW_NS,
        recurrence=Recurrence.STATE,
        confirmed=(NOW_NS + 50, 0),
    )

    def change(values, source, **marks):
        return scan(values, at=60, kind=BatchKind.EVENT, source_time_ns=NOW_NS + source, **marks)

    with Sender(tmp_path, uplink) as sender:
        sender.deliver(beat, change({"a": 2}, 30))
        assert stored(influx, uplink, "a") == {30: {"a": 2}, 50: {"a": 2}}
        sender.deliver(change({"a": 3}, 40), change({"a": 9}, 35), change({"a": 4}, 55))
        sender.deliver(change({"b": 9}, -5), change({"c": 2}, 30, quality=UNCERTAIN))
    assert {at: row["a"] for at, row in stored(influx, uplink, "a").items()} == {
        30: 2,
        35: 9,
        40: 3,
        50: 3,
        55: 4,
    }
    assert stored(influx, uplink, "b") == {-5: {"b": 9}, 50: {"b": 1}}  # an older event is not the state
    uncertain = {"c": 2, "c_q": "uncertain"}
    assert stored(influx, uplink, "c, c_q") == {30: uncertain, 50: {"c": 1}, 1_000_050: uncertain}


def test_a_value_of_another_type_goes_to_a_field_that_is_named_for_it(influx, uplink, tmp_path):
    with Sender(tmp_path, uplink) as sender:
        sender.deliver(scan({"a b": 1.5, "c": 0}))
        assert sender.deliver(*[scan({"a b": n, "c": n}, at=n) for n in range(1, 101)]) == 1
        assert "integer values of the field a b in press were stored as a b_integer" in sender.sink.remark
    with Sender(tmp_path, uplink) as restarted:
        restarted.deliver(scan({"a b": 7}, at=101, quality=UNCERTAIN), scan({"a b": 2.5}, at=102))
        set_aside = restarted.sink.load(b"press", b"press,gateway=gw a\\ b=true %d" % (NOW_NS + 103))
        assert not restarted.send([set_aside])
    assert stored(influx, uplink) == {n: {"a b_integer": n, "c": n} for n in range(1, 101)} | {
        0: {"a b": 1.5, "c": 0},
        101: {"a b_integer": 7, "a b_q": "uncertain"},
        102: {"a b": 2.5},
        103: {"a b_boolean": True},
    }
    assert sender.refused == restarted.refused == []


def test_a_moved_value_never_gets_the_field_of_another_tag(influx, uplink, tmp_path):
    other = scan({"a_integer": 5}, at=2)
    with Sender(tmp_path, uplink, layouts=[other.layout]) as sender:
        sender.deliver(scan({"a": 1.5, "b": 1.5, "b_integer": "text"}))
        sender.deliver(scan({"a": 1, "b": 2}, at=1), other)
    rows = stored(influx, uplink)
    assert (rows[1], rows[2]) == ({"a_integer_integer": 1, "b_integer_integer": 2}, {"a_integer": 5})


@pytest.mark.parametrize("rule", [{}, {"measurement": "readings"}])
def test_tags_of_any_type_can_share_a_measurement(influx, uplink, tmp_path, rule):
    values = {"oven": 1, "chiller": 1.5, "door": True, "panel": "hot"}
    scans = [scan({"temp": values[device]}, at=at, device=device) for at in range(3) for device in values]
    with Sender(tmp_path, uplink, {"topic": "{device}/{tag}", **rule}) as sender:
        sender.deliver(*scans)
    rows = influx.query("SELECT * FROM /./", uplink["database"])
    cells = [(row["device"], value) for row in rows for key, value in row.items() if key[0] == "v"]
    assert sorted(cells) == sorted(3 * list(values.items()))


@pytest.mark.parametrize("batch_size", [1, 4])
def test_a_conflict_in_one_shard_does_not_affect_another(influx, uplink, tmp_path, batch_size):
    old = -9 * DAY_NS
    scans = [scan({"a": 7}, at=at) for at in (old + 1, 1, old + 2, 2)]
    with Sender(tmp_path, uplink) as sender:
        sender.deliver(scan({"a": 1.5}, at=old))
        for start in range(0, len(scans), batch_size):
            sender.deliver(*scans[start : start + batch_size])
    assert stored(influx, uplink, "a_integer") == {old + 1: {"a_integer": 7}, old + 2: {"a_integer": 7}}
    assert stored(influx, uplink, "a") == {old: {"a": 1.5}, 1: {"a": 7}, 2: {"a": 7}}


def test_a_value_is_set_aside_with_its_refused_quality(influx, uplink, tmp_path):
    with Sender(tmp_path, uplink) as sender:
        sender.deliver(scan({"a_q": 192}))
        sender.deliver(scan({"a": 1, "b": 2}, at=1, quality=(UNCERTAIN, 0)))
    assert stored(influx, uplink) == {0: {"a_q": 192}, 1: {"b": 2}}
    assert [payload.split()[1] for payload, _ in sender.refused] == [b'a=1i,a_q="uncertain"']


def test_a_conflict_within_the_first_batch_blocks_nothing(influx, uplink, tmp_path):
    with Sender(tmp_path, uplink) as sender:  # InfluxDB names no field here, and stores no line
        sender.deliver(scan({"a": 1.5, "c": 0}), scan({"a": "text", "c": 1}, at=1))
    assert stored(influx, uplink) == {0: {"a": 1.5, "c": 0}, 1: {"a_string": "text", "c": 1}}


def test_values_beyond_the_retention_are_set_aside(influx, uplink, tmp_path):
    old = [scan({"a": n, "b": n}, at=n - 40 * DAY_NS) for n in range(64)]
    with Sender(tmp_path, uplink) as sender:
        assert sender.deliver(*old, scan({"a": 7})) < 20
    assert stored(influx, uplink) == {0: {"a": 7}}
    assert [reason for _, reason in sender.refused] == ["points beyond retention policy"] * 64


def test_alarms_of_any_type_share_a_measurement(influx, uplink, tmp_path):
    alarm = {
        "name": "press/a:high",
        "device": "press",
        "state": "active",
        "changed": "2099-01-01T00:00:00.123Z",
    }
    changes = [{**alarm, "value": value, "sequence": n} for n, value in enumerate((4, 4.5, TEXT, 2**60))]
    with Sender(tmp_path, uplink) as sender:
        assert not sender.send(sender.alarm_rows(*[json.dumps(change).encode() for change in changes]))
    rows = influx.query("SELECT * FROM alarms", uplink["database"])
    assert [row.get("value") or row["value_text"] for row in rows] == [4, 4.5, TEXT, str(2**60)]
    assert (rows[0]["time"], rows[0]["gateway"]) == (4_070_908_800_123_000_000, "gw")


@pytest.mark.parametrize(
    ("keys", "reason"),
    [
        ({"database": "a&b c"}, "the database 'a&b c' does not exist"),
        ({"retention_policy": "absent"}, "the retention policy 'absent' does not exist"),
        ({"username": "other"}, "401 Unauthorized: check the login"),
        ({"database": None, "org": "o", "bucket": "b"}, "use `database` for InfluxDB 1"),
    ],
)
def test_values_wait_for_a_wrong_setup(keys, reason, uplink, tmp_path):
    settings = {key: value for key, value in (uplink | keys).items() if value is not None}
    with Sender(tmp_path, settings) as sender:
        with pytest.raises(NotReadyError, match=reason):
            sender.open()
        with pytest.raises(NotReadyError, match=reason):
            sender.send(sender.rows(scan({"a": 1})))


def test_the_connection_test_stores_nothing(influx, victoria, uplink, tmp_path, monkeypatch):
    monkeypatch.setattr(connection_steps, "REJECTION_WAIT_S", 0)
    assert last_step(tmp_path, uplink).startswith("Write True: the server permits writing")
    assert influx.query("SHOW MEASUREMENTS", uplink["database"]) == []
    assert last_step(tmp_path, {**uplink, "database": "x"}) == "Write False: the database 'x' does not exist"
    url = f"http://127.0.0.1:{victoria.port}"
    assert last_step(tmp_path, {**uplink, "url": url}).startswith("Write True: VictoriaMetrics")
    assert "does not know this path" in last_step(tmp_path, {**uplink, "url": f"{url}/wrong"})


def at_victoria(victoria, **keys):
    return {"kind": "influx", "url": f"http://127.0.0.1:{victoria.port}", "org": "o", "bucket": "b", **keys}


def exported(victoria, device):
    return {
        (series["metric"]["__name__"].removeprefix(f"{device}_"), series["metric"].get("text")): series[
            "values"
        ]
        for series in victoria.export(f'{{__name__=~"{device}_.*"}}')
    }


def test_victoria_metrics_gets_texts_and_qualities_as_labels_and_never_as_zero(victoria, tmp_path):
    text = TEXT.replace("\0", "\1")
    values = {"lost": 0.0, "a, b=c": 1.5, "mode": text, "empty": "", "big": 2**53 + 1, "on": True, "n": 2**53}
    with Sender(tmp_path, at_victoria(victoria)) as sender:
        sender.deliver(scan(values, device="texts", quality=(BAD | COMM_LOST, 0, 0, 0, 0, 0, 0)))
        sender.deliver(scan({"nul": TEXT}, device="texts", at=10**9))
    assert exported(victoria, "texts") == {
        ("lost_q_info", "bad/comm-lost"): [1],
        ("a, b=c", None): [1.5],
        ("mode_info", text): [1],
        ("nul_info", TEXT): [1],
        ("empty_info", None): [1],
        ("big_info", "9007199254740993"): [1],
        ("on", None): [1],
        ("n", None): [2**53],
        ("ts_info", "gateway"): [1, 1],
    }
    assert not sender.refused


@reaches("gateway.uplink.influx.victoria.TEXT_BYTES_MAX")
def test_what_victoria_metrics_would_drop_is_set_aside(victoria, tmp_path):
    times = {1: -4 * DAY_NS, 2: -2 * DAY_NS, 3: DAY_NS, 4: 3 * DAY_NS}
    texts = {"fits": "x" * TEXT_BYTES_MAX, "long": "x" * (TEXT_BYTES_MAX + 1), 'a"b': 1}
    with Sender(tmp_path, at_victoria(victoria), {"fields": {"v": "value"}}) as sender:
        sender.deliver(
            *[scan({"a": n}, device="old", at=at) for n, at in times.items()], scan(texts, device="old")
        )
        with pytest.raises(ValueError, match="not valid in line protocol"):
            sender.sink.load(b"old", b"old a=text 1")
    assert exported(victoria, "old") == {("a", None): [2, 3], ("fits_info", texts["fits"]): [1]}
    expected = (
        "retention of VictoriaMetrics (3d",
        "ahead of the clock",
        "a text of 1025 bytes",
        "with a quote",
    )
    assert all(text in reason for text, (_, reason) in zip(expected, sender.refused, strict=True))
    metrics = victoria.request("GET", "/metrics")[1].decode().splitlines()
    assert {line[-2:] for line in metrics if line.startswith(("vm_rows_ignored", "vm_rows_invalid"))} == {
        " 0"
    }
