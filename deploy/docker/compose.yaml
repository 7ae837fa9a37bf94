# One scheduler and three stores on one machine, without TLS. docs/operate/containers.md explains how to connect.
#
# Each store has its own ports, the same inside and outside its container: clients connect to the advertised addresses.
name: tinykv

x-process: &process
  image: ${TINYKV_IMAGE:-tinykv:0.1.5}
  # Build the image first. Without this, Compose would look for it on Docker Hub.
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options: {max-size: 20m, max-file: "5"}

x-store: &store
  <<: *process
  depends_on:
    scheduler:
      condition: service_healthy
  # The store sizes its caches and quotas to this limit.
  mem_limit: ${TINYKV_STORE_MEMORY:-1g}

x-healthcheck: &healthcheck
  interval: 2s
  # A replaced store is ready only once the regions are repaired.
  start_period: 10m

services:
  scheduler:
    <<: *process
    command:
      - tinykv-scheduler
      - --addr=0.0.0.0:2379
      - --advertise-addr=scheduler:2379
      - --data-dir=/var/lib/tinykv/scheduler
      - --log-format=json
      - --open-network
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["scheduler:/var/lib/tinykv"]
    healthcheck:
      <<: *healthcheck
      test: [CMD, curl, --fail, --silent, --show-error, "http://localhost:2379/ready"]

  store1:
    <<: *store
    command:
      - tinykv-server
      - --addr=0.0.0.0:20160
      - --advertise-addr=store1:20160
      - --status-addr=0.0.0.0:20180
      - --scheduler=scheduler:2379
      - --data-dir=/var/lib/tinykv/store
      - --log-format=json
      - --open-network
    ports: ["127.0.0.1:20160:20160", "127.0.0.1:20180:20180"]
    volumes: ["store1:/var/lib/tinykv"]
    healthcheck:
      <<: *healthcheck
      test: [CMD, curl, --fail, --silent, --show-error, "http://localhost:20180/ready"]

  store2:
    <<: *store
    command:
      - tinykv-server
      - --addr=0.0.0.0:20161
      - --advertise-addr=store2:20161
      - --status-addr=0.0.0.0:20181
      - --scheduler=scheduler:2379
      - --data-dir=/var/lib/tinykv/store
      - --log-format=json
      - --open-network
    ports: ["127.0.0.1:20161:20161", "127.0.0.1:20181:20181"]
    volumes: ["store2:/var/lib/tinykv"]
    healthcheck:
      <<: *healthcheck
      test: [CMD, curl, --fail, --silent, --show-error, "http://localhost:20181/ready"]

  store3:
    <<: *store
    command:
      - tinykv-server
      - --addr=0.0.0.0:20162
      - --advertise-addr=store3:20162
      - --status-addr=0.0.0.0:20182
      - --scheduler=scheduler:2379
      - --data-dir=/var/lib/tinykv/store
      - --log-format=json
      - --open-network
    ports: ["127.0.0.1:20162:20162", "127.0.0.1:20182:20182"]
    volumes: ["store3:/var/lib/tinykv"]
    healthcheck:
      <<: *healthcheck
      test: [CMD, curl, --fail, --silent, --show-error, "http://localhost:20182/ready"]

volumes:
  scheduler:
  store1:
  store2:
  store3:
