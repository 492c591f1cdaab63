# Django with PostgreSQL, a migration that runs before each new version, and uploads on a volume. See README.md.
name: notes

x-app: &app
  build: .
  environment:
    SITE_HOST: &host ${SITE_HOST:-notes.localhost}
    DB_PASSWORD_FILE: /run/secrets/db_password
    SECRET_KEY_FILE: /run/secrets/secret_key
  secrets: [db_password, secret_key]

services:
  web:
    <<: *app
    restart: always
    volumes: [uploads:/srv/uploads]
    depends_on:
      migrate: {condition: service_completed_successfully}
    x-wherry:
      http: {host: *host, port: 8000, max_body: 10m}
      health: {http: {port: 8000, path: /healthz}}
      # Two versions can safely store uploads at once, so the old one serves until the new one is ready.
      update: {overlap: true}

  migrate:
    <<: *app
    command: python3 manage.py migrate --no-input
    restart: "no"
    depends_on:
      db: {condition: service_healthy}

  db:
    image: postgres:18
    restart: always
    environment:
      POSTGRES_USER: notes
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes: [pgdata:/var/lib/postgresql]
    healthcheck:
      # While the image prepares a new database, that answers only on its Unix socket.
      test: pg_isready -h 127.0.0.1 -U notes
      start_period: 1m

volumes:
  pgdata:
  uploads:

# The values come from stored variables. As files, they do not show in `docker inspect`.
secrets:
  db_password: {environment: DB_PASSWORD}
  secret_key: {environment: SECRET_KEY}
