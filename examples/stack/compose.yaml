# What most projects have: nginx in front of a Python program, PostgreSQL, Redis, a worker and a migration.
#
#   ctl dev examples/stack/compose.yaml      or, in this directory: docker-compose up
#
# STACK_PORT=9000 publishes it elsewhere.
x-app: &app
  build: ./app
  environment: &environment
    DB_HOST: db
    DB_PASSWORD_FILE: /run/secrets/db_password
    REDIS_URL: redis://redis:6379/0
  secrets:
    - db_password

services:
  nginx:
    image: nginx:1.25
    restart: always
    ports:
      - "${STACK_PORT:-8082}:80"
    x-wherry: {http: {host: stack.localhost}}
    environment:
      # Tells the template which resolver this container has.
      NGINX_ENTRYPOINT_LOCAL_RESOLVERS: "1"
    volumes:
      - ./nginx:/etc/nginx/templates:ro
    depends_on:
      web:
        condition: service_healthy

  web:
    <<: *app
    restart: always
    environment:
      <<: *environment
      SHOP_NAME: ${SHOP_NAME:-Corner shop}
    healthcheck:
      test: ["CMD", "python3", "-c", "from urllib.request import urlopen; urlopen('http://localhost:8000/healthz')"]
      interval: 3s
      timeout: 3s
      retries: 5
    depends_on:
      migrate:
        condition: service_completed_successfully
      redis:
        condition: service_healthy

  worker:
    <<: *app
    command: python3 worker.py
    restart: always
    depends_on:
      migrate:
        condition: service_completed_successfully
      redis:
        condition: service_healthy

  migrate:
    <<: *app
    command: python3 migrate.py
    restart: "no"
    depends_on:
      db:
        condition: service_healthy

  db:
    image: postgres:15
    restart: always
    environment:
      POSTGRES_USER: shop
      POSTGRES_DB: shop
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets:
      - db_password
    volumes:
      - db-data:/var/lib/postgresql/data
    healthcheck:
      # By the network: while the image prepares a new database, that answers on its socket only.
      test: ["CMD", "pg_isready", "-h", "localhost", "-U", "shop"]
      interval: 3s
      timeout: 3s
      retries: 10

  redis:
    image: redis:7
    restart: always
    command: redis-server --appendonly yes
    volumes:
      - redis-data:/data
    healthcheck:
      test: ["CMD", "redis-cli", "ping"]
      interval: 3s
      timeout: 3s
      retries: 5

volumes:
  db-data:
  redis-data:

secrets:
  db_password:
    file: ./db_password.txt
