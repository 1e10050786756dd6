# Runs a three-node cluster with PostgreSQL, Redis and Prometheus. The nodes use the same configuration files as
# `make cluster`. Environment variables override the addresses, certificates and database.
#
# Create the file `.env` with the keys and passwords first. See docs/operations/docker.md.
name: tokligence

services:
  certificates:
    build: .
    image: tokligence-gateway:0.3.0
    entrypoint: ["sh", "config/cluster/certificates.sh", "/certificates", "3"]
    command: []
    volumes:
      - certificates:/certificates

  # PostgreSQL and Redis publish no ports, because write access to either is enough to create an admin's API key.
  postgres:
    image: postgres:17
    environment:
      POSTGRES_DB: tokligence
      POSTGRES_USER: tokligence
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?add it to .env, see docs/operations/docker.md}
    volumes:
      - postgres:/var/lib/postgresql/data
    healthcheck:
      test: ["CMD", "pg_isready", "--username", "tokligence"]
      interval: 2s
      retries: 30

  redis:
    image: redis:8
    # Redis is only a cache, so persistence is off. It needs a password, because a Linux host can reach every container.
    command: ["redis-server", "--save", "", "--appendonly", "no", "--requirepass", "${REDIS_PASSWORD:?add it to .env, see docs/operations/docker.md}"]

  prometheus:
    image: prom/prometheus:v3.5.0
    volumes:
      - ./config/cluster/prometheus.yml:/etc/prometheus/prometheus.yml:ro
    ports:
      - "127.0.0.1:9090:9090"

  # Starts only with `docker compose --profile marketplace up`. `make d-start` generates its keys and its database
  # password. They are not required here, because Compose would then require them without the profile too.
  marketplace:
    profiles: [marketplace]
    build:
      context: .
      target: marketplace
    image: tokligence-marketplace:0.3.0
    restart: unless-stopped
    depends_on:
      marketplace-postgres:
        condition: service_healthy
    environment:
      MARKETPLACE_LISTEN: "0.0.0.0:8090"
      MARKETPLACE_PRIVATE: "true"
      MARKETPLACE_DATABASE_URL: "postgres://tokligence@marketplace-postgres/marketplace"
      PGPASSWORD: "${MARKETPLACE_POSTGRES_PASSWORD:-}"
      MARKETPLACE_ADMIN_KEY: "${MARKETPLACE_ADMIN_KEY:-}"
      MARKETPLACE_SIGNING_KEY: "${MARKETPLACE_SIGNING_KEY:-}"
    read_only: true
    ports:
      - "127.0.0.1:8090:8090"

  marketplace-postgres:
    profiles: [marketplace]
    image: postgres:17
    environment:
      POSTGRES_DB: marketplace
      POSTGRES_USER: tokligence
      # The image does not create a database with an empty password.
      POSTGRES_PASSWORD: "${MARKETPLACE_POSTGRES_PASSWORD:-}"
    volumes:
      - marketplace:/var/lib/postgresql/data
    healthcheck:
      test: ["CMD", "pg_isready", "--username", "tokligence"]
      interval: 2s
      retries: 30

  n1:
    build: .
    image: tokligence-gateway:0.3.0
    command: ["serve", "--config", "config/cluster/n1.toml"]
    restart: unless-stopped
    stop_grace_period: 630s
    depends_on:
      certificates:
        condition: service_completed_successfully
      postgres:
        condition: service_healthy
      redis:
        condition: service_started
    environment:
      TOKLIGENCE_CLUSTER_ADMIN_KEY: ${TOKLIGENCE_CLUSTER_ADMIN_KEY:?add it to .env, see docs/operations/docker.md}
      TOKLIGENCE_SEAL_KEY: ${TOKLIGENCE_SEAL_KEY:?add it to .env, see docs/operations/docker.md}
      TOKLIGENCE_HTTP__LISTEN: "0.0.0.0:8081"
      TOKLIGENCE_PEER__LISTEN: "0.0.0.0:7081"
      TOKLIGENCE_PEER__TLS: mutual
      TOKLIGENCE_PEER__CERT: /certificates/node-1.pem
      TOKLIGENCE_PEER__KEY: /certificates/node-1.key
      TOKLIGENCE_PEER__CA: /certificates/ca.pem
      TOKLIGENCE_CLUSTER__INITIAL_MEMBERS: "1=n1:7081,2=n2:7082,3=n3:7083"
      # The password is passed separately from the URL, so it can contain any character.
      TOKLIGENCE_IDENTITY__DATABASE_URL: "postgres://tokligence@postgres/tokligence"
      PGPASSWORD: ${POSTGRES_PASSWORD:?add it to .env, see docs/operations/docker.md}
      TOKLIGENCE_IDENTITY__REDIS_URL: "redis://:${REDIS_PASSWORD:?add it to .env, see docs/operations/docker.md}@redis:6379"
    volumes:
      - certificates:/certificates:ro
      - n1:/gateway/data/cluster
    ports:
      - "127.0.0.1:8081:8081"
    read_only: true
    healthcheck:
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/8081; printf 'GET /health/ready HTTP/1.0\\r\\n\\r\\n' >&3; head -n 1 <&3 | grep -q ' 200 '"]
      interval: 5s
      retries: 12

  n2:
    build: .
    image: tokligence-gateway:0.3.0
    command: ["serve", "--config", "config/cluster/n2.toml"]
    restart: unless-stopped
    stop_grace_period: 630s
    depends_on:
      certificates:
        condition: service_completed_successfully
      postgres:
        condition: service_healthy
      redis:
        condition: service_started
    environment:
      TOKLIGENCE_CLUSTER_ADMIN_KEY: ${TOKLIGENCE_CLUSTER_ADMIN_KEY:?add it to .env, see docs/operations/docker.md}
      TOKLIGENCE_SEAL_KEY: ${TOKLIGENCE_SEAL_KEY:?add it to .env, see docs/operations/docker.md}
      TOKLIGENCE_HTTP__LISTEN: "0.0.0.0:8082"
      TOKLIGENCE_PEER__LISTEN: "0.0.0.0:7082"
      TOKLIGENCE_PEER__TLS: mutual
      TOKLIGENCE_PEER__CERT: /certificates/node-2.pem
      TOKLIGENCE_PEER__KEY: /certificates/node-2.key
      TOKLIGENCE_PEER__CA: /certificates/ca.pem
      TOKLIGENCE_CLUSTER__INITIAL_MEMBERS: "1=n1:7081,2=n2:7082,3=n3:7083"
      TOKLIGENCE_IDENTITY__DATABASE_URL: "postgres://tokligence@postgres/tokligence"
      PGPASSWORD: ${POSTGRES_PASSWORD:?add it to .env, see docs/operations/docker.md}
      TOKLIGENCE_IDENTITY__REDIS_URL: "redis://:${REDIS_PASSWORD:?add it to .env, see docs/operations/docker.md}@redis:6379"
    volumes:
      - certificates:/certificates:ro
      - n2:/gateway/data/cluster
    ports:
      - "127.0.0.1:8082:8082"
    read_only: true
    healthcheck:
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/8082; printf 'GET /health/ready HTTP/1.0\\r\\n\\r\\n' >&3; head -n 1 <&3 | grep -q ' 200 '"]
      interval: 5s
      retries: 12

  n3:
    build: .
    image: tokligence-gateway:0.3.0
    command: ["serve", "--config", "config/cluster/n3.toml"]
    restart: unless-stopped
    stop_grace_period: 630s
    depends_on:
      certificates:
        condition: service_completed_successfully
      postgres:
        condition: service_healthy
      redis:
        condition: service_started
    environment:
      TOKLIGENCE_CLUSTER_ADMIN_KEY: ${TOKLIGENCE_CLUSTER_ADMIN_KEY:?add it to .env, see docs/operations/docker.md}
      TOKLIGENCE_SEAL_KEY: ${TOKLIGENCE_SEAL_KEY:?add it to .env, see docs/operations/docker.md}
      TOKLIGENCE_HTTP__LISTEN: "0.0.0.0:8083"
      TOKLIGENCE_PEER__LISTEN: "0.0.0.0:7083"
      TOKLIGENCE_PEER__TLS: mutual
      TOKLIGENCE_PEER__CERT: /certificates/node-3.pem
      TOKLIGENCE_PEER__KEY: /certificates/node-3.key
      TOKLIGENCE_PEER__CA: /certificates/ca.pem
      TOKLIGENCE_CLUSTER__INITIAL_MEMBERS: "1=n1:7081,2=n2:7082,3=n3:7083"
      TOKLIGENCE_IDENTITY__DATABASE_URL: "postgres://tokligence@postgres/tokligence"
      PGPASSWORD: ${POSTGRES_PASSWORD:?add it to .env, see docs/operations/docker.md}
      TOKLIGENCE_IDENTITY__REDIS_URL: "redis://:${REDIS_PASSWORD:?add it to .env, see docs/operations/docker.md}@redis:6379"
    volumes:
      - certificates:/certificates:ro
      - n3:/gateway/data/cluster
    ports:
      - "127.0.0.1:8083:8083"
    read_only: true
    healthcheck:
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/8083; printf 'GET /health/ready HTTP/1.0\\r\\n\\r\\n' >&3; head -n 1 <&3 | grep -q ' 200 '"]
      interval: 5s
      retries: 12

volumes:
  certificates: {}
  postgres: {}
  marketplace: {}
  n1: {}
  n2: {}
  n3: {}
