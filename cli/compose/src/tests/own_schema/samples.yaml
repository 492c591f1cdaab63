# Valid projects that between them have every map of `schema/wherry.json`, and allow a value for each of its keys.
x-wherry: {discovery: [consul]}
services:
  web:
    image: a
    volumes: ["/mnt/nfs:/data"]
    pre_start: [{command: migrate}]
    x-wherry:
      health: {http: {port: 80}}
      placement: {}
      shared_storage: [/mnt/nfs]
  db: {image: a}
---
services:
  web:
    image: a
    x-wherry:
      health: {tcp: {port: 80}}
      http:
        host: [a.example.com]
        port: 80
        basic_auth: ["ann:$$2y$$05$$c4WoMPo3SXsafkva.HHa6uXQZWr7oboPiC2bT/r7q1BB8I2s0BRqC"]
        cors: {origins: "https://a.example.com"}
        forward_auth: {url: "http://login:9091/verify"}
        certificate: pem
        key: pem
  login: {image: a}
secrets: {pem: {environment: SET}}
---
services:
  web:
    image: a
    x-wherry:
      auto_update: {min_age: 1d}
      health: {grpc: {port: 80}}
      http: [{host: a.example.com, port: 443, scheme: passthrough}]
---
services:
  web:
    image: a
    x-wherry:
      http: {port: 80}
      scale: {min: 0}
      update: {blue_green: {}}
---
services:
  web:
    image: a
    x-wherry:
      http: {port: 80}
      scale: {max: 3, metric: {port: 80, target: 5}}
      update: {canary: {steps: [10%]}}
---
services: {web: {image: a}}
jobs:
  report:
    image: a
    volumes: ["/mnt/nfs:/data"]
    triggers: {schedule: [{cron: "0 3 * * *"}]}
    x-wherry:
      placement: {preferences: [{spread: node.labels.zone}]}
      shared_storage: [/mnt/nfs]
---
jobs: {report: {image: a, triggers: {manual: true}}}
---
jobs: {report: {image: a, triggers: {schedule: ["0 3 * * *"]}}}
---
services: {db: {image: a, volumes: ["data:/data"]}}
volumes:
  data:
    x-wherry:
      standby: {}
      backup:
        schedule: "0 3 * * *"
        to: offsite
        keep: {last: 1, daily: 7}
        before: {command: dump, service: db}
        after: [{command: [tidy]}]
        test: {schedule: "0 5 * * 0", check: {command: verify}}
