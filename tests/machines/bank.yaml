name: bank
services:
  db:
    image: wherry-test/postgres:15
    restart: always
    environment: {POSTGRES_HOST_AUTH_METHOD: trust}
    volumes: [pgdata:/var/lib/postgresql/data]
    x-wherry:
      health: {tcp: {port: 5432}, interval: 20s, timeout: 20s, start_period: 10m}
volumes:
  pgdata:
    x-wherry:
      max_pause: 20s
      standby: {sync: postgres}
