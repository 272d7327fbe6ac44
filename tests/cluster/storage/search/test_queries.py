"""Index queries compared with a reference model, paging during writes, and invalid queries."""

from __future__ import annotations

import math
import random
import re
from base64 import urlsafe_b64encode
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
from google.protobuf import json_format
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.storage.entries import DETAILS, Details, LabelValue, Time
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated import storage_service_pb2 as schema
from gateway.cluster.storage.search.index import EntryIndex
from gateway.cluster.storage.search.queries import CONDITIONS_MAX, Order, Page, Query
from gateway.cluster.wire.commands import Delete, Put, Transaction
from tests.cluster.storage.direct_store import DirectStore
from tests.support.declared_limits import reaches
from tests.system.waiting import ROOT

pytestmark = pytest.mark.slow

VALUES: dict[str, list[LabelValue]] = {
    "line": [1, 2, 3, 3.5, "3", -(2**63), 2**63 - 1, 0.1],
    "result": ["failed", "passed", "fail", "", "fäil", "' OR 1=1 --", "%", "fail\U0010ffff"],
    "seen": [Time(0), Time(-5), Time(10**18), True, False, float("nan")],
}
COMPARISONS: dict[int, Callable[[Any, Any], bool]] = {
    schema.COMPARISON_EQUAL: lambda found, wanted: found == wanted,
    schema.COMPARISON_LESS: lambda found, wanted: found < wanted,
    schema.COMPARISON_LESS_OR_EQUAL: lambda found, wanted: found <= wanted,
    schema.COMPARISON_GREATER: lambda found, wanted: found > wanted,
    schema.COMPARISON_GREATER_OR_EQUAL: lambda found, wanted: found >= wanted,
    schema.COMPARISON_PREFIX: lambda found, wanted: found.startswith(wanted),
}


class IndexedStore:
    """A store and its index."""

    def __init__(self, path: Path) -> None:
        self.store = DirectStore()
        self.index = EntryIndex(path)
        self.labels: dict[str, dict[str, LabelValue]] = {}
        self.orders: dict[str, Order] = {}

    def write(self, key: str, labels: dict[str, LabelValue], value: bytes = b"1") -> None:
        details = msgspec.msgpack.encode(Details(labels=labels))
        puts = (Put(key.encode(), value), Put(DETAILS + key.encode(), details))
        self.store.write(Transaction((), puts))
        self.labels[key] = labels

    def delete(self, key: str) -> None:
        self.store.write(Transaction((), (Delete(key.encode()), Delete(DETAILS + key.encode()))))
        self.labels.pop(key, None)

    def query(self, request: schema.QueryRequest, **limits: Any) -> Page:
        self.index.apply(self.store.updates_after(self.index.revision))
        reader = self.index.reader()
        try:
            return Query(request).run(reader, **{"may_read": lambda _: True, "orders": self.orders} | limits)
        finally:
            reader.close()

    def pages(self, request: schema.QueryRequest) -> Iterator[Page]:
        while True:
            page = self.query(request)
            yield page
            if not page.next_page_token:
                return
            request.page_token = page.next_page_token


@pytest.fixture
def site(tmp_path: Path) -> Iterator[IndexedStore]:
    site = IndexedStore(tmp_path / "index.sqlite")
    yield site
    site.index.close()


def keys(entries: Any) -> list[str]:
    return [entry.key.decode() for entry in entries]


def set_value(message: Any, value: LabelValue) -> None:
    if isinstance(value, Time):
        message.time.seconds, message.time.nanos = divmod(value.ns, 10**9)
    else:
        kinds = {str: "text", bool: "truth", int: "integer", float: "number"}
        setattr(message, kinds[type(value)], value)


def condition(label: str, comparison: int, value: LabelValue | None = None) -> schema.Filter:
    result = schema.Filter()
    result.label.label, result.label.comparison = label, comparison
    if value is not None:
        set_value(result.label.value, value)
    return result


# The model


def kind_of(value: LabelValue) -> int:
    kinds = [(str, 1), (Time, 4), (bool, 3), (int, 2)]
    return next((kind for type_, kind in kinds if isinstance(value, type_)), 2 if value == value else 5)


def comparable(value: LabelValue) -> Any:
    return value.ns if isinstance(value, Time) else 0 if value != value else value


def meets(filter_: schema.Filter, labels: dict[str, LabelValue]) -> bool:
    kind = filter_.WhichOneof("kind")
    if kind == "not":
        return not meets(getattr(filter_, "not"), labels)
    if kind in {"all", "any"}:
        return (all if kind == "all" else any)(meets(part, labels) for part in getattr(filter_, kind).filters)
    actual = labels.get(filter_.label.label)
    if actual is None or filter_.label.comparison == schema.COMPARISON_EXISTS:
        return actual is not None
    expected = getattr(filter_.label.value, filter_.label.value.WhichOneof("kind"))
    if filter_.label.value.HasField("time"):
        expected = Time(expected.seconds * 10**9 + expected.nanos)
    return kind_of(actual) == kind_of(expected) and COMPARISONS[filter_.label.comparison](
        comparable(actual), comparable(expected)
    )


def sort_by_labels(labels: dict[str, dict[str, LabelValue]], sort_keys: list[tuple[str, bool]]) -> list[str]:
    ordered = sorted(labels)
    for label, descending in reversed(sort_keys):
        labelled = [key for key in ordered if label in labels[key]]
        labelled.sort(
            key=lambda key: (kind_of(labels[key][label]), comparable(labels[key][label])), reverse=descending
        )
        ordered = labelled + [key for key in ordered if label not in labels[key]]
    return ordered


def any_filter(chance: random.Random, depth: int = 0) -> schema.Filter:
    kind = chance.choice(["label"] * 3 + ["all", "any", "not"] * (depth < 3))
    if kind == "label":
        label = chance.choice([*VALUES, "absent"])
        value = chance.choice([candidate for candidate in VALUES.get(label, ["x"]) if candidate == candidate])
        comparison = chance.choice([*COMPARISONS, schema.COMPARISON_EXISTS])
        if comparison == schema.COMPARISON_PREFIX and not isinstance(value, str):
            comparison = schema.COMPARISON_EQUAL
        return condition(label, comparison, None if comparison == schema.COMPARISON_EXISTS else value)
    result = schema.Filter()
    if kind == "not":
        getattr(result, "not").CopyFrom(any_filter(chance, depth + 1))
    else:
        parts = [any_filter(chance, depth + 1) for _ in range(chance.randint(1, 3))]
        getattr(result, kind).filters.extend(parts)
    return result


def test_results_and_order_match_the_reference_model(site: IndexedStore) -> None:
    chance = random.Random(7)
    for number in range(120):
        labels = {name: chance.choice(values) for name, values in VALUES.items() if chance.random() < 0.7}
        site.write(f"part/{chance.randrange(80):02}", labels)
        if number % 5 == 0:
            site.delete(f"part/{chance.randrange(80):02}")
    sizes = set()
    for _ in range(250):
        request = schema.QueryRequest(filter=any_filter(chance), page_size=chance.choice([3, 20, 100]))
        sort_keys = [(chance.choice(list(VALUES)), chance.random() < 0.5) for _ in range(chance.randrange(3))]
        for label, descending in sort_keys:
            request.sort.add(label=label, descending=descending)
        listed = [key for page in site.pages(request) for key in keys(page.entries)]
        matching = {key: labels for key, labels in site.labels.items() if meets(request.filter, labels)}
        assert listed == sort_by_labels(matching, sort_keys), request
        sizes.add(len(listed))
    assert len(sizes) > 20  # the filters vary in selectivity


def test_page_starts_after_the_last_entry_despite_concurrent_writes(site: IndexedStore) -> None:
    for number in range(30):
        site.write(f"part/{number:02}", {"line": number % 3})
    request = schema.QueryRequest(page_size=4)
    request.sort.add(label="line", descending=True)
    listed: list[str] = []
    for count, page in enumerate(site.pages(request)):
        listed += keys(page.entries)
        site.delete(listed[-1])  # the entry that the page token points to
        site.write(f"new/{count}", {"line": 9})  # sorts before the next page
    assert listed == sorted(listed, key=lambda key: (-(int(key[-2:]) % 3), key))
    assert sorted(listed) == [f"part/{number:02}" for number in range(30)]


def test_a_kept_order_gives_the_pages_of_a_new_sort_despite_writes(site: IndexedStore) -> None:
    chance = random.Random(3)

    def write() -> None:
        labels = {name: chance.choice(values) for name, values in VALUES.items() if chance.random() < 0.7}
        site.write(f"part/{chance.randrange(80):02}", labels, value=bytes(chance.randrange(4)))

    for _ in range(120):
        write()
    for _ in range(60):
        request = schema.QueryRequest(filter=any_filter(chance), page_size=chance.choice([1, 3, 20]))
        for label in chance.sample([*VALUES, "@size", "@content_type"], chance.randint(1, 2)):
            request.sort.add(label=label, descending=chance.random() < 0.5)
        for page in site.pages(request):
            assert page == site.query(request, orders=None), request
            for _ in range(chance.randrange(3)):
                site.delete(
                    chance.choice([next(reversed(site.labels)), *site.labels][: chance.choice([1, 99])])
                )
                site.index.apply(site.store.updates_after(site.index.revision))
                write()
            write()


def test_later_pages_of_a_sorted_query_do_not_sort_again(site: IndexedStore) -> None:
    for number in range(2000):
        site.write(f"{number}", {"line": number})
    request = schema.QueryRequest(filter=condition("line", schema.COMPARISON_EXISTS), page_size=10)
    request.sort.add(label="line", descending=True)
    request.page_token = site.query(request).next_page_token
    site.write("new", {"line": 1985.5})
    assert keys(site.query(request, steps_max=1).entries)[3:6] == ["1986", "new", "1985"]


def test_filters_on_built_in_attributes(site: IndexedStore) -> None:
    details = Details(content_type="image/png", written_ms=5000)
    site.store.write(
        Transaction((), (Put(b"a/1", b"12345"), Put(DETAILS + b"a/1", msgspec.msgpack.encode(details))))
    )
    site.store.write(Put(b"a/2", b"file of 7000 bytes, sha256 " + b"ab" * 32 + b", text/csv"))
    site.store.write(Put(b"b", b"12"))
    for label, comparison, value, expected in [
        ("@key", schema.COMPARISON_PREFIX, "a/", ["a/1", "a/2"]),
        ("@size", schema.COMPARISON_GREATER, 5, ["a/2"]),
        ("@size", schema.COMPARISON_LESS_OR_EQUAL, 5.0, ["a/1", "b"]),
        ("@content_type", schema.COMPARISON_EQUAL, "text/csv", ["a/2"]),
        ("@content_type", schema.COMPARISON_EXISTS, None, ["a/1", "a/2"]),
        ("@written_at", schema.COMPARISON_EQUAL, Time(5 * 10**9), ["a/1"]),
    ]:
        request = schema.QueryRequest(filter=condition(label, comparison, value))
        assert keys(site.query(request).entries) == expected
        request.filter.CopyFrom(schema.Filter(**{"not": request.filter}))
        assert keys(site.query(request).entries) == [
            key for key in ("a/1", "a/2", "b") if key not in expected
        ]
    request = schema.QueryRequest()
    request.range.bounds.first, request.range.bounds.end = "a/2", "b"
    assert keys(site.query(request).entries) == ["a/2"]
    request.range.prefix = "b"
    assert keys(site.query(request).entries) == ["b"]


def test_writing_a_value_without_labels_removes_its_labels(site: IndexedStore) -> None:
    site.write("a", {"line": 1})
    site.store.write(Put(b"a", b"by hand"))
    assert site.query(schema.QueryRequest(filter=condition("line", schema.COMPARISON_EXISTS))).entries == ()
    assert [entry.item.value for entry in site.query(schema.QueryRequest()).entries] == [b"by hand"]


def test_results_contain_only_readable_keys(site: IndexedStore) -> None:
    for number in range(10):
        site.write(f"{'mine' if number % 2 else 'theirs'}/{number}", {})
    page = site.query(schema.QueryRequest(page_size=5), may_read=lambda key: key.startswith(b"mine/"))
    assert keys(page.entries) == [f"mine/{number}" for number in range(1, 10, 2)]
    assert page.next_page_token == ""


def test_page_is_limited_by_bytes(site: IndexedStore) -> None:
    for number in range(12):
        site.write(f"{number:02}", {}, value=bytes(250_000))
    assert [len(page.entries) for page in site.pages(schema.QueryRequest())] == [9, 3]


def nested_filter(levels: int) -> schema.Filter:
    result = condition("line", schema.COMPARISON_EXISTS)
    for _ in range(levels):
        result = schema.Filter(**{"not": result})
    return result


def wide() -> schema.Filter:
    result = schema.Filter()
    result.any.filters.extend([condition("line", schema.COMPARISON_EQUAL, 1)] * (CONDITIONS_MAX + 1))
    return result


@pytest.mark.parametrize(
    ("request_", "field"),
    [
        (schema.QueryRequest(filter=schema.Filter()), "filter"),
        (schema.QueryRequest(filter=schema.Filter(all=schema.Filters())), "filter.all.filters"),
        (schema.QueryRequest(filter=nested_filter(16)), "filter" + ".not" * 16),
        (schema.QueryRequest(filter=wide()), "filter"),
        (schema.QueryRequest(filter=condition("", schema.COMPARISON_EXISTS)), "filter.label.label"),
        (schema.QueryRequest(filter=condition("@age", schema.COMPARISON_EXISTS)), "filter.label.label"),
        (schema.QueryRequest(filter=condition("line", schema.COMPARISON_EXISTS, 1)), "filter.label.value"),
        (schema.QueryRequest(filter=condition("line", schema.COMPARISON_EQUAL)), "filter.label.value"),
        (schema.QueryRequest(filter=condition("line", schema.COMPARISON_PREFIX, 1)), "filter.label.value"),
        (schema.QueryRequest(filter=condition("a", schema.COMPARISON_LESS, math.nan)), "filter.label.value"),
        (schema.QueryRequest(filter=condition("@size", schema.COMPARISON_EQUAL, "1")), "filter.label.value"),
        (schema.QueryRequest(filter=condition("line", 77, 1)), "filter.label.comparison"),
        (schema.QueryRequest(sort=[schema.SortKey(label="line"), schema.SortKey()]), "sort[1].label"),
        (schema.QueryRequest(sort=[schema.SortKey(label="line")] * 5), "sort"),
        (schema.QueryRequest(page_size=1001), "page_size"),
        (schema.QueryRequest(page_token="x"), "page_token"),
        (schema.QueryRequest(page_token="ä"), "page_token"),
    ],
)  # fmt: skip
def test_invalid_query_error_names_the_field(request_: schema.QueryRequest, field: str) -> None:
    with pytest.raises(Failure) as error:
        Query(request_)
    assert error.value.field == field


def test_example_query_in_the_manual_works(site: IndexedStore) -> None:
    text = (ROOT / "docs/gateways/storage.md").read_text()
    example = re.search(r"-d '([^']*)' \S+ edgegateway.v1.StorageService/Query", text)
    assert example
    for number, (result, line) in enumerate([("failed", 3), ("passed", 3), ("failed", 4), ("failed", 3)]):
        site.write(f"{number}", {"result": result, "line": line})
    entries = site.query(json_format.Parse(example[1], schema.QueryRequest())).entries
    assert sorted(keys(entries)) == ["0", "3"]


@given(token=st.text(min_size=1) | st.binary(min_size=1).map(lambda data: urlsafe_b64encode(data).decode()))
def test_arbitrary_page_token_is_rejected(token: str) -> None:
    with pytest.raises(Failure) as error:
        Query(schema.QueryRequest(page_token=token, sort=[schema.SortKey(label="line")]))
    assert error.value.field == "page_token"


def test_page_token_is_valid_only_for_its_query(site: IndexedStore) -> None:
    for number in range(3):
        site.write(f"{number}", {})
    token = site.query(schema.QueryRequest(page_size=1)).next_page_token
    assert keys(site.query(schema.QueryRequest(page_size=2, page_token=token)).entries) == ["1", "2"]
    for other in (
        schema.QueryRequest(page_token=token, sort=[schema.SortKey(label="@size")]),
        schema.QueryRequest(page_token=("B" if token[0] == "A" else "A") + token[1:]),
        schema.QueryRequest(page_token=token[:-4]),
    ):
        with pytest.raises(Failure, match="a token returned with a page of this query"):
            Query(other)


@reaches("gateway.cluster.storage.search.queries.STEPS_MAX")
def test_query_that_scans_too_much_is_rejected(site: IndexedStore) -> None:
    for number in range(2000):
        site.write(f"{number}", {"line": number})
    request = schema.QueryRequest(sort=[schema.SortKey(label="line")])
    assert len(site.query(request).entries) == 100
    with pytest.raises(Failure, match="a narrower range of keys"):
        site.query(request, steps_max=1)
    assert len(site.query(request).entries) == 100
