# Scrapes a cluster and evaluates its alerts; see docs/operate/monitoring.md.
# Replace the targets with your own. The alerts and the Grafana dashboard rely on the two job names.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # Every scheduler, not only the leader.
  - job_name: tinykv-scheduler
    static_configs:
      - targets: ["127.0.0.1:2379"]
        labels: { cluster: tinykv }
    # With TLS, add these lines to both jobs:
    # scheme: https
    # tls_config: { ca_file: ca.pem, cert_file: client.pem, key_file: client-key.pem }

  # The status port of every store.
  - job_name: tinykv-store
    static_configs:
      - targets: ["127.0.0.1:20180"]
        labels: { cluster: tinykv }
