# Redis with two replicas and three Sentinels, one of each on every host. redis-3 is the first primary.
# Members announce their tasks' names, which stay when a container is replaced.
services:
  redis:
    image: wherry-test/redis:7
    command:
      - bash
      - -c
      - |
        if [ ! -e redis.conf ]; then
          echo "replica-announce-ip $$HOSTNAME" >redis.conf
          [ $$HOSTNAME = redis-3 ] || echo "replicaof redis-3 6379" >>redis.conf
        fi
        exec docker-entrypoint.sh /data/redis.conf --appendonly yes --repl-diskless-sync-delay 0
    deploy: {mode: global}

  sentinel:
    image: wherry-test/redis:7
    command:
      - bash
      - -c
      - |
        [ -e sentinel.conf ] || cp /sentinel sentinel.conf
        exec redis-server /data/sentinel.conf --sentinel
    configs: [sentinel]
    depends_on: [redis]
    deploy: {mode: global}

  client:
    image: wherry-test/redis:7
    command: [python3, -u, /client, redis]
    configs: [client]
    deploy: {placement: {constraints: [node.hostname == pi]}}

configs:
  client: {file: ./client.py}
  sentinel:
    content: |
      sentinel resolve-hostnames yes
      sentinel announce-hostnames yes
      sentinel monitor main redis-3 6379 2
      sentinel down-after-milliseconds main 5000
      sentinel failover-timeout main 10000
