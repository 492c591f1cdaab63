# A Go service with two replicas, which is updated without a failed request. See README.md.
name: greeter
services:
  web:
    build: .
    restart: always
    read_only: true
    stop_grace_period: 15s
    deploy:
      replicas: 2
    x-wherry:
      http: {host: "${SITE_HOST:-greeter.localhost}", port: 8080}
      # The node makes this request, so the image needs no curl.
      health: {http: {port: 8080, path: /healthz}}
