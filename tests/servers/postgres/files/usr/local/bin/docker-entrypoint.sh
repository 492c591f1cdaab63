#!/usr/bin/env bash
# Starts PostgreSQL as its own user in place of this script, after making the database if the volume has none:
# POSTGRES_PASSWORD, POSTGRES_USER, POSTGRES_DB, POSTGRES_INITDB_ARGS, each also as NAME_FILE, POSTGRES_HOST_AUTH_METHOD,
# and /docker-entrypoint-initdb.d.
set -euo pipefail

die() {
  printf 'error: %s\n' "$1" >&2
  exit 1
}

# setting NAME DEFAULT: puts into the variable what is in the file that NAME_FILE names, or the default.
setting() {
  local file=${1}_FILE value=${!1:-}
  [[ -z $value || -z ${!file:-} ]] || die "both $1 and $file are set"
  [[ -z ${!file:-} ]] || value=$(<"${!file}")
  export "$1=${value:-$2}"
  unset "$file"
}

[[ ${1:-} != -* ]] || set -- postgres "$@"
[[ ${1:-} == postgres ]] || exec "$@"

# Read as root: a secret may be for nobody else.
setting POSTGRES_PASSWORD ''
setting POSTGRES_USER postgres
setting POSTGRES_DB "$POSTGRES_USER"
setting POSTGRES_INITDB_ARGS ''
mkdir -p "$PGDATA"
chmod 0700 "$PGDATA" || true
if [[ $EUID == 0 ]]; then
  install -d -o postgres -g postgres -m 3775 /run/postgresql
  find "$PGDATA" ! -user postgres -exec chown postgres:postgres {} +
  exec setpriv --reuid postgres --regid postgres --init-groups "$0" "$@"
fi
export HOME=/var/lib/postgresql

if [[ ! -s $PGDATA/PG_VERSION ]]; then
  read -ra options <<<"$POSTGRES_INITDB_ARGS"
  method=${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}
  [[ -n $POSTGRES_PASSWORD || $method == trust ]] || die "the database is new and has no password: set POSTGRES_PASSWORD"
  initdb --username="$POSTGRES_USER" --pwfile=<(printf '%s\n' "$POSTGRES_PASSWORD") "${options[@]}"
  printf 'host all all all %s\n' "$method" >>"$PGDATA/pg_hba.conf"
  printf "listen_addresses = '*'\n" >>"$PGDATA/postgresql.conf"

  # Nobody from outside sees the database before it is complete. This server gets the command's options too.
  pg_ctl --wait --options="$(printf '%q ' "${@:2}" -c listen_addresses=)" start
  query=(psql --no-psqlrc --set ON_ERROR_STOP=1 --username "$POSTGRES_USER")
  [[ $POSTGRES_DB == postgres ]] || "${query[@]}" --dbname postgres --set name="$POSTGRES_DB" <<<'CREATE DATABASE :"name"'
  for file in /docker-entrypoint-initdb.d/*; do
    case $file in
      *.sh) bash "$file" ;;
      *.sql) "${query[@]}" --dbname "$POSTGRES_DB" --file "$file" ;;
      *.sql.gz) gunzip --stdout "$file" | "${query[@]}" --dbname "$POSTGRES_DB" ;;
    esac
  done
  pg_ctl --wait --mode=fast stop
  printf 'PostgreSQL init process complete; ready for start up.\n'
fi
unset "${!POSTGRES_@}"
exec "$@"
