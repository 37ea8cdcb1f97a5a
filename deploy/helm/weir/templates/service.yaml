{{- range $component := without (include "weir.deployed" $ | splitList " ") "workers" }}
{{- $context := dict "root" $ "component" $component }}
{{- $isMain := eq $component "server" }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "weir.metadata" $context | nindent 2 }}
  annotations: {{ $isMain | ternary $.Values.service.annotations dict | toJson }}
spec:
  type: {{ $isMain | ternary $.Values.service.type "ClusterIP" }}
  selector:
    {{- include "weir.selector" $context | nindent 4 }}
  ports:
    - name: api
      port: {{ $.Values.service.port }}
      targetPort: api
      {{- with $.Values.service.appProtocol }}
      appProtocol: {{ quote . }}
      {{- end }}
{{- end }}
