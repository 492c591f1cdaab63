# A RabbitMQ cluster with a member on each of three hosts. Erlang finds them by their host names.
services:
  rabbit:
    image: wherry-test/brokers:bookworm
    command: [/usr/lib/rabbitmq/bin/rabbitmq-server]
    user: rabbitmq
    environment:
      LANG: C.UTF-8
      RABBITMQ_LOGS: "-"
      RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: -setcookie test -kernel net_ticktime 12
    configs: [{source: rabbit, target: /etc/rabbitmq/rabbitmq.conf}]
    volumes: [/var/lib/rabbitmq]
    deploy: {mode: global}
    x-wherry: {health: {tcp: {port: 5672}, start_period: 3m}}

  client:
    image: wherry-test/brokers:bookworm
    command: [python3, -u, /client, rabbitmq]
    configs: [client]
    deploy: {placement: {constraints: [node.hostname == pi]}}

configs:
  client: {file: ./client.py}
  rabbit:
    content: |
      loopback_users = none
      cluster_partition_handling = pause_minority
      cluster_formation.peer_discovery_backend = classic_config
      cluster_formation.classic_config.nodes.1 = rabbit@rabbit-1
      cluster_formation.classic_config.nodes.2 = rabbit@rabbit-2
      cluster_formation.classic_config.nodes.3 = rabbit@rabbit-3
