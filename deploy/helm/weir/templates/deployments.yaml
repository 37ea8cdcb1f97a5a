{{- range $component := include "weir.deployed" $ | splitList " " }}
{{- $context := dict "root" $ "component" $component }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "weir.metadata" $context | nindent 2 }}
spec:
  {{- $replicas := (get $.Values $component).replicas }}
  {{- if not (kindIs "invalid" $replicas) }}
  replicas: {{ $replicas }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "weir.selector" $context | nindent 6 }}
  template:
    {{- include "weir.pod" $context | nindent 4 }}
          ports:
            {{- if ne $component "workers" }}
            - { name: api, containerPort: 8080 }
            {{- end }}
            - { name: metrics, containerPort: 9100 }
          {{- /* The metrics port never uses TLS. /healthz ignores Kafka and PostgreSQL, so an outage restarts nothing. */}}
          startupProbe:
            httpGet: { path: /healthz, port: metrics }
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: { path: /healthz, port: metrics }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
{{- end }}
