{{- range $component := include "weir.deployed" $ | splitList " " }}
{{- $context := dict "root" $ "component" $component }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "weir.metadata" $context | nindent 2 }}
spec:
  maxUnavailable: {{ (get $.Values $component).maxUnavailable }}
  {{- /* Workers are not ready while PostgreSQL is unavailable, which must not block draining a node. */}}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "weir.selector" $context | nindent 6 }}
{{- end }}
