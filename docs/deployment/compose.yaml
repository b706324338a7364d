# Three nodes without TLS, for development.  Their ports are published only on this machine.
name: dsdb

x-image: &image
  build: {context: ../.., dockerfile: docs/deployment/Dockerfile}

x-node: &node
  <<: *image
  command: [start, --postgres, "18", --insecure, --wait-for-init, --join, "db1:7432,db2:7432,db3:7432"]
  restart: unless-stopped
  stop_grace_period: 30s
  healthcheck:
    test: [CMD, python, -c, "import urllib.request; urllib.request.urlopen('http://127.0.0.1:7480/health/ready')"]
    interval: 5s
    timeout: 5s
    start_period: 60s

services:
  db1:
    <<: *node
    environment: {DSDB_ADVERTISE: "db1:7432"}
    volumes: ["db1:/var/lib/dsdb"]
    ports: ["127.0.0.1:7432:7432", "127.0.0.1:7480:7480"]
  db2:
    <<: *node
    environment: {DSDB_ADVERTISE: "db2:7432"}
    volumes: ["db2:/var/lib/dsdb"]
    ports: ["127.0.0.1:7433:7432", "127.0.0.1:7481:7480"]
  db3:
    <<: *node
    environment: {DSDB_ADVERTISE: "db3:7432"}
    volumes: ["db3:/var/lib/dsdb"]
    ports: ["127.0.0.1:7434:7432", "127.0.0.1:7482:7480"]
  # Runs at every `up`, and changes nothing after the first.
  init:
    <<: *image
    command: [init, "dsdb://db1:7432"]
    depends_on: [db1, db2, db3]

volumes:
  db1:
  db2:
  db3:
