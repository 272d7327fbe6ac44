"""Outputs in a simulator's memory, for the law `requested-outputs`."""

import math

from driver_conformance import OutputTag

PULSE = {"pulse": "3s"}
PARAMETERS = [f"p{n}" for n in range(6)]  # plain numbers, which a recipe can send in one request


def memory_state(memory, *, numbers, bits):
    """Split memory into the bytes at the offsets in `numbers`, the `bits` (offset, bit), and all the rest."""
    rest = bytearray(memory)
    state = {name: memory[offset] for name, offset in numbers.items()}
    for offset in numbers.values():
        rest[offset] = 0
    for name, (offset, bit) in bits.items():
        state[name] = bool(memory[offset] >> bit & 1)
        rest[offset] &= ~(1 << bit)
    return state | {"other memory": rest.hex()}


def switch(keys, **fields):
    return OutputTag(keys={"write": {}, **keys}, values=(True, False), **fields)


def pulsed(keys):
    return OutputTag(keys={**keys, "write": PULSE}, values=(True, True, False), end_value=False)


class SharedWrites:
    """For a simulator that takes several values in one request. It applies them in reverse order."""

    write_size_max = math.inf

    def start_shared_writes(self):
        self.write_sizes = []  # the number of values in each request that it has accepted
        self.protected = set()
        self.on_write = lambda _size: None

    def protect(self, tag):
        """Reject the writes to one of `PARAMETERS`."""
        self.protected.add(tag)

    def accepts_write(self, size):
        if size > self.write_size_max:
            return False
        self.write_sizes.append(size)
        self.on_write(size)
        return True
