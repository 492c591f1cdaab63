name: app
services:
  web:
    image: ${IMAGE}
    entrypoint: [/shop, hello]
    ports: ["8080:8080"]
    secrets: [password]
    healthcheck: {test: [CMD, wget, -qO-, "http://127.0.0.1:8080/"], interval: 20s, timeout: 20s, start_period: 60s}
    deploy: {replicas: 2, resources: {limits: {memory: 64M}}}
    x-wherry: {http: {host: app.localhost, port: 8080}}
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
