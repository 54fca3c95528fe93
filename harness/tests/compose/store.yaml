# store.json is the output of `docker compose --file store.yaml --profile test config --format json --no-path-resolution`, with a line
# for each service. store.toml is its translation.
name: shop

x-store: &store
  image: example/store:${TAG:-2}
  restart: unless-stopped
  stop_signal: SIGINT
  secrets: [token]

services:
  store-0:
    <<: *store
    container_name: first-store
    command: serve --id=0 --listen=172.30.0.10:7000
    environment: &variables { PEERS: "store-0,store-1,store-2", LOG: "{name} $${level}" }
    healthcheck: { test: store-ctl ping store-0, interval: 1m, retries: 2 }
    networks: { back: { ipv4_address: 172.30.0.10 } }
    ports: ["7000:7000"]
    volumes: ["./data/0:/var/lib/store", "./store.conf:/etc/store.conf:ro"]
  store-1:
    <<: *store
    command: serve --id=1 --join=172.30.0.10:7000
    environment: *variables
    healthcheck: { test: store-ctl ping store-1 }
    depends_on: { store-0: { condition: service_healthy } }
    networks: { back: { aliases: [reader] } }
    volumes: ["one:/var/lib/store", "./store.conf:/etc/store.conf:ro"]
  store-2:
    <<: *store
    image: example/store:3
    command: serve --id=2 --join=172.30.0.10:7000
    environment: { <<: *variables, CACHE: "off" }
    healthcheck: { test: store-ctl ping store-2 }
    networks: { back: { aliases: [reader] } }
    volumes: ["/var/lib/store", "./store.conf:/etc/store.conf:ro"]
  schema:
    image: example/store:2
    entrypoint: [store-ctl]
    command: [create, orders]
    depends_on: { store-0: { condition: service_healthy } }
    networks: [back]
  api:
    build: .
    user: root
    deploy: { replicas: 2 }
    expose: ["8080"]
    depends_on: { schema: { condition: service_completed_successfully } }
    networks: [back]
  grafana:
    image: grafana/grafana
    volumes: ["/var/run/docker.sock:/var/run/docker.sock"]
  suite:
    image: example/suite
    profiles: [test]
    command: [check, "http://api:8080"]
    volumes: ["./reports:/reports"]
    networks: [back]

networks:
  back: { ipam: { config: [{ subnet: 172.30.0.0/24 }] } }
volumes:
  one:
secrets:
  token: { file: ./token }
