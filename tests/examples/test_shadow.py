"""The other end of a shadow that users are given, against the gateway's own end, with random cuts."""

from __future__ import annotations

import random

from examples.shadow import Shadow
from gateway.core.replica import News, State
from gateway.features.shadows.messages import decode, encode_news
from gateway.features.shadows.other_side import OtherSide, SavedSide
from tests.seeds import seeds


class Line:
    """Between both; it loses what it likes."""

    def __init__(self, dice: random.Random) -> None:
        self.dice = dice
        self.now_ms = 1_000
        self.gateway = OtherSide(SavedSide(State(site="gw/1")), new_site=lambda: f"gw/{dice.random()}")
        self.cloud = Shadow("cloud", now_ms=lambda: self.now_ms)

    def from_gateway(self, *, is_lost: bool = False) -> bool:
        news = self.gateway.next_news()
        if news is None:
            return False
        self.gateway.sent(news)
        if not is_lost:
            self.cloud.hear(encode_news(news))
        return True

    def from_cloud(self, *, is_lost: bool = False) -> bool:
        message = self.cloud.next_message()
        if message is None:
            return False
        if not is_lost:
            news = decode(message.encode())
            assert isinstance(news, News)
            self.gateway.hear(news)
        return True

    def step(self) -> None:
        self.now_ms += self.dice.choice([0, 1, 500])
        what, is_lost = self.dice.random(), self.dice.random() < 0.3
        name, value = self.dice.choice("abc"), self.dice.choice([1, 2.5, "x", None])
        if what < 0.2:
            self.cloud.want({name: value})
        elif what < 0.4:
            removed = [f"desired/{name}"] if value is None else []
            self.gateway.replica.write(
                {} if removed else {f"desired/{name}": value}, self.now_ms, removed=removed
            )
        elif what < 0.7:
            self.from_gateway(is_lost=is_lost)
        else:
            self.from_cloud(is_lost=is_lost)


@seeds(100, of=1_000)
def test_both_ends_agree_after_any_cut(seed: int) -> None:
    line = Line(random.Random(seed))
    for _ in range(line.dice.choice([3, 30])):
        line.step()
    line.gateway.connected()
    line.cloud.greet()
    count = 0
    while line.from_gateway() | line.from_cloud():
        count += 1
        assert count < 20
    replica = line.gateway.replica
    last = {path: replica.changes(path)[-1] for path in replica}
    ours = {path.removeprefix("desired/"): one.value for path, one in last.items() if not one.is_removed}
    assert line.cloud.desired == ours


def test_keeps_what_it_knows(tmp_path) -> None:
    shadow = Shadow("cloud")
    shadow.want({"sp": 80})
    shadow.save(str(tmp_path / "press.json"))
    again = Shadow.load(str(tmp_path / "press.json"))
    assert (again.site, again.desired, again.has) == ("cloud", {"sp": 80}, shadow.has)
