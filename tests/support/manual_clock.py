"""A clock that tests advance manually."""


class ManualClock:
    """A clock whose wall time and monotonic time advance only when `advance` is called."""

    def __init__(self) -> None:
        self.now_ns = 1_700_000_000_000_000_000

    def wall_ns(self) -> int:
        return self.now_ns

    def monotonic_ns(self) -> int:
        return self.now_ns

    def is_synchronised(self) -> bool:
        return True

    def advance(self, seconds: float) -> None:
        self.now_ns += int(seconds * 1e9)
