# For compose.yaml. Compose's DNS returns one address for each container of a service.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yaml]

scrape_configs:
  - job_name: weir-server
    dns_sd_configs: [{ names: [server], type: A, port: 9100 }]
  - job_name: weir-workers
    dns_sd_configs: [{ names: [workers], type: A, port: 9101 }]
