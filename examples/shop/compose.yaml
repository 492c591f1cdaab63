# A small shop: front shows an answer from user, product, cart and payment, which it reaches by name.
#
# Build the image first (examples/build-images), then:
#   ctl dev examples/shop/compose.yaml
# The same file runs under `docker compose up`. SHOP_PORT=9000 publishes the page elsewhere.
services:
  front:
    image: wherry/shop:dev
    command: ["front"]
    ports:
      - "${SHOP_PORT:-8080}:8080"
    x-wherry: {http: {host: shop.localhost}}
    depends_on:
      user:
        condition: service_started
      product:
        condition: service_healthy
      cart:
        condition: service_healthy
      payment:
        condition: service_healthy
    healthcheck:
      test: ["CMD", "/shop", "check"]
      interval: 2s
      timeout: 2s
      retries: 3
    restart: always
    user: "65532:65532"
    read_only: true
    stop_grace_period: 10s

  user:
    image: wherry/shop:dev
    command: ["user"]
    healthcheck:
      test: ["CMD", "/shop", "check"]
      interval: 2s
      timeout: 2s
      retries: 3
    restart: always
    user: "65532:65532"
    read_only: true

  # Two replicas: reload the page and watch them take turns. The catalogue is a config.
  product:
    image: wherry/shop:dev
    command: ["product"]
    configs:
      - source: catalogue
        target: /etc/shop/catalogue.json
    healthcheck:
      test: ["CMD", "/shop", "check"]
      interval: 2s
      timeout: 2s
      retries: 3
    deploy:
      replicas: 2
    restart: always
    user: "65532:65532"
    read_only: true

  # Prices the basket by asking product; its health check uses the shell in the image.
  cart:
    image: wherry/shop:dev
    command: ["cart"]
    environment:
      PRODUCT_URL: http://product:8080
    depends_on:
      product:
        condition: service_healthy
    healthcheck:
      test: ["CMD-SHELL", "printf 'GET /healthz HTTP/1.0\\r\\n\\r\\n' | nc -w 1 127.0.0.1 8080 | grep -q ' 200 '"]
      interval: 2s
      timeout: 2s
      retries: 3
    restart: always
    user: "65532:65532"
    read_only: true

  # Takes the money, with a key that is a secret: a file in the container, on no screen.
  payment:
    image: wherry/shop:dev
    command: ["payment"]
    # It gets another replica for each half of a core that it uses, and loses it after five quiet minutes.
    x-wherry: {scale: {min: 1, max: 4, cpu: 0.5}}
    secrets:
      - payment_key
    healthcheck:
      test: ["CMD", "/shop", "check"]
      interval: 2s
      timeout: 2s
      retries: 3
    restart: always
    user: "65532:65532"
    read_only: true

configs:
  catalogue:
    file: ./catalogue.json

secrets:
  payment_key:
    file: ./payment_key.txt
