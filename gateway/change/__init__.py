"""Detects whether a change has made a gateway less healthy. The console, shadows and the fleet all use it.

Start with `snapshot`, which describes a running gateway. A `baseline` records what worked before the change;
`tags`, `uplinks` and `components` compare a snapshot with it; and `evaluation` turns a series of
comparisons into one verdict. These modules are pure: `gateway.runtime.snapshots` takes the snapshots.
`transaction` applies a change in a running gateway, and `startup` handles it across a restart.
"""
