# Three nodes in containers of one machine:
#
#   head -c 32 /dev/urandom | base64 > examples/deploy/secret
#   docker compose --file examples/deploy/compose.yaml up --build --detach
#   docker compose --file examples/deploy/compose.yaml exec n1 raftline status
#
# Clients outside the containers need a user. Make the first one inside, and turn access control on:
#
#   docker compose --file examples/deploy/compose.yaml exec n1 raftline user set admin --all
#   docker compose --file examples/deploy/compose.yaml exec n1 raftline access on
#   npx raftline --user admin status

name: raftline

# Compose gives each service's image its own tag. With one shared `image`, the three builds would race to write it.
x-node: &node
  build:
    context: ../..
    dockerfile: examples/deploy/Dockerfile
  restart: unless-stopped
  stop_grace_period: 30s
  secrets: [secret]
  healthcheck:
    test: [CMD, raftline, ping]
    interval: 10s
    start_period: 30s

x-settings: &settings
  RAFTLINE_NODES: n1=n1:7001,n2=n2:7001,n3=n3:7001
  RAFTLINE_LISTEN: 0.0.0.0:7001
  RAFTLINE_HTTP: 0.0.0.0:7080
  RAFTLINE_SECRET_FILE: /run/secrets/secret

services:
  n1:
    <<: *node
    environment: { <<: *settings, RAFTLINE_ID: n1 }
    ports: ['127.0.0.1:7001:7001', '127.0.0.1:7081:7080']
    volumes: ['n1:/data']
  n2:
    <<: *node
    environment: { <<: *settings, RAFTLINE_ID: n2 }
    ports: ['127.0.0.1:7002:7001', '127.0.0.1:7082:7080']
    volumes: ['n2:/data']
  n3:
    <<: *node
    environment: { <<: *settings, RAFTLINE_ID: n3 }
    ports: ['127.0.0.1:7003:7001', '127.0.0.1:7083:7080']
    volumes: ['n3:/data']

volumes:
  n1:
  n2:
  n3:

secrets:
  secret:
    file: ./secret
