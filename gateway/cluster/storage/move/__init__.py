"""The move of the programs' data from the embedded store to etcd or NATS.

Start with `storage.move_record`, which says where the data is, and `procedure`, which has the steps.
"""
