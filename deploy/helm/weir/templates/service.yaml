{{- $context := dict "root" $ "component" "server" -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "weir.metadata" $context | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "weir.selector" $context | nindent 4 }}
  ports:
    - name: api
      port: {{ .Values.service.port }}
      targetPort: api
      {{- with .Values.service.appProtocol }}
      appProtocol: {{ quote . }}
      {{- end }}
