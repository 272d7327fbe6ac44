"""`/api/v1/browse`: the gateway's side of the console's page "Find tags".

Start with `routes`. The drivers' side is the contract in `gateway.core.contracts.browse`.
"""
