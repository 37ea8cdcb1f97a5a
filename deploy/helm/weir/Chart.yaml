apiVersion: v2
name: weir
description: Weir's servers and workers, on your own Kafka and PostgreSQL.
type: application
version: 0.14.0
appVersion: 0.14.0
kubeVersion: ">=1.27.0-0"
