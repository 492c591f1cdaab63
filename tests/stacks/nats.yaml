# A NATS cluster with JetStream, a member on each of three hosts.
services:
  nats:
    image: wherry-test/brokers:bookworm
    command: [/usr/sbin/nats-server, --config, /nats]
    configs: [nats]
    volumes: [/data]
    deploy: {mode: global}

  client:
    image: wherry-test/brokers:bookworm
    command: [python3, -u, /client, nats]
    configs: [client]
    deploy: {placement: {constraints: [node.hostname == pi]}}

configs:
  client: {file: ./client.py}
  nats:
    content: |
      server_name: $$HOSTNAME
      jetstream { store_dir: /data }
      cluster {
        name: main
        port: 6222
        routes: ["nats://nats-1:6222", "nats://nats-2:6222", "nats://nats-3:6222"]
      }
