"""The cluster feature: a replicated store that the gateways of one site share.

Start with `feature`; `server.member` runs one member, `keyvalue.store` is the state machine, and `client`
uses it.
"""
