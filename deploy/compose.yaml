# Two regions of three nodes on one machine, to try out what fails and what does not: see docs/guides/install.md.
#
#   head -c 24 /dev/urandom | base64 > password
#   docker compose up --detach eu_a
#   for node in eu_b eu_c us_a us_b us_c; do
#       echo "$node=$(docker compose exec -T eu_a shoal join-token create)"
#   done > .env
#   docker compose up --detach
#   docker compose exec eu_a shoal status

x-node: &node
  image: shoal
  restart: unless-stopped
  stop_grace_period: 1m
  secrets: [password]

x-settings: &settings
  # Ports are published to this machine only.
  SHOAL_INSECURE_HTTP: "true"
  SHOAL_ROOT_PASSWORD_FILE: /run/secrets/password
  # Of the commands.
  SHOAL_PASSWORD_FILE: /run/secrets/password

services:
  eu_a:
    <<: *node
    ports: ["127.0.0.1:5000:5000"]
    volumes: ["eu_a:/var/lib/shoal"]
    environment: { <<: *settings, SHOAL_REGION: eu, SHOAL_ZONE: a, SHOAL_PEER_ADDRESSES: "eu_a:5001" }
  eu_b:
    <<: *node
    ports: ["127.0.0.1:5010:5000"]
    volumes: ["eu_b:/var/lib/shoal"]
    environment: { <<: *settings, SHOAL_REGION: eu, SHOAL_ZONE: b, SHOAL_PEER_ADDRESSES: "eu_b:5001", SHOAL_JOIN: "${eu_b:-}" }
  eu_c:
    <<: *node
    ports: ["127.0.0.1:5020:5000"]
    volumes: ["eu_c:/var/lib/shoal"]
    environment: { <<: *settings, SHOAL_REGION: eu, SHOAL_ZONE: c, SHOAL_PEER_ADDRESSES: "eu_c:5001", SHOAL_JOIN: "${eu_c:-}" }
  us_a:
    <<: *node
    ports: ["127.0.0.1:5030:5000"]
    volumes: ["us_a:/var/lib/shoal"]
    environment: { <<: *settings, SHOAL_REGION: us, SHOAL_ZONE: a, SHOAL_PEER_ADDRESSES: "us_a:5001", SHOAL_JOIN: "${us_a:-}" }
  us_b:
    <<: *node
    ports: ["127.0.0.1:5040:5000"]
    volumes: ["us_b:/var/lib/shoal"]
    environment: { <<: *settings, SHOAL_REGION: us, SHOAL_ZONE: b, SHOAL_PEER_ADDRESSES: "us_b:5001", SHOAL_JOIN: "${us_b:-}" }
  us_c:
    <<: *node
    ports: ["127.0.0.1:5050:5000"]
    volumes: ["us_c:/var/lib/shoal"]
    environment: { <<: *settings, SHOAL_REGION: us, SHOAL_ZONE: c, SHOAL_PEER_ADDRESSES: "us_c:5001", SHOAL_JOIN: "${us_c:-}" }

volumes: { eu_a: , eu_b: , eu_c: , us_a: , us_b: , us_c: }

secrets:
  password: { file: ./password }
