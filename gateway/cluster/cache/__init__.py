"""A local copy of the store, which serves reads while the cluster is unreachable.

Start with `service`, then `store`.
"""
