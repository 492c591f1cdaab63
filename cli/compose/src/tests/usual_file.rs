//! A file as people have it is honoured whole.

use serde_json::json;

use super::{loaded, notices};

#[test]
fn a_usual_file_is_honoured_whole() {
    let manifest = r#"
name: blog
x-logging: &quiet
  labels: {tier: back}
services:
  proxy:
    image: nginx:${NGINX:-1.27}
    restart: always
    ports: ["80:80", "127.0.0.1:8443:443"]
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    depends_on: [app]
    networks: [front]
  app:
    <<: *quiet
    build: {context: ./app, target: prod}
    restart: unless-stopped
    environment:
      DATABASE_URL: postgres://app@db/blog
      SET:
    expose: ["8000"]
    deploy: {replicas: 3, resources: {limits: {cpus: "0.50", memory: 256M}, reservations: {memory: 64M}}}
    depends_on:
      db: {condition: service_healthy}
    secrets: [db_password]
    networks: [front, back]
    x-wherry: {health: {http: {port: 8000, path: /healthz}, interval: 5s}}
  db:
    image: postgres:16-alpine
    restart: always
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: ["CMD-SHELL", "pg_isready -U $${POSTGRES_USER:-app}"]
      interval: 10s
      retries: 5
    networks: [back]
volumes: {data: }
networks: {front: , back: }
secrets: {db_password: {environment: SET}}
"#;
    let loaded = loaded(manifest);
    let got = serde_json::to_value(&loaded.spec).expect("serialisable");
    assert_eq!(got["name"], json!("blog"));
    assert_eq!(got["networks"], json!(["back", "front"]));
    assert_eq!(
        got["services"]["db"]["health"]["check"]["probe"]["exec"]["argv"][2],
        json!("pg_isready -U ${POSTGRES_USER:-app}")
    );
    assert_eq!(got["services"]["app"]["container"]["image"], json!("blog-app"));
    assert_eq!(got["services"]["app"]["container"]["labels"], json!({"tier": "back"}));
    assert_eq!(notices(&loaded), "");
}
