# A gateway that uses store.yaml through a cache, and queues its changes while that store is unreachable.
version: 1
gateway: {name: station}
http: {listen: "127.0.0.1:18092"}
cache: {cluster: plant, members: {1: "127.0.0.1:17411"}, write: back}
