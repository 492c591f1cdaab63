name: fenced
services:
  one:
    image: ${IMAGE}
    restart: always
    entrypoint: [sh, -c, "trap exit TERM; while :; do wget -q -O /dev/null 10.89.0.254:8080/fenced; sleep 0.2; done"]
    x-wherry: {on_lost: fence, lost_after: 30s}
