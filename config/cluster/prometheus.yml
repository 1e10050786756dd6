# Prometheus configuration for docker-compose.yml. It scrapes all three nodes.
global:
  scrape_interval: 5s
scrape_configs:
  - job_name: tokligence
    static_configs:
      - targets: ["n1:8081", "n2:8082", "n3:8083"]
