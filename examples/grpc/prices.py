"""Answers with a price, and with its health by gRPC's own protocol."""
import signal
import socket
from concurrent.futures import ThreadPoolExecutor

import grpc
from grpc_health.v1 import health, health_pb2, health_pb2_grpc

import prices_pb2
import prices_pb2_grpc


class Prices(prices_pb2_grpc.PricesServicer):
    def Get(self, item, context):
        return prices_pb2.Price(cents=100 * len(item.name), replica=socket.gethostname())


server = grpc.server(ThreadPoolExecutor())
status = health.HealthServicer()
status.set("shop.Prices", health_pb2.HealthCheckResponse.SERVING)
health_pb2_grpc.add_HealthServicer_to_server(status, server)
prices_pb2_grpc.add_PricesServicer_to_server(Prices(), server)
server.add_insecure_port("0.0.0.0:50051")
signal.signal(signal.SIGTERM, lambda *_: server.stop(grace=5))
server.start()
server.wait_for_termination()
