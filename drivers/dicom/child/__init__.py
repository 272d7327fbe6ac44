"""The child process that runs pydicom and pynetdicom, so that images never enter the gateway's memory.

Start with `__main__`. Each source and destination is an `endpoint` with its own `channel` to the gateway.
"""
