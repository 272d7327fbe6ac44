"""The stages through which the hub passes a batch. `gateway.pipeline.flow.hub` lists them in order."""
