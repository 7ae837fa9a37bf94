# One scheduler and three stores on one machine, without TLS. docs/operate/containers.md explains how to connect.
#
# Each store has its own port, which is the same inside and outside its container: clients connect to the advertised address.
name: tinykv

x-process: &process
  image: ${TINYKV_IMAGE:-tinykv:0.1.4}
  # Build the image first. Without this, Compose would look for it on Docker Hub.
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 65536

x-store: &store
  <<: *process
  depends_on:
    scheduler:
      condition: service_healthy
  healthcheck:
    test: [CMD, curl, --fail, --silent, --show-error, "http://localhost:20180/ready"]
    interval: 2s
    start_period: 60s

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
      test: [CMD, curl, --fail, --silent, --show-error, "http://localhost:2379/ready"]
      interval: 2s
      start_period: 60s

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
    ports: ["127.0.0.1:20160:20160"]
    volumes: ["store1:/var/lib/tinykv"]

  store2:
    <<: *store
    command:
      - tinykv-server
      - --addr=0.0.0.0:20161
      - --advertise-addr=store2:20161
      - --status-addr=0.0.0.0:20180
      - --scheduler=scheduler:2379
      - --data-dir=/var/lib/tinykv/store
      - --log-format=json
      - --open-network
    ports: ["127.0.0.1:20161:20161"]
    volumes: ["store2:/var/lib/tinykv"]

  store3:
    <<: *store
    command:
      - tinykv-server
      - --addr=0.0.0.0:20162
      - --advertise-addr=store3:20162
      - --status-addr=0.0.0.0:20180
      - --scheduler=scheduler:2379
      - --data-dir=/var/lib/tinykv/store
      - --log-format=json
      - --open-network
    ports: ["127.0.0.1:20162:20162"]
    volumes: ["store3:/var/lib/tinykv"]

volumes:
  scheduler:
  store1:
  store2:
  store3:
