name: app
services:
  web:
    image: ${IMAGE}
    entrypoint: [/shop, hello]
    ports: ["8080:8080"]
    secrets: [password]
    deploy: {replicas: 2, resources: {limits: {memory: 64M}}}
    x-wherry:
      http: {host: app.localhost, port: 8080}
      # Under emulation, running a command in the container would take much of the minute that a handover has.
      health: {http: {port: 8080, path: /}, interval: 20s, timeout: 20s, start_period: 60s, start_interval: 1s}
  # Sends back what it gets, for a connection that stays open.
  echo:
    image: ${IMAGE}
    init: true
    entrypoint: [nc, -ll, -p, "7", -e, cat]
    ports: ["7007:7"]
    volumes: ["data:/data"]
    deploy: {placement: {constraints: [node.hostname == host2]}}
volumes:
  data:
secrets:
  password: {environment: PASSWORD}
