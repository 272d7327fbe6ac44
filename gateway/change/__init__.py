"""Decides whether a change leaves a gateway worse off. The console, shadows and the fleet all use it.

Start with `snapshot`, which describes a running gateway. A `baseline` records what worked before the change,
`findings` compares a snapshot with it, and a `trial` turns a series of comparisons into one verdict.
Nothing here does I/O or reads a clock: `gateway.runtime.snapshots` takes the snapshots.
"""
