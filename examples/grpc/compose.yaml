# Two services that speak gRPC. `till` starts once `prices` says SERVING, and spreads its calls over both replicas.
name: grpc
services:
  prices:
    build: .
    command: [python, -u, prices.py]
    deploy:
      replicas: 2
      # gRPC sends all calls over one connection, so the client balances, and needs every replica's address.
      endpoint_mode: dnsrr
    x-wherry:
      health:
        grpc: {port: 50051, service: shop.Prices}
        interval: 5s
  till:
    build: .
    command: [python, -u, till.py]
    init: true
    depends_on:
      prices: {condition: service_healthy}
