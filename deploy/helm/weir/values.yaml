image:
  # Required. Build deploy/Dockerfile and push it to your registry.
  repository: ""
  # Default: the chart's appVersion. Keep the quotes: YAML reads 1.0 and 01 as the number 1.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Required. The name of a Secret whose keys are settings: WEIR_DATABASE_URL, WEIR_SECRET_KEYS and any other secret ones.
existingSecret: ""

# The other settings of all pods (docs/reference/settings.md), and OTEL_ variables.
settings:
  # Time for load balancers to stop sending requests to a terminating server.
  WEIR_STOP_DELAY: 5s
#  The most connections of each pod. It is 12 unless you set it, or the size of a pool, here.
#  WEIR_DATABASE_CONNECTIONS: 12
#  Without brokers, the event log is in PostgreSQL. Set them here, because the migration job records the choice.
#  WEIR_KAFKA_BROKERS: kafka-1:9092,kafka-2:9092,kafka-3:9092
#  With WEIR_OPENSEARCH_URL in the Secret, OpenSearch keeps the events (docs/operating/opensearch.md).
#  WEIR_OPENSEARCH_SHARDS: 3
#  Without a token issuer, callers use API keys (docs/operating/authentication.md).
#  WEIR_JWT_ALGORITHM: RS256
#  WEIR_JWKS_URL: https://issuer.example/.well-known/jwks.json
#  WEIR_JWT_ISSUER: https://issuer.example/
#  WEIR_JWT_AUDIENCE: https://weir.example.com
# Events are kept forever unless these are set (docs/operating/retention.md). Set them here, because the migration job needs them too.
#  WEIR_RETENTION: 13mo
#  WEIR_RETENTION_DROP: true
#  WEIR_RETENTION_SHORT: 7d
#  WEIR_RETENTION_SHORT_SOURCES: /api,/devices/*

server:
  # null leaves the number to an autoscaler. The same holds for the workers and the portal.
  replicas: 2
  # The disruption budget.
  maxUnavailable: 1
  # Overrides `settings`.
  settings: {}
  resources:
    requests: { cpu: 500m, memory: 512Mi }
    limits: { memory: 1Gi }

workers:
  replicas: 2
  maxUnavailable: 1
  settings: {}
  resources:
    requests: { cpu: 500m, memory: 512Mi }
    limits: { memory: 1Gi }

# Servers for the public internet, which accept only tenant tokens and serve only the portal and the URLs of sources
# (docs/guides/tenants.md). Unless replicas is 0, they get a Service of their own for your Ingress or Gateway.
portal:
  replicas: 0
  maxUnavailable: 1
  settings: {}
  resources:
    requests: { cpu: 500m, memory: 512Mi }
    limits: { memory: 1Gi }

# The job that runs `weir migrate` before each install and upgrade.
migrate:
  activeDeadlineSeconds: 3600
  # Consents to a shorter retention before the rollout. Repeat the retention settings here, such as
  # "WEIR_RETENTION=30d WEIR_RETENTION_DROP=true". If other settings need consent, the job weir-confirm fails.
  # It also fails if it has nothing to confirm while a worker waits for consent, so clear this to undo a mistake.
  confirmRetention: ""
  settings: {}
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 512Mi }

# Add your own Ingress or Gateway. It needs HTTP/2 to the pods, timeouts of over an hour, and no limit on a request's
# size (docs/operating/proxies.md).
service:
  type: ClusterIP
  port: 8080
  # kubernetes.io/h2c makes a Gateway or service mesh use HTTP/2 to the pods, which gRPC needs.
  appProtocol: ""
  # Of the servers' Service. For HTTP/2, Traefik's Ingress needs traefik.ingress.kubernetes.io/service.serversscheme: h2c.
  annotations: {}

# Requires the Prometheus Operator.
podMonitor:
  enabled: false
  labels: {}

# Weir's alert rules, which also require the Prometheus Operator.
prometheusRule:
  enabled: false
  labels: {}
  # The address of the page docs/operating/runbook.md, on your git host or on the manual's site. Each alert adds its section.
  runbookUrl: ""

# The rest applies to all pods.

# Must be longer than WEIR_STOP_TIMEOUT.
terminationGracePeriodSeconds: 30
serviceAccountName: ""
podAnnotations: {}
podLabels: {}
# Variables in Kubernetes' own form, for `valueFrom`. A setting can refer to one as $(NAME).
env: []
# For the pod and for its container. They are merged over defaults that meet the restricted Pod Security Standard.
podSecurityContext: {}
securityContext: {}
# For settings that name files, such as certificates.
volumes: []
volumeMounts: []
nodeSelector: {}
tolerations: []
affinity: {}
