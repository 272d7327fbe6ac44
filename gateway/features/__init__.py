"""The features that come with the gateway, one package each. `gateway.shipped_features` lists them.

Start with `forecasts`, the smallest with a service; `gateway.core.feature` is the contract.
"""
