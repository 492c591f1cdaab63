# PostgreSQL with a streaming standby. A member that finds the other one writable at its start follows it.
x-member: &member
  image: wherry-test/postgres:15
  command: [bash, /start]
  restart: always
  configs:
    - start
    - {source: replication, target: /docker-entrypoint-initdb.d/replication.sh}

services:
  primary:
    <<: *member
    environment: {POSTGRES_PASSWORD: test, PEER: standby, FIRST: "yes"}
    deploy: {placement: {constraints: [node.hostname == pi-3]}}

  standby:
    <<: *member
    environment: {POSTGRES_PASSWORD: test, PEER: primary}
    deploy: {placement: {constraints: [node.hostname == pi-2]}}

  client:
    image: wherry-test/postgres:15
    command: [python3, -u, /client, postgres]
    configs: [client]
    deploy: {placement: {constraints: [node.hostname == pi]}}

configs:
  client: {file: ./client.py}
  replication:
    content: echo 'host replication all all scram-sha-256' >>"$$PGDATA/pg_hba.conf"
  start:
    content: |
      set -e
      peer="host=$$PEER user=postgres password=$$POSTGRES_PASSWORD connect_timeout=3"
      if [ -z "$$FIRST" ] || [ -s "$$PGDATA/PG_VERSION" ]; then
        until follows=$$(psql "$$peer" -Atc 'SELECT pg_is_in_recovery()'); do sleep 1; done
        if [ "$$follows" = f ]; then
          find "$$PGDATA" -mindepth 1 -delete
          pg_basebackup -d "$$peer" -D "$$PGDATA" --write-recovery-conf --checkpoint=fast
        fi
      fi
      exec docker-entrypoint.sh postgres
