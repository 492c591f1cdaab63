# Neither has a limit. Each begins once it has the file /go.
name: hogs
x-hog: &hog
  image: ${IMAGE}
  user: "0"
  init: true
  restart: always
  deploy: {placement: {constraints: ["node.hostname == ${HOST}"]}}
services:
  cpu:
    <<: *hog
    entrypoint: [sh, -c, "until [ -e /go ]; do sleep 1; done; for n in $$(seq 16); do yes >/dev/null & done; wait"]
  memory:
    <<: *hog
    entrypoint: [sh, -c, "until [ -e /go ]; do sleep 1; done; rm /go; exec tail /dev/zero"]
