# A store with a single member. See docs/gateways/cluster.md.
version: 1
gateway: {name: store}
http: {listen: "127.0.0.1:18091"}
cluster: {name: plant, member: 1, members: {1: "127.0.0.1:17411"}}
