name: ledger
services:
  # Writes each number to `a` and then to `b`, so a copy that is not from one moment shows.
  db:
    image: ${IMAGE}
    user: "0"
    entrypoint:
      - sh
      - -c
      - trap exit TERM; n=$$(cat /a/n || echo 0); while :; do n=$$((n + 1)); echo $$n 1<>/a/n; echo $$n 1<>/b/n; sleep 0.5; done
    volumes: ["a:/a", "b:/b"]
volumes:
  a: &copied
    x-wherry:
      max_pause: 20s
      standby: {every: 30s, max_age: 10m}
      backup: {schedule: "0 3 29 2 *", to: far, before: touch /a/dump}
  b: *copied
