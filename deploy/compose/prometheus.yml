global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: antiphon
    static_configs:
      - targets: ["fra:7402", "sha:7402", "iad:7402"]
