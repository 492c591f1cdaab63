FROM python:3.11-slim
RUN pip install --no-cache-dir grpcio-tools grpcio-health-checking
WORKDIR /app
COPY prices.proto prices.py till.py ./
RUN python -m grpc_tools.protoc -I. --python_out=. --grpc_python_out=. prices.proto
USER nobody
