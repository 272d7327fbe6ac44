"""The change stream, which replicates one site's changes to the other sites of their rule.

Start with `changes`; `sending.sender` and `receiver` are the stream's two ends.
"""
