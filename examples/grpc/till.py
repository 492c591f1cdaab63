"""Asks for a price each second."""
import time

import grpc

import prices_pb2
import prices_pb2_grpc

# By default gRPC looks a name up at most every 30 s, which is longer than an update takes.
options = [("grpc.lb_policy_name", "round_robin"), ("grpc.dns_min_time_between_resolutions_ms", 1000)]
prices = prices_pb2_grpc.PricesStub(grpc.insecure_channel("dns:///prices:50051", options))
while True:
    try:
        price = prices.Get(prices_pb2.Item(name="tea"), timeout=5, wait_for_ready=True)
        print(f"tea costs {price.cents} cents, says {price.replica}")
    except grpc.RpcError as error:
        print(f"no price: {error.code()}")
    time.sleep(1)
