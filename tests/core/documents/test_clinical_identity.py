"""Tests for comparing patients and orders."""

from __future__ import annotations

import pytest

from gateway.core.documents.clinical_identity import (
    DoubtfulMatchError,
    Identifier,
    Match,
    OrderIdentity,
    PatientIdentity,
    select_match,
)
from gateway.core.documents.patients import Patient


def numbers(text):
    return tuple(Identifier(*number.split("/")) if number != "-" else None for number in text.split())


@pytest.mark.parametrize(
    ("one", "other", "expected"),
    [("1/A", "1/A", "same"), ("1/A", "1/B", "different"), ("1/A/1.2", "1/B/1.2", "same"),
     ("1/A/1.2", "1/A/1.3", "different"), ("1/A", "1//1.2", "possible"), ("1/A", "1", "possible"),
     ("1/A//MR", "1/A//SS", "different"), ("1/A 2/B//PI", "2/B", "same"), ("1/A 9/B", "2/A 9/B", "different"),
     ("1/A 2/A//AN", "2/A", "different"), ("1/A//MR 2/A//MR", "2/A", "same"), ("", "", "different"),
     ("1/A//MR", "1/A//PI", "same"), ("1/A//MR 2/A//PI", "1/A//PI 3/A//MR", "conflict"),
     ("1/A 9/B//SS", "9/B//SS 2/A", "conflict"), ("1/A 9/B//SS", "8/B//SS 1/A", "same")],
)  # fmt: skip
def test_patients(one, other, expected):
    one, other = PatientIdentity(numbers(one)), PatientIdentity(numbers(other))
    assert one.compare(other) is other.compare(one) is Match(expected)


@pytest.mark.parametrize(
    ("one", "other", "expected"),
    [("P F", "- F", "same"), ("P/A -", "P F", "possible"), ("P F", "P G", "different"),
     ("P F", "Q F", "conflict"), ("1 -", "- 1", "different"), ("P/A -", "P/B -", "different")],
)  # fmt: skip
def test_orders(one, other, expected):
    one, other = OrderIdentity(*numbers(one)), OrderIdentity(*numbers(other))
    assert one.compare(other) is other.compare(one) is Match(expected)


def test_selection_needs_a_single_best_candidate():
    assert select_match([(Match.POSSIBLE, 1), (Match.SAME, 2)], noun="order") == 2
    assert select_match([(Match.POSSIBLE, 1), (Match.DIFFERENT, 2)], noun="order") == 1
    assert select_match([(Match.DIFFERENT, 1)], noun="order") is None
    for candidates in ([(Match.POSSIBLE, 1), (Match.POSSIBLE, 2)], [(Match.CONFLICT, 1)]):
        with pytest.raises(DoubtfulMatchError):
            select_match(candidates, noun="order")


def test_device_assignments_compare_the_ids_of_authorities():
    unnamed = Patient(number="1", authority="1.2", authority_id="1.2", older_authority="A")
    assert unnamed.is_same(Patient(number="1", authority="B", authority_id="1.2"))
    assert unnamed.is_same(Patient(number="1", authority="A"))  # as the first release stored it
    assert not unnamed.is_same(Patient(number="1", authority="A", authority_id="1.3"))


def test_identities_are_not_printed():
    assert "4711" not in f"{numbers('4711')} {PatientIdentity(numbers('4711'))}"
