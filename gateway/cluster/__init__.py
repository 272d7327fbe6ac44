"""The cluster feature: a replicated store that the gateways of one site share.

Start with `feature`; `member` runs one member, `store` is the state machine, and `client` uses it.
"""
