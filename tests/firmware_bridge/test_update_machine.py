"""The firmware update's state machine, interrupted at random between any two of its actions."""

import random
from collections import Counter

import pytest

from firmware_bridge.update_machine import Action, UpdateMachine
from gateway.core.contracts.firmware import GO_AHEAD_S, FirmwareOrder, FirmwareStep
from tests.firmware_bridge.model_board import ModelBoard

OLD, NEW = "01", "02"
EVENTS = {"step": 50, "time": 10, "go_ahead": 10, "when": 5, "line": 2, "gateway": 3, "power": 1, "cancel": 1}


class Scenario:
    def __init__(self, seed):
        self.chance = chance = random.Random(seed)
        self.now_s, self.permitted_until_s, self.started_s = 0, 0, None
        self.is_cancelled = self.is_disturbed = False
        self.order = chance.choice(["", "7"])
        self.board = board = ModelBoard(lambda: self.now_s, "1", OLD)
        self.always_erases = board.can_erase_pending = chance.random() < 0.8
        board.bad_hashes = {NEW} if chance.random() < 0.3 else set()
        board.on_restart = self.check_restart
        board.order(FirmwareOrder(id=self.order, version="2", image_hash=NEW, watch_s=12))

    def check_restart(self, _image_hash, is_revert):
        assert self.board.is_when_true
        assert is_revert or not self.is_cancelled
        assert is_revert or not self.order or self.now_s < self.permitted_until_s

    def step(self):
        board, was_confirmed = self.board, self.board.is_confirmed
        board.step()
        if board.running == NEW and board.is_confirmed and not was_confirmed:
            assert not self.is_cancelled
            assert not board.bad_hashes
            assert self.now_s >= self.started_s + 12
        if board.running == NEW and self.started_s is None:
            self.started_s = self.now_s
        state = board.state()
        if board.is_on and board.is_pending and (state.wait or not state.is_busy):
            assert "is pending" in state.attention
            assert not self.always_erases

    def time(self):
        self.now_s += self.chance.choice([1, 3, 11])
        self.is_disturbed |= not self.board.is_on

    def go_ahead(self):
        self.permitted_until_s = self.now_s + GO_AHEAD_S
        self.board.go_ahead(self.order, 1000)

    def when(self):
        self.board.is_when_true ^= True

    def line(self):
        self.board.is_on ^= True
        self.is_disturbed |= self.board.stored.may_be_pending

    def gateway(self):
        self.board.restart_gateway()

    def power(self):
        self.is_disturbed |= self.board.is_pending or not self.board.is_confirmed
        self.board.power_cycle()

    def cancel(self):
        self.is_cancelled = True
        self.board.cancel(self.order)

    def run(self):
        board = self.board
        for event in self.chance.choices([*EVENTS], EVENTS.values(), k=60):
            getattr(self, event)()
        board.is_on = board.is_when_true = board.can_erase_pending = True
        for _ in range(100):
            self.now_s += 1
            self.go_ahead()
            self.step()
        state = board.state()
        assert (state.is_busy, board.is_pending, board.is_confirmed) == (False, False, True)
        assert state.image_hash == board.running == (NEW if state.step is FirmwareStep.CONFIRMED else OLD)
        assert board.running == NEW or self.is_cancelled or self.is_disturbed or board.bad_hashes
        return state.step


def test_an_interrupted_update_ends_safely():
    outcomes = Counter(Scenario(seed).run() for seed in range(400))
    assert min(outcomes[step] for step in ("confirmed", "reverted", "cancelled")) > 20


@pytest.mark.parametrize(
    ("method", "result"), [("_may_start", True), ("cancel", None), ("_may_retry", False)]
)
def test_a_planted_fault_is_found(monkeypatch, method, result):
    monkeypatch.setattr(UpdateMachine, method, lambda *_: result)
    with pytest.raises(AssertionError):
        test_an_interrupted_update_ends_safely()


def test_image_that_the_board_discards_when_it_is_marked_is_not_uploaded_forever():
    """MCUboot erases a slot with a corrupt trailer instead of marking it as pending."""
    board = ModelBoard(lambda: 0, "1", OLD)
    board.order(FirmwareOrder(id="", version="2", image_hash=NEW))
    for _ in range(50):
        if board.step() is Action.MARK:
            board.other, board.is_pending = None, False
    assert board.state().step is FirmwareStep.FAILED
    assert "discarded" in board.state().fault
